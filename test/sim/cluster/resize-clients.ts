// Workload of a topic that is resized while it is written and read through any broker, including stale ones. One
// producer keeps its routing until a partition rejects it. The records of each key are numbered. The invariants are:
//
//   Z1  A cursor, a filtered subscription, a group and a key-ordered queue see each key's first deliveries in order.
//   Z2  No record is committed in a set after a later set has accepted one.
//   Z3  A retried idempotent request completes, and stores each record once.
//   Z4  A group never owns partitions of two sets.
//   Z5  Once faults stop, the topic accepts writes, and every reader receives each record.

import { limits, partitionSetOf, setStartOf, isSealed } from '../../../src/core/foundation/base/index.ts'
import type { Broker } from '../../../src/core/broker/index.ts'
import { type CursorEntry, lastReadEpoch } from '../../../src/core/data/contracts/index.ts'
import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import { MemberPoll } from '../../../src/core/services/groups/index.ts'
import { type ProduceRequest, ProduceSession } from '../../../src/core/data/produce/index.ts'
import { decodeDelivery } from '../../core/services/queues/queue-rig.ts'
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
import { requestAtAny } from './backup/tool.ts'
import { findPartition } from '../../../src/core/cluster/metadata/index.ts'

const TOPIC = 'resized'
const GROUP = 'resized-readers'
const MEMBERS = ['a', 'b']
const QUEUE = { topic: TOPIC, queue: 'q' }
const UPLOAD_KEYS = ['k0', 'k1', 'k2', 'k3', 'k4']
const STALE_KEY = 'stale'
const FILTER_KEYS = new Set(['k1', STALE_KEY])
const RESIZES_MAX = 4
const STALE_MS_MAX = 300
const DRAIN_TIMEOUT_MS = 120_000

