// A model of brokers around the real cluster state machine. Logs are lists of values. Metadata reaches each broker
// late, and ISR proposals are delayed, duplicated or lost. Brokers are fenced while alive, crash, restart and lose
// their disks.
//
// The brokers follow the replication protocol: followers truncate to the leader's log, and the high watermark is
// computed over the maximal ISR and does not advance below the minimum ISR size. Any data loss that the model finds is
// therefore caused by a decision of the state machine.

import { topicIdFromRandomBytes } from '../../../../src/core/foundation/base/index.ts'
import {
  type ClusterCommand,
  type ClusterImage,
  ClusterMachine,
  type ClusterReply,
  isEligibleReplica,
  minInSyncReplicas,
  type PartitionImage,
  ProducerIdPrefixAllocator,
  type ClusterCommandOf,
  NEWEST_FEATURE_LEVEL,
} from '../../../../src/core/cluster/metadata/index.ts'
import type { SimRandom } from '../../../sim/random.ts'

const BROKER_IDS = [1, 2, 3, 4]

/** The state that a broker keeps while it is the leader. */
interface LeaderState {
  readonly leaderEpoch: number
  /** The log end offset when the broker became the leader. */
  readonly epochStart: number
  /** The log end offset and broker epoch of each follower that has fetched in this leader epoch. */
  readonly followers: Map<number, { end: number; brokerEpoch: number }>
  partitionEpoch: number
  /** `isr` is the committed ISR. `maximal` also includes the replicas that the leader has since proposed to add. */
  isr: readonly number[]
  maximal: readonly number[]
}

class ModelBroker {
  log: number[] = []
  isUp = false
  isDamaged = false
  brokerEpoch = 0
  /** Number of metadata changes that the broker has applied. */
  seen = 0
  watermark = 0
  lead: LeaderState | null = null

  constructor(readonly nodeId: number) {}
}

export class ReplicationModel {
  readonly #random: SimRandom
  readonly #machine: ClusterMachine
  readonly #images: ClusterImage[]
  readonly #brokers = new Map(BROKER_IDS.map((nodeId) => [nodeId, new ModelBroker(nodeId)]))
  /** ISR proposals in flight. */
  readonly #proposals: ClusterCommandOf<'alter-partition'>[] = []
  /** Every value that any leader has committed, in log order. */
  readonly #committed: number[] = []
  /** True in half of the runs, which include operator commands. The other runs concentrate on failures. */
  readonly #isOperated: boolean
  #values = 0
  #starts = 0
  elections = 0

