// Simulated clients of a standalone broker. Each producer uses a different protection against duplicates: none, an
// Idempotency-Key, sequence numbers or an expected offset. Producers keep unacknowledged requests across broker
// restarts and retry them if that is safe. One further client reads, and another creates, alters, trims and deletes
// topics.

import type { TopicId } from '../../../src/core/foundation/base/index.ts'
import type { Broker } from '../../../src/core/broker/index.ts'
import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import { type ProduceOutcome, type ProduceRequest, ProduceSession } from '../../../src/core/data/produce/index.ts'
import { TopicRoutingTable } from '../../../src/core/data/replicas/index.ts'
import type { TopicImage } from '../../../src/core/cluster/metadata/index.ts'
import {
  addRecordsToSession,
  buildFetchRequest,
  type TestRecordInput,
  buildProduceRequest,
  decodeBatchRecords,
  buildIdempotencyKey,
} from '../../support/broker-rig.ts'
import type { SimRandom } from '../random.ts'
import { CursorEpochChecker } from './cursor-check.ts'
import { type OrderedRequestChain, assertGuarantee, type LedgerRecord, type GuaranteeLedger } from './ledger.ts'

/** The environment of a client step: the current broker process, the ledger and a virtual timer. */
export interface SimClientContext {
  readonly broker: Broker
  readonly ledger: GuaranteeLedger
  /** True if the broker process has ended. Clients must then ignore its responses. */
  readonly isDead: boolean
  /**
   * True if the disk has been full. A trim during that time may also have discarded producer state and idempotency
   * keys.
   */
  readonly hasBeenFull: boolean
  sleep(ms: number): Promise<void>
  note(line: string): void
}

export interface SimBrokerClient {
  /** Replaces the mean pause between steps in a cluster. */
  readonly thinkMsMean?: number
  /** Attempts one operation. */
  step(site: SimClientContext): Promise<void>
}

const TOPIC_NAMES = ['t', 'u', 'v']
/** Maximum size of a large value, chosen so that segments of 64 KiB roll. */
const LARGE_VALUE_BYTES_MAX = 9_000

abstract class Sender implements SimBrokerClient {
  readonly name: string
  protected readonly random: SimRandom
  #count = 0

  constructor(name: string, random: SimRandom) {
    this.name = name
    this.random = random
  }

  abstract step(site: SimClientContext): Promise<void>

  protected records(count: number): TestRecordInput[] {
    const { random } = this
    const isKeyed = random.chance(0.6)
    return Array.from({ length: count }, () => {
      const id = `${this.name}.${this.#count++}`
      const value = `${id}|${'x'.repeat(random.chance(0.15) ? random.int(0, LARGE_VALUE_BYTES_MAX) : random.int(0, 60))}`
      return isKeyed && random.chance(0.8) ? { key: `k${random.int(0, 9)}`, value } : { value }
    })
  }

  /** Produces the records. Returns the outcome, or the error kind if the session could not be opened. */
  protected async send(
    site: SimClientContext,
    topic: string,
    records: readonly TestRecordInput[],
    fields: Partial<ProduceRequest>,
  ): Promise<ProduceOutcome | string> {
    const refill = (session: unknown): void => addRecordsToSession(session as ProduceSession, records)
    const request = buildProduceRequest(topic, { refill, ...fields })
    const opened = await site.broker.openProduce(request)
    if (!(opened instanceof ProduceSession)) return opened.kind
    if (request.streaming) await this.#stream(site, opened, records)
    else addRecordsToSession(opened, records)
    const outcome = await opened.finish()
    site.note(`${this.name} ${topic} ${outcome.count} ${outcome.refusal?.kind ?? 'kept'}`)
    return outcome
  }

  async #stream(site: SimClientContext, session: ProduceSession, records: readonly TestRecordInput[]): Promise<void> {
    for (const record of records) {
      addRecordsToSession(session, [record])
      if (this.random.chance(0.3)) session.flush()
      if (this.random.chance(0.3)) await site.sleep(this.random.between(0, 2))
      if (this.random.chance(0.2)) await session.drained()
    }
  }
}

