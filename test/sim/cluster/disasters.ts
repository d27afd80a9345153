// Simulates one seed of a cluster that loses data, and of the operator who recovers it with `replace`, `recover` or
// `recover-quorum`. Brokers also crash, stall and lose connections before and after each recovery. Failure messages use
// these labels:
//
//   D1  An acknowledged record is readable at its offset and with its own value, unless a later loss covers it.
//   D2  A loss is reported in the metadata, and only for a partition in which the operator accepted it.
//   D3  Every acknowledged record that is readable reaches every queue and group.
//   D4  The records of a transaction that was never committed are never visible.
//   D5  Soon after a recovery, no transaction that its coordinator has forgotten blocks readers.
//   D6  On some seeds, backups are taken around the recoveries and one is restored. The restored cluster has the records
//       that were acknowledged before the cut and not lost, and D1 to D5 hold there too.
//
// Some seeds also run the workload of `key-index-clients.ts`, in which only a reported loss may turn a key back.
// Some run that of `job-result-clients.ts`, which continues in the restored cluster.

import { isResuming } from '../../../src/core/foundation/base/index.ts'
import type { Broker } from '../../../src/core/broker/index.ts'
import {
  type ClusterImage,
  isLastEligibleReplica,
  type PartitionImage,
} from '../../../src/core/cluster/metadata/index.ts'
import { INTERNAL_TOPICS } from '../../../src/core/cluster/metadata/internal-names.ts'
import { recoverQuorum, replaceBroker } from '../../../src/core/cluster/membership/index.ts'
import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import { GroupCommit } from '../../../src/core/storage/volume/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import { buildFetchRequest, drainFetchSession } from '../../support/broker-rig.ts'
import { withInjectedBug } from '../injected-bugs.ts'
import { linksBetween } from '../nemesis.ts'
import { SimRandom } from '../random.ts'
import { createSimArchive } from './backup/restored-cluster.ts'
import { checkBlockedHealth } from './blocked-health.ts'
import { type ClusterSimOptions, type ClusterSimResult, ClusterSimulation } from './cluster.ts'
import { ConvergenceChecker } from './convergence.ts'
import { DisasterBackups } from './disaster-backups.ts'
import { type AcknowledgedRecord, DISASTER_TOPICS, DisasterClients } from './disaster-clients.ts'
import { JobResultClients } from './job-result-clients.ts'
import { KeyIndexClients } from './key-index-clients.ts'
import { ClusterNemesis } from './nemesis.ts'
import { ClusterInvariantError } from './replication-checker.ts'
import type { SimBroker } from './sim-broker.ts'
import { type ClusterFaultKind, generateClusterSwarmConfig } from './swarm.ts'

const DISASTERS = ['replace', 'recover', 'recover-quorum'] as const
export type Disaster = (typeof DISASTERS)[number]

export interface DisasterSimOptions extends Pick<ClusterSimOptions, 'bug' | 'print' | 'keyIndex'> {
  /** The recoveries to run, in order. By default the seed selects one or two. */
  readonly disasters?: readonly Disaster[]
  /** Whether the operator waits a minute before each recovery, during which N3 is checked. See `blocked-health.ts`. */
  readonly isOperatorSlow?: boolean
  /** Whether to take and restore backups. By default the seed decides. */
  readonly hasBackups?: boolean
  /** Whether to run the workload for job results. By default the seed decides. */
  readonly hasResults?: boolean
  /** Makes `replace` destroy the index of the archive, and spare the archived topic. By default the seed decides. */
  readonly losesArchiveIndex?: boolean
}

export interface DisasterSimResult extends Omit<ClusterSimResult, 'faults'> {
  readonly faults: ReadonlyMap<string, number>
  /** Number of acknowledged records that were lost with the operator's consent. */
  readonly lost: number
}

