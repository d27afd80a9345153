// Workload of Kafka clients that send their requests to any broker, including deposed leaders. Two idempotent producers
// keep five batches in flight, and a consumer follows them. The invariants are:
//
//   F1  Acknowledgements, Kafka fetches and native fetches agree on the record at each offset.
//   F2  Each record is stored once, in the order of its producer.
//   F3  A fetch below the end advances or fails with a retriable error, and so does a producer's oldest batch. At a
//       corrupt batch, a fetch may be empty until the repair or failover.
//   F4  The reported end of a partition is never below a record that has been acknowledged or read.
//
// If the cluster requires credentials, the clients use an API key with narrow grants. No fault may get it rejected.

import type { Broker } from '../../../src/core/broker/index.ts'
import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import { type Grant, isClusterActionAllowed } from '../../../src/core/foundation/access/index.ts'
import { limits } from '../../../src/core/foundation/base/index.ts'
import { generateApiKey, parseApiKey } from '../../../src/edge/auth/index.ts'
import { errorOf } from '../../edge/frontends/kafka/kafka-rig.ts'
import { buildFetchRequest, drainFetchSession } from '../../support/broker-rig.ts'
import { decodeBatches, encodeBatch } from '../../support/kafka/batches.ts'
import { InProcessListener } from '../../support/kafka/in-process.ts'
import { DisconnectedError, type FetchOptions, fetchRequest, type WireClient } from '../../support/kafka/wire-client.ts'
import type { SimBrokerClient } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'
import type { ClusterSimulation } from './cluster.ts'
import { KafkaConsumers } from './kafka-consumers.ts'
import { KafkaMembers } from './kafka-members.ts'
import { KafkaTransactions } from './kafka-transactions.ts'
import { isSessionMemoryScarce, KafkaSessions } from './kafka-sessions.ts'

const TOPIC = 'kafka'
const TRANSACTIONAL_TOPIC = 'kafka-transactional'
const PARTITION_COUNTS = { [TOPIC]: 1, [TRANSACTIONAL_TOPIC]: 2 }
const API_KEY = generateApiKey((bytes) => bytes.fill(7))
const PARSED_KEY = parseApiKey(API_KEY)!
const GRANTS: readonly Grant[] = [
  { actions: ['read', 'write'], topics: [TOPIC, TRANSACTIONAL_TOPIC] },
  { actions: ['consume'], groups: ['*'] },
]
/** Longer than any clock step. */
const WINDOW_MS = 7 * 86_400_000
const FINISH_ATTEMPTS_MAX = 300
const RETRIABLE = /^(NOT_LEADER|NOT_ENOUGH|UNKNOWN_TOPIC|REQUEST_TIMED_OUT|KAFKA_STORAGE|OFFSET_NOT_AVAILABLE)/

interface Producer {
  readonly name: string
  id: number
  /** The values of all its records, by sequence number. */
  readonly sent: string[]
  readonly unacknowledged: { readonly values: string[]; readonly bytes: Uint8Array }[]
}

export class KafkaClients {
  readonly clients: readonly SimBrokerClient[]
  readonly #cluster: ClusterSimulation
  readonly #random: SimRandom
  readonly #transactions: KafkaTransactions
  readonly #consumers: KafkaConsumers
  readonly #sessions: KafkaSessions
  readonly #listeners = new WeakMap<Broker, InProcessListener>()
  readonly #producers = ['a', 'b'].map((name): Producer => ({ name, id: -1, sent: [], unacknowledged: [] }))
  /** The values that any client has seen, by offset. */
  readonly #log: string[] = []
  #position = 0
  #readCount = 0
  #finishAttempts = 0
  #areTransactionsChecked = false

