// Workload that reads and conditionally writes the keys of indexed topics through any broker, while their logs are
// compacted, trimmed and truncated. Failure messages use these labels:
//
//   K1  The reads, writes and failed conditions of each key are linearizable.
//   K2  A retry with the same Idempotency-Key does not fail against its own write.
//   K3  An ETag never stands for two values of a key.
//
// `state-followers.ts` checks `from=state` on the same topics.

import type { Broker } from '../../../src/core/broker/index.ts'
import { IF_ABSENT } from '../../../src/core/services/keys/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import {
  HashSlotToPartitionTable,
  hashSlotOfKey,
  RecordAttribute,
  RecordFieldSpans,
} from '../../../src/core/storage/record/index.ts'
import {
  addRecordsToSession,
  buildIdempotencyKey,
  buildProduceRequest,
  decodeBatchRecords,
} from '../../support/broker-rig.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'
import type { ClusterSimulation } from './cluster.ts'
import { findUnexplainedOperation, type KeyOperation, type KeyState } from './key-history.ts'
import { CommittedRecords, StateFollower } from './state-followers.ts'

const INDEXED = { keyIndex: 'on', segmentBytes: 64 * 1024 } as const
const TOPICS = {
  'keys-compacted': { partitions: 2, config: { ...INDEXED, cleanup: 'compact' } },
  'keys-expiring': { partitions: 1, config: { ...INDEXED, retentionBytes: 0 } },
} as const
type Topic = keyof typeof TOPICS
const TOPIC_NAMES = Object.keys(TOPICS) as Topic[]
const CLIENTS = 4
/** The topic of each client that follows a state. */
const FOLLOWED_TOPICS = ['keys-compacted', 'keys-compacted', 'keys-expiring'] as const
const PATIENCE_MS = 100
const ACTIVE_KEYS = 3
/** The clients move on to a new key after this many operations, which keeps each search short. */
const OPERATIONS_PER_KEY = 40
const PADDING_BYTES_MAX = 6_000
/** A short run has bursts of operations and larger values, so that its logs fill segments to compact and delete. */
const SHORT_RUN = { operationIntervalMs: 30, paddingBytesMax: 24_000 }
const FINAL_READS_MAX = 5
const UNKNOWN_OUTCOMES = ['leader-lost', 'commit-unknown', 'ack-timeout']
const encoder = new TextEncoder()

type ReadContext = Pick<SimClientContext, 'broker' | 'isDead' | 'note'>

class TrackedKey {
  readonly bytes: Uint8Array
  readonly partition: number
  readonly operations: KeyOperation[] = []
  readonly valueByEtag = new Map<string, string>()
  /** The failed conditions. Their ETags are translated to values at the end. */
  readonly mismatches: { start: number; end: number; etag: string; value: KeyState }[] = []
  /** The writes that were sent more than once. */
  readonly retried: KeyOperation[] = []

  constructor(
    readonly topic: Topic,
    readonly name: string,
  ) {
    this.bytes = encoder.encode(name)
    const slots = new HashSlotToPartitionTable(Array.from({ length: TOPICS[topic].partitions }, (_, i) => i))
    this.partition = slots.partitionOf(hashSlotOfKey(this.bytes, 0, this.bytes.length))
  }

  learn(etag: string, value: string): void {
    const known = this.valueByEtag.get(etag) ?? value
    assertGuarantee(known === value, `K3: the ETag ${etag} of ${this.name} stands for ${known} and ${value}`)
    this.valueByEtag.set(etag, value)
  }
}

interface PendingWrite {
  readonly key: TrackedKey
  readonly operation: KeyOperation
  readonly request: Parameters<Broker['keys']['put']>[0]
}

export class KeyIndexClients {
  readonly clients: SimBrokerClient[]
  /** Number of operations that have a known outcome. */
  completed = 0
  /** Whether a produced batch has two records, so that its leader maps it and then reads only a piece. */
  writesPairs = false
  readonly #cluster: ClusterSimulation
  readonly #random: SimRandom
  readonly #replication: { replicationFactor?: number; minInSyncReplicas?: number }
  readonly #keys: Record<Topic, TrackedKey[]> = { 'keys-compacted': [], 'keys-expiring': [] }
  readonly #committed: Record<Topic, CommittedRecords>
  readonly #followers: StateFollower[]
  /** On half of the seeds, compaction removes tombstones as soon as it can. */
  readonly #tombstoneConfig: { deleteRetentionMs?: number }
  readonly #paddingBytesMax: number
  readonly #losses: { start: number; end: number; places: ReadonlySet<string> }[] = []
  readonly #running = new Set<SimClientContext>()
  /** The writes that have an Idempotency-Key and an unknown outcome. */
  readonly #doubtful: PendingWrite[] = []
  #lossStart: number | null = null
  /** A logical clock, which orders the starts and ends of operations. */
  #time = 0

