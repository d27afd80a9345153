// Simulated object storage for the archive. A call completes even if the calling process crashes. Each call is counted
// and passed to `onCall` before it takes effect. The hook may crash the process, or throw an error to make the call
// fail.

import { type ArchiveStorage, ArchiveError, type ListedObject } from '../../src/core/foundation/ports/index.ts'
import type { SimClock } from './clock.ts'

export interface ArchiveCall {
  readonly kind: 'put' | 'read' | 'remove' | 'list'
  readonly name: string
}

const PUT_LATENCY_MS = 20
const CALL_LATENCY_MS = 5

export class SimArchive implements ArchiveStorage {
  readonly address = 'sim:archive'
  readonly objects: Map<string, Uint8Array>
  calls = 0
  onCall: ((call: ArchiveCall, number: number) => void) | null = null
  /**
   * Latency of a put. After this time the object exists and the caller, if it is still running, receives the result.
   */
  putMs = PUT_LATENCY_MS
  readMs = CALL_LATENCY_MS
  /** Returns the clock of the current process. */
  readonly #clock: () => SimClock

  /** Pass the same `objects` map to several instances to share the storage between brokers. */
  constructor(clock: () => SimClock, objects = new Map<string, Uint8Array>()) {
    this.#clock = clock
    this.objects = objects
  }

  put(name: string, bytes: Uint8Array): Promise<void> {
    const copy = bytes.slice()
    return this.#answer('put', name, this.putMs, () => void this.objects.set(name, copy))
  }

  read(name: string, start: number, end: number): Promise<Uint8Array> {
    return this.#answer('read', name, this.readMs, () => {
      const bytes = this.objects.get(name)
      if (bytes === undefined) throw new ArchiveError('not-found', `no ${name}`)
      return bytes.slice(start, end)
    })
  }

  remove(name: string): Promise<void> {
    return this.#answer('remove', name, CALL_LATENCY_MS, () => void this.objects.delete(name))
  }

  list(prefix: string, after: string): Promise<readonly ListedObject[]> {
    return this.#answer('list', prefix, CALL_LATENCY_MS, () =>
      [...this.objects]
        .filter(([name]) => name.startsWith(prefix) && name > after)
        .map(([name, { length }]) => ({ name, bytes: length }))
        .sort((a, b) => (a.name < b.name ? -1 : 1)),
    )
  }

  /** The sorted names of the objects that contain records. */
  get recordObjects(): string[] {
    return [...this.objects.keys()].filter((name) => name.startsWith('topics/')).sort()
  }

  #answer<T>(kind: ArchiveCall['kind'], name: string, afterMs: number, run: () => T): Promise<T> {
    const clock = this.#clock()
    return new Promise((resolve, reject) => {
      const number = ++this.calls
      let refusal: unknown = null
      try {
        this.onCall?.({ kind, name }, number)
      } catch (error) {
        refusal = error
      }
      clock.world.after(afterMs, () => {
        let settle: () => void
        try {
          if (refusal !== null) throw refusal
          const value = run()
          settle = () => resolve(value)
        } catch (error) {
          settle = () => reject(error)
        }
        clock.turn(settle)
      })
    })
  }
}