/** The faults that accompany a disaster. None of them destroys data. */
const HARMLESS_FAULTS: readonly ClusterFaultKind[] = ['kill', 'stop', 'power-loss', 'stall', 'isolate', 'move-leader']
const SMALL_SEGMENTS = { segmentBytes: 64 * 1024 }
const WAIT_MS = 90_000
/** Time after which every transaction of the workload has ended, including those that a coordinator has lost. */
const UNBLOCKED_MS = 20_000
/** How long the consumers may receive nothing new before an undelivered record counts as skipped. */
const STALLED_MS = 15_000
const SILENT = { info: () => {}, warn: () => {}, error: () => {} }
const NO_METER = { counter: () => ({ add: () => {} }), gauge: () => {}, histogram: () => ({ observe: () => {} }) }

export function runDisasterSim(seed: number, options: DisasterSimOptions = {}): DisasterSimResult {
  const run = new DisasterRun(seed, options)
  try {
    withInjectedBug(options.bug, () => run.run())
  } catch (error) {
    const { message, stack = '' } = error as Error
    run.cluster.fail(error instanceof ClusterInvariantError ? message : `${message}\n${stack}`)
  }
  return run.outcome()
}

/** Whether the broker leads the partition of `__schedules` that the workload uses. */
function coordinatesSchedules({ life }: SimBroker): boolean {
  const all = [...life!.parts!.replicas.localPartitions()]
  return all.some(({ topic, live }) => topic.name === '__schedules' && live.isLeading && live.endOffset > 0)
}

class DisasterRun {
  readonly cluster: ClusterSimulation
  readonly #random: SimRandom
  readonly #clients: DisasterClients
  readonly #disasters: readonly Disaster[]
  readonly #faults = new Map<string, number>()
  /** For each recovery, the first offset that each affected partition may have lost, keyed by `topic/partition`. */
  readonly #losses: ReadonlyMap<string, number>[] = []
  readonly #backups: DisasterBackups | null
  readonly #keyIndex: KeyIndexClients | null
  readonly #results: JobResultClients | null
  readonly #isOperatorSlow: boolean
  readonly #losesArchiveIndex: boolean
  #lost = 0

