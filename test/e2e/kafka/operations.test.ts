// Tests what the health report and `naru doctor` say about the Kafka listener.

import { expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Producer } from '../../../src/client/index.ts'
import { BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { findFreePort } from '../../support/free-port.ts'
import { encodeBatch } from '../../support/kafka/batches.ts'
import { kafkaPortOf, WireClient } from '../../support/kafka/wire-client.ts'

const healthOf = async (broker: BrokerProcess): Promise<string> =>
  JSON.stringify(await broker.call('GET', '/v1/health'))

async function startStandalone(cleanup: AsyncDisposableStack, settings: object = {}): Promise<BrokerProcess> {
  const { folder } = cleanup.adopt(createScratchFolder('kafka-operations'), ({ remove }) => remove())
  writeFileSync(join(folder, 'naru.json'), JSON.stringify({ kafkaPort: 0, ...settings }))
  const flags = ['--config', join(folder, 'naru.json')]
  return cleanup.adopt(await BrokerProcess.start({ data: join(folder, 'data'), flags }), (broker) => broker.kill())
}

test('a broker without a listener is reported and leads nothing for Kafka clients, and doctor finds a wrong address', async () => {
  await using cleanup = new AsyncDisposableStack()
  const cluster = cleanup.adopt(new ClusterProcesses(), (one) => one.end())
  const wrong = `127.0.0.1:${findFreePort()}`
  const first = await cluster.startBroker(1, ['--kafka-port', '0'])
  await Promise.all([cluster.startBroker(2, ['--kafka-port', '0', '--kafka-advertise', wrong]), cluster.startBroker(3)])
  await cluster.settled(3)
  await first.call('PUT', '/v1/topics/spread', { partitions: 3, replicationFactor: 1 })
  using client = WireClient.connect(kafkaPortOf(first))
  await waitUntil(async () => (await client.send('Metadata', {})).brokers.length === 2)
  const { topics } = await client.send('Metadata', { topics: [{ name: 'spread' }] })
  expect(new Set(topics[0].partitions.map(({ leaderId }) => leaderId))).toEqual(new Set([1, 2, -1]))
  await waitUntil(async () => (await healthOf(first)).includes('Broker 3 has no Kafka listener'))
  const { out } = await first.cli('doctor')
  expect(out).toMatch(/ok +Kafka address of broker 1/)
  expect(out).toContain(`${wrong} is unreachable (ECONNREFUSED)`)
  expect(out).toContain('--kafka-advertise')

  await cluster.stop(3)
  await cluster.startBroker(3, ['--kafka-port', '0', '--kafka-advertise', wrong])
  await waitUntil(async () => !(await healthOf(first)).includes('kafka-listener-missing'))
  expect((await first.cli('doctor')).out).toContain('is also that of another broker')
})

test('a dead broker leads nothing, but stays in the list of brokers for a while', async () => {
  await using cleanup = new AsyncDisposableStack()
  const cluster = cleanup.adopt(new ClusterProcesses(), (one) => one.end())
  for (const id of [1, 2, 3]) await cluster.startBroker(id, ['--kafka-port', '0'])
  await cluster.settled(3)
  await cluster.broker(1).setUp('PUT', '/v1/topics/spread', { partitions: 3, replicationFactor: 1 })
  const describe = async () => {
    using client = WireClient.connect(kafkaPortOf(cluster.broker(1)))
    return await client.send('Metadata', { topics: [{ name: 'spread' }] }).catch(() => null)
  }
  await waitUntil(async () => (await describe())?.brokers.length === 3)
  await cluster.kill(3)
  let listed: number[] = []
  await waitUntil(async () => {
    const response = await describe()
    listed = response?.brokers.map(({ nodeId }) => nodeId) ?? []
    return response?.topics[0].partitions.every(({ leaderId }) => leaderId !== 3) === true
  })
  expect(listed).toContain(3)
  await waitUntil(async () => (await describe())?.brokers.length === 2)
})

test('doctor finds a wrong address of a standalone broker', async () => {
  await using cleanup = new AsyncDisposableStack()
  const kafkaAdvertise = `127.0.0.1:${findFreePort()}`
  const broker = await startStandalone(cleanup, { kafkaAdvertise })
  expect((await broker.cli('doctor')).out).toContain(`${kafkaAdvertise} is unreachable`)
})

test('a notice names exactly the topics whose keys can lose their order', async () => {
  await using cleanup = new AsyncDisposableStack()
  const broker = await startStandalone(cleanup)
  using client = WireClient.connect(kafkaPortOf(broker))
  const producer = cleanup.adopt(new Producer({ brokers: [broker.url] }), (one) => one.close())
  for (const topic of ['json', 'client', 'single', 'keyless-kafka', 'keyless-http']) {
    await broker.call('PUT', `/v1/topics/${topic}`, { partitions: topic === 'single' ? 1 : 2 })
    // A topic that Kafka clients write first refuses the keys of other clients.
    await broker.produce(topic, [{ value: 'v' }])
    await client.produce(topic, encodeBatch([{ key: topic === 'keyless-kafka' ? null : 'k', value: 'v' }]))
    const record = { value: 'v', ...(topic !== 'keyless-http' && { key: 'k' }) }
    await (topic === 'client' ? producer.send(topic, record) : broker.produce(topic, [record]))
  }
  await broker.produce('resized', [{ key: 'k', value: 'v' }])
  expect(await broker.cli('topic', 'resize', 'resized', '--partitions', '2')).toMatchObject({ code: 0 })
  await client.fetch('resized', 0)
  const named = (await healthOf(broker)).matchAll(/In the last hour, [^"]*?topic (\S+)/g).map(([, topic]) => topic)
  expect(new Set(named)).toEqual(new Set(['json', 'client', 'resized']))
})