/** A producer that names its partition and numbers its batches. `records` is the batch that awaits its outcome. */
interface NumberingProducer {
  readonly key: string
  id: number
  partition: number
  sequence: number
  records: TestRecordInput[] | null
}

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
  const startMs = cluster.world.now
  while (!cluster.ready().some(({ life }) => cluster.finish(isDone(life!.broker!)))) {
    assertGuarantee(cluster.world.now < startMs + DRAIN_TIMEOUT_MS, describe())
    cluster.pass(20 + (cluster.world.now - startMs) / 20)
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
  /** The high watermark of each partition when a later set was first seen to have a record. */
  readonly #sealedEnds = new Map<number, number>()
  readonly #producers = [STALE_KEY, 'fresh'].map((key): NumberingProducer => ({
    key,
    id: 0,
    partition: 1,
    sequence: 0,
    records: null,
  }))
  #upload: TestRecordInput[] | null = null
  #writing = 0
  #hasQueue = false
  #resizeAtMs = 0

  constructor(cluster: ClusterSimulation, random: SimRandom) {
    this.#cluster = cluster
    this.#random = random
    cluster.ledger.checkedElsewhere.add(TOPIC)
    const steps: ((broker: Broker) => Promise<unknown>)[] = [
      (broker) => this.#write(broker),
      ...this.#cursors.map((reader) => (broker: Broker) => reader.read(broker)),
      ...MEMBERS.map((member) => (broker: Broker) => this.#poll(broker, member)),
      (broker) => this.#workInParallel(broker),
    ]
    this.clients = steps.map((step) => ({
      step: async ({ broker }) => {
        await step(broker)
      },
    }))
  }

  /** Whether a write or a resize is in progress. They use several brokers, so they can outlast their step. */
  get isBusy(): boolean {
    return this.#writing > 0 || this.#cluster.image?.topicNamed(TOPIC)?.sealing !== undefined
  }

  /** Lets each producer send a request. From time to time, it starts a resize and lets them send many. */
  async #write(broker: Broker): Promise<void> {
    const topic = broker.image.topicNamed(TOPIC)
    if (topic === null) {
      await broker.submit({ kind: 'create-topic', name: TOPIC, partitions: 2 })
      return
    }
    const [cluster, random] = [this.#cluster, this.#random]
    const repeat = async (count: number, send: (at: Broker) => Promise<unknown>): Promise<void> => {
      this.#writing++
      for (let i = 0; i < count && !cluster.isCalm; i++) {
        await requestAtAny(cluster, random, send)
        await cluster.sleep(random.exponential(10))
      }
      this.#writing--
    }
    const sendAll = (rounds: number) =>
      Promise.all([
        repeat(rounds, (at) => this.#sendUpload(at)),
        ...this.#producers.map((one) => repeat(rounds, (at) => this.#sendNumbered(at, one))),
      ])
    const isDue = cluster.world.now >= this.#resizeAtMs && (topic.resizes?.length ?? 0) < RESIZES_MAX
    if (isDue) {
      this.#resizeAtMs = cluster.world.now + random.exponential(1_000 + 10 * cluster.swarm.thinkMsMean)
      // These backlogs make the queue defer their keys.
      if (this.#sent.size < UPLOAD_KEYS.length || random.chance(0.3))
        this.#upload ??= UPLOAD_KEYS.flatMap((key) => this.#number(key, 2 * limits.QUEUE_RECORDS_PER_KEY_MAX + 1))
      await sendAll(1)
      const active = topic.partitions.filter(({ state }) => state === 'active')
      const count = random.pick([1, 2, 3].filter((one) => one !== active.length))
      void repeat(1, async (at) => {
        const leader = findPartition(topic, this.#producers[0].partition)?.leader ?? null
        if (leader !== null) cluster.links.delayControl(leader, random.between(0, STALE_MS_MAX))
        cluster.say(`resize to ${count}: ${(await at.submit({ kind: 'resize-topic', name: TOPIC, count })).kind}`)
      })
    }
    await sendAll(isDue ? 8 : 1)
  }

  #number(key: string, count: number): TestRecordInput[] {
    const first = this.#sent.get(key) ?? 0
    this.#sent.set(key, first + count)
    return Array.from({ length: count }, (_, i) => ({ key, value: `${key}#${first + i}` }))
  }

  /** Sends records of several keys with an idempotency key. */
  async #sendUpload(broker: Broker): Promise<boolean> {
    const records = (this.#upload ??= UPLOAD_KEYS.flatMap((key) => this.#number(key, 1)))
    const refusal = await this.#produce(broker, records, { idempotency: buildIdempotencyKey(records[0].value) })
    if (refusal === null && this.#upload === records) this.#upload = null
    return refusal === null
  }

  async #sendNumbered(broker: Broker, producer: NumberingProducer): Promise<boolean> {
    if (producer.id === 0) {
      const reply = await broker.newProducer()
      if (!('producerId' in reply)) return false
      producer.id ||= reply.producerId
    }
    const reroute = (): void => {
      const topic = broker.image.topicNamed(TOPIC)
      if (topic === null || !isSealed(topic, producer.partition)) return
      const { partition } = this.#random.pick(topic.partitions.filter(({ state }) => state === 'active'))
      Object.assign(producer, { partition, sequence: 0 })
    }
    if (producer.records === null && producer.key !== STALE_KEY) reroute()
    const records = (producer.records ??= this.#number(producer.key, 1))
    const { id, partition, sequence } = producer
    const refusal = await this.#produce(broker, records, { partition, producer: { id, epoch: 0, sequence } })
    if (producer.records !== records || producer.partition !== partition) return false
    if (refusal === null) Object.assign(producer, { records: null, sequence: sequence + 1 })
    if (refusal === 'partition-retiring') reroute()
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
    this.#noteSealedEnds()
    return refusal?.kind ?? null
  }

  #noteSealedEnds(): void {
    const topic = this.#cluster.image?.topicNamed(TOPIC)
    if (!topic) return
    const leaders = this.#cluster.ready().flatMap(({ life }) => life!.broker!.route(topic.id)?.replicas ?? [])
    const newest = Math.max(0, ...leaders.filter(({ endOffset }) => endOffset > 0).map(({ partition }) => partition))
    for (const { partition, leaderEpoch, highWatermark, isEndSettled } of leaders) {
      const isCurrent = isEndSettled && leaderEpoch === findPartition(topic, partition)?.leaderEpoch
      if (isCurrent && partition < setStartOf(topic, newest) && !this.#sealedEnds.has(partition))
        this.#sealedEnds.set(partition, highWatermark)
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
    // The workers start late, so that the first resize finds a backlog.
    const mayWork = this.#cluster.isCalm || broker.image.topicNamed(TOPIC)?.resizes !== undefined
    if (this.#hasQueue && mayWork) await Promise.all([0, 1, 2].map(() => this.#work(broker)))
  }

  async #work(broker: Broker): Promise<void> {
    const perKeyMax = limits.QUEUE_RECORDS_PER_KEY_MAX
    for (let round = 0; round < 5; round++) {
      const ask = { recordsMax: perKeyMax, perKeyMax, bytesMax: 1 << 20, isDone: false, onPark: () => {} }
      const delivery = await broker.queues.receive(QUEUE, { ...ask, deadlineMs: broker.monotonicMs() + 20 })
      if (delivery.kind !== 'delivery' || delivery.parts.length === 0) return
      const receipts = decodeDelivery(delivery)
      const isAbandoned = !this.#cluster.isCalm && this.#random.chance(0.1)
      const progress = isAbandoned ? new KeyProgress('queue') : this.#queue
      for (const [key, count] of this.#queue.counts) progress.counts.set(key, count)
      for (const { value } of receipts) progress.see(value, true)
      const clock = this.#cluster.brokers.find(({ life }) => life?.broker === broker)?.life?.clock
      const workMs = this.#random.exponential(3 * this.#cluster.swarm.times.delayMsMean)
      if (clock !== undefined) await new Promise<void>((resolve) => clock.after(workMs, resolve))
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
      for (const one of this.#producers)
        waitUntil(
          cluster,
          () => `${failure} for the ${one.key} producer`,
          (broker) => this.#sendNumbered(broker, one),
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