  /** `brokers` overrides the size of the cluster. */
  constructor(
    seed: number,
    { disasters, isOperatorSlow, hasBackups, hasResults, losesArchiveIndex, keyIndex, print }: DisasterSimOptions,
    brokers?: number,
  ) {
    const random = (this.#random = new SimRandom(seed, 'disasters'))
    const drawn = generateClusterSwarmConfig(seed)
    const shape = { ...drawn.shape, isJournaled: false, isLazy: false, hasScrub: false, lagMsMax: 1_000 }
    const faults = new Map(HARMLESS_FAULTS.filter(() => random.chance(0.3)).map((fault) => [fault, 1]))
    const swarm = {
      ...drawn,
      brokers: brokers ?? random.pick([3, 3, 4]),
      racks: [],
      shape,
      faults,
      faultMsMean: 1_000,
      hasKeys: false,
      hasKeyIndex: false,
    }
    this.cluster = new ClusterSimulation(swarm, { archive: createSimArchive(), ...(print && { print }) })
    this.#clients = new DisasterClients(this.cluster, new SimRandom(seed, 'disaster clients'))
    this.#isOperatorSlow = isOperatorSlow ?? (disasters === undefined && seed % 10 === 0)
    this.#disasters = disasters ?? Array.from({ length: random.pick([1, 1, 2]) }, () => random.pick(DISASTERS))
    this.#losesArchiveIndex =
      losesArchiveIndex ?? (disasters === undefined && this.#disasters[0] === 'replace' && seed % 4 === 1)
    const keyRandom = new SimRandom(seed, 'disaster keys')
    const replication = { replicationFactor: keyRandom.int(1, 3), minInSyncReplicas: 1 }
    const hasKeyIndex = keyIndex ?? (disasters === undefined && drawn.hasKeyIndex && !this.#isOperatorSlow)
    this.#keyIndex = hasKeyIndex ? new KeyIndexClients(this.cluster, keyRandom, replication) : null
    const resultRandom = new SimRandom(seed, 'disaster results')
    const storesResults = hasResults ?? (disasters === undefined && !this.#isOperatorSlow && resultRandom.chance(0.3))
    this.#results = storesResults ? new JobResultClients(this.cluster, resultRandom, resultRandom.int(1, 3)) : null
    const backupRandom = new SimRandom(seed, 'disaster backups')
    const isBackedUp = backupRandom.chance(0.4)
    this.#backups = (hasBackups ?? isBackedUp) ? new DisasterBackups(this.cluster, this.#clients, backupRandom) : null
  }

  outcome(): DisasterSimResult {
    const { size } = this.#clients.acknowledged
    return { ...this.cluster.outcome(), faults: this.#faults, records: size, acknowledged: size, lost: this.#lost }
  }

  run(): void {
    const { cluster } = this
    const clients = this.#clients
    cluster.form()
    for (const broker of cluster.brokers) broker.seeds = cluster.brokers.map(({ nodeId }) => nodeId)
    this.#createTopics()
    clients.start()
    for (const client of this.#keyIndex?.clients ?? []) void cluster.work(client)
    for (const client of this.#results?.clients ?? []) void cluster.work(client)
    this.#troubleFor(3_000)
    if (this.#random.chance(0.5)) {
      const retire = { kind: 'retire-partition', name: 'jobs', partition: 1, afterMs: 3_600_000 } as const
      this.#insist((broker) => broker.submit(retire), 'retiring')
    }
    for (const disaster of this.#disasters) this.#survive(disaster)
    cluster.isCalm = true
    const readable = this.#checkWorkload()
    this.#keyIndex?.check()
    if (this.#results !== null) this.#count('job result', this.#results.check())
    const rest = new ConvergenceChecker(cluster)
    cluster.until(
      'the cluster converges',
      WAIT_MS,
      this.#every(100, () => rest.isReached),
      () => rest.why,
    )
    // Read again, because retention may have deleted local segments since.
    this.#checkRecords()
    if (this.#backups !== null) this.#checkRestore(this.#backups, readable)
  }

  #createTopics(): void {
    const configs = {
      jobs: {},
      archived: { ...SMALL_SEGMENTS, archive: 'copy', retentionBytes: 0 },
      compacted: { ...SMALL_SEGMENTS, cleanup: 'compact' },
    }
    const [first] = this.#disasters
    for (const name of DISASTER_TOPICS) {
      // `replace` loses data only with one replica, and `recover` needs a partition that can be offline on its own.
      const replicationFactor = first === 'replace' ? 1 : first === 'recover' ? 2 : this.#random.int(1, 3)
      const config = { ...configs[name], minInSyncReplicas: 1 }
      const partitions = name === 'jobs' ? 2 : 1
      this.#insist(
        (broker) => broker.submit({ kind: 'create-topic', name, partitions, replicationFactor, config }),
        'created',
        'exists',
      )
    }
  }

  // --- disasters ---

  #survive(disaster: Disaster): void {
    const { cluster } = this
    this.#awaitHealth()
    this.#backups?.take()
    this.#backups?.startSoon()
    const before = cluster.image!
    const topic = before.topicNamed(this.#random.pick(DISASTER_TOPICS))!
    const replicas = this.#random.shuffled([...topic.partitions[0].replicas]).map((nodeId) => cluster.brokerOf(nodeId)!)
    if (this.#losesArchiveIndex && disaster === 'replace') {
      const spared = before.topicNamed('archived')!.partitions[0].replicas
      replicas[0] = cluster.brokers.find(({ nodeId }) => !spared.includes(nodeId))!
    }
    cluster.say(`disaster ${disaster} at ${replicas[0].nodeId}`)
    this.#count(disaster, 1)
    this.#keyIndex?.beginLoss()
    const accepted =
      disaster === 'recover-quorum'
        ? this.#recoverQuorum(this.#random.pick(cluster.brokers))
        : disaster === 'recover' && replicas.length > 1
          ? this.#recover(replicas[0], replicas[1])
          : this.#replace(replicas[0])
    // Consumers that look late find a log that has grown past their old positions.
    this.#clients.isReading = this.#random.chance(0.4)
    this.#troubleFor(4_000)
    this.#awaitHealth()
    this.#losses.push(this.#reportedLosses(before, accepted))
    this.#keyIndex?.endLoss(this.#losses.at(-1)!.keys())
    cluster.pass(this.#random.pick([1_000, 6_000]))
    this.#backups?.take()
    this.#clients.isReading = true
    this.#checkOutage()
  }

  /** Destroys a broker's disk and replaces the broker. Returns the partitions in which the operator accepted loss. */
  #replace(victim: SimBroker): Set<string> {
    const { cluster } = this
    const { nodeId } = victim
    if (this.#losesArchiveIndex) this.#moveOnlyTo(victim, '__archive')
    else if (this.#random.chance(0.5)) this.#moveOnlyTo(victim, this.#random.pick(INTERNAL_TOPICS))
    victim.wipe()
    this.#clients.era++
    cluster.until('the broker is fenced', WAIT_MS, () => cluster.image!.broker(nodeId)!.isFenced)
    this.#checkOutage(victim)
    const accepted = this.#partitionsWhere((one) => one.replicas.includes(nodeId) && isLastEligibleReplica(one, nodeId))
    this.#insist((broker) => replaceBroker(broker.member, () => broker.image, nodeId, true), 'forgotten')
    victim.start()
    return accepted.union(this.#recoverOffline())
  }

  /** Makes the broker the only replica of an internal topic, so that the topic is lost while the data remains. */
  #moveOnlyTo({ nodeId }: SimBroker, name: string): void {
    const { cluster } = this
    const partitions = (): readonly PartitionImage[] => cluster.image!.topicNamed(name)?.partitions ?? []
    const moving = partitions().map(({ partition }) => {
      const { member } = cluster.ready()[0].life!.broker!
      return member.operate({ kind: 'reassign-partition', name, partition, replicas: [nodeId] })
    })
    cluster.finish(Promise.all(moving))
    cluster.until(
      'the moves end',
      WAIT_MS,
      this.#every(100, () => partitions().every(({ removing }) => removing.length === 0)),
    )
    cluster.pass(2_000)
  }

  /** Lets `stale` fall behind, stops `ahead`, and elects `stale`. The stopped broker then returns with its records. */
  #recover(stale: SimBroker, ahead: SimBroker): Set<string> {
    const { cluster } = this
    stale.end(null)
    cluster.pass(this.#random.pick([4_000, 8_000]))
    ahead.end(null)
    this.#clients.era++
    stale.start()
    cluster.until('the stale broker replaces the other', WAIT_MS, () => {
      const { image } = cluster
      return stale.isReady && image!.broker(ahead.nodeId)!.isFenced && !image!.broker(stale.nodeId)!.isFenced
    })
    this.#checkOutage(ahead)
    const accepted = this.#recoverOffline()
    ahead.start()
    return accepted
  }

  /** Elects a live replica in every partition that has no leader and has such a replica. */
  #recoverOffline(): Set<string> {
    const accepted = new Set<string>()
    const image = this.cluster.image!
    for (const { name, partitions } of image.topics()) {
      for (const { partition, leader, replicas } of partitions) {
        const nodeId = replicas.find((id) => image.broker(id)?.isFenced === false)
        if (leader !== null || nodeId === undefined) continue
        const command = { kind: 'recover-partition', name, partition, nodeId, acceptDataLoss: true } as const
        this.#insist((broker) => broker.member.operate(command), 'partition-set', 'operation-refused')
        accepted.add(`${name}/${partition}`)
      }
    }
    return accepted
  }

  /** Lets the survivor fall behind, destroys the other brokers, and rebuilds the cluster from the survivor. */
  #recoverQuorum(survivor: SimBroker): Set<string> {
    const { cluster } = this
    const others = cluster.brokers.filter((broker) => broker !== survivor)
    // A survivor that is cut off from one broker falls behind only in the partitions which that broker leads.
    const cutOff = this.#random.chance(0.6) ? (others.find(coordinatesSchedules) ?? this.#random.pick(others)) : null
    const links = cutOff === null ? [] : linksBetween([survivor.nodeId], [cutOff.nodeId])
    for (const [from, to] of links) cluster.links.cut(from, to)
    if (cutOff === null) survivor.end(null)
    cluster.pass(this.#random.pick([0, 3_000, 8_000]))
    if (cutOff !== null) survivor.end(null)
    for (const broker of others) broker.wipe()
    for (const [from, to] of links) cluster.links.heal(from, to)
    this.#clients.era++
    const { disk } = survivor
    const { clock } = disk
    const commits = new GroupCommit(disk, clock, NO_METER, (why) => cluster.fail(why))
    const context = { disk, codec: bunCodec, clock, events: SILENT, commits }
    const report = cluster.finish(recoverQuorum({ context, random: this.#random, isDryRun: false, peerFiles: [] }))
    this.#backups?.changeLocation()
    survivor.end(null)
    survivor.start()
    cluster.until('the survivor is ready', WAIT_MS, () => survivor.isReady)
    for (const broker of others) broker.start()
    return new Set(
      report.topics.flatMap(({ topic, inSync, outOfSync, lost }) =>
        [...inSync, ...outOfSync, ...lost].map((partition) => `${topic}/${partition}`),
      ),
    )
  }

  #troubleFor(ms: number): void {
    const nemesis = new ClusterNemesis(this.cluster)
    this.cluster.pass(ms)
    nemesis.heal()
    for (const [fault, count] of nemesis.counts) this.#count(fault, count)
  }

  #count(fault: string, count: number): void {
    this.#faults.set(fault, (this.#faults.get(fault) ?? 0) + count)
  }

  /** Waits until all brokers run, three of them vote, and every partition serves requests with all replicas in sync. */
  #awaitHealth(): void {
    const { cluster } = this
    const unwell = (): Set<string> =>
      this.#partitionsWhere(({ isr, replicas, losses }) => isr.length < replicas.length || isResuming(losses))
    const isUp = ({ life }: SimBroker): boolean =>
      life?.broker?.member.hasLease === true && !life.isClosing && life.broker.member.voters.length === 3
    // A voter change must also have been committed and applied, so the state has to last for a while.
    let streak = 0
    const isHealthy = (): boolean => (streak = cluster.brokers.every(isUp) && unwell().size === 0 ? streak + 1 : 0) > 4
    cluster.until('the cluster is healthy', WAIT_MS, this.#every(100, isHealthy), () => [...unwell()].join(' '))
  }

  // --- invariants ---

  /** Ends the workload, checks it, and returns the names of the acknowledged records that are readable. */
  #checkWorkload(): string[] {
    const clients = this.#clients
    clients.isWriting = false
    clients.isReading = true
    this.#checkReaders()
    const readable = this.#checkRecords()
    this.#checkDeliveries(readable)
    clients.stop()
    return readable
  }

  /** Checks D6 by continuing the workload in a restored cluster. */
  #checkRestore(backups: DisasterBackups, readable: readonly string[]): void {
    const print = (line: string): void => this.cluster.say(`restored: ${line}`)
    const seed = this.#random.int(1, 2 ** 30)
    const restored = new DisasterRun(
      seed,
      { hasBackups: false, hasResults: this.#results !== null, keyIndex: false, print },
      this.#random.int(1, 2),
    )
    this.#count('backup', backups.count)
    this.#count('restore', 1)
    try {
      const { acknowledged, received } = backups.restoreInto(restored.cluster)
      restored.#losses.push(...this.#losses)
      restored.#clients.continueFrom(this.#clients, acknowledged.intersection(new Set(readable)), received)
      restored.#clients.start()
      restored.#results?.continueFrom(this.#results!)
      for (const client of restored.#results?.clients ?? []) void restored.cluster.work(client)
      restored.cluster.pass(3_000)
      restored.cluster.isCalm = true
      restored.#checkWorkload()
      restored.#results?.check()
    } catch (error) {
      const { message, stack } = error as Error
      throw new ClusterInvariantError(
        `D6: after a restore, ${error instanceof ClusterInvariantError ? message : stack}`,
      )
    }
  }

  /** Checks N3 while the operator waits. Without a culprit, nothing may stay blocked. The workload pauses meanwhile. */
  #checkOutage(...down: SimBroker[]): void {
    if (!this.#isOperatorSlow) return
    const { isWriting, isReading } = this.#clients
    Object.assign(this.#clients, { isWriting: false, isReading: false })
    const outage = { topics: DISASTER_TOPICS, queue: 'work', culprits: down.map(({ nodeId }) => nodeId) }
    this.#count('blocked', checkBlockedHealth(this.cluster, outage).blocked.length)
    Object.assign(this.#clients, { isWriting, isReading })
  }

  /** Checks D2, and returns the offsets from which partitions may have lost records since the image `before`. */
  #reportedLosses(before: ClusterImage, accepted: ReadonlySet<string>): Map<string, number> {
    const reported = new Map<string, number>()
    for (const { name, partitions } of this.cluster.image!.topics()) {
      for (const { partition, losses } of partitions) {
        const loss = losses?.find(({ epoch }) => epoch >= before.nextEpoch)
        if (loss === undefined) continue
        const place = `${name}/${partition}`
        if (!accepted.has(place)) throw new ClusterInvariantError(`D2: ${place} lost records without consent`)
        reported.set(place, loss.lostFrom!)
      }
    }
    this.cluster.say(`reported losses ${JSON.stringify([...reported])}`)
    return reported
  }

  /** Whether a recovery after `era` reported a loss in any partition of one of these topics. */
  #hasLostIn(era: number, ...topics: string[]): boolean {
    return this.#losses.slice(era).some((one) => one.keys().some((place) => topics.includes(place.split('/')[0])))
  }

  #mayBeLost({ topic, via, partition, offset, era }: AcknowledgedRecord): boolean {
    if (via === 'schedule') return this.#hasLostIn(era, topic, '__schedules')
    if (via === 'transaction' && this.#hasLostIn(era, '__transactions')) return true
    return this.#losses.slice(era).some((one) => offset! >= (one.get(`${topic}/${partition}`) ?? Infinity))
  }

  /** Checks D5, and lets the last delayed records become due. */
  #checkReaders(): void {
    const { cluster } = this
    const blocked = (): string[] =>
      cluster.brokers.flatMap(({ life }) =>
        [...(life?.parts?.replicas.localPartitions() ?? [])]
          .filter(({ live }) => live.isLeading && live.lastStableOffset < live.highWatermark)
          .map(({ topic, partition }) => `${topic.name}/${partition}`),
      )
    cluster.pass(3_000)
    cluster.until(
      'no transaction blocks readers (D5)',
      UNBLOCKED_MS,
      this.#every(100, () => blocked().length === 0),
      () => blocked().join(' '),
    )
  }

  /** Checks D1 and D4, and returns the names of the acknowledged records that are readable. */
  #checkRecords(): string[] {
    const { acknowledged, abandoned } = this.#clients
    const places = new Map<string, string>()
    for (const topic of DISASTER_TOPICS) {
      for (const [partition, records] of this.#read(topic)) {
        for (const { offset, value } of records) places.set(value.trimEnd(), `${partition}@${offset}`)
      }
    }
    for (const name of abandoned) if (places.has(name)) throw new ClusterInvariantError(`D4: ${name} is visible`)
    for (const [name, record] of acknowledged) {
      const { via, partition, offset } = record
      const found = places.get(name)
      if (found === undefined ? this.#mayBeLost(record) : via === 'schedule' || found === `${partition}@${offset}`)
        continue
      throw new ClusterInvariantError(
        `D1: ${name} ${JSON.stringify(record)} is ${found === undefined ? 'missing' : `at ${found}`}`,
      )
    }
    const readable = [...acknowledged.keys()].filter((name) => places.has(name))
    this.#lost = acknowledged.size - readable.length
    return readable
  }

  #read(topic: string): Awaited<ReturnType<typeof drainFetchSession>> {
    return this.#insist(async (broker) => {
      const session = await broker.openFetch(buildFetchRequest(topic))
      if (!(session instanceof FetchSession)) return { kind: session.kind, records: new Map() }
      const records = await drainFetchSession(session).catch((error: unknown) => String(error))
      session.close()
      return typeof records === 'string' ? { kind: records, records: new Map() } : { kind: 'read', records }
    }, 'read').records
  }

  /**
   * Checks D3. A key-ordered queue delivers a backlog slowly, so this waits for as long as records keep arriving. A
   * queue whose state was lost starts again with records that it has delivered before. Each of them counts only once, so
   * endless redeliveries still fail the check.
   */
  #checkDeliveries(readable: readonly string[]): void {
    const { cluster } = this
    let progress = { count: 0, atMs: cluster.world.now }
    for (let why = this.#undelivered(readable); why !== null; why = this.#undelivered(readable)) {
      const { received, drained } = this.#clients
      const count = Object.values(received).reduce((sum, { size }) => sum + size, drained.size)
      if (count > progress.count) progress = { count, atMs: cluster.world.now }
      if (cluster.world.now > progress.atMs + STALLED_MS) throw new ClusterInvariantError(why)
      cluster.pass(250)
    }
  }

  /** Describes a violation of D3, or returns null if there is none. */
  #undelivered(readable: readonly string[]): string | null {
    const { received, retried, acknowledged } = this.#clients
    const isRetryLost = (name: string): boolean =>
      retried.has(name) && this.#hasLostIn(retried.get(name)!, 'offsets.retry', '__transactions')
    for (const [consumer, names] of Object.entries(received)) {
      const missing = readable.filter((name) => !names.has(name) && !(consumer === 'offsets' && isRetryLost(name)))
      if (missing.length === 0) continue
      const first = `${missing[0]} ${JSON.stringify(acknowledged.get(missing[0]))}`
      return `D3: ${missing.length} records never reached the consumer "${consumer}", such as ${first}`
    }
    return null
  }

  // --- helpers ---

  #partitionsWhere(matches: (one: PartitionImage) => boolean): Set<string> {
    const topics = [...(this.cluster.image?.topics() ?? [])]
    return new Set(
      topics.flatMap(({ name, partitions }) => partitions.filter(matches).map((one) => `${name}/${one.partition}`)),
    )
  }

  /** Wraps an expensive condition, so that it is evaluated at most once in `ms` instead of after every event. */
  #every(ms: number, condition: () => boolean): () => boolean {
    let nextMs = 0
    return () => {
      const { now } = this.cluster.world
      if (now < nextMs) return false
      nextMs = now + ms
      return condition()
    }
  }

  /** Repeats a request on random brokers until its reply has one of the wanted kinds. */
  #insist<Reply extends { kind: string }>(run: (broker: Broker) => Promise<Reply>, ...wanted: string[]): Reply {
    const { cluster } = this
    for (const untilMs = cluster.world.now + WAIT_MS; ; cluster.pass(500)) {
      cluster.until('a broker is ready', WAIT_MS, () => cluster.ready().length > 0)
      const life = this.#random.pick(cluster.ready()).life!
      const ended = new Promise<null>((resolve) => void life.onEnd(() => resolve(null)))
      const reply = cluster.finish(Promise.race([ended, run(life.broker!)]))
      if (reply !== null && wanted.includes(reply.kind)) return reply
      if (cluster.world.now > untilMs)
        throw new ClusterInvariantError(`expected ${wanted[0]}, got ${JSON.stringify(reply)}`)
    }
  }
}
