// Checks the replication invariants after every event, with a global view of all brokers. Failure messages use these
// labels:
//
//   P1   Each leader epoch of a partition has one leader, and epochs never decrease.
//   P2   start ≤ high watermark ≤ end. The high watermark of an open replica never decreases, unless it is rebuilt.
//   P3   Every replica in the ISR or ELR has all committed records on its disk.
//   P4   A record is committed only when it is on the disks of the minimum number of in-sync replicas.
//   P6   A new leader has all committed records.
//   P10  The leader and the ISR are subsets of the replica set.
//   P11  No consumer reads uncommitted records.
//   P12  A read never reports "caught up" below an offset acknowledged before it began (see `checkCaughtUp`).

import type { TopicId } from '../../../src/core/foundation/base/index.ts'
import type { LocalPartition } from '../../../src/core/data/replicas/local-partition.ts'
import {
  type ClusterImage,
  isEligibleReplica,
  type PartitionImage,
  type TopicImage,
} from '../../../src/core/cluster/metadata/index.ts'
import type { ClusterSimulation } from './cluster.ts'
import type { SimBrokerProcess, SimBroker } from './sim-broker.ts'

/** Thrown if the cluster violates an invariant or fails to make progress in time. */
export class ClusterInvariantError extends Error {}

/** The last observed state of an open replica. */
interface ObservedReplicaState {
  /** Shared by the replicas of the partition. */
  readonly newestLead: { leaderEpoch: number; sinceMs: number }
  /** The value of this replica in `synced`. */
  notedEnd: number
  /** The key `topic id/partition`, used in messages and maps. */
  readonly place: string
  highWatermark: number
  syncedEnd: number
  image: PartitionImage | null
  /** The leader epoch in which this replica leads, or -1 if it is not the leader. */
  leadsUnder: number
  /** The last observed synced end offset of the partition on each broker, including brokers that are down. */
  readonly synced: Map<number, number>
}

/**
 * Maximum lease duration on the slowest clock, including the latency of the last heartbeat. `LEASE_LEFT_MS_MAX` is the
 * most that may remain of a lease when the controller fences the broker.
 */
const LEASE_MS_MAX = 3_500
const LEASE_LEFT_MS_MAX = 200

export class ReplicationInvariantChecker {
  readonly #cluster: ClusterSimulation
  /** The last observed metadata image of each broker, including brokers that are down. */
  readonly #images = new Map<number, ClusterImage>()
  /** The newest metadata image ever observed, even if all brokers that have it are down. */
  #newest: ClusterImage | null = null
  /** The callback count of each process at its last check. A process that has not run since is skipped. */
  readonly #turns = new WeakMap<SimBrokerProcess, number>()
  /** The leader's node id, keyed by partition and leader epoch. */
  readonly #leaders = new Map<string, number>()
  /**
   * For each partition, the newest epoch in which a broker with a lease has led it, and when that was first observed.
   */
  readonly #newestLeads = new Map<string, ObservedReplicaState['newestLead']>()
  /** The highest high watermark ever observed for each partition. */
  readonly #committed = new Map<string, number>()
  /** The synced end offsets by broker, keyed by partition. */
  readonly #synced = new Map<string, Map<number, number>>()
  /** The epoch of the latest data loss that an operator has accepted in each partition. */
  readonly #lossEpochs = new Map<string, number>()
  #seen = new WeakMap<LocalPartition, ObservedReplicaState>()

  constructor(cluster: ClusterSimulation) {
    this.#cluster = cluster
  }

  get elections(): number {
    return this.#leaders.size
  }

