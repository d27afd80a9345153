// The part of the golden data folders that needs feature level 10: a partitioner, the settings that a Kafka client has
// declared, transactions with their own epochs, cancelled delayed jobs, and the key that a cancelled job holds.

import { expect } from 'bun:test'
import type { BrokerProcess } from '../../support/broker-process.ts'
import { type Session, transactionalProduceRequest } from '../../support/kafka/transactions.ts'
import { EPOCH_VERSIONS } from '../../support/kafka/wire-client.ts'
import { sendKafka } from './kafka-requests.ts'
import { expectEventually, readValues, type Records } from './reading.ts'

const TABLE = '__table'
const RESOURCE = { resourceType: 2, resourceName: TABLE }
const DECLARED = { 'message.timestamp.type': 'LogAppendTime', 'min.cleanable.dirty.ratio': '0.01' }
const REMINDERS = '/v1/topics/cancelled-jobs'
const QUEUE = `${REMINDERS}/queues/run`

export async function writeLevel10Contents(brokers: BrokerProcess[]): Promise<void> {
  const [broker] = brokers
  const config = { retentionMs: -1, archive: 'off' }
  await broker.call('PUT', `/v1/topics/${TABLE}`, { partitions: 1, partitioner: 'murmur2', config })
  const declared = { ...DECLARED, 'max.message.bytes': '5000000' }
  const configs = Object.entries(declared).map(([name, value]) => ({ name, value }))
  await sendKafka(brokers, 'IncrementalAlterConfigs', { resources: [{ ...RESOURCE, configs }] })
  const request = { transactionalId: 'epochs', transactionTimeoutMs: 10_000 }
  let session: Session = { ...request, ...(await sendKafka(brokers, 'InitProducerId', request)) }
  for (const end of ['commit', 'abort', 'open']) {
    await sendKafka(brokers, 'Produce', transactionalProduceRequest(session, TABLE, [end], {}), EPOCH_VERSIONS.Produce)
    if (end !== 'open')
      session = {
        ...session,
        ...(await sendKafka(brokers, 'EndTxn', { ...session, committed: end === 'commit' }, EPOCH_VERSIONS.EndTxn)),
      }
  }
  await broker.produce(TABLE, [{ value: 'last' }])

  await broker.call('PUT', REMINDERS, { partitions: 1, config })
  await broker.call('PUT', QUEUE, { order: 'key' })
  const send = (id: string, query = '') =>
    broker.call('POST', `${REMINDERS}/records${query}`, { key: 'k', value: id, headers: { 'job-id': id } })
  await send('running')
  await send('successor')
  await send('overdue', '?delay=20s')
  await send('distant', '?delay=300d&scheduleId=distant')
  await broker.call('POST', `${QUEUE}/receive?lease=20s&wait=5s`)
  for (const id of ['running', 'overdue', 'distant'])
    expect(await broker.call('POST', `${QUEUE}/cancel`, { id })).toMatchObject({ isCancelled: true })
}

/** Checks the stored contents without changing them. */
export async function expectLevel10Contents(brokers: BrokerProcess[], featureLevel: number): Promise<void> {
  for (const broker of brokers) {
    await expectEventually(() => readValues(broker, TABLE), ['commit', 'last'])
    // Below level 11, the release has clamped the declared `max.message.bytes`.
    const value = featureLevel >= 11 ? 5_000_000 : 2 ** 20
    const topic = { partitioner: 'murmur2', config: { recordBytesMax: { value } } }
    await expectEventually(() => broker.call('GET', `/v1/topics/${TABLE}`), topic)
  }
  const { results } = await sendKafka(brokers, 'DescribeConfigs', {
    resources: [{ ...RESOURCE, configurationKeys: null }],
  })
  expect(Object.fromEntries(results[0].configs.map(({ name, value }) => [name, value]))).toMatchObject(DECLARED)
}

/** Checks the cancellation of the job that is not due yet. */
export async function expectCancelledDelayedJob(broker: BrokerProcess): Promise<void> {
  const list = async () => (await broker.call('GET', `${REMINDERS}/scheduled`)).scheduled.at(-1)
  await expectEventually(list, { value: 'distant', cancelledIn: ['run'] })
}

/** Checks that the queue frees the key, and delivers none of the cancelled jobs. */
export async function expectLevel10WorkContinues(broker: BrokerProcess): Promise<void> {
  await expectEventually(async () => (await readValues(broker, 'cancelled-jobs')).slice(2, 3), ['overdue'])
  await broker.produce('cancelled-jobs', [{ key: 'k', value: 'new' }])
  const received = new Set<unknown>()
  await expectEventually(async () => {
    const { records } = await broker.call<Records>('POST', `${QUEUE}/receive?lease=10s`)
    for (const { value, receipt } of records) {
      received.add(value)
      await broker.call('POST', `${QUEUE}/ack`, { receipts: [receipt] })
    }
    return [...received]
  }, ['successor', 'new'])
}
