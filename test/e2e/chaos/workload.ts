// The client workload of a chaos run: producers for each API and acknowledgement level, readers for each transport,
// consumer group members, and a client that creates and deletes topics. Each client records the responses that it
// receives.

import { GroupMember, ProcessedRecordLedger } from '../soak/group-member.ts'
import { LiveConsumer } from '../soak/consumer.ts'
import { LogView, ProducerLedger } from '../soak/ledger.ts'
import {
  JsonProducer,
  IdempotentNdjsonProducer,
  StreamingNdjsonProducer,
  type SoakProducer,
  type SoakProducerDeps,
  IdempotentRawProducer,
  RawProducer,
  SequenceNumberProducer,
  WeakAcksProducer,
} from '../soak/producers.ts'
import type { SeededRandom } from '../soak/seeded-random.ts'
import type { BrokerUrlProvider } from '../soak/restartable-broker.ts'
import { SseSubscriptionReader, WebSocketSubscriptionReader } from './subscription-readers.ts'
import { type ChaosCluster, CHAOS_TOPIC } from './chaos-cluster.ts'
import { TopicChurn } from './topic-churn.ts'
import { startRetries } from '../../support/retry-deadline.ts'

export const CHAOS_GROUP = 'g'
const MEMBER_COUNT = 3
const REQUEST_RECORDS_MAX = 30
/**
 * Timeout that producers send with each request. A response that takes longer than `RESPONSE_MS_MAX` fails the test.
 */
const PRODUCE_TIMEOUT_MS = 3_000
const RESPONSE_MS_MAX = 12_000
const SESSION_MS = 6_000

const PRODUCER_KINDS: readonly { name: string; mayLose?: true; make: (world: SoakProducerDeps) => SoakProducer }[] = [
  { name: 'plain', make: (world) => new RawProducer(world) },
  { name: 'with key', make: (world) => new IdempotentRawProducer(world) },
  { name: 'JSON, half with key', make: (world) => new JsonProducer(world) },
  { name: 'NDJSON with key', make: (world) => new IdempotentNdjsonProducer(world) },
  { name: 'NDJSON stream', make: (world) => new StreamingNdjsonProducer(world) },
  { name: 'sequences', make: (world) => new SequenceNumberProducer(world) },
  { name: 'sequences', make: (world) => new SequenceNumberProducer(world) },
  { name: 'acks=1', mayLose: true, make: (world) => new WeakAcksProducer(world, 1) },
  { name: 'acks=0', mayLose: true, make: (world) => new WeakAcksProducer(world, 0) },
]

interface Reader {
  readonly failure: Error | null
  start(): void
  stop(): Promise<void>
}

/** Picks a random running broker. Paused brokers are included, because clients cannot detect a pause. */
class RandomBrokerPicker implements BrokerUrlProvider {
  readonly #stage: ChaosCluster
  readonly #random: SeededRandom

  constructor(stage: ChaosCluster, random: SeededRandom) {
    this.#stage = stage
    this.#random = random
  }

  async urlToWrite(): Promise<string> {
    const backOff = startRetries('finding a running broker')
    for (;;) {
      const running = this.#stage.ids.filter((id) => this.#stage.stand(id).process !== null)
      if (running.length > 0) return this.#stage.urlOf(this.#random.pick(running))
      await backOff(20)
    }
  }

  urlToRead(): Promise<string> {
    return this.urlToWrite()
  }
}

export class ChaosWorkload {
  readonly ledgers = PRODUCER_KINDS.map(({ name, mayLose }, id) => new ProducerLedger(id, name, mayLose ?? false))
  readonly views: ReadonlyMap<string, LogView>
  readonly handled: ProcessedRecordLedger
  readonly topics: TopicChurn
  #failure: Error | null = null
  readonly #producers: SoakProducer[]
  readonly #readers: Reader[]
  readonly #members: GroupMember[] = []
  readonly #makeMember: (name: string) => GroupMember

  constructor(stage: ChaosCluster, random: SeededRandom, partitionCount: number, runName: string, pauseMsMax: number) {
    const site = new RandomBrokerPicker(stage, random.fork())
    const view = (): LogView => new LogView(partitionCount)
    this.views = new Map([
      ['long polls', view()],
      ['a WebSocket', view()],
      ['events', view()],
    ])
    this.#producers = PRODUCER_KINDS.map(({ make }, id) =>
      make({
        site,
        topic: CHAOS_TOPIC,
        partitionCount,
        random: random.fork(),
        ledger: this.ledgers[id],
        runName,
        pauseMsMax,
        requestRecordsMax: REQUEST_RECORDS_MAX,
        timeoutMs: PRODUCE_TIMEOUT_MS,
        answerMsMax: RESPONSE_MS_MAX,
        onUnanswered: (url, sinceMs) => {
          if (!stage.hasRunSince(url, sinceMs)) return
          this.#failure ??= new Error(`${PRODUCER_KINDS[id].name}: ${url} did not respond within ${RESPONSE_MS_MAX} ms`)
        },
      }),
    )
    this.#readers = [
      new LiveConsumer(site, CHAOS_TOPIC, this.views.get('long polls')!),
      new WebSocketSubscriptionReader(site, CHAOS_TOPIC, this.views.get('a WebSocket')!),
      new SseSubscriptionReader(site, CHAOS_TOPIC, this.views.get('events')!),
    ]
    this.handled = new ProcessedRecordLedger(partitionCount)
    stage.readUpTo = (partition) => {
      const read = Array.from(this.views.values(), ({ partitions }) => partitions[partition].length)
      return Math.min(this.handled.acknowledged[partition], ...read)
    }
    this.topics = new TopicChurn(stage, random.fork())
    this.#makeMember = (name) =>
      new GroupMember(name, {
        group: CHAOS_GROUP,
        topic: CHAOS_TOPIC,
        ledger: this.handled,
        join: { sessionMs: SESSION_MS },
        random: random.fork(),
        url: () => site.urlToRead(),
        restMsMax: pauseMsMax,
        wait: '1s',
        pollRecordsMax: 500,
      })
  }

  start(): void {
    for (const producer of this.#producers) producer.start((error) => (this.#failure ??= error))
    for (const reader of this.#readers) reader.start()
    for (let i = 0; i < MEMBER_COUNT; i++) this.#members.push(this.#makeMember(`m${i}`))
    this.topics.start()
  }

  /** The log as seen by the long-polling reader, which has read every partition from the beginning. */
  get firstView(): LogView {
    return this.views.get('long polls')!
  }

  /** A violation that one of the clients has observed, or null if there is none. */
  get failure(): Error | null {
    const member = this.#members.find(({ failure }) => failure !== null)
    if (member !== undefined) return new Error(`member ${member.name}: ${String(member.failure)}`)
    return (
      this.#failure ?? this.topics.failure ?? this.#readers.find(({ failure }) => failure !== null)?.failure ?? null
    )
  }

  async stopProducing(): Promise<void> {
    await Promise.all(this.#producers.map((producer) => producer.stop()))
    await this.topics.stop()
  }

  async stopReading(): Promise<void> {
    await Promise.all(this.#readers.map((reader) => reader.stop()))
    await Promise.all(this.#members.map((member) => member.leave()))
  }
}