  constructor(cluster: ClusterSimulation, random: SimRandom) {
    this.#cluster = cluster
    this.#random = random
    cluster.ledger.checkedElsewhere.add(TOPIC).add(TRANSACTIONAL_TOPIC)
    this.#transactions = new KafkaTransactions(TRANSACTIONAL_TOPIC, random, () => cluster.world.now)
    this.#consumers = new KafkaConsumers(TRANSACTIONAL_TOPIC, random)
    this.#sessions = new KafkaSessions(TRANSACTIONAL_TOPIC, random, cluster.swarm.hasKeys)
    const steps = [
      (_: WireClient, broker: Broker) => this.#sessions.step(broker, () => this.#listeners.get(broker)!.connect()),
      ...this.#producers.map((producer) => (client: WireClient) => this.#produce(client, producer)),
      (client: WireClient, broker: Broker) => this.#consume(client, broker),
      ...new KafkaMembers(TOPIC, random, (line) => cluster.say(line)).steps,
    ]
    const toClient = (step: (client: WireClient, broker: Broker) => Promise<void>): SimBrokerClient => ({
      step: ({ broker }) => this.#connected(broker, (client) => step(client, broker)),
    })
    // These need many steps, most of which reach the wrong broker.
    const hurried = [...this.#transactions.steps, ...this.#consumers.steps]
    this.clients = [...steps.map(toClient), ...hurried.map((step) => ({ ...toClient(step), thinkMsMean: 60 }))]
  }

  /** Stores and reads the remaining records. Resolves to false if it must be called again. */
  async finish(broker: Broker): Promise<boolean> {
    assertGuarantee(
      this.#finishAttempts++ < FINISH_ATTEMPTS_MAX,
      `F3: some records cannot be stored or read. Unchecked in transactions: ${[...this.#transactions.unchecked].join()}`,
    )
    this.#sessions.close()
    await this.#connected(broker, async (client) => {
      for (const producer of this.#producers) await this.#flush(client, producer)
      await this.#consume(client, broker, 8 << 20)
      this.#areTransactionsChecked ||= await this.#transactions.finish(client)
    })
    if (!this.#areTransactionsChecked) return false
    this.#cluster.say(
      `Kafka clients committed ${this.#transactions.commitCount} transactions, and were assigned ${this.#consumers.grants.length} partitions`,
    )
    const total = this.#producers.flatMap(({ sent }) => sent).length
    if (this.#readCount < total || this.#producers.some(({ unacknowledged }) => unacknowledged.length > 0)) return false
    const session = await broker.openFetch(buildFetchRequest(TOPIC))
    if (!(session instanceof FetchSession)) return false
    const stored = (await drainFetchSession(session)).get(0) ?? []
    session.close()
    for (const { offset, value } of stored) this.#see(offset, value)
    for (const { name, sent } of this.#producers) {
      const own = this.#log.filter((value) => value.startsWith(name))
      assertGuarantee(
        Bun.deepEquals(own, sent),
        `F2: producer ${name} sent ${sent.length} records, and the log differs`,
      )
    }
    return stored.length === total
  }

  async #connected(broker: Broker, use: (client: WireClient) => Promise<void>): Promise<void> {
    for (const [name, partitions] of Object.entries(PARTITION_COUNTS))
      if (broker.image.topicNamed(name) === null) {
        await broker.submit({
          kind: 'create-topic',
          name,
          partitions,
          config: { idempotencyMs: WINDOW_MS },
        })
        return
      }
    const { hasKeys } = this.#cluster.swarm
    if (hasKeys && !broker.image.access.keys.has(PARSED_KEY.id)) return createKey(broker)
    const { clock, meter } = this.#cluster.brokerOf(broker.identity.nodeId)!.life!
    const listener = this.#listeners.getOrInsertComputed(
      broker,
      () => new InProcessListener(broker, clock, this.#random, { meter }),
    )
    using client = listener.connect()
    const used = hasKeys ? logIn(client).then(() => use(client)) : use(client)
    await used.catch((error: unknown) => (error instanceof DisconnectedError ? null : Promise.reject(error)))
    assertGuarantee(listener.errors.length === 0, `a Kafka handler failed: ${JSON.stringify(listener.errors)}`)
  }

