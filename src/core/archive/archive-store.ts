// The storage of the archive as the broker uses it: bounded, with a deadline, and tried again. What is wrong with it is remembered, for
// operators to see and for uploads to wait.

import { Budget } from '../base/index.ts'
import { RECORDS_PREFIX } from './machine/names.ts'
import type { Timers } from '../timers/index.ts'
import {
  type Archive,
  ArchiveError,
  type Counter,
  type Events,
  type Histogram,
  type ListedObject,
  type Meter,
} from '../ports/index.ts'

/** Reads under way at once; more wait their turn. */
const READS_AT_ONCE = 8
/** Of one call. An object of 32 MiB comes through a slow line in this time. */
const CALL_MS = 60_000
/** A read is tried so often, with longer pauses: about two seconds together. Then who reads is told. */
const READ_TRIES = 4
const READ_AGAIN_MS = 100
/** What has failed is tried again within a minute while anybody needs it. After so long it counts no more, once other calls work. */
const LAPSE_MS = 150_000

type Operation = 'put' | 'get' | 'delete' | 'list'
const OPERATIONS: readonly Operation[] = ['put', 'get', 'delete', 'list']
/** Each kind fails and recovers by itself: a storage that is full still gives what is there, and may take small objects. */
type Work = Operation | 'upload' | 'check'
const RESULTS = ['ok', 'failed'] as const

/** What is wrong with the storage at present. */
export interface ArchiveProblem {
  readonly code: ArchiveError['code']
  readonly why: string
  /** By the wall clock. */
  readonly sinceMs: number
}

export interface ArchiveStoreContext {
  readonly archive: Archive
  readonly timers: Timers
  readonly events: Events
  readonly meter: Meter
  nowMs(): number
}

export class ArchiveStore {
  readonly address: string
  readonly #context: ArchiveStoreContext
  /** The latest last. */
  readonly #problems = new Map<Work, { readonly problem: ArchiveProblem; readonly lapsesMs: number }>()
  readonly #reads = new Budget('reads of the archive', READS_AT_ONCE)
  /** Each ends a call, or a pause between two. */
  readonly #calls = new Set<(error: ArchiveError) => void>()
  #isClosed = false
  readonly #seconds = new Map<string, Histogram>()
  readonly #readBytes: Counter
  readonly #writtenBytes: Counter