/** Returns the acknowledged records: all of them on success, otherwise those before the first rejected record. */
function acknowledgedRecords<T>(outcome: ProduceOutcome, records: readonly T[]): readonly T[] {
  return outcome.refusal === null ? records : records.slice(0, outcome.firstUnaccepted!)
}

function mayHaveLostProducerState({ hasBeenFull, ledger }: SimClientContext, topic: TopicImage): boolean {
  if (!hasBeenFull) return false
  const { trimAsked } = ledger.know(topic)
  return trimAsked.some((offset) => offset > 0) || topic.config.retentionBytes !== undefined
}

/** A producer that sends each request once and does not retry if the response is lost. */
class PlainSender extends Sender {
  async step(site: SimClientContext): Promise<void> {
    const { random } = this
    const topic = random.pick(TOPIC_NAMES)
    const records = this.records(random.int(1, 8))
    const entries = site.ledger.request(topic, records)
    const acks = random.pick(['all', 'all', 'all', '1', '0'] as const)
    const outcome = await this.send(site, topic, records, {
      acks,
      streaming: random.chance(0.4),
      timeoutMs: random.chance(0.2) ? random.int(0, 2) : null,
      partition: random.chance(0.2) ? 0 : null,
    })
    if (site.isDead || typeof outcome === 'string' || !site.ledger.isPromised(acks)) return
    site.ledger.kept(acknowledgedRecords(outcome, entries), outcome.topic, outcome.partitions)
  }
}

/** A producer that sends several small requests in one tick, so that the leader joins them into one batch. */
export class BurstSender extends Sender {
  async step(site: SimClientContext): Promise<void> {
    const { random } = this
    const topic = random.pick(TOPIC_NAMES)
    const sendOne = async (): Promise<void> => {
      const records = this.records(random.int(1, 2))
      const entries = site.ledger.request(topic, records)
      const acks = random.pick(['all', 'all', '1'] as const)
      const outcome = await this.send(site, topic, records, { acks, partition: 0 })
      if (site.isDead || typeof outcome === 'string' || !site.ledger.isPromised(acks)) return
      site.ledger.kept(acknowledgedRecords(outcome, entries), outcome.topic, outcome.partitions)
    }
    await Promise.all(Array.from({ length: random.int(2, 5) }, sendOne))
  }
}

interface KeyedRequest {
  key: string
  topic: string
  records: TestRecordInput[]
  entries: LedgerRecord[]
  isStreaming: boolean
  attempts: number
  first: ProduceOutcome | null
}

/**
 * A producer that retries a request with the same Idempotency-Key until it is acknowledged, and sometimes afterwards
 * too.
 */
class IdempotencyKeySender extends Sender {
  #request: KeyedRequest | null = null
  #keys = 0

  async step(site: SimClientContext): Promise<void> {
    const { random } = this
    const request = (this.#request ??= this.#next(site))
    const { topic, records, entries, isStreaming, key, first } = request
    const idempotency = buildIdempotencyKey(key)
    const timeoutMs = random.chance(0.2) ? random.int(0, 2) : null
    const sent = this.#isCutShort(request) ? records.slice(0, random.int(0, records.length - 1)) : records
    const outcome = await this.send(site, topic, sent, { idempotency, streaming: isStreaming, timeoutMs })
    if (site.isDead || typeof outcome === 'string') return
    const { refusal } = outcome
    const isSame = first === null || first.topic.id === outcome.topic.id
    assertGuarantee(
      refusal?.kind !== 'key-conflict',
      `a retry with idempotency key ${key} was rejected as a key conflict`,
    )
    if (refusal !== null || sent !== records) return
    site.ledger.kept(entries, outcome.topic, outcome.partitions)
    request.first = outcome
    if (random.chance(0.6)) this.#request = null
    if (mayHaveLostProducerState(site, outcome.topic)) return
    assertGuarantee(
      outcome.count === records.length,
      `the response for idempotency key ${key} counts ${outcome.count} of ${records.length} records`,
    )
    if (first !== null && isSame) {
      assertGuarantee(outcome.replayed, `the request with idempotency key ${key} was stored twice`)
      const places = JSON.stringify([first.partitions, outcome.partitions])
      assertGuarantee(
        JSON.stringify(first.partitions) === JSON.stringify(outcome.partitions),
        `${key} moved: ${places}`,
      )
    }
  }

  /**
   * Decides whether to send only a prefix of a stream, as a client that disconnects would. The retry sends all records.
   */
  #isCutShort(request: KeyedRequest): boolean {
    return request.attempts++ === 0 && request.isStreaming && this.random.chance(0.5)
  }

