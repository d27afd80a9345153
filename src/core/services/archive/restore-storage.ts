// Accesses the archive storage during a restore. Retries transient errors, and distinguishes one unreadable object from
// a failure of the entire storage.

import { Backoff } from '../../foundation/base/index.ts'
import { ArchiveError, type ListedObject } from '../../foundation/ports/index.ts'
import type { Timers } from '../../foundation/timers/index.ts'
import type { ArchiveStore } from './archive-store.ts'
import { CLUSTER_METADATA_OBJECT_NAME } from './backup.ts'

/** Transient storage errors are retried with a delay that doubles each time: 15.5 s of waiting in total. */
const STORAGE_TRIES = 6
const STORAGE_RETRY_DELAY_MS = 500

export class RestoreStorage {
  readonly #store: ArchiveStore
  readonly #timers: Timers

  constructor(store: ArchiveStore, timers: Timers) {
    this.#store = store
    this.#timers = timers
  }

  /** Yields every page of a listing. */
  async *pages(prefix: string): AsyncIterable<readonly ListedObject[]> {
    for (let after = ''; ;) {
      const page = await this.retry(`list ${prefix}`, () => this.#store.list(prefix, after))
      if (page.length === 0) return
      yield page
      after = page.at(-1)!.name
    }
  }

  /**
   * Reads one object by calling `read`. If only this object is unreadable, returns the error instead of throwing it.
   * Rejects if the entire storage is failing, for example because of an outage or expired credentials. Otherwise
   * `acceptDataLoss` would skip intact objects.
   */
  async readObject<T>(name: string, read: () => Promise<T>): Promise<T | ArchiveError> {
    const keepError = (error: unknown): ArchiveError => {
      if (error instanceof ArchiveError) return error
      throw error
    }
    const isStorageUp = (): Promise<boolean> =>
      this.#store.read(CLUSTER_METADATA_OBJECT_NAME, 0, 1).then(
        () => true,
        (error: unknown) => {
          keepError(error)
          return false
        },
      )
    const first = await this.retry(`read ${name}`, read).catch(keepError)
    if (!(first instanceof ArchiveError)) return first
    if (!(await isStorageUp())) throw first
    // The storage is up, but it may have been down during the first read. Read once more, and if that fails too, check
    // that the storage is still up.
    const second = await read().catch(keepError)
    if (second instanceof ArchiveError && !(await isStorageUp())) throw first
    return second
  }

  /** Retries transient errors. The error of the last attempt names the action, such as "read cluster". */
  async retry<T>(action: string, run: () => Promise<T>): Promise<T> {
    const backoff = new Backoff(STORAGE_RETRY_DELAY_MS)
    for (let tries = 1; ; tries++) {
      try {
        return await run()
      } catch (error) {
        if (!(error instanceof ArchiveError)) throw error
        if (error.code !== 'unavailable' || tries === STORAGE_TRIES || this.#store.isClosed) {
          throw new ArchiveError(error.code, `cannot ${action}: ${error.message}`)
        }
      }
      await this.#timers.sleepUntil(this.#timers.nowMs() + backoff.nextDelayMs())
    }
  }
}
