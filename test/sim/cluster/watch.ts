// What must hold at every moment, looked at after every event with the eyes of one who sees all brokers at once. P1 and so on are the names
// that the invariants of replication have in the literature of this house's tests.
//
//   P1   one leader for each leader epoch of a partition; epochs never fall
//   P2   start ≤ high watermark ≤ end, and the high watermark never falls while a replica is open, unless that begins anew
//   P3   whoever is in sync or may be elected has, on its disk, everything that was ever committed
//   P4   what becomes committed is on the disks of as many replicas as must be in sync
//   P6   whoever comes to lead has everything that was ever committed
//   P10  the leader and the replicas in sync are among the replicas
//   P11  nobody reads what is not committed
//   P12  a read never reports "caught up" below an offset that was acknowledged before it began (checked in wanderers.ts)

import type { TopicId } from '../../../src/core/base/index.ts'
import type { HeldPartition } from '../../../src/core/replicas/held-partition.ts'
import {
  type ClusterImage,
  isCountedOn,
  type PartitionImage,
  type TopicImage,
} from '../../../src/core/cluster/index.ts'
import type { Cluster } from './cluster.ts'
import type { Life, SimBroker } from './sim-broker.ts'

/** A promise was broken, or something does not come to its end. */
export class Broken extends Error {}

/** What was last seen of a replica that is open. */
interface Seen {
  /** Of its topic and partition, for messages and maps. */
  readonly place: string
  highWatermark: number
  syncedEnd: number
  image: PartitionImage | null
  /** Under which it leads; -1: it does not. */
  leadsUnder: number
  /** By broker, how much of the partition was on its disk when last seen, also when it is down. */
  readonly synced: Map<number, number>
}

/** A lease with the time that its last heartbeat may take, by the slowest clock; and what is left of it when the controller gives a broker up. */
const LEASE_MS_MAX = 3_500
const LEASE_LEFT_MS_MAX = 200

export class Watch {
  readonly #cluster: Cluster
  /** By broker, the one that it had when last seen, also when it is down. */
  readonly #images = new Map<number, ClusterImage>()
  /** The picture that most has been committed to, also where all that know it are down. */
  #newest: ClusterImage | null = null
  /** By process, how often something had run in it when it was last looked at. */
  readonly #turns = new WeakMap<Life, number>()
  /** By partition and leader epoch. */
  readonly #leaders = new Map<string, number>()
  /** By partition: under which epoch a broker with a lease has led it last, and since when. */
  readonly #newestLeads = new Map<string, { readonly leaderEpoch: number; readonly sinceMs: number }>()
  /** By partition: everything below was committed once. */
  readonly #committed = new Map<string, number>()
  /** By partition: `Seen.synced`. */
  readonly #synced = new Map<string, Map<number, number>>()
  #seen = new WeakMap<HeldPartition, Seen>()

