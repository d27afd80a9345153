// The part of the golden data folders that needs feature level 9: a sparsely cleaned topic with a dead and a cancelled
// job, a queue whose order has changed, and the records, offsets, producers and transactions of Kafka clients.

import { expect } from 'bun:test'
import type { BrokerProcess } from '../../support/broker-process.ts'
import { encodeBatch } from '../../support/kafka/batches.ts'
import { addPartitionsRequest, type Session, transactionalProduceRequest } from '../../support/kafka/transactions.ts'
import { produceRequest } from '../../support/kafka/wire-client.ts'
import { sendKafka } from './kafka-requests.ts'
import { expectEventually, readValues, type Records } from './reading.ts'

export interface Level9Manifest {
  /** The id of an idempotent Kafka producer. */
  producerId: number
}

const KEPT = '/v1/topics/kept/queues/run'
const REORDERED = '/v1/topics/reordered/queues/run'
const FINISHED_COUNT = 40

export async function writeLevel9Contents(brokers: BrokerProcess[]): Promise<Level9Manifest> {
  const [broker] = brokers
  const topics = {
    kept: { keep: 'unfinished', segmentMs: 1_000 },
    reordered: { keep: 'both' },
    'kafka-plain': {},
    'kafka-ledger': {},
  }
  for (const [topic, config] of Object.entries(topics))
    await broker.call('PUT', `/v1/topics/${topic}`, {
      partitions: 1,
      config: { retentionMs: -1, archive: 'off', ...config },
    })

  await broker.call('PUT', KEPT, { deadLetter: null })
  const finished = Array.from({ length: FINISHED_COUNT }, () => ({ value: 'done'.repeat(1_000) }))
  await broker.produce('kept', [{ value: 'dead' }, { value: 'cancelled' }, ...finished])
  const { records } = await broker.call<Records>('POST', `${KEPT}/receive?limit=100&wait=5s`)
  const receipts = records.map(({ receipt }) => receipt)
  await broker.call('POST', `${KEPT}/nack`, { receipts: [receipts[0]], dead: true })
  await broker.call('POST', `${KEPT}/cancel`, { partition: 0, offset: 1 })
  await broker.call('POST', `${KEPT}/ack`, { receipts: receipts.slice(2) })
  await Bun.sleep(topics.kept.segmentMs)
  await broker.produce('kept', [{ value: 'waiting' }])
  await expectEventually(() => readValues(broker, 'kept'), ['dead', 'waiting'])

  await broker.call('PUT', REORDERED, {})
  await broker.produce(
    'reordered',
    [1, 2].map((value) => ({ key: 'k', value })),
  )
  await broker.call('POST', `${REORDERED}/order`, { order: 'key' })

  const { producerId } = await sendKafka(brokers, 'InitProducerId', { transactionalId: null })
  await produceFirstBatch(brokers, producerId)
  const offsets = [{ name: 'kafka-plain', partitions: [{ committedOffset: 1 }] }]
  await sendKafka(brokers, 'OffsetCommit', { groupId: 'kafka-readers', topics: offsets })
  for (const end of ['commit', 'abort', 'open']) {
    const request = { transactionalId: end, transactionTimeoutMs: 10_000 }
    const session: Session = { ...request, ...(await sendKafka(brokers, 'InitProducerId', request)) }
    await sendKafka(brokers, 'AddPartitionsToTxn', addPartitionsRequest(session, 'kafka-ledger', [0]))
    await sendKafka(brokers, 'Produce', transactionalProduceRequest(session, 'kafka-ledger', [end], {}))
    if (end !== 'open') await sendKafka(brokers, 'EndTxn', { ...session, committed: end === 'commit' })
  }
  await broker.produce('kafka-ledger', [{ value: 'last' }])
  return { producerId }
}

/** Checks the stored contents without changing them. */
export async function expectLevel9Contents(broker: BrokerProcess): Promise<void> {
  const get = (path: string) => () => broker.call('GET', path)
  await expectEventually(() => readValues(broker, 'kept'), ['dead', 'waiting'])
  await expectEventually(get(KEPT), { dead: 1, cancelled: 1, completed: FINISHED_COUNT, lost: 0 })
  await expectEventually(get(REORDERED), { order: 'key' })
  await expectEventually(() => readValues(broker, 'kafka-plain'), ['a', 'b'])
  await expectEventually(get('/v1/groups/kafka-readers/offsets'), { offsets: [{ nextOffset: 1 }] })
  await expectEventually(() => readValues(broker, 'kafka-ledger'), ['commit', 'last'])
}

/** Checks that each queue delivers its next job, and only that one. */
export async function expectLevel9WorkContinues(broker: BrokerProcess): Promise<void> {
  const receive = (queue: string) => () => broker.call('POST', `${queue}/receive?limit=10&lease=10s`)
  await expectEventually(receive(KEPT), { records: [{ value: 'waiting' }] })
  await expectEventually(receive(REORDERED), { records: [{ value: 1 }] })
}

/** Checks that a Kafka producer's retry is not stored again. */
export async function expectKafkaProducerState(
  brokers: BrokerProcess[],
  { producerId }: Level9Manifest,
): Promise<void> {
  const { responses } = await produceFirstBatch(brokers, producerId)
  expect(responses[0].partitionResponses[0].baseOffset).toBe(0)
}

function produceFirstBatch(brokers: BrokerProcess[], producerId: number) {
  return sendKafka(
    brokers,
    'Produce',
    produceRequest('kafka-plain', encodeBatch(['a', 'b'], { producerId, sequence: 0 }), 0),
  )
}
