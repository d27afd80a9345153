// Workload of a topic that is resized while it is written and read through any broker, including stale ones. One
// producer keeps its routing until a partition rejects it. The records of each key are numbered. The invariants are:
//
//   Z1  A cursor, a filtered subscription, a group and a key-ordered queue see each key's first deliveries in order.
//   Z2  No record is committed in a set after a later set has accepted one.
//   Z3  A retried idempotent request completes, and stores each record once.
//   Z4  A group never owns partitions of two sets.
//   Z5  Once faults stop, the topic accepts writes, and every reader receives each record.

import { limits, partitionSetOf, setStartOf } from '../../../src/core/base/index.ts'
import type { Broker } from '../../../src/core/broker/index.ts'
import { type CursorEntry, lastReadEpoch } from '../../../src/core/contracts/index.ts'
import { FetchSession } from '../../../src/core/fetch/index.ts'
import { MemberPoll } from '../../../src/core/groups/index.ts'
import { type ProduceRequest, ProduceSession } from '../../../src/core/produce/index.ts'
import { decodeDelivery } from '../../core/queues/queue-rig.ts'
import {
  addRecordsToSession,
  buildFetchRequest,
  buildIdempotencyKey,
  buildProduceRequest,
  decodeBatchRecords,
  type TestRecordInput,
} from '../../support/broker-rig.ts'
import type { SimBrokerClient } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'
import type { ClusterSimulation } from './cluster.ts'

const TOPIC = 'resized'
const GROUP = 'resized-readers'
const MEMBERS = ['a', 'b']
const QUEUE = { topic: TOPIC, queue: 'q' }
const UPLOAD_KEYS = ['k0', 'k1', 'k2', 'k3', 'k4']
const STALE_KEY = 'stale'
const FILTER_KEYS = new Set(['k1', STALE_KEY])
const RESIZES_MAX = 4
const DRAIN_TIMEOUT_MS = 120_000

function parse(value: string): [key: string, number: number] {
  const [key, number] = value.split('#')
  return [key, Number(number)]
}

/** Counts the records of each key that one reader has received. */
class KeyProgress {
  readonly counts = new Map<string, number>()
  readonly name: string

  constructor(name: string) {
    this.name = name
  }

  see(value: string, mayRepeat: boolean): void {
    const [key, number] = parse(value)
    const next = this.counts.get(key) ?? 0
    assertGuarantee(number <= next, `Z1: the ${this.name} received ${value} before ${key}#${next}`)
    assertGuarantee(mayRepeat || number === next, `Z3: the ${this.name} received ${value} twice`)
    this.counts.set(key, Math.max(next, number + 1))
  }
}

/** Reads a session until it has had no records for `waitMs`, or for a limited number of reads. */
async function readSession(broker: Broker, session: FetchSession, waitMs: number, use: (values: string[]) => void) {
  for (let reads = 0; reads < 40; reads++) {
    const slice = await session.next(4_096)
    if (slice !== null) {
      const values = decodeBatchRecords(slice.bytes, slice.position.offset).map(({ value }) => value)
      session.advance(slice.position, { nextOffset: slice.nextOffset, corruptUntilOffset: -1 })
      use(values)
    } else if ((await session.wait(broker.monotonicMs() + (session.isPending ? 300 : waitMs))) !== 'advanced') return
  }
}

function cursorOf({ positions }: FetchSession): CursorEntry[] {
  return positions
    .filter(({ reader }) => reader.isPositioned)
    .map((one) => ({
      topicId: one.topic.id,
      partition: one.reader.partition,
      offset: one.offset,
      epoch: lastReadEpoch(one),
    }))
}

class CursorReader extends KeyProgress {
  readonly keys: ReadonlySet<string> | null
  #entries: CursorEntry[] = []
  #reads = 0

  constructor(name: string, keys: ReadonlySet<string> | null = null) {
    super(name)
    this.keys = keys
  }