  constructor(random: SimRandom) {
    this.#random = random
    this.#isOperated = random.chance(0.5)
    let ids = 0
    this.#machine = new ClusterMachine({
      nodeId: 0,
      defaults: { partitions: 1, replicationFactor: 3, config: {} },
      newTopicId: () => topicIdFromRandomBytes(new Uint8Array(20).fill(ids++)),
      producerIdPrefix: new ProducerIdPrefixAllocator(() => 0),
    })
    this.#images = [this.#machine.view()]
    this.#machine.apply({ kind: 'feature-level-raised', level: NEWEST_FEATURE_LEVEL, raisedAt: 1 })
    for (const nodeId of random.chance(0.5) ? BROKER_IDS : BROKER_IDS.slice(0, 2)) this.#restart(this.#broker(nodeId))
    this.#submit({
      kind: 'create-topic',
      name: 't',
      partitions: 1,
      config: { minInSyncReplicas: random.pick([1, 2]) },
    })
  }

  get committed(): number {
    return this.#committed.length
  }

  /** Performs one random event. Throws if an invariant is violated. */
  step(): void {
    const random = this.#random
    const broker = this.#broker(random.pick(BROKER_IDS))
    const roll = random.int(0, 99)
    if (!broker.isUp) {
      if (roll < 50) this.#restart(broker)
      return
    }
    if (roll < 25) this.#see(broker)
    else if (roll < 40) this.#write(broker)
    else if (roll < 65) this.#fetch(broker)
    else if (roll < 75) this.#propose(broker)
    else if (roll < 85) this.#deliver()
    else if (roll < 91) this.#beat(broker)
    else if (roll < 93) this.#submit({ kind: 'fence-broker', nodeId: broker.nodeId, brokerEpoch: broker.brokerEpoch })
    else if (roll < 95) this.#crash(broker)
    else if (roll < 96) this.#loseDisk(broker)
    else if (roll < 97) this.#submit({ kind: 'grow-replicas' })
    else this.#operate()
  }

  /**
   * Stops injecting failures and delivers metadata and fetches. Afterwards, a leader must have every committed value.
   */
  settle(): void {
    this.#proposals.length = 0
    for (const broker of this.#brokers.values()) if (!broker.isUp) this.#restart(broker)
    for (let round = 0; round < 40; round++) {
      for (const broker of this.#brokers.values()) {
        if (broker.isDamaged) this.#restart(broker)
        while (broker.seen < this.#images.length - 1) this.#see(broker)
        this.#beat(broker)
        for (let i = 0; i < 20; i++) this.#fetch(broker)
        this.#propose(broker, false)
        while (this.#proposals.length > 0) this.#submit(this.#proposals.shift()!)
      }
    }
  }

  /** The log of the current leader, or null if there is no leader. */
  get readable(): readonly number[] | null {
    const { leader } = this.#present
    return leader === null ? null : this.#broker(leader).log
  }

  get committedValues(): readonly number[] {
    return this.#committed
  }

  get present(): PartitionImage {
    return this.#present
  }

  #broker(nodeId: number): ModelBroker {
    return this.#brokers.get(nodeId)!
  }

  get #present(): PartitionImage {
    return partitionIn(this.#machine.view())!
  }

  #submit(command: ClusterCommand): ClusterReply {
    const { records, reply } = this.#machine.decide(command, 1)
    const before = partitionIn(this.#machine.view())
    for (const record of records) this.#machine.apply(record)
    if (records.length === 0) return reply
    const image = this.#machine.view()
    this.#images.push(image)
    const partition = partitionIn(image)
    if (partition !== null) this.#check(image, partition, before)
    return reply
  }

  /** Checks the invariants that every metadata image must satisfy. */
  #check(image: ClusterImage, partition: PartitionImage, before: PartitionImage | null): void {
    const { replicas, adding, removing, isr, elr, leader, leaderEpoch, partitionEpoch } = partition
    const wrong = (what: string): never => {
      throw new Error(`${what}: ${JSON.stringify(partition)} after ${JSON.stringify(before)}`)
    }
    for (const set of [adding, removing, isr, elr]) if (!set.every((id) => replicas.includes(id))) wrong('no replica')
    for (const set of [replicas, isr, elr]) if (new Set(set).size !== set.length) wrong('twice')
    if (!isr.every((id) => image.broker(id)?.isFenced === false)) wrong('a fenced broker is in sync')
    if (leader === null ? isr.length > 0 : !isr.includes(leader)) wrong('the leader is not in sync')
    if (isr.some((id) => elr.includes(id) || adding.includes(id))) wrong('in sync and not at once')
    if (isr.length >= minInSyncReplicas(image.topicNamed('t')!, partition) && elr.length > 0)
      wrong('eligible for nothing')
    if (before === null) return
    if (leaderEpoch < before.leaderEpoch || partitionEpoch < before.partitionEpoch) wrong('an epoch fell')
    if (leader !== before.leader && leaderEpoch === before.leaderEpoch) wrong('another leader under the same epoch')
    if (leader !== before.leader) this.elections++
  }

  /** Applies the next metadata change on the broker and updates its role. */
  #see(broker: ModelBroker): void {
    if (broker.seen >= this.#images.length - 1) return
    const partition = partitionIn(this.#images[++broker.seen])
    if (partition === null) return
    const { nodeId, lead } = broker
    if (partition.leader !== nodeId || this.#images[broker.seen].broker(nodeId)?.brokerEpoch !== broker.brokerEpoch) {
      broker.lead = null
      return
    }
    const { leaderEpoch, partitionEpoch, isr } = partition
    if (lead?.leaderEpoch === leaderEpoch) {
      if (lead.partitionEpoch !== partitionEpoch) {
        broker.lead = { ...lead, partitionEpoch, isr, maximal: isr }
        this.#advance(broker)
      }
      return
    }
    if (broker.isDamaged) return
    // A deposed leader with stale metadata is not checked, because its followers use a different leader epoch.
    const isReplaced = this.#present.leaderEpoch !== leaderEpoch
    for (const [i, value] of isReplaced ? [] : this.#committed.entries()) {
      if (broker.log[i] !== value) throw new Error(`broker ${nodeId} leads without committed value ${value}`)
    }
    const epochStart = broker.log.length
    broker.lead = { leaderEpoch, epochStart, followers: new Map(), partitionEpoch, isr, maximal: isr }
    this.#advance(broker)
  }

  #write(broker: ModelBroker): void {
    if (broker.lead === null || broker.isDamaged) return
    broker.log.push(++this.#values)
    this.#advance(broker)
  }

  /**
   * The follower truncates entries that the leader lacks, reports its log end offset and copies some missing entries.
   */
  #fetch(follower: ModelBroker): void {
    const view = partitionIn(this.#images[follower.seen])
    if (
      view === null ||
      view.leader === null ||
      view.leader === follower.nodeId ||
      !view.replicas.includes(follower.nodeId)
    )
      return
    const leader = this.#broker(view.leader)
    const { lead } = leader
    if (!leader.isUp || leader.isDamaged || lead?.leaderEpoch !== view.leaderEpoch) return
    if (follower.isDamaged) return
    const common = follower.log.findIndex((value, i) => leader.log[i] !== value)
    if (common >= 0) follower.log.length = common
    const { brokerEpoch } = follower
    lead.followers.set(follower.nodeId, { end: follower.log.length, brokerEpoch })
    this.#advance(leader)
    const end = follower.log.length
    follower.log.push(...leader.log.slice(end, end + 1 + this.#random.int(0, 2)))
  }

  #advance(broker: ModelBroker): void {
    const { lead, nodeId } = broker
    if (lead === null || broker.isDamaged) return
    const image = this.#images[broker.seen]
    if (lead.isr.length < minInSyncReplicas(image.topicNamed('t')!, partitionIn(image)!)) return
    const ends = lead.maximal.map((id) => (id === nodeId ? broker.log.length : (lead.followers.get(id)?.end ?? 0)))
    broker.watermark = Math.max(broker.watermark, Math.min(...ends))
    for (let i = 0; i < broker.watermark; i++) {
      if (i === this.#committed.length) this.#committed.push(broker.log[i])
      if (this.#committed[i] !== broker.log[i]) throw new Error(`broker ${nodeId} commits another value at ${i}`)
    }
  }

  /** Proposes to add or remove one ISR member, based on the leader's own state. */
  #propose(broker: ModelBroker, mayShrink = true): void {
    const { lead, nodeId } = broker
    if (lead === null || broker.isDamaged) return
    const view = partitionIn(this.#images[broker.seen])!
    const canJoin = view.replicas.filter((id) => {
      const known = lead.followers.get(id)
      return known !== undefined && !lead.isr.includes(id) && known.end >= Math.max(broker.watermark, lead.epochStart)
    })
    const canLeave = lead.isr.filter((id) => id !== nodeId)
    const joins = canJoin.length > 0 && (!mayShrink || this.#random.chance(0.8))
    if (!joins && (!mayShrink || canLeave.length === 0)) return
    const one = this.#random.pick(joins ? canJoin : canLeave)
    const isr = joins ? [...lead.isr, one] : lead.isr.filter((id) => id !== one)
    lead.maximal = [...new Set([...lead.maximal, ...isr])]
    this.#proposals.push({
      kind: 'alter-partition',
      nodeId,
      brokerEpoch: broker.brokerEpoch,
      topicId: this.#images[broker.seen].topicNamed('t')!.id,
      partition: 0,
      leaderEpoch: lead.leaderEpoch,
      partitionEpoch: lead.partitionEpoch,
      isr,
      brokerEpochs: isr.map((id) => (id === nodeId ? broker.brokerEpoch : this.#knownEpoch(broker, id))),
    })
  }

  #knownEpoch(leader: ModelBroker, nodeId: number): number {
    return leader.lead!.followers.get(nodeId)?.brokerEpoch ?? this.#images[leader.seen].broker(nodeId)?.brokerEpoch ?? 0
  }

  /** Delivers a random in-flight proposal, which may stay in flight and be delivered again. */
  #deliver(): void {
    if (this.#proposals.length === 0) return
    const at = this.#random.int(0, this.#proposals.length - 1)
    const proposal = this.#proposals[at]
    if (this.#random.chance(0.4)) this.#proposals.splice(at, 1)
    this.#submit(proposal)
  }

  #beat(broker: ModelBroker): void {
    const { nodeId, brokerEpoch } = broker
    const image = this.#images[broker.seen]
    const isCaughtUp = image.broker(nodeId)?.brokerEpoch === brokerEpoch
    const topicId = this.#machine.view().topicNamed('t')?.id
    const damaged = broker.isDamaged && topicId !== undefined ? [{ topicId, partition: 0 }] : []
    this.#submit({ kind: 'broker-heartbeat', nodeId, brokerEpoch, isCaughtUp, isStopping: false, damaged })
  }

  #restart(broker: ModelBroker): void {
    broker.isUp = true
    broker.lead = null
    const reply = this.#submit({
      kind: 'register-broker',
      nodeId: broker.nodeId,
      incarnationId: `start-${this.#starts++}`,
      directoryId: `folder-${broker.nodeId}`,
      rack: null,
      address: '',
      isCaughtUp: this.#images.length === 1,
      epochAtLeast: 1,
      featureLevel: NEWEST_FEATURE_LEVEL,
    })
    if (reply.kind === 'registered') broker.brokerEpoch = reply.brokerEpoch
    // A replica is rebuilt only under a new broker epoch, which invalidates the leader's state and proposals for the
    // old one.
    const partition = partitionIn(this.#machine.view())
    if (broker.isDamaged && partition !== null) broker.isDamaged = isEligibleReplica(partition, broker.nodeId)
    if (this.#machine.view().topicNamed('t') === null) this.#beatFirst(broker)
  }

  /** Unfences a broker immediately. Used before the topic exists. */
  #beatFirst({ nodeId, brokerEpoch }: ModelBroker): void {
    this.#submit({ kind: 'broker-heartbeat', nodeId, brokerEpoch, isCaughtUp: true, isStopping: false })
  }

  #crash(broker: ModelBroker): void {
    broker.isUp = false
    broker.lead = null
  }

  /**
   * Erases the broker's disk, but only if another ISR or ELR member has all committed values. No cluster survives the
   * loss of every copy.
   */
  #loseDisk(broker: ModelBroker): void {
    const holders = [...this.#brokers.values()].filter(
      ({ log, isDamaged, nodeId }) =>
        nodeId !== broker.nodeId && !isDamaged && this.#committed.every((value, i) => log[i] === value),
    )
    const { isr, elr } = this.#present
    const isNeeded = ![...isr, ...elr].some((id) => holders.some(({ nodeId }) => nodeId === id))
    if (isNeeded || broker.isDamaged) return
    broker.log = []
    broker.watermark = 0
    broker.isDamaged = true
    this.#crash(broker)
    // Fences the broker before anything else fails. Otherwise the last good replica could leave the ISR while this
    // empty one stays.
    this.#submit({ kind: 'fence-broker', nodeId: broker.nodeId, brokerEpoch: broker.brokerEpoch })
  }

  #operate(): void {
    // Lowering the minimum ISR size clears the ELR, so a disk that is lost at that moment could hold the last complete
    // copy.
    if ([...this.#brokers.values()].some(({ isDamaged }) => isDamaged)) return
    const random = this.#random
    const nodeId = random.pick(BROKER_IDS)
    const on = { name: 't', partition: 0 }
    switch (this.#isOperated ? random.int(0, 4) : 0) {
      case 0:
        return void this.#submit({ kind: 'alter-topic', name: 't', config: { minInSyncReplicas: random.pick([1, 2]) } })
      case 1: {
        const replicas = BROKER_IDS.filter((id) => id !== nodeId).sort(() => random.int(0, 2) - 1)
        return void this.#submit({ kind: 'reassign-partition', ...on, replicas: random.chance(0.2) ? null : replicas })
      }
      case 2:
        return void this.#submit({ kind: 'move-leader', ...on, nodeId })
      case 3:
        return void this.#submit({ kind: 'drain-broker', nodeId, drains: random.pick(['none', 'leaders', 'replicas']) })
      default:
        return void this.#submit({ kind: 'drain-step', nodeId })
    }
  }
}

function partitionIn(image: ClusterImage): PartitionImage | null {
  return image.topicNamed('t')?.partitions[0] ?? null
}