  #next({ ledger }: SimClientContext): KeyedRequest {
    const topic = this.random.pick(TOPIC_NAMES)
    const records = this.records(this.random.int(1, 12))
    const entries = ledger.request(topic, records)
    const isStreaming = this.random.chance(0.5)
    return { key: `${this.name}#${this.#keys++}`, topic, records, entries, isStreaming, attempts: 0, first: null }
  }
}

interface SequencedBatch {
  sequence: number
  records: TestRecordInput[]
  entries: LedgerRecord[]
}

/**
 * An idempotent producer for one partition. It keeps several batches in flight and retries each until it is
 * acknowledged.
 */
class SequencedSender extends Sender {
  #topic = ''
  #topicId: TopicId | null = null
  #producer: { id: number; epoch: number } | null = null
  #chain: OrderedRequestChain | null = null
  #sequence = 0
  #unacked: SequencedBatch[] = []

  async step(site: SimClientContext): Promise<void> {
    const { random } = this
    if (this.#producer === null && !(await this.#register(site))) return
    while (this.#unacked.length < random.int(1, 3)) this.#unacked.push(this.#next(site))
    const producer = this.#producer
    await Promise.all(
      this.#unacked.map(async (batch, i) => {
        if (i > 0) await site.sleep(random.between(0, 1))
        if (!site.isDead && this.#producer === producer) await this.#try(site, batch)
      }),
    )
  }

  async #register(site: SimClientContext): Promise<boolean> {
    const reply = await site.broker.newProducer()
    if (site.isDead || !('producerId' in reply)) return false
    this.#producer = { id: reply.producerId, epoch: reply.producerEpoch }
    this.#topic = this.random.pick(TOPIC_NAMES)
    this.#topicId = null
    this.#chain = site.ledger.chain()
    this.#sequence = 0
    this.#unacked = []
    return true
  }

  #next({ ledger }: SimClientContext): SequencedBatch {
    const records = this.records(this.random.int(1, 4))
    const entries = ledger.request(this.#topic, records, this.#chain!)
    const sequence = this.#sequence
    this.#sequence += records.length
    return { sequence, records, entries }
  }

  async #try(site: SimClientContext, batch: SequencedBatch): Promise<void> {
    const { id, epoch } = this.#producer!
    const producer = { id, epoch, sequence: batch.sequence }
    // Batches in flight may be reordered, so `producer-unknown` is a valid error until the first batch has been
    // acknowledged.
    const keptIn = this.#topicId
    const outcome = await this.send(site, this.#topic, batch.records, { partition: 0, producer })
    if (site.isDead || this.#producer?.id !== id) return
    if (typeof outcome === 'string') {
      if (outcome === 'unknown-topic') await this.#createTopic(site)
      return
    }
    if (outcome.refusal === null) {
      site.ledger.kept(batch.entries, outcome.topic, outcome.partitions)
      this.#topicId = outcome.topic.id
      this.#unacked = this.#unacked.filter((other) => other !== batch)
      return
    }
    this.#judge(site, outcome, batch, keptIn)
  }

  #judge(
    site: SimClientContext,
    { refusal, topic }: ProduceOutcome,
    { sequence }: SequencedBatch,
    keptIn: TopicId | null,
  ): void {
    const isSame = !mayHaveLostProducerState(site, topic) && (keptIn === null || keptIn === topic.id)
    const kind = refusal!.kind
    assertGuarantee(kind !== 'producer-fenced', `producer ${this.name} was fenced`)
    if (!isSame || (kind === 'producer-unknown' && keptIn === null)) {
      if (kind === 'producer-unknown' || kind === 'sequence-gap') this.#producer = null
      return
    }
    assertGuarantee(
      kind !== 'producer-unknown',
      `producer ${this.name} was reported as unknown at sequence ${sequence}`,
    )
    if (refusal!.kind === 'sequence-gap') {
      assertGuarantee(
        refusal.expectedSequence < sequence,
        `producer ${this.name}: sequence ${sequence} was rejected instead of being recognized as a duplicate`,
      )
    }
  }

