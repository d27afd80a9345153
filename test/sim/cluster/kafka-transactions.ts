// Workload of transactional Kafka producers. Each transaction writes to two partitions and commits its number as a group
// offset. Producers pause past their timeout, and are replaced while they still run. Half of them follow KIP-890, and
// copies of their requests arrive again during later transactions. The invariants are:
//
//   F8   No aborted read: a committed read returns a record only after its producer has asked for the commit.
//   F9   No lost write: the records of an acknowledged commit are read, each once.
//   F10  No torn transaction: its records and its offset take effect together or not at all.
//   F11  No zombie commit: a producer cannot begin to commit once its successor has started.

import { errorOf } from '../../edge/frontends/kafka/kafka-rig.ts'
import { decodeBatches } from '../../support/kafka/batches.ts'
import {
  addPartitionsRequest,
  firstError,
  type Session,
  transactionalProduceRequest,
} from '../../support/kafka/transactions.ts'
import { type WireClient, EPOCH_VERSIONS, type Request } from '../../support/kafka/wire-client.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'

const NAMES = ['first id', 'second id', 'third id']
const PARTITIONS = [0, 1]
const LATE_REQUESTS_MAX = 8
const SHORT_TIMEOUT_MS = 700
const FENCED = /^(PRODUCER_FENCED|INVALID_PRODUCER_EPOCH|INVALID_TXN_STATE|TRANSACTION_ABORTABLE)$/
const RETRIABLE = /COORDINATOR|^(NOT_LEADER|NOT_ENOUGH|UNKNOWN_TOPIC|REQUEST_TIMED_OUT|KAFKA_STORAGE|CONCURRENT)/

interface Transaction {
  readonly name: string
  /** `doomed` means that its producer had been replaced before it asked for the commit. */
  commit: 'not-requested' | 'doomed' | 'requested' | 'acknowledged'
  /** The partitions in which its record has been read. */
  readonly readIn: number[]
  isOffsetSeen: boolean
}

interface Producer {
  /** The session of its next transaction. */
  session: Session
  readonly usesEpochs: boolean
  /** Its latest requests, which the network may deliver again. */
  readonly sent: Producer['requests']
  /** The remaining requests of its transaction. Each is repeated until it succeeds. */
  requests: ((client: WireClient) => Promise<object>)[]
  sequence: number
  readonly mayPause: boolean
  pausedUntilMs: number
}

export class KafkaTransactions {
  readonly steps: ((client: WireClient) => Promise<void>)[]
  readonly #topic: string
  readonly #random: SimRandom
  readonly #nowMs: () => number
  /** By number. Those of one name commit in this order. */
  readonly #transactions: Transaction[] = []
  readonly #newest = new Map<string, Producer>()
  readonly #zombies = new Set<Producer>()
  readonly #positions = PARTITIONS.map(() => 0)
  readonly unchecked = new Set<string | number>([...PARTITIONS, ...NAMES])

