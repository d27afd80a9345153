// Periodic archive maintenance on partition leaders. It sets the offset up to which local segments may be deleted, and
// applies time and size retention to the archive.

import type { TopicConfig } from '../../cluster/metadata/index.ts'
import { PeriodicTask, type Timers } from '../../foundation/timers/index.ts'
import { ArchiveError, type Clock } from '../../foundation/ports/index.ts'
import type { Replica } from '../../data/replicas/index.ts'
import { archivedLogOf } from './archived-log.ts'

const TICK_MS = 5_000

/** A locally led partition that has archiving enabled, or had it enabled earlier. */
export interface ArchiveEnabledReplica {
  readonly replica: Replica
  readonly config: Readonly<TopicConfig>
}

export interface ArchiveRetentionContext {
  readonly clock: Clock
  readonly timers: Timers
  archived(): Iterable<ArchiveEnabledReplica>
  /** Checks whether this cluster owns the storage. The result may be cached. */
  isOurs(): Promise<boolean>
  /** Returns whether this cluster owned the archive storage at the last completed check. */
  wasOurs(): boolean
}

export class ArchiveRetentionTask {
  readonly #context: ArchiveRetentionContext
  readonly #task: PeriodicTask

  constructor(context: ArchiveRetentionContext) {
    this.#context = context
    this.#task = new PeriodicTask(context.timers, TICK_MS, () => this.#tick())
  }

  start(): void {
    this.#task.start()
  }

  close(): Promise<void> {
    return this.#task.close()
  }

  async #tick(): Promise<void> {
    const { clock } = this.#context
    const all = [...this.#context.archived()].filter(({ replica }) => replica.archive?.isKnown === true)
    if (all.length === 0) return
    const isOurs = await this.#isOurs()
    for (const { replica } of all) {
      const archive = archivedLogOf(replica)!
      if (!archive.isKnown) continue
      // If the storage was emptied or belongs to another cluster, local segments must not be deleted.
      replica.markArchived(isOurs ? archive.endOffset : 0)
      if (!isOurs || this.#task.isClosed || replica.isRemoved) continue
      const { config } = replica.cleanupAccess
      const { until = 0, ms: pausedMs = 0 } = config.agePause ?? {}
      const ageMsOf = (stamp: number): number => {
        const appendedAt = replica.wallMsOf(stamp)
        return clock.now() - appendedAt - (appendedAt < until ? pausedMs : 0)
      }
      const start = archive.retainedStart(config, ageMsOf, replica.cleanupAccess.deletableEnd('archive-age'))
      if (start <= archive.startOffset) continue
      const isExcess = start === archive.retainedStart(config, ageMsOf, 0)
      await archive.raiseStart(isExcess ? 'archive-size' : 'archive-age', start)
    }
  }

  /** Checks whether this cluster owns the archive storage. Uses the last known result if the storage is unavailable. */
  async #isOurs(): Promise<boolean> {
    try {
      return await this.#context.isOurs()
    } catch (error) {
      if (error instanceof ArchiveError) return this.#context.wasOurs()
      throw error
    }
  }
}