  async #produce(client: WireClient, producer: Producer): Promise<void> {
    const { name, sent, unacknowledged } = producer
    if (producer.id < 0) producer.id = (await client.send('InitProducerId', { transactionalId: null })).producerId
    while (
      producer.id >= 0 &&
      unacknowledged.length < limits.KAFKA_PRODUCES_IN_FLIGHT_MAX &&
      this.#random.chance(0.6)
    ) {
      const isSplit = sent.length < limits.BATCH_RECORDS_MAX && this.#random.chance(0.005)
      const length = this.#random.int(1, 4) + (isSplit ? limits.BATCH_RECORDS_MAX : 0)
      const values = Array.from({ length }, (_, i) => `${name}${sent.length + i}`)
      unacknowledged.push({ values, bytes: encodeBatch(values, { producerId: producer.id, sequence: sent.length }) })
      sent.push(...values)
    }
    await this.#flush(client, producer)
  }

  async #flush(client: WireClient, { unacknowledged }: Producer): Promise<void> {
    const sends = unacknowledged.map(async (batch) => {
      const response = await client.produce(TOPIC, batch.bytes)
      if (response.baseOffset >= 0) batch.values.forEach((value, i) => this.#see(response.baseOffset + i, value))
      // Some acknowledgements are lost.
      if (batch === unacknowledged[0] && succeeded(response) && this.#random.chance(0.9)) unacknowledged.shift()
    })
    await Promise.all(sends)
  }

  async #consume(
    client: WireClient,
    broker: Broker,
    partitionMaxBytes = this.#random.pick([1, 500, 1 << 20]),
  ): Promise<void> {
    const [from, knownEnd] = [this.#position, this.#log.length]
    const { topics } = await client.send('ListOffsets', { topics: [{ name: TOPIC, partitions: [{ timestamp: -1 }] }] })
    const [end] = topics[0].partitions
    assertGuarantee(!succeeded(end) || end.offset >= knownEnd, `F4: the end went from ${knownEnd} to ${end.offset}`)
    const replica = broker.route(broker.image.topicNamed(TOPIC)!.id)?.replica(0)
    const options = { partitionMaxBytes, maxWaitMs: 100 }
    const response = await (from % 2 === 0 ? client.fetch(TOPIC, from, options) : fetchInSession(client, from, options))
    if (!succeeded(response)) return
    const { records, nextOffset } = decodeBatches(response.records, from)
    const awaitsRepair = replica?.isAvailable(from) === false
    assertGuarantee(
      nextOffset > from || end.offset <= from || awaitsRepair,
      `F3: a fetch stayed at ${from}, below ${end.offset}`,
    )
    for (const { offset, value } of records) this.#see(offset, value!)
    this.#readCount += records.length
    this.#position = nextOffset
  }

  #see(offset: number, value: string): void {
    const first = (this.#log[offset] ??= value)
    assertGuarantee(first === value, `F1: offset ${offset} had ${first} and then ${value}`)
  }
}

/** Opens a session, ignores its first records, and resolves to what the client knows after an incremental fetch. */
async function fetchInSession(
  client: WireClient,
  from: number,
  options: FetchOptions,
): ReturnType<WireClient['fetch']> {
  const request = fetchRequest(TOPIC, from, options)
  const { sessionId, responses } = await client.send('Fetch', { ...request, sessionEpoch: 0, maxWaitMs: 0 }, 12)
  if (sessionId === 0 && isSessionMemoryScarce()) return client.fetch(TOPIC, from, options)
  const news = await client.send('Fetch', { ...request, topics: [], sessionId, sessionEpoch: 1 }, 12)
  assertGuarantee(news.errorCode === 0, `F3: a fetch session got ${errorOf(news)}`)
  return news.responses[0]?.partitions[0] ?? { ...responses[0].partitions[0], records: null }
}

async function createKey({ image, member }: Broker): Promise<void> {
  const admin = [...image.access.keys.values()].find(({ grants }) => isClusterActionAllowed(grants, 'access'))
  if (admin === undefined) return
  const key = { ...PARSED_KEY, name: 'kafka', grants: GRANTS, expiresAt: null }
  await member.changeAccess({ kind: 'create-key', by: `key:${admin.id}`, ...key })
}

async function logIn(client: WireClient): Promise<void> {
  const error = errorOf(await client.authenticate(API_KEY))
  assertGuarantee(error === null, `a valid API key got ${error}`)
}

function succeeded(response: { errorCode: number }): boolean {
  const error = errorOf(response)
  assertGuarantee(error === null || RETRIABLE.test(error), `F3: a client got ${error}`)
  return error === null
}