  look(): void {
    for (const broker of this.#cluster.brokers) {
      const { life } = broker
      if (life === null || life.parts === null || this.#turns.get(life) === life.clock.turns) continue
      this.#turns.set(life, life.clock.turns)
      const { parts } = life
      const { image } = parts.metadata
      this.#lookAtImage(broker.nodeId, image)
      const { hasLease } = parts.member
      for (const held of parts.replicas.localPartitions()) {
        const seen = this.#seenOf(held)
        if (hasLease && held.live.isLeading && !held.isComparingLogs) this.#lookAtLead(broker, held, seen)
        this.#lookAt(broker, held, seen)
      }
    }
  }

  /**
   * Records the synced offsets of a broker just before its process ends, because it may already have reported them to a
   * leader.
   */
  lookLast({ nodeId, life }: SimBroker): void {
    if (life === null || life.parts === null) return
    this.#lookAtImage(nodeId, life.parts.metadata.image)
    for (const held of life.parts.replicas.localPartitions()) this.#noteSynced(nodeId, held, this.#seenOf(held))
  }

  /** Returns the highest high watermark that the partition has had since its last loss. */
  committedEnd(topicId: TopicId, partition: number): number {
    return this.#committed.get(`${topicId}/${partition}`) ?? 0
  }

  /** Checks P11 for a client that has read the partition up to `endOffset`. */
  read(topicId: TopicId, partition: number, endOffset: number): void {
    const place = `${topicId}/${partition}`
    const committed = this.#committed.get(place) ?? 0
    if (endOffset <= committed) return
    // A leader may commit records, serve them and lose leadership within one event, before the checker observes the
    // commit.
    const ends = this.#cluster.brokers.map(({ life }) => life?.parts?.replicas.localPartition(topicId, partition)?.live)
    if (ends.some((live) => live !== undefined && live.highWatermark >= endOffset))
      this.#committed.set(place, endOffset)
    else
      this.#cluster.fail(`P11: ${place} was read up to offset ${endOffset}, but is committed only up to ${committed}`)
  }

  #lookAtImage(nodeId: number, image: ClusterImage): void {
    const before = this.#images.get(nodeId)
    if (before === image) return
    this.#images.set(nodeId, image)
    if (this.#newest === null || image.nextEpoch > this.#newest.nextEpoch) this.#newest = image
    const changed = before === undefined ? image.topics() : image.deltaSince(before).changed
    for (const topic of changed) {
      for (const one of topic.partitions) {
        if (before?.topicById(topic.id)?.partitions.includes(one) !== true) this.#lookAtPartition(nodeId, topic, one)
      }
    }
  }

  #lookAtPartition(nodeId: number, { id, name }: TopicImage, one: PartitionImage): void {
    const { partition, replicas, isr, leader, leaderEpoch } = one
    const place = `${name}/${partition}`
    this.#cluster.say(`${nodeId} knows ${name}/${formatPartitionImage(one)}`)
    if (isr.some((member) => !replicas.includes(member)) || (leader !== null && !isr.includes(leader)))
      this.#cluster.fail(`P10: ${place} ${formatPartitionImage(one)}`)
    const lossEpoch = one.losses?.at(-1)?.epoch ?? 0
    if (lossEpoch > (this.#lossEpochs.get(`${id}/${partition}`) ?? 0)) {
      // The operator has given up the committed records. disasters.ts checks which of them may be missing.
      this.#lossEpochs.set(`${id}/${partition}`, lossEpoch)
      this.#committed.delete(`${id}/${partition}`)
    }
    if (leader === null) return
    const term = `${id}/${partition}@${leaderEpoch}`
    const known = this.#leaders.get(term)
    if (known !== undefined && known !== leader)
      this.#cluster.fail(`P1: ${place}@${leaderEpoch} has two leaders, ${known} and ${leader}`)
    this.#leaders.set(term, leader)
  }

  /** Checks that a deposed leader stops acting as the leader when its lease expires. */
  #lookAtLead(
    { nodeId }: SimBroker,
    { live: { leaderEpoch } }: LocalPartition,
    { place, newestLead: newest }: ObservedReplicaState,
  ): void {
    const { now } = this.#cluster.world
    if (leaderEpoch > newest.leaderEpoch) Object.assign(newest, { leaderEpoch, sinceMs: now })
    if (leaderEpoch === newest.leaderEpoch) return
    const isGivenUp = this.#newest?.broker(nodeId)?.isFenced === true
    if (now - newest.sinceMs > (isGivenUp ? LEASE_LEFT_MS_MAX : LEASE_MS_MAX))
      this.#cluster.fail(
        `P1: broker ${nodeId} serves ${place}@${leaderEpoch} long after epoch ${newest.leaderEpoch} began`,
      )
  }

  #lookAt({ nodeId }: SimBroker, held: LocalPartition, seen: ObservedReplicaState): void {
    const { live } = held
    const { highWatermark, isLeading, leaderEpoch } = live
    const { place, synced } = seen
    // A leader that lost power first compares its log with the other replicas, and accepts no writes until then.
    const leadsUnder = isLeading && !held.isComparingLogs ? leaderEpoch : -1
    this.#noteSynced(nodeId, held, seen)
    if (live.syncedEnd < seen.syncedEnd || held.image !== seen.image) this.#lookAtPlace(nodeId, held, place)
    seen.syncedEnd = live.syncedEnd
    seen.image = held.image
    if (seen.highWatermark === highWatermark && seen.leadsUnder === leadsUnder) return
    const isDiscardingLost = this.#lossEpochs.has(place) && (!isLeading || held.isResuming)
    const hasFallen = highWatermark < seen.highWatermark && !this.#beginsAnew(held) && !isDiscardingLost
    if (hasFallen || highWatermark > live.endOffset || live.startOffset > highWatermark)
      this.#cluster.fail(
        `P2: ${place} at ${nodeId}: start ${live.startOffset}, high watermark ${seen.highWatermark} → ${highWatermark}, end ${live.endOffset}`,
      )
    const committed = this.#committed.get(place) ?? 0
    // A broker with a slow disk may open a replica under an outdated leader epoch. P6 does not apply to it, and P1
    // limits how long it lasts.
    const isReplaced = (partitionIn(this.#newest, held)?.leaderEpoch ?? 0) > leaderEpoch
    if (leadsUnder === leaderEpoch && seen.leadsUnder !== leaderEpoch && live.endOffset < committed && !isReplaced)
      this.#cluster.fail(`P6: ${nodeId} leads ${place} with ${live.endOffset} of ${committed} committed records`)
    if (isLeading && highWatermark > committed) {
      this.#committed.set(place, highWatermark)
      const { isr, minInSync: least } = live.inSync!.assignment
      // The controller may remove a replica just after it has synced records that a leader with stale metadata then
      // commits.
      const hasGone = (id: number): boolean =>
        isr.includes(id) && partitionIn(this.#images.get(id), held)?.replicas.includes(id) !== true
      const safe = [...synced].filter(([id, end]) => end >= highWatermark || hasGone(id)).length
      // A log that starts at the end of the archive has no local records yet.
      if (safe < least && live.startOffset < highWatermark)
        this.#cluster.fail(
          `P4: ${place} is committed up to offset ${highWatermark}, but is durable on ${safe} replicas instead of ${least}`,
        )
    }
    seen.highWatermark = highWatermark
    seen.leadsUnder = leadsUnder
  }

  /**
   * Records the synced end offset of a replica. The offset never decreases if the replica may legitimately lose data
   * that it has reported to the leader: in a power loss with `flush: os`, during a rebuild after corruption, or in a
   * folder rollback.
   */
  #noteSynced(nodeId: number, held: LocalPartition, seen: ObservedReplicaState): void {
    if (seen.notedEnd === held.live.syncedEnd) return
    const mayGo =
      this.#cluster.swarm.shape.isLazy || held.isRebuilding || this.#cluster.brokerOf(nodeId)?.wasRolledBack === true
    const hadSynced = mayGo ? (seen.synced.get(nodeId) ?? 0) : 0
    seen.notedEnd = Math.max(hadSynced, held.live.syncedEnd)
    seen.synced.set(nodeId, seen.notedEnd)
  }

  /**
   * Returns true if a follower has discarded its log because the log ended within a range that the leader compacted. P3
   * checks that the replica was not in the ISR or ELR.
   */
  #beginsAnew({ topicId, live }: LocalPartition): boolean {
    const { cleanup, keep } = this.#newest?.topicById(topicId)?.config ?? {}
    const isCompacted = cleanup === 'compact' || keep !== undefined
    return isCompacted && !live.isLeading && live.startOffset === live.endOffset
  }

  /** Checks P3 after a replica was truncated or received new partition metadata. */
  #lookAtPlace(nodeId: number, held: LocalPartition, place: string): void {
    const { live, image } = held
    const committed = this.#committed.get(place) ?? 0
    if (live.syncedEnd >= committed || image === null || !isEligibleReplica(image, nodeId)) return
    if (live.damage !== null || held.isRebuilding || live.wasTruncatedByRecovery || held.isUnverified) return
    const newest = partitionIn(this.#newest, held)
    if (newest !== undefined && isEligibleReplica(newest, nodeId))
      this.#cluster.fail(
        `P3: broker ${nodeId} has ${live.syncedEnd} of ${committed} committed records of ${place}, but is eligible to lead`,
      )
  }

  #seenOf(held: LocalPartition): ObservedReplicaState {
    let seen = this.#seen.get(held)
    if (seen === undefined) {
      const place = `${held.topicId}/${held.partition}`
      const synced = this.#synced.getOrInsertComputed(place, () => new Map())
      const newestLead = this.#newestLeads.getOrInsertComputed(place, () => ({ leaderEpoch: -1, sinceMs: 0 }))
      seen = { place, highWatermark: -1, syncedEnd: 0, notedEnd: -1, image: null, leadsUnder: -1, synced, newestLead }
      this.#seen.set(held, seen)
    }
    return seen
  }
}

/** Returns the metadata of the replica's partition, or undefined if the image does not contain it. */
function partitionIn(
  image: ClusterImage | null | undefined,
  { topicId, partition }: LocalPartition,
): PartitionImage | undefined {
  return image?.topicById(topicId)?.partitions.find((one) => one.partition === partition)
}

export function formatPartitionImage({
  partition,
  leader,
  leaderEpoch,
  replicas,
  adding,
  isr,
  elr,
}: PartitionImage): string {
  return `${partition}: replicas ${replicas.join()} adding ${adding.join()} leader ${leader}@${leaderEpoch} isr ${isr.join()} elr ${elr.join()}`
}
