// Simulates a few days of a topic that deletes its finished jobs. It may be archived, its producers use idempotency
// keys, a consumer group may read it before it has a queue, and the cluster may be lost and restored from the archive.
//
//   L8   An archived topic stays readable from offset 0, also after a restore, and only its local copies are deleted.
//   L9   A queue that is created late gets every job that no queue has finished, and no other.
//   L10  An idempotency key outlives the record that it has written.
//   L11  The bytes that a job causes do not grow with the number of stored keys.

import { ArchiveRig, HOUR_MS } from '../../core/services/archive/archive-rig.ts'
import { JOBS_QUEUE } from '../../core/services/queues/queue-rig.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import { loseAllUnsynced } from '../disk.ts'
import { SimRandom } from '../random.ts'
import { withLimits } from '../small-limits.ts'

const STORED_KEYS = 1_000
/** Less than one snapshot of the stored keys. */
const BYTES_PER_JOB_MAX = 20 * STORED_KEYS
const PLAN_MS = 6_000
/** Covers the upload of a closed segment, its local deletion and a backup of the metadata. */
const SETTLE_MS = 65_000

export interface DeletionScenario {
  readonly deletesBy: 'keep' | 'deleteDone'
  readonly isArchived: boolean
  readonly hasGroup: boolean
}

/** Throws if an invariant is violated. The seed chooses what `given` leaves open. */
export function simulateDeletions(seed: number, given: Partial<DeletionScenario> = {}): void {
  const random = new SimRandom(seed, 'deletions')
  const drawn: DeletionScenario = {
    deletesBy: random.pick(['keep', 'deleteDone']),
    isArchived: random.chance(0.5),
    hasGroup: random.chance(0.7),
  }
  withLimits({ DEFERRED_CLEANUP_KEYS: 10 }, () => new DeletionSimulation(random, { ...drawn, ...given }).run())
}

class DeletionSimulation {
  readonly #random: SimRandom
  readonly #scenario: DeletionScenario
  #rig = new ArchiveRig()
  #endOffset = 0
  #finishedEnd = 0

  constructor(random: SimRandom, scenario: DeletionScenario) {
    this.#random = random
    this.#scenario = scenario
  }

  run(): void {
    const { deletesBy, isArchived } = this.#scenario
    this.#rig.start().create('jobs', 1, {
      keep: deletesBy === 'keep' ? 'unfinished' : 'recent',
      segmentMs: HOUR_MS,
      idempotencyMs: 72 * HOUR_MS,
      ...(isArchived && { archive: 'copy', archiveRetentionMs: -1 }),
    })
    this.#produce(STORED_KEYS)
    this.#createQueueAfter(this.#random.int(0, 20))
    this.#checkBytesWritten()
    this.#replaceQueue()
    if (this.#random.chance(0.5)) this.#rig.crash(loseAllUnsynced)
    this.#produce(this.#random.int(1, 20))
    this.#closeSegment()
    this.#checkKeys()
    if (isArchived) this.#restore()
    else this.#finishJobs()
    assertGuarantee(this.#rig.halts.length === 0, this.#rig.halts.join())
  }

  #produce(count: number): void {
    const rig = this.#rig
    rig.produce(
      'jobs',
      Array.from({ length: count }, () => jobAt(this.#endOffset++)),
    )
    if (this.#scenario.hasGroup) rig.commitAsGroup(this.#endOffset)
  }

  #createQueueAfter(hours: number): void {
    this.#rig.restart(hours * HOUR_MS).pass(2 * PLAN_MS)
    this.#createQueue()
  }

  #createQueue(): void {
    this.#rig.put({ deleteDone: this.#scenario.deletesBy === 'deleteDone' })
    this.#finishJobs()
  }

  #replaceQueue(): void {
    this.#produce(this.#random.int(1, 5))
    this.#rig.run(this.#rig.broker.queues.delete(JOBS_QUEUE))
    this.#rig.crash()
    this.#createQueue()
  }

  #finishJobs(): void {
    for (let jobs; (jobs = this.#rig.receive(500, { isDone: true })).length > 0;)
      for (const { offset } of jobs) {
        assertGuarantee(
          offset === this.#finishedEnd,
          `L9: the queue gets job ${offset} instead of ${this.#finishedEnd}`,
        )
        this.#finishedEnd++
      }
    assertGuarantee(this.#finishedEnd === this.#endOffset, `L9: job ${this.#finishedEnd} never runs`)
    this.#rig.pass(PLAN_MS)
  }

  #checkBytesWritten(): void {
    const { disk } = this.#rig
    for (let i = 0; i < 3; i++) {
      const before = disk.writtenBytes
      this.#produce(1)
      this.#finishJobs()
      if (this.#scenario.isArchived) this.#checkArchive()
      const bytes = disk.writtenBytes - before
      assertGuarantee(bytes <= BYTES_PER_JOB_MAX, `L11: one job has caused ${bytes} bytes of writes`)
    }
  }

  #closeSegment(): void {
    const rig = this.#rig
    rig.restart(2 * HOUR_MS).pass(SETTLE_MS)
    const { localStartOffset } = rig.leader
    assertGuarantee(
      localStartOffset === this.#finishedEnd,
      `L8: the local log starts at ${localStartOffset} instead of ${this.#finishedEnd}`,
    )
  }

  #checkKeys(): void {
    const rig = this.#rig.crash(loseAllUnsynced)
    rig.produce(
      'jobs',
      Array.from({ length: this.#endOffset }, (_, offset) => jobAt(offset)),
    )
    const { offset } = rig.records('jobs')[0].at(-1)!
    assertGuarantee(offset < this.#endOffset, `L10: a retry has written job ${offset}`)
  }

  #restore(): void {
    this.#checkArchive()
    const rig = new ArchiveRig(this.#rig.archive)
    rig.clock.wallOffsetMs += 30 * 24 * HOUR_MS
    this.#rig = rig.start()
    const progress = rig.run(rig.broker.archives.restore({ takeOver: true, acceptDataLoss: false }))
    assertGuarantee(progress?.state === 'done', `L8: the restore ends with ${JSON.stringify(progress)}`)
    this.#createQueueAfter(this.#random.int(25, 6 * 24))
    this.#checkArchive()
  }

  #checkArchive(): void {
    const { length } = this.#rig.values('jobs')
    assertGuarantee(length === this.#endOffset, `L8: only ${length} of ${this.#endOffset} records are readable`)
  }
}

function jobAt(offset: number): { value: string; idempotencyKey: string } {
  return { value: 'job', idempotencyKey: `job-${offset}` }
}
