// Takes one short path through the executable for each front end, and one through a failover, for the default tier.

import { afterAll, expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder, waitUntil } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'
import { kafkaPortOf } from '../support/kafka/wire-client.ts'
import { expectWorkingBroker } from '../support/smoke-test.ts'

const scratch = createScratchFolder('smoke')
const broker = await BrokerProcess.start({ data: scratch.folder, flags: ['--kafka-port', '0'] })
afterAll(async () => {
  await broker.kill()
  scratch.remove()
})

test('a broker serves HTTP, SQS and Kafka clients', () => expectWorkingBroker(broker.url, kafkaPortOf(broker)))

test('a WebSocket receives the record that it has produced', async () => {
  await broker.call('PUT', '/v1/topics/chat', {})
  const socket = new WebSocket(`${broker.url.replace('http', 'ws')}/v1/ws`, 'naru.v1.json')
  const records = []
  socket.onmessage = ({ data }) => {
    const message = JSON.parse(data)
    if (message.op === 'records') records.push(...message.records)
  }
  await waitUntil(() => socket.readyState === WebSocket.OPEN)
  socket.send(JSON.stringify({ op: 'subscribe', id: 's', topics: ['chat'], from: 'earliest' }))
  socket.send(JSON.stringify({ op: 'produce', id: 'p', topic: 'chat', records: [{ value: 'hello' }] }))
  await waitUntil(() => records.length > 0)
  socket.close()
  expect(records).toMatchObject([{ offset: 0, value: 'hello' }])
})

test('a partition keeps its record and accepts another after its leader is killed', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const call = (method, path, body?) => cluster.broker(cluster.up[0]).call(method, `/v1/topics/orders${path}`, body)
    const write = (value) =>
      waitUntil(() => call('POST', '/records', [{ value, idempotencyKey: value }]).then(Boolean, () => false))
    await call('PUT', '', { partitions: 1 })
    await write('before')
    await cluster.kill((await call('GET', '')).partitions[0].leader)
    await write('after')
    await waitUntil(async () => (await call('GET', '/records')).records.length >= 2)
    expect((await call('GET', '/records')).records).toMatchObject([{ value: 'before' }, { value: 'after' }])
  }))