  /** Resolves to true if it has reached the end of the topic. */
  async read(broker: Broker): Promise<boolean> {
    const { keys } = this
    const read = ++this.#reads
    const start = { kind: 'cursor', entries: this.#entries } as const
    const session = await broker.openFetch(
      buildFetchRequest(TOPIC, { start, isStanding: keys !== null, dispatch: keys && { keys, tags: null } }),
    )
    if (!(session instanceof FetchSession)) return false
    await readSession(broker, session, keys === null ? 0 : 300, (values) => {
      // The read of a stopped broker may outlast its step.
      if (read !== this.#reads) return
      for (const value of values) if (keys?.has(parse(value)[0]) !== false) this.see(value, false)
      this.#entries = cursorOf(session)
    })
    const isAtEnd = session.isAtEnd && session.positions.every(({ problem }) => problem === null)
    session.close()
    return isAtEnd
  }
}

function waitUntil(
  cluster: ClusterSimulation,
  describe: () => string,
  isDone: (broker: Broker) => Promise<boolean>,
): void {
  const deadlineMs = cluster.world.now + DRAIN_TIMEOUT_MS
  while (!cluster.ready().some(({ life }) => cluster.finish(isDone(life!.broker!)))) {
    assertGuarantee(cluster.world.now < deadlineMs, describe())
    cluster.pass(20)
  }
}

/** Checks that a restored cluster serves `recordCount` records of the topic, each key in order and without gaps. */
export function checkRestoredOrder(cluster: ClusterSimulation, recordCountOf: (topic: string) => number): void {
  if (!cluster.image?.topicNamed(TOPIC)) return
  const reader = new CursorReader('cursor of the restored cluster')
  waitUntil(
    cluster,
    () => 'Z5: the restored topic cannot be read to its end',
    (broker) => reader.read(broker),
  )
  const count = reader.counts.values().reduce((sum, one) => sum + one, 0)
  assertGuarantee(count === recordCountOf(TOPIC), `Z5: the restored topic has ${count} records`)
}

export class ResizeClients {
  readonly clients: readonly SimBrokerClient[]
  readonly #cluster: ClusterSimulation
  readonly #random: SimRandom
  /** The number of records of each key that have been sent. */
  readonly #sent = new Map<string, number>()
  readonly #cursors = [new CursorReader('cursor'), new CursorReader('subscription', FILTER_KEYS)]
  readonly #group = new KeyProgress('group')
  /** Counts the jobs whose acknowledgement has been requested. */
  readonly #queue = new KeyProgress('queue')
  /** The high watermark of each partition when a later set first acknowledged a record. */
  readonly #sealedEnds = new Map<number, number>()
  readonly #stale = { id: 0, partition: 0, sequence: 0, records: null as TestRecordInput[] | null }
  #upload: TestRecordInput[] | null = null
  #burstsLeft = 8
  #hasQueue = false
  #resizeAtMs = 0

  constructor(cluster: ClusterSimulation, random: SimRandom) {
    this.#cluster = cluster
    this.#random = random
    cluster.ledger.checkedElsewhere.add(TOPIC)
    const steps: ((broker: Broker) => Promise<unknown>)[] = [
      (broker) => this.#whileResizing(broker, () => this.#sendUpload(broker)),
      (broker) => this.#whileResizing(broker, () => this.#sendStale(broker)),
      ...this.#cursors.map((reader) => (broker: Broker) => reader.read(broker)),
      ...MEMBERS.map((member) => (broker: Broker) => this.#poll(broker, member)),
      (broker) => this.#workInParallel(broker),
    ]
    this.clients = steps.map((step) => ({ step: async ({ broker }) => void (await step(broker)) }))
  }

  /** Sends a request. From time to time, it starts a resize and sends several, so that some of them meet it. */
  async #whileResizing(broker: Broker, send: () => Promise<boolean>): Promise<void> {
    const topic = broker.image.topicNamed(TOPIC)
    if (topic === null) return void (await broker.submit({ kind: 'create-topic', name: TOPIC, partitions: 2 }))
    const { world, swarm } = this.#cluster
    if (!(await send()) || world.now < this.#resizeAtMs || (topic.resizes?.length ?? 0) >= RESIZES_MAX) return
    this.#resizeAtMs = world.now + this.#random.exponential(1_500 + 10 * swarm.thinkMsMean)
    const count = this.#random.int(1, 3)
    void broker
      .submit({ kind: 'resize-topic', name: TOPIC, count })
      .then(({ kind }) => this.#cluster.say(`resize to ${count}: ${kind}`))
    for (let i = 0; i < 4; i++) await send()
  }

  #number(key: string, count: number): TestRecordInput[] {
    const first = this.#sent.get(key) ?? 0
    this.#sent.set(key, first + count)
    return Array.from({ length: count }, (_, i) => ({ key, value: `${key}#${first + i}` }))
  }

  /** Sends records of several keys with an idempotency key. A burst makes the queue defer its key. */
  async #sendUpload(broker: Broker): Promise<boolean> {
    const records = (this.#upload ??= this.#random
      .shuffled(UPLOAD_KEYS)
      .slice(0, 3)
      .flatMap((key) => {
        const isBurst = this.#random.chance(0.5) && this.#burstsLeft-- > 0
        return this.#number(key, isBurst ? 2 * limits.QUEUE_RECORDS_PER_KEY_MAX + 1 : 1)
      }))
    const refusal = await this.#produce(broker, records, { idempotency: buildIdempotencyKey(records[0].value) })
    if (refusal === null && this.#upload === records) this.#upload = null
    return refusal === null
  }

  async #sendStale(broker: Broker): Promise<boolean> {
    const stale = this.#stale
    if (stale.id === 0) {
      const reply = await broker.newProducer()
      if (!('producerId' in reply)) return false
      stale.id ||= reply.producerId
    }
    const records = (stale.records ??= this.#number(STALE_KEY, 1))
    const { id, partition, sequence } = stale
    const refusal = await this.#produce(broker, records, { partition, producer: { id, epoch: 0, sequence } })
    if (stale.records !== records || stale.partition !== partition) return false
    if (refusal === null) Object.assign(stale, { records: null, sequence: sequence + 1 })
    const next = broker.image.topicNamed(TOPIC)?.resizes?.at(-1)?.firstPartition ?? 0
    if (refusal === 'partition-retiring' && next > partition) Object.assign(stale, { partition: next, sequence: 0 })
    return refusal === null
  }

  /** Resolves to the kind of the error, or to null if the records are acknowledged. */
  async #produce(
    broker: Broker,
    records: readonly TestRecordInput[],
    fields: Partial<ProduceRequest>,
  ): Promise<string | null> {
    const session = await broker.openProduce(
      buildProduceRequest(TOPIC, { timeoutMs: 2_000, mayCreate: () => false, ...fields }),
    )
    if (!(session instanceof ProduceSession)) return session.kind
    addRecordsToSession(session, records)
    const { refusal, partitions } = await session.finish()
    this.#cluster.say(
      `${TOPIC} ${records[0].value}: ${refusal?.kind ?? 'stored'} ${partitions.map(({ partition }) => partition).join()}`,
    )
    if (refusal !== null) return refusal.kind
    for (const { partition } of partitions) this.#noteSealedEnds(broker, partition)
    return null
  }

  #noteSealedEnds({ image }: Broker, acknowledgedIn: number): void {
    const topic = image.topicNamed(TOPIC)!
    for (let partition = 0; partition < setStartOf(topic, acknowledgedIn); partition++) {
      const ends = this.#cluster.ready().flatMap(({ life }) => {
        const replica = life!.broker!.route(topic.id)?.replica(partition)
        return replica?.isCommitUnknown === false && !replica.hasEnded && replica.damage === null
          ? [replica.highWatermark]
          : []
      })
      if (ends.length > 0 && !this.#sealedEnds.has(partition)) this.#sealedEnds.set(partition, Math.max(...ends))
    }
  }

  async #poll(broker: Broker, member: string): Promise<void> {
    const { groups } = broker
    const poll = await groups.poll({ group: GROUP, member, generation: null, commit: [], waitMs: 0 })
    if (!(poll instanceof MemberPoll)) {
      if (poll.kind === 'unknown-member' || poll.kind === 'unknown-group')
        await groups.join({ group: GROUP, member, topics: [TOPIC], sessionMs: 10_000 })
      return
    }
    const view = [...groups.localGroups()].find(({ name }) => name === GROUP)
    const owned = [...(view?.members.values() ?? [])]
      .flatMap(({ assignment, revoke }) => [...assignment, ...revoke])
      .flatMap(({ partitions }) => partitions)
    const sets = new Set(owned.map((partition) => partitionSetOf(broker.image.topicNamed(TOPIC)!, partition)))
    assertGuarantee(sets.size <= 1, `Z4: the group owns partitions ${owned.join()}`)
    const values: string[] = []
    await readSession(broker, poll.session, 0, (read) => values.push(...read))
    const offsets = cursorOf(poll.session).map(({ topicId, partition, offset }) => ({
      topicId: topicId!,
      partition,
      nextOffset: offset,
    }))
    if (!('settings' in (await poll.prepareToSend())) || values.length === 0) return
    for (const value of values) this.#group.see(value, true)
    await groups.commit({ group: GROUP, member, generation: poll.membership.member.generation, offsets })
  }

  async #workInParallel(broker: Broker): Promise<void> {
    if (!this.#hasQueue) {
      const fair = this.#cluster.swarm.seed % 3 === 0
      const settings = { order: 'key', fair, leaseMs: 1_000, attemptsMax: 100, backoffMs: [0] } as const
      const put = await broker.queues.put({ ...QUEUE, settings, deadLetterIfNew: null, from: { kind: 'earliest' } })
      this.#hasQueue ||= !('kind' in put)
    }
    if (this.#hasQueue) await Promise.all([0, 1, 2].map(() => this.#work(broker)))
  }

  async #work(broker: Broker): Promise<void> {
    const perKeyMax = limits.QUEUE_RECORDS_PER_KEY_MAX
    for (let round = 0; round < 3; round++) {
      const ask = { recordsMax: 2 * perKeyMax, perKeyMax, bytesMax: 1 << 20, isDone: false, onPark: () => {} }
      const delivery = await broker.queues.receive(QUEUE, { ...ask, deadlineMs: broker.monotonicMs() + 20 })
      if (delivery.kind !== 'delivery' || delivery.parts.length === 0) return
      const receipts = decodeDelivery(delivery)
      const isAbandoned = !this.#cluster.isCalm && this.#random.chance(0.2)
      const progress = isAbandoned ? new KeyProgress('queue') : this.#queue
      for (const [key, count] of this.#queue.counts) progress.counts.set(key, count)
      for (const { value } of receipts) progress.see(value, true)
      if (!isAbandoned) await broker.queues.settle({ ...QUEUE, receipts, settlement: { kind: 'ack' } })
    }
  }

  /** Completes the requests and drains the readers in a cluster without faults. */
  check(): void {
    const cluster = this.#cluster
    if (!cluster.image?.topicNamed(TOPIC)) return
    for (const failure of ['Z3: a retried request does not complete', 'Z5: the topic accepts no writes']) {
      waitUntil(
        cluster,
        () => failure,
        (broker) => this.#sendUpload(broker),
      )
      waitUntil(
        cluster,
        () => `${failure} for the stale producer`,
        (broker) => this.#sendStale(broker),
      )
    }
    const topic = cluster.image.topicNamed(TOPIC)!
    const statuses = cluster.finish(cluster.ready()[0].life!.broker!.statuses(topic))
    for (const [partition, sealedEnd] of this.#sealedEnds) {
      const end = statuses.get(partition)?.endOffset ?? sealedEnd
      assertGuarantee(
        end === sealedEnd,
        `Z2: partition ${partition} grew from ${sealedEnd} to ${end} after a later set had accepted a record`,
      )
    }
    for (const reader of this.#cursors) this.#drain(reader, reader.keys, (broker) => reader.read(broker))
    this.#drain(this.#group, null, (broker) => Promise.all(MEMBERS.map((member) => this.#poll(broker, member))))
    this.#drain(this.#queue, null, (broker) => this.#workInParallel(broker))
  }

  #drain(
    { name, counts }: KeyProgress,
    keys: ReadonlySet<string> | null,
    step: (broker: Broker) => Promise<unknown>,
  ): void {
    const findMissing = () => [...(keys ?? this.#sent.keys())].find((key) => counts.get(key) !== this.#sent.get(key))
    const describe = () => `Z5: the ${name} never received ${findMissing()}#${counts.get(findMissing()!) ?? 0}`
    waitUntil(this.#cluster, describe, (broker) => step(broker).then(() => findMissing() === undefined))
  }
}
