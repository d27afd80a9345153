// Housekeeping of what is archived, by the leaders of the partitions: says how far retention may take the local copies, and deletes from
// the archive what is too old or too much there.

import type { TopicConfig } from '../cluster/index.ts'
import type { Timed, Timers } from '../timers/index.ts'
import { ArchiveError, type Clock } from '../ports/index.ts'
import type { Replica } from '../replicas/index.ts'
import { archivedLogOf } from './archived-log.ts'

const TICK_MS = 5_000

/** A partition that this broker leads and that is archived, or was before that was turned off. */
export interface ArchivedReplica {
  readonly replica: Replica
  readonly config: Readonly<TopicConfig>
}

export interface UpkeepContext {
  readonly clock: Clock
  readonly timers: Timers
  archived(): Iterable<ArchivedReplica>
  /** Whether the storage is this cluster's, as was found last. */
  isOurs(): Promise<boolean>
  /** Whether it was when it answered last. */
  wasOurs(): boolean
}

export class Upkeep implements Timed {
  readonly #context: UpkeepContext
  #running: Promise<void> = Promise.resolve()
  #isClosed = false

  constructor(context: UpkeepContext) {
    this.#context = context
  }

  start(): void {
    const { timers } = this.#context
    if (!this.#isClosed) timers.at(timers.nowMs() + TICK_MS, this)
  }

  expire(): void {
    if (!this.#isClosed) this.#running = this.#tick().finally(() => this.start())
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await this.#running
  }

  async #tick(): Promise<void> {
    const { clock } = this.#context
    const all = [...this.#context.archived()].filter(({ replica }) => replica.archive?.isKnown === true)
    if (all.length === 0) return
    const isOurs = await this.#isOurs()
    for (const { replica, config } of all) {
      const archive = archivedLogOf(replica)!
      // What is gone from the storage, or another cluster's, is no reason to delete anything here.
      replica.archivedTo(isOurs ? archive.endOffset : 0)
      if (!isOurs || this.#isClosed || replica.isRemoved) continue
      const start = archive.retainedStart(config, (stamp) => clock.now() - replica.wallMsOf(stamp))
      if (start > archive.startOffset) await archive.raiseStart(start)
    }
  }

  /** A storage that does not answer is what it was when it did. */
  async #isOurs(): Promise<boolean> {
    try {
      return await this.#context.isOurs()
    } catch (error) {
      if (error instanceof ArchiveError) return this.#context.wasOurs()
      throw error
    }
  }
}
