// The storage of an archive, outside of any process: what was asked of it takes its course whatever becomes of who asked. Calls are counted
// and shown to `onCall`, before anything happens; a hook may end the program there, or throw what the storage answers.

import { type Archive, ArchiveError, type ListedObject } from '../../src/core/ports/index.ts'
import type { SimClock } from './clock.ts'

export interface ArchiveCall {
  readonly kind: 'put' | 'read' | 'remove' | 'list'
  readonly name: string
}

const PUT_MS = 20
const CALL_MS = 5

export class SimArchive implements Archive {
  readonly address = 'sim:archive'
  readonly objects: Map<string, Uint8Array>
  calls = 0
  onCall: ((call: ArchiveCall, number: number) => void) | null = null
  /** How long after it was asked for an object is there; who asks is told then, if it is there to hear it. */
  putMs = PUT_MS
  readMs = CALL_MS
  /** Of the process that asks now. */
  readonly #clock: () => SimClock

  /** `objects`: what other brokers have put there too. */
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
    return this.#answer('remove', name, CALL_MS, () => void this.objects.delete(name))
  }

  list(prefix: string, after: string): Promise<readonly ListedObject[]> {
    return this.#answer('list', prefix, CALL_MS, () =>
      [...this.objects]
        .filter(([name]) => name.startsWith(prefix) && name > after)
        .map(([name, { length }]) => ({ name, bytes: length }))
        .sort((a, b) => (a.name < b.name ? -1 : 1)),
    )
  }

  /** Names of the objects that hold records, in order. */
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