  constructor(cluster: ClusterSimulation, random: SimRandom, replication = {}, isShortRun = false) {
    this.#cluster = cluster
    this.#random = random
    this.#replication = replication
    this.#paddingBytesMax = isShortRun ? SHORT_RUN.paddingBytesMax : PADDING_BYTES_MAX
    const burst = isShortRun ? Math.ceil(cluster.swarm.thinkMsMean / SHORT_RUN.operationIntervalMs) : 1
    const client = {
      step: async (site: SimClientContext): Promise<void> => {
        for (let i = 0; i < burst && !cluster.isCalm; i++) await this.#startOperation(site)
      },
    }
    this.#tombstoneConfig = random.chance(0.5) ? { deleteRetentionMs: 0 } : {}
    this.#committed = {
      'keys-compacted': new CommittedRecords(cluster, 'keys-compacted'),
      'keys-expiring': new CommittedRecords(cluster, 'keys-expiring'),
    }
    this.#followers = FOLLOWED_TOPICS.map((topic) => new StateFollower(cluster, random, this.#committed[topic]))
    const followers = FOLLOWED_TOPICS.map((topic, i) => ({
      step: (site: SimClientContext) =>
        this.#followers[i].step(
          site,
          this.#keys[topic].map(({ name }) => name),
        ),
    }))
    this.clients = [
      ...Array<SimBrokerClient>(CLIENTS).fill(client),
      ...followers,
      { step: () => this.#awaitOperations() },
    ]
  }

  /** Number of times that a client's view of a state was checked. */
  get stateChecks(): number {
    return this.#followers.reduce((sum, { checks }) => sum + checks, 0)
  }

  /** Starts an operation, and leaves it running if it is slow. A broker that is cut off thus holds up no client. */
  async #startOperation(site: SimClientContext): Promise<void> {
    this.#running.add(site)
    const running = this.#step(site)
      .catch((error: unknown) => {
        if (!site.isDead) this.#cluster.fail(String(error))
      })
      .finally(() => this.#running.delete(site))
    await Promise.race([running, site.sleep(PATIENCE_MS)])
  }

  /** Keeps the run from converging until every operation has ended. */
  async #awaitOperations(): Promise<void> {
    while (!this.#cluster.isCalm || this.#running.values().some(({ isDead }) => !isDead)) await this.#cluster.sleep(100)
  }

  /** Called before a disaster. */
  beginLoss(): void {
    this.#lossStart = ++this.#time
    for (const committed of Object.values(this.#committed)) committed.isLosing = true
  }

  /** Called after the recovery, with the `topic/partition` of each partition that has reported a loss. */
  endLoss(places: Iterable<string>): void {
    this.#losses.push({ start: this.#lossStart!, end: ++this.#time, places: new Set(places) })
    this.#lossStart = null
    for (const committed of Object.values(this.#committed)) committed.isLosing = false
  }

  async #step(site: SimClientContext): Promise<void> {
    const random = this.#random
    const topic = random.pick(TOPIC_NAMES)
    site.ledger.checkedElsewhere.add(topic)
    if (site.broker.image.topicNamed(topic) === null) {
      const { minInSyncReplicas, ...replication } = this.#replication
      const { partitions, config } = TOPICS[topic]
      const settings = {
        partitions,
        ...replication,
        config: { ...config, ...this.#tombstoneConfig, ...(minInSyncReplicas && { minInSyncReplicas }) },
      }
      await site.broker.submit({ kind: 'create-topic', name: topic, ...settings })
      return
    }
    if (this.#doubtful.length > 0 && random.chance(0.3)) return this.#send(site, this.#doubtful.shift()!, true)
    const key = this.#pickKey(topic)
    const roll = random.between(0, 1)
    if (roll < 0.45) await this.#read(site, key)
    else if (roll < 0.8) await this.#send(site, this.#newWrite(key), false)
    else if (roll < 0.88) await this.#produce(site, key)
    else if (roll < 0.94) await this.#readState(site, key)
    else await this.#clean(site, topic)
  }

  #pickKey(topic: Topic): TrackedKey {
    const keys = this.#keys[topic]
    if (keys.length < ACTIVE_KEYS || keys.at(-ACTIVE_KEYS)!.operations.length >= OPERATIONS_PER_KEY)
      keys.push(new TrackedKey(topic, `${topic}-${keys.length}`))
    return this.#random.pick(this.#random.chance(0.15) ? keys : keys.slice(-ACTIVE_KEYS))
  }

  async #read(site: ReadContext, key: TrackedKey): Promise<void> {
    const start = ++this.#time
    const wait = { ms: 200, ifNoneMatch: [...key.valueByEtag.keys()].slice(-1) }
    const read = await site.broker.keys.read({
      topic: key.topic,
      key: key.bytes,
      ...(this.#random.chance(0.2) && { wait }),
    })
    if (site.isDead || (read.kind !== 'found' && read.kind !== 'absent')) return
    const value = read.kind === 'found' ? decodeBatchRecords(read.batch)[0].value.trimEnd() : null
    if (read.kind === 'found') {
      key.learn(read.etag, value!)
      this.#noteCommitted(key, read.etag, value)
    }
    this.#observe(site, key, start, value)
  }

  async #readState(site: SimClientContext, key: TrackedKey): Promise<void> {
    const { topic, partition, name } = key
    const start = ++this.#time
    const keys = this.#random.chance(0.3) ? [name] : null
    const range = { from: 0, since: null, keys, recordsMax: 2, bytesMax: 1 << 20, withValues: true }
    let value: KeyState = null
    for (let isComplete = false; !isComplete;) {
      const page = await site.broker.keys.readState({ topic, partition, ...range })
      // The offsets of earlier pages mean nothing after a loss.
      if (site.isDead || page.kind !== 'state' || this.#lossStart !== null) return
      if (page.isRestarted) value = null
      for (const record of decodeBatchRecords(page.batches))
        if (record.key === name) value = record.value.trimEnd() || null
      Object.assign(range, { from: page.nextOffset, since: page.since })
      isComplete = page.isComplete
    }
    this.#observe(site, key, start, value)
  }

  #noteCommitted({ topic, partition, name }: TrackedKey, etag: string, value: KeyState): void {
    const [offset, epoch] = etag.split('-')
    this.#committed[topic].add({ partition, offset: Number(offset), epoch: parseInt(epoch, 36), key: name, value })
  }

  #observe(site: ReadContext, key: TrackedKey, start: number, value: KeyState): void {
    key.operations.push({ start, end: ++this.#time, needs: [value] })
    site.note(`${key.name} is ${value} (${start}-${this.#time})`)
    this.completed++
  }

  #padded(value: string): string {
    return value.padEnd(this.#random.int(0, this.#paddingBytesMax))
  }

  #newWrite(key: TrackedKey): PendingWrite {
    const random = this.#random
    const start = ++this.#time
    const value = random.chance(0.2) ? null : `v${start}`
    const record = new RecordFieldSpans()
    if (value === null) record.attributes = RecordAttribute.tombstone
    else record.value = encoder.encode(this.#padded(value))
    record.valueEnd = record.value.length
    const known = [...key.valueByEtag].at(-1)
    const [condition, needs] =
      known !== undefined && random.chance(0.6)
        ? [{ ifMatch: [known[0]], ifNoneMatch: null }, [known[1]]]
        : random.chance(0.6)
          ? [IF_ABSENT, [null]]
          : [{ ifMatch: null, ifNoneMatch: null }, undefined]
    const idempotency = random.chance(0.7) ? buildIdempotencyKey(`write ${start}`) : null
    return {
      key,
      operation: { start, end: Infinity, writes: value, ...(needs && { needs }) },
      request: { topic: key.topic, key: key.bytes, record, condition, idempotency },
    }
  }

  /** Sends a write. If its outcome is unknown and it has an Idempotency-Key, a later step sends it again. */
  async #send(site: SimClientContext, write: PendingWrite, isRetry: boolean): Promise<void> {
    const { key, operation, request } = write
    const start = isRetry ? ++this.#time : operation.start
    ;(isRetry ? key.retried : key.operations).push(operation)
    const sendAgain = (): void => {
      if (request.idempotency !== null) this.#doubtful.push(write)
    }
    const { doubtfulDeletions } = this.#committed[key.topic]
    const attempt = {}
    if (operation.writes === null) doubtfulDeletions.set(attempt, key.name)
    const result = await site.broker.keys.put(request)
    if (site.isDead) return
    if (!UNKNOWN_OUTCOMES.includes(result.kind)) doubtfulDeletions.delete(attempt)
    if (result.kind === 'written') this.#noteCommitted(key, result.etag, operation.writes as KeyState)
    const end = ++this.#time
    site.note(`${key.name} ${JSON.stringify([operation, request.condition])}: ${JSON.stringify(result)} (${end})`)
    if (UNKNOWN_OUTCOMES.includes(result.kind)) return sendAgain()
    // Sometimes lose the response, so that the client retries a write that has succeeded.
    if (this.#random.chance(0.1)) return sendAgain()
    if (result.kind === 'written') {
      operation.end = end
      if (operation.writes !== null) key.learn(result.etag, operation.writes!)
    } else if (!isRetry) {
      key.operations.splice(key.operations.indexOf(operation), 1)
    } else if (result.kind !== 'precondition-failed') {
      return sendAgain()
    }
    if (result.kind === 'written' || result.kind === 'precondition-failed') this.completed++
    if (result.kind !== 'precondition-failed') return
    if (result.etag === null) key.operations.push({ start, end, needs: [null] })
    else key.mismatches.push({ start, end, etag: result.etag, value: operation.writes! })
  }

  /** Produces to the key in the ordinary way. With `acks=1`, a failover may truncate the record. */
  async #produce(site: SimClientContext, key: TrackedKey): Promise<void> {
    const acks = this.#random.pick(['all', '1'] as const)
    const session = await site.broker.openProduce(
      buildProduceRequest(key.topic, { acks, timeoutMs: 2_000, mayCreate: () => false }),
    )
    if (!(session instanceof ProduceSession)) return
    const start = ++this.#time
    const operation = { start, end: Infinity, writes: `v${start}` }
    key.operations.push(operation)
    const values = [...(this.writesPairs ? [operation.writes] : []), this.#padded(operation.writes)]
    addRecordsToSession(
      session,
      values.map((value) => ({ key: key.name, value })),
    )
    const { refusal } = await session.finish()
    if (!site.isDead && refusal === null && acks === 'all') operation.end = ++this.#time
    site.note(`${key.name} produced ${JSON.stringify([operation, acks, refusal])}`)
  }

  /** Runs retention and compaction now, because the broker runs them only once in ten seconds. */
  async #clean({ broker }: SimClientContext, topic: Topic): Promise<void> {
    const life = this.#cluster.brokers.find((one) => one.life?.broker === broker)!.life!
    for (const local of [...life.parts!.replicas.localPartitions()]) {
      if (local.topic.name !== topic || local.isClosed || local.repair !== null) continue
      if (topic === 'keys-expiring' && local.replica !== null && this.#random.chance(0.3))
        await broker.trim(topic, local.partition, local.live.highWatermark)
      await local.live.maintain()
      await local.live.compact()
    }
  }

  /** Reads every key once more, and checks all histories. Call this when the cluster is healthy. */
  check(): void {
    const cluster = this.#cluster
    const site = { broker: cluster.ready()[0].life!.broker!, isDead: false, note: (line: string) => cluster.say(line) }
    for (const key of Object.values(this.#keys).flat()) {
      const { completed } = this
      for (let attempt = 0; this.completed === completed; attempt++) {
        assertGuarantee(attempt < FINAL_READS_MAX, `K1: ${key.name} is unreadable in a healthy cluster`)
        cluster.finish(this.#read(site, key))
      }
      this.#checkKey(key)
    }
  }

  #checkKey({ topic, partition, name, operations, mismatches, retried, valueByEtag }: TrackedKey): void {
    const losses = this.#losses.filter(({ places }) => places.has(`${topic}/${partition}`))
    const history: KeyOperation[] = [...operations]
    for (const { start, end } of losses) history.push({ start, end, isLoss: true })
    // A loss can remove the first attempt of a write, so that its retry takes effect again.
    if (losses.length > 0) for (const write of new Set(retried)) history.push({ ...write, end: Infinity })
    const identified = new Set<KeyState>(losses.length > 0 ? [] : valueByEtag.values())
    for (const { start, end, etag, value } of mismatches) {
      const known = valueByEtag.get(etag)
      assertGuarantee(known !== value, `K2: the retry of ${value} to ${name} failed against its own write`)
      const unidentified = operations.flatMap(({ start: sent, writes }) =>
        sent < end && typeof writes === 'string' && !identified.has(writes) ? [writes] : [],
      )
      history.push({ start, end, needs: known === undefined ? unidentified : [known] })
    }
    const failed = findUnexplainedOperation(history, topic === 'keys-expiring')
    assertGuarantee(failed === null, `K1: no order of the operations on ${name} explains ${JSON.stringify(failed)}`)
  }
}