  constructor(cluster: Cluster) {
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
      for (const held of parts.replicas.held()) {
        if (hasLease && held.live.isLeading && !held.isAsking) this.#lookAtLead(broker, held)
        this.#lookAt(broker, held)
      }
    }
  }

  /** What a broker has synced in the turn in which it ends: it may have told its leader of that. */
  lookLast({ nodeId, life }: SimBroker): void {
    if (life === null || life.parts === null) return
    this.#lookAtImage(nodeId, life.parts.metadata.image)
    for (const held of life.parts.replicas.held()) this.#noteSynced(nodeId, held, this.#seenOf(held).synced)
  }

  /** A client was given these offsets. */
  read(topicId: TopicId, partition: number, endOffset: number): void {
    const place = `${topicId}/${partition}`
    const committed = this.#committed.get(place) ?? 0
    if (endOffset <= committed) return
    // A lead may end in the very turn in which its last records are committed and read: no look at it has seen them.
    const ends = this.#cluster.brokers.map(({ life }) => life?.parts?.replicas.heldOf(topicId, partition)?.live)
    if (ends.some((live) => live !== undefined && live.highWatermark >= endOffset))
      this.#committed.set(place, endOffset)
    else this.#cluster.fail(`P11: ${place} was read up to ${endOffset}, committed is ${committed}`)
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
    this.#cluster.say(`${nodeId} knows ${name}/${told(one)}`)
    if (isr.some((member) => !replicas.includes(member)) || (leader !== null && !isr.includes(leader)))
      this.#cluster.fail(`P10: ${place} ${told(one)}`)
    if (leader === null) return
    const term = `${id}/${partition}@${leaderEpoch}`
    const known = this.#leaders.get(term)
    if (known !== undefined && known !== leader)
      this.#cluster.fail(`P1: ${place}@${leaderEpoch} is led by ${known} and ${leader}`)
    this.#leaders.set(term, leader)
  }

  /** Who has been replaced and has not heard of it answers as a leader no longer than its lease. */
  #lookAtLead({ nodeId }: SimBroker, { topicId, partition, live: { leaderEpoch } }: HeldPartition): void {
    const place = `${topicId}/${partition}`
    const { now } = this.#cluster.world
    const newest = this.#newestLeads.get(place)
    if (newest === undefined || leaderEpoch > newest.leaderEpoch)
      this.#newestLeads.set(place, { leaderEpoch, sinceMs: now })
    if (newest === undefined || leaderEpoch >= newest.leaderEpoch) return
    const isGivenUp = this.#newest?.broker(nodeId)?.isFenced === true
    if (now - newest.sinceMs > (isGivenUp ? LEASE_LEFT_MS_MAX : LEASE_MS_MAX))
      this.#cluster.fail(`P1: ${nodeId} answers for ${place}@${leaderEpoch}, long after @${newest.leaderEpoch} began`)
  }

  #lookAt({ nodeId }: SimBroker, held: HeldPartition): void {
    const { live } = held
    const { highWatermark, isLeading, leaderEpoch } = live
    const seen = this.#seenOf(held)
    const { place, synced } = seen
    // One that lost power asks the others first, and takes nothing before.
    const leadsUnder = isLeading && !held.isAsking ? leaderEpoch : -1
    this.#noteSynced(nodeId, held, synced)
    if (live.syncedEnd < seen.syncedEnd || held.image !== seen.image) this.#lookAtPlace(nodeId, held, place)
    seen.syncedEnd = live.syncedEnd
    seen.image = held.image
    if (seen.highWatermark === highWatermark && seen.leadsUnder === leadsUnder) return
    const hasFallen = highWatermark < seen.highWatermark && !this.#beginsAnew(held)
    if (hasFallen || highWatermark > live.endOffset || live.startOffset > highWatermark)
      this.#cluster.fail(
        `P2: ${place} at ${nodeId}: start ${live.startOffset}, high watermark ${seen.highWatermark} → ${highWatermark}, end ${live.endOffset}`,
      )
    const committed = this.#committed.get(place) ?? 0
    // One with a slow disk may open what it led once when others have led since: that is no lead, and P1 bounds it.
    const isReplaced = (partitionIn(this.#newest, held)?.leaderEpoch ?? 0) > leaderEpoch
    if (leadsUnder === leaderEpoch && seen.leadsUnder !== leaderEpoch && live.endOffset < committed && !isReplaced)
      this.#cluster.fail(`P6: ${nodeId} leads ${place} with ${live.endOffset} of ${committed} committed records`)
    if (isLeading && highWatermark > committed) {
      this.#committed.set(place, highWatermark)
      const { isr, minInSync: least } = live.inSync!.assignment
      // A replica may go by order of the controller just when it has synced what a leader that has not heard of that commits.
      const hasGone = (id: number): boolean =>
        isr.includes(id) && partitionIn(this.#images.get(id), held)?.replicas.includes(id) !== true
      const safe = [...synced].filter(([id, end]) => end >= highWatermark || hasGone(id)).length
      // A log that begins where the archive ends has nothing of its own yet.
      if (safe < least && live.startOffset < highWatermark)
        this.#cluster.fail(`P4: ${place} is committed up to ${highWatermark} and safe at ${safe}, not ${least}`)
    }
    seen.highWatermark = highWatermark
    seen.leadsUnder = leadsUnder
  }

  /**
   * What a leader has counted, or is about to be told, may go: in a power loss where records are not synced before they are acknowledged,
   * with a replica that is damaged and fetched anew, or with a folder that is rolled back.
   */
  #noteSynced(nodeId: number, held: HeldPartition, synced: Seen['synced']): void {
    const mayGo =
      this.#cluster.swarm.shape.isLazy || held.isHollow || this.#cluster.brokerOf(nodeId)?.wasRolledBack === true
    const hadSynced = mayGo ? (synced.get(nodeId) ?? 0) : 0
    synced.set(nodeId, Math.max(hadSynced, held.live.syncedEnd))
  }

  /** A follower that ends in the midst of what its leader has compacted drops all it has. P3 sees to it that nobody counted on it. */
  #beginsAnew({ topicId, live }: HeldPartition): boolean {
    const isCompacted = this.#newest?.topicById(topicId)?.config.cleanup === 'compact'
    return isCompacted && !live.isLeading && live.startOffset === live.endOffset
  }

  /** A replica was cut, or has heard of another in-sync set. */
  #lookAtPlace(nodeId: number, held: HeldPartition, place: string): void {
    const { live, image } = held
    const committed = this.#committed.get(place) ?? 0
    if (live.syncedEnd >= committed || image === null || !isCountedOn(image, nodeId)) return
    if (live.damage !== null || held.isHollow || live.isCutShort || held.isUnverified) return
    const newest = partitionIn(this.#newest, held)
    if (newest !== undefined && isCountedOn(newest, nodeId))
      this.#cluster.fail(
        `P3: ${nodeId} has ${live.syncedEnd} of ${committed} committed records of ${place}, and is counted on`,
      )
  }

  #seenOf(held: HeldPartition): Seen {
    let seen = this.#seen.get(held)
    if (seen === undefined) {
      const place = `${held.topicId}/${held.partition}`
      const synced = this.#synced.getOrInsertComputed(place, () => new Map())
      seen = { place, highWatermark: -1, syncedEnd: 0, image: null, leadsUnder: -1, synced }
      this.#seen.set(held, seen)
    }
    return seen
  }
}

/** Undefined: the picture does not have it. */
function partitionIn(
  image: ClusterImage | null | undefined,
  { topicId, partition }: HeldPartition,
): PartitionImage | undefined {
  return image?.topicById(topicId)?.partitions.find((one) => one.partition === partition)
}

export function told({ partition, leader, leaderEpoch, replicas, adding, isr, elr }: PartitionImage): string {
  return `${partition}: replicas ${replicas.join()} adding ${adding.join()} leader ${leader}@${leaderEpoch} isr ${isr.join()} elr ${elr.join()}`
}
