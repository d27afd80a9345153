// Resumes the partitions that this broker leads after an accepted data loss. A partition resumes at
// the end of its log, or at the end of its archive if the archive has records that the log lacks. It serves requests
// once the controller has committed that offset (see cluster/placement/data-loss.ts).

import type { ArchiveService } from '../archive/index.ts'
import { isBugInjected, isResuming, limits } from '../../foundation/base/index.ts'
import type { BrokerCommand, ClusterImage } from '../../cluster/metadata/index.ts'
import type { ClusterMember } from '../../cluster/membership/index.ts'
import type { CoordinatorServiceLifecycle } from '../coordinator/index.ts'
import { DiskError, type EventLogger } from '../../foundation/ports/index.ts'
import type { LocalPartition, ReplicaManager } from '../../data/replicas/index.ts'
import type { Timers } from '../../foundation/timers/index.ts'

export interface PartitionResumerContext {
  readonly nodeId: number
  readonly timers: Timers
  readonly events: EventLogger
  readonly image: () => ClusterImage
  readonly replicas: Pick<ReplicaManager, 'localPartition'>
  readonly archives: Pick<ArchiveService, 'archivedEnd'>
  readonly forwarding: Pick<ClusterMember['forwarding'], 'submit'>
  readonly halt: (why: string, error: unknown) => void
}

type ResumeOffset = Extract<BrokerCommand, { kind: 'resume-partitions' }>['partitions'][number]

const RETRY_INTERVAL_MS = 100
/** How long a starting broker waits for its partitions. One that needs an unavailable archive may take much longer. */
const START_WAIT_MS = 10_000

export class PartitionResumer implements CoordinatorServiceLifecycle {
  readonly #context: PartitionResumerContext
  /** The names of the topics that are being resumed. */
  readonly #topics = new Set<string>()
  #isStarted = false
  #isClosed = false

  constructor(context: PartitionResumerContext) {
    this.#context = context
  }

  start(): void {
    this.#isStarted = true
    for (const topic of this.#topics) this.#run(topic)
  }

  topicChanged(topic: string): void {
    if (this.#topics.has(topic) || this.#resumingIn(topic).length === 0) return
    this.#topics.add(topic)
    if (this.#isStarted) this.#run(topic)
  }

  get isBusy(): boolean {
    return this.#topics.size > 0
  }

  /** Waits up to `START_WAIT_MS` for all partitions to resume. */
  async waitUntilResumed(): Promise<void> {
    const { timers } = this.#context
    const untilMs = timers.nowMs() + START_WAIT_MS
    while (this.isBusy && timers.nowMs() < untilMs) await timers.sleep(RETRY_INTERVAL_MS)
  }

  close(): Promise<void> {
    this.#isClosed = true
    return Promise.resolve()
  }

  /** Resumes each topic separately, because an archived topic must wait for `__archive`, which may be resuming too. */
  #run(topic: string): void {
    this.#resumeTopic(topic).catch((error: unknown) => {
      // A failed sync already halts the process.
      if (!(error instanceof DiskError)) this.#context.halt('a recovered partition cannot be resumed', error)
    })
  }

  async #resumeTopic(topic: string): Promise<void> {
    const { nodeId, timers, forwarding } = this.#context
    for (let left = this.#resumingIn(topic); left.length > 0 && !this.#isClosed; left = this.#resumingIn(topic)) {
      const found = await Promise.all(left.slice(0, limits.PARTITIONS_PER_TOPIC_MAX).map((one) => this.#prepare(one)))
      const partitions = found.filter((one) => one !== null)
      if (partitions.length > 0) await forwarding.submit({ kind: 'resume-partitions', nodeId, partitions })
      this.#logResumed(topic, partitions)
      await timers.sleep(RETRY_INTERVAL_MS)
    }
    this.#topics.delete(topic)
  }

  #resumingIn(name: string): LocalPartition[] {
    const { nodeId, image, replicas } = this.#context
    const topic = image().topicNamed(name)
    if (topic === null) return []
    return topic.partitions
      .filter(({ leader, losses }) => leader === nodeId && isResuming(losses))
      .flatMap(({ partition }) => replicas.localPartition(topic.id, partition) ?? [])
  }

  /** Makes the end of the log durable and returns it. Returns null if the attempt must be repeated later. */
  async #prepare(held: LocalPartition): Promise<ResumeOffset | null> {
    const { topicId, partition, live } = held
    const { leaderEpoch } = live
    const isReady = (): boolean =>
      !held.isClosed && held.isResuming && !held.isComparingLogs && live.isLeading && live.leaderEpoch === leaderEpoch
    // The end offset of an offline log is a placeholder. The real one is unknown until the files open.
    if (!isReady() || live.isOffline) return null
    const archived = await this.#context.archives.archivedEnd(held.topic, partition, leaderEpoch)
    if (archived === null || !isReady()) return null
    const { endOffset, startOffset } = live
    // An out-of-sync log may be long enough, but end with uncommitted records of an earlier leader.
    const isDivergent = archived.offset > startOffset && live.epochAt(archived.offset - 1) < archived.epoch
    const isBehind = endOffset < archived.offset || isDivergent
    if (isBehind && !(NARU_INJECT_BUGS && isBugInjected('resume-below-archive'))) await live.restartAt(archived.offset)
    await live.syncAll()
    const offset = live.endOffset
    const lostFrom = Math.min(offset, Math.max(held.committedBeforeLoss ?? 0, archived.offset))
    return isReady() ? { topicId, partition, leaderEpoch, offset, lostFrom } : null
  }

  #logResumed(topic: string, reported: readonly ResumeOffset[]): void {
    const { image, events } = this.#context
    const known = new Map(
      image()
        .topicNamed(topic)
        ?.partitions.map(({ partition, losses }) => [partition, losses]),
    )
    for (const { partition, offset, lostFrom } of reported) {
      if (known.get(partition)?.at(-1)?.offset === offset)
        events.info('partition-resumed', { topic, partition, offset, lostFrom })
    }
  }
}