  /** Creates the topic explicitly, because a produce request for a specific partition does not create it. */
  async #createTopic({ broker, ledger }: SimClientContext): Promise<void> {
    ledger.ask(this.#topic)
    await broker.submit({ kind: 'create-topic', name: this.#topic })
  }
}

/** A producer that appends with an expected offset and adopts the broker's next offset after a mismatch. */
class ExpectedOffsetSender extends Sender {
  #topic = 't'
  #next = 0

  async step(site: SimClientContext): Promise<void> {
    const records = this.records(this.random.int(1, 3))
    const expectOffset = this.#next
    const entries = site.ledger.request(this.#topic, records)
    const outcome = await this.send(site, this.#topic, records, { partition: 0, expectOffset })
    if (site.isDead || typeof outcome === 'string') return
    const { refusal } = outcome
    if (refusal === null) {
      assertGuarantee(
        outcome.partitions[0].baseOffset === expectOffset,
        `the batch was not appended at the expected offset ${expectOffset}`,
      )
      site.ledger.kept(entries, outcome.topic, outcome.partitions)
      this.#next = expectOffset + records.length
    } else if (refusal.kind === 'offset-mismatch') {
      assertGuarantee(
        refusal.nextOffset !== expectOffset,
        `an append was rejected with offset-mismatch, although offset ${expectOffset} was next`,
      )
      this.#next = refusal.nextOffset
    }
  }
}

/** A consumer that reads the available records and then waits for new ones. */
class Reader implements SimBrokerClient {
  readonly #random: SimRandom

  constructor(random: SimRandom) {
    this.#random = random
  }

  async step(site: SimClientContext): Promise<void> {
    const random = this.#random
    const start = random.pick([{ kind: 'earliest' as const }, { kind: 'last' as const, count: 3 }])
    const session = await site.broker.openFetch(buildFetchRequest(random.pick(TOPIC_NAMES), { start, clamp: true }))
    if (!(session instanceof FetchSession)) return
    const cursors = new CursorEpochChecker()
    for (let looks = random.int(1, 4); looks > 0; looks--) {
      for (;;) {
        const next = session.next(random.pick([1, 1_000, 100_000]))
        const slice = next instanceof Promise ? await next : next
        if (slice === null || site.isDead) break
        const { reader: place, topic, offset } = slice.position
        site.ledger.know(topic)
        site.ledger.saw(topic.id, place.partition, decodeBatchRecords(slice.bytes, offset))
        cursors.advance(slice)
        cursors.look(session)
      }
      if ((await session.wait(site.broker.monotonicMs() + random.int(1, 10))) === 'closing') return
      cursors.look(session)
    }
    session.close()
  }
}

/** An admin client that creates, alters, trims and deletes topics and adds partitions. */
class Operator implements SimBrokerClient {
  readonly #random: SimRandom

  constructor(random: SimRandom) {
    this.#random = random
  }

  async step(site: SimClientContext): Promise<void> {
    const random = this.#random
    const name = random.pick(TOPIC_NAMES)
    const dice = random.int(0, 9)
    if (dice < 3) await this.#create(site, name)
    else if (dice < 5) await this.#alter(site, name)
    else if (dice < 6) await this.#grow(site, name)
    else if (dice < 9) await this.#trim(site, name)
    else if (random.chance(0.4)) await this.#delete(site, name)
  }

  async #create(site: SimClientContext, name: string): Promise<void> {
    const { broker, ledger } = site
    ledger.ask(name)
    const partitions = this.#random.int(1, 4)
    const reply = await broker.submit({ kind: 'create-topic', name, partitions, config: { segmentBytes: 65_536 } })
    site.note(`create ${name} ${reply.kind}`)
    if (reply.kind === 'created') ledger.know(reply.topic)
  }

  async #alter(site: SimClientContext, name: string): Promise<void> {
    const { broker, ledger } = site
    const topic = broker.image.topicNamed(name)
    if (topic === null) return
    ledger.know(topic)
    const key = this.#random.pick(['retentionBytes', 'segmentMs', 'recordBytesMax'] as const)
    const value = { retentionBytes: 100_000, segmentMs: 5_000 + this.#random.int(0, 3), recordBytesMax: 500_000 }[key]
    const asked = { [key]: value }
    ledger.askConfig(name, asked)
    const reply = await broker.submit({ kind: 'alter-topic', name, config: asked })
    site.note(`alter ${name} ${reply.kind}`)
    if (!site.isDead && reply.kind === 'altered') ledger.altered(reply.topic, asked)
  }

  async #grow(site: SimClientContext, name: string): Promise<void> {
    const { broker, ledger } = site
    const topic = broker.image.topicNamed(name)
    if (topic === null || topic.partitions.length > 5) return
    const facts = ledger.know(topic)
    const count = topic.partitions.length + 1
    ledger.askPartitions(topic, count)
    const reply = await broker.submit({ kind: 'add-partitions', name, count })
    site.note(`grow ${name} ${reply.kind}`)
    if (!site.isDead && reply.kind === 'grown' && reply.topic.id === topic.id) facts.partitions = count
  }

  async #trim(site: SimClientContext, name: string): Promise<void> {
    const { broker, ledger } = site
    const route = broker.routeOf(name)
    if (!(route instanceof TopicRoutingTable)) return
    const facts = ledger.know(route.topic)
    if (route.replicas.length === 0) return
    const replica = this.#random.pick(route.replicas)
    const { partition } = replica
    const { startOffset, highWatermark } = replica
    const to = this.#random.int(startOffset, Math.min(highWatermark, startOffset + 6))
    facts.trimAsked[partition] = Math.max(facts.trimAsked[partition] ?? 0, to)
    const reply = await broker.trim(name, partition, to)
    site.note(`trim ${name} ${partition} ${to}`)
    if (!site.isDead && !('kind' in reply)) {
      assertGuarantee(
        reply.logStartOffset >= to,
        `after a trim to offset ${to}, the log start offset is ${reply.logStartOffset}`,
      )
      facts.trimmedTo[partition] = Math.max(facts.trimmedTo[partition] ?? 0, to)
    }
  }

  async #delete(site: SimClientContext, name: string): Promise<void> {
    const { broker, ledger } = site
    const topic = broker.image.topicNamed(name)
    if (topic === null) return
    const deletion = ledger.askDelete(topic, broker)
    const reply = await broker.submit({ kind: 'delete-topic', name })
    site.note(`delete ${name} ${reply.kind}`)
    if (!site.isDead) ledger.endDelete(deletion, reply.kind === 'deleted' ? reply.topic : null)
  }
}

/** Creates `count` producers, one consumer and one admin client. */
export function createSimClients(random: SimRandom, count: number): SimBrokerClient[] {
  const senders = [PlainSender, IdempotencyKeySender, SequencedSender, ExpectedOffsetSender] as const
  const others = Array.from({ length: count }, (_, i) => new senders[i % senders.length](`${i}`, random))
  return [...others, new Reader(random), new Operator(random)]
}