  constructor(context: ArchiveStoreContext) {
    const { archive, meter } = context
    this.#context = context
    this.address = archive.address
    for (const op of OPERATIONS) {
      for (const result of RESULTS) {
        this.#seconds.set(`${op} ${result}`, meter.histogram('naru_archive_request_seconds', { op, result }))
      }
    }
    this.#readBytes = meter.counter('naru_archive_read_bytes_total')
    this.#writtenBytes = meter.counter('naru_archive_uploaded_bytes_total')
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  get problem(): ArchiveProblem | null {
    return [...this.#problems.values()].at(-1)?.problem ?? null
  }

  /** What was found when an object was read back. Null: it is as it was written. */
  checked(fault: string | null): void {
    this.#settle('check', fault === null ? null : new ArchiveError('unavailable', fault))
  }

  async put(name: string, bytes: Uint8Array): Promise<void> {
    await this.#call('put', (archive) => archive.put(name, bytes), name.startsWith(RECORDS_PREFIX) ? 'upload' : 'put')
    this.#writtenBytes.add(bytes.length)
  }

  /**
   * The bytes of an object that is known to have them. Tried again for a while where the storage does not answer, or answers in part.
   * Rejects with `ArchiveError`: an object that stays too short is `not-found`.
   */
  readAll(name: string, start: number, end: number): Promise<Uint8Array> {
    return this.read(name, start, end, end - start)
  }

  /** At least `bytesMin` bytes: see `readAll`. */
  async read(name: string, start: number, end: number, bytesMin = 0): Promise<Uint8Array> {
    if (!this.#reads.tryTake(1)) await this.#reads.wait(1).taken
    try {
      for (let tries = 1; ; tries++) {
        try {
          const bytes = await this.#call('get', (archive) => archive.read(name, start, end))
          this.#readBytes.add(bytes.length)
          if (bytes.length >= bytesMin) return bytes
          if (tries === READ_TRIES) throw new ArchiveError('not-found', `${name} is shorter than expected`)
        } catch (error) {
          const isPassing = error instanceof ArchiveError && error.code === 'unavailable' && !this.#isClosed
          if (!isPassing || tries === READ_TRIES) throw error
        }
        await this.#pause(READ_AGAIN_MS * 3 ** (tries - 1))
      }
    } finally {
      this.#reads.release(1)
    }
  }

  remove(name: string): Promise<void> {
    return this.#call('delete', (archive) => archive.remove(name))
  }

  list(prefix: string, after: string): Promise<readonly ListedObject[]> {
    return this.#call('list', (archive) => archive.list(prefix, after))
  }

  /** Nobody waits for the storage any more. What was asked of it may still be done, as after a crash. */
  close(): void {
    this.#isClosed = true
    for (const end of this.#calls) end(closed())
  }

  async #call<T>(op: Operation, run: (archive: Archive) => Promise<T>, work: Work = op): Promise<T> {
    if (this.#isClosed) throw closed()
    const { timers, archive } = this.#context
    const startedMs = timers.nowMs()
    const note = (result: (typeof RESULTS)[number]): void =>
      this.#seconds.get(`${op} ${result}`)!.observe((timers.nowMs() - startedMs) / 1_000)
    try {
      const answer = await this.#withinTime(run(archive))
      note('ok')
      this.#settle(work, null)
      return answer
    } catch (error) {
      // There is an answer, and it is that there is no such object.
      if (error instanceof ArchiveError && error.code === 'not-found') {
        note('ok')
        this.#settle(work, null)
      } else {
        note('failed')
        this.#settle(work, error)
      }
      throw error
    }
  }

  #withinTime<T>(answer: Promise<T>): Promise<T> {
    const { timers } = this.#context
    return new Promise((resolve, reject) => {
      const expire = (): void => {
        this.#calls.delete(reject)
        reject(new ArchiveError('unavailable', `the request timed out after ${CALL_MS / 1_000} s`))
      }
      const timer = timers.at(timers.nowMs() + CALL_MS, { expire })
      this.#calls.add(reject)
      answer.then(resolve, reject).finally(() => {
        timers.cancel(timer)
        this.#calls.delete(reject)
      })
    })
  }

  /** The first failure is told, and when nothing fails any more. */
  #settle(work: Work, error: unknown): void {
    const { events, timers } = this.#context
    if (error === null && this.#problems.size === 0) return
    if (error !== null && !(error instanceof ArchiveError)) throw error
    const before = this.problem
    this.#problems.delete(work)
    if (error === null) {
      for (const [other, { lapsesMs }] of this.#problems) if (lapsesMs <= timers.nowMs()) this.#problems.delete(other)
      if (this.#problems.size === 0) events.info('archive-available', { archive: this.address })
      return
    }
    const { code, message: why } = error
    if (before?.code !== code) events.warn('archive-unavailable', { archive: this.address, code, why })
    const problem = { code, why, sinceMs: before?.sinceMs ?? this.#context.nowMs() }
    this.#problems.set(work, { problem, lapsesMs: timers.nowMs() + LAPSE_MS })
  }

  #pause(ms: number): Promise<void> {
    const { timers } = this.#context
    return new Promise((resolve) => {
      const expire = (): void => {
        this.#calls.delete(expire)
        resolve()
      }
      this.#calls.add(expire)
      timers.at(timers.nowMs() + ms, { expire })
    })
  }
}

function closed(): ArchiveError {
  return new ArchiveError('unavailable', 'the request was cancelled because the broker is stopping')
}