  constructor(topic: string, random: SimRandom, nowMs: () => number) {
    this.#topic = topic
    this.#random = random
    this.#nowMs = nowMs
    this.steps = [
      ...NAMES.map((name) => (client: WireClient) => this.#stepNewest(client, name)),
      async (client) => {
        for (const zombie of this.#zombies) if (!(await this.#advance(client, zombie))) this.#zombies.delete(zombie)
        for (const partition of PARTITIONS) await this.#read(client, partition)
        for (const name of NAMES) await this.#checkOffset(client, name)
      },
    ]
  }

  get commitCount(): number {
    return this.#transactions.filter(({ commit }) => commit === 'acknowledged').length
  }

  /** Checks the final state once no transaction is open. Resolves to false if it needs another broker. */
  async finish(client: WireClient): Promise<boolean> {
    for (const partition of PARTITIONS) if (await this.#read(client, partition)) this.unchecked.delete(partition)
    if (PARTITIONS.some((partition) => this.unchecked.has(partition))) return false
    for (const name of NAMES) if (await this.#checkOffset(client, name)) this.unchecked.delete(name)
    for (const [number, { commit, readIn, isOffsetSeen }] of this.#transactions.entries()) {
      if (readIn.length === PARTITIONS.length) continue
      assertGuarantee(readIn.length === 0 && !isOffsetSeen, `F10: only a part of transaction ${number} took effect`)
      assertGuarantee(commit !== 'acknowledged', `F9: the records of transaction ${number} are lost`)
    }
    return this.unchecked.size === 0
  }

  async #stepNewest(client: WireClient, transactionalId: string): Promise<void> {
    const current = this.#newest.get(transactionalId)
    if (current !== undefined && current.pausedUntilMs > this.#nowMs()) return
    if (current !== undefined && this.#random.chance(0.99) && (await this.#advance(client, current))) return
    const transactionTimeoutMs = this.#random.pick([SHORT_TIMEOUT_MS, SHORT_TIMEOUT_MS, 4_000])
    const { errorCode, producerId, producerEpoch } = await client.send('InitProducerId', {
      transactionalId,
      transactionTimeoutMs,
    })
    if (errorCode !== 0) return
    if (current !== undefined) this.#zombies.add(current)
    const session = { transactionalId, producerId, producerEpoch }
    this.#newest.set(transactionalId, {
      session,
      usesEpochs: this.#random.chance(0.5),
      sent: [],
      requests: [],
      sequence: 0,
      mayPause: transactionTimeoutMs === SHORT_TIMEOUT_MS,
      pausedUntilMs: 0,
    })
  }

  /** Sends requests until one fails. Resolves to false if the producer has been fenced. */
  async #advance(client: WireClient, producer: Producer): Promise<boolean> {
    if (producer.requests.length === 0) this.#begin(producer)
    while (producer.requests.length > 0) {
      if (producer.sent.length > 0 && this.#random.chance(0.3)) await this.#random.pick(producer.sent)(client)
      const error = errorOf(firstError(await producer.requests[0](client)))
      assertGuarantee(error === null || RETRIABLE.test(error) || FENCED.test(error), `F3: a transaction got ${error}`)
      if (error !== null) return !FENCED.test(error)
      // Some responses are lost.
      if (this.#random.chance(0.9)) producer.requests.shift()
      if (!producer.mayPause || this.#random.chance(0.9)) continue
      producer.pausedUntilMs = this.#nowMs() + SHORT_TIMEOUT_MS + 200
      break
    }
    return true
  }

  #begin(producer: Producer): void {
    const { session, usesEpochs, sent } = producer
    const send = <Api extends keyof typeof EPOCH_VERSIONS>(client: WireClient, api: Api, body: Request<Api>) => {
      const deliver = (to: WireClient) => to.send(api, body, usesEpochs ? EPOCH_VERSIONS[api] : undefined)
      if (usesEpochs && sent.push(deliver) > LATE_REQUESTS_MAX) sent.shift()
      return deliver(client)
    }
    const explicitly = (add: Producer['requests'][number]) => (usesEpochs ? [] : [add])
    const { transactionalId: name } = session
    const transaction: Transaction = { name, commit: 'not-requested', readIn: [], isOffsetSeen: false }
    const number = this.#transactions.push(transaction) - 1
    const [sequence, committed] = [usesEpochs ? 0 : producer.sequence++, this.#random.chance(0.8)]
    const topics = [{ name: this.#topic, partitions: [{ committedOffset: number }] }]
    producer.requests = [
      ...PARTITIONS.flatMap((partition): Producer['requests'] => [
        ...explicitly((client) =>
          client.send('AddPartitionsToTxn', addPartitionsRequest(session, this.#topic, [partition])),
        ),
        (client) =>
          send(
            client,
            'Produce',
            transactionalProduceRequest(session, this.#topic, [String(number)], { partition, sequence }),
          ),
      ]),
      ...explicitly((client) => client.send('AddOffsetsToTxn', { ...session, groupId: name })),
      (client) => send(client, 'TxnOffsetCommit', { ...session, groupId: name, topics }),
      async (client) => {
        if (committed && transaction.commit === 'not-requested')
          transaction.commit = this.#zombies.has(producer) ? 'doomed' : 'requested'
        const response = await send(client, 'EndTxn', { ...session, committed })
        if (response.producerId >= 0) producer.session = { ...session, ...response }
        if (committed && response.errorCode === 0) this.#expectCommitted(number).commit = 'acknowledged'
        return response
      },
    ]
  }

  /** Resolves to true at the end of the partition. */
  async #read(client: WireClient, partition: number): Promise<boolean> {
    const from = this.#positions[partition]
    const response = await client.fetch(this.#topic, from, { partition, isolationLevel: 1 })
    if (response.errorCode !== 0) return false
    const { records, nextOffset } = decodeBatches(response.records, from)
    for (const { value } of records) {
      const { readIn } = this.#expectCommitted(Number(value))
      assertGuarantee(!readIn.includes(partition), `F9: a record of transaction ${value} is stored twice`)
      readIn.push(partition)
    }
    this.#positions[partition] = nextOffset
    return nextOffset === response.highWatermark
  }

  /** Resolves to true if the broker has returned a stable offset. */
  async #checkOffset(client: WireClient, groupId: string): Promise<boolean> {
    const known = this.#transactions.findLastIndex(
      ({ name, commit, readIn }) => name === groupId && (commit === 'acknowledged' || readIn.length > 0),
    )
    const topics = [{ name: this.#topic, partitionIndexes: [0] }]
    const response = await client.send('OffsetFetch', { groups: [{ groupId, topics }], requireStable: true })
    if (firstError(response).errorCode !== 0) return false
    const [{ committedOffset }] = response.groups[0].topics[0].partitions
    assertGuarantee(committedOffset >= known, `F10: the offset is ${committedOffset} after transaction ${known}`)
    if (committedOffset >= 0) this.#expectCommitted(committedOffset).isOffsetSeen = true
    return true
  }

  #expectCommitted(number: number): Transaction {
    const transaction = this.#transactions[number]
    assertGuarantee(transaction.commit !== 'not-requested', `F8: transaction ${number} took effect without a commit`)
    assertGuarantee(transaction.commit !== 'doomed', `F11: a zombie committed transaction ${number}`)
    return transaction
  }
}
