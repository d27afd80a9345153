// Periodic housekeeping. It checks free space every second, and applies segment rolling and retention to a few replicas
// per tick, so that thousands of partitions do not block the event loop. A full round takes at least
// `ROUND_DURATION_MS`. Compaction runs in the background, one log at a time, which bounds the memory used for key
// tables.

import { type ClusterImage, hasFeature, lacksDefaults } from '../../cluster/metadata/index.ts'
import { TimeSlicer, type TopicId } from '../../foundation/base/index.ts'
import { PeriodicTask, type Timers } from '../../foundation/timers/index.ts'
import type { Clock } from '../../foundation/ports/index.ts'
import type { DiskSpaceMonitor } from '../../storage/volume/index.ts'
import type { LocalPartition } from './local-partition.ts'
import type { ReplicaManager } from './replicas.ts'
import type { ErasurePlan } from '../../storage/log/index.ts'

const TICK_MS = 1_000
const ROUND_DURATION_MS = 10_000
/** Number of ticks between high watermark checkpoints. */
const CHECKPOINT_TICKS = 5

/** The part of the erasure service that housekeeping drives. */
interface ErasureSchedule {
  tick(): void
  planFor(localPartition: LocalPartition): ErasurePlan | null
  overdueAgeMsOf(topicId: TopicId): number | null
}

export class ReplicaMaintenance {
  readonly #erasures: ErasureSchedule
  readonly #image: () => ClusterImage
  readonly #clock: Clock
  readonly #task: PeriodicTask
  readonly #space: DiskSpaceMonitor
  readonly #replicas: ReplicaManager
  readonly #halt: (why: string, error: unknown) => void
  #round: LocalPartition[] = []
  #perTick = 0
  #ticks = 0
  /** The logs that are due for compaction, in FIFO order. */
  readonly #compactionQueue = new Set<LocalPartition>()
  #isCompacting = false

  constructor(
    clock: Clock,
    timers: Timers,
    space: DiskSpaceMonitor,
    replicas: ReplicaManager,
    erasures: ErasureSchedule,
    image: () => ClusterImage,
    halt: (why: string, error: unknown) => void,
  ) {
    this.#erasures = erasures
    this.#image = image
    this.#clock = clock
    this.#space = space
    this.#replicas = replicas
    this.#halt = halt
    this.#task = new PeriodicTask(timers, TICK_MS, () =>
      this.#tick().catch((error: unknown) => halt('housekeeping failed', error)),
    )
  }

  start(): void {
    this.#space.refresh()
    this.#task.start()
  }

  close(): Promise<void> {
    return this.#task.close()
  }

  async #tick(): Promise<void> {
    this.#space.refresh()
    if (this.#replicas.hasDeferred) return
    this.#erasures.tick()
    await this.#replicas.retryUnopened()
    await this.#replicas.rebuildCorrupt()
    if (++this.#ticks % CHECKPOINT_TICKS === 0) await this.#replicas.checkpoint()
    if (this.#round.length === 0) {
      this.#round = [...this.#replicas.localPartitions()]
      this.#perTick = Math.ceil((this.#round.length * TICK_MS) / ROUND_DURATION_MS)
    }
    // If disk space is low, finish the entire round now, because retention frees space.
    const slices = new TimeSlicer(this.#clock)
    const count = this.#space.isSoftLow ? this.#round.length : this.#perTick
    for (const localPartition of this.#round.splice(0, count)) {
      if (this.#task.isClosed) return
      // Housekeeping may snapshot producer state, which is incomplete until the corrupt batches are repaired.
      if (localPartition.isClosed || localPartition.repair?.isPossible === true) continue
      // The topic is about to get defaults that spare jobs and keys.
      if (lacksDefaults(localPartition.topic) && hasFeature(this.#image(), 'keeping') && !this.#space.isSoftLow)
        continue
      localPartition.live.erasurePlan = this.#erasures.planFor(localPartition)
      await localPartition.live.maintain(this.#erasures.overdueAgeMsOf(localPartition.topicId))
      if (localPartition.live.isCompactionDue) this.#compactionQueue.add(localPartition)
      await slices.pause()
    }
    this.#compactNext()
  }

  /** Starts the next compaction. `close` does not wait for it, because closing the partition aborts it. */
  #compactNext(): void {
    const [localPartition] = this.#compactionQueue
    if (localPartition === undefined || this.#isCompacting || this.#task.isClosed) return
    this.#compactionQueue.delete(localPartition)
    this.#isCompacting = true
    localPartition.live
      .compact()
      .catch((error: unknown) => this.#halt('compaction failed', error))
      .finally(() => {
        this.#isCompacting = false
        this.#compactNext()
      })
  }
}
