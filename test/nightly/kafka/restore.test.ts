// Keeps real clients running while their broker is restored from a backup, and while their topic is recreated.

import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { findFreePort } from '../../support/free-port.ts'
import { ClientProcess, CLIENTS, recordLine } from './client-process.ts'

const NAMES = ['Java', 'librdkafka', 'kafka-python', 'aiokafka', 'franz-go'] as const

const valuesOf = (phase: string, length: number): string[] => Array.from({ length }, (_, i) => `${phase}${i}`)

test('idempotent producers continue, and groups read the records that reuse lost offsets', async () => {
  await using cleanup = new AsyncDisposableStack()
  const { folder } = cleanup.adopt(createScratchFolder('kafka-restore'), ({ remove }) => remove())
  const port = String(findFreePort())
  const startBroker = async (name: string, flags = ['--kafka-port', port]) =>
    cleanup.adopt(await BrokerProcess.start({ data: join(folder, name), flags }), (one) => one.kill())
  let broker = await startBroker('original')
  for (const name of NAMES) await broker.call('PUT', `/v1/topics/${name}`, { partitions: 1 })
  const start = (...command: string[]) =>
    cleanup.use(new ClientProcess(command, { KAFKA_BROKERS: `127.0.0.1:${port}` }))
  const clients = NAMES.map((name) => ({
    name,
    // kafka-python is idempotent by default, and takes no argument for it.
    producer: start(...CLIENTS[name], 'produce', name, 'none', ...(name === 'kafka-python' ? [] : ['true'])),
    consumer: start(...CLIENTS[name], 'consume', name, name),
  }))
  const send = (values: string[]) =>
    Promise.all(clients.map(({ producer }) => producer.send(values.map((value) => recordLine(null, value)))))
  const receive = (values: string[]) =>
    Promise.all(
      clients.map(({ consumer }) =>
        consumer.until(() =>
          values.every((value) => consumer.lines.some((line) => line.endsWith(recordLine(null, value)))),
        ),
      ),
    )

  const [saved, lost, reusing, later] = [
    valuesOf('saved', 5),
    valuesOf('lost', 5),
    valuesOf('reusing', 9),
    valuesOf('later', 5),
  ]
  await send(saved)
  await receive(saved)
  expect(await broker.cli('backup', 'create', join(folder, 'backup'))).toMatchObject({ code: 0 })
  await send(lost)
  await receive(lost)

  const hidden = await startBroker('restored', [])
  expect((await hidden.cli('backup', 'restore', join(folder, 'backup'))).err).toContain('restart the Kafka consumers')
  for (const name of NAMES)
    await hidden.produce(
      name,
      reusing.map((value) => ({ value, headers: { h: 'h' } })),
    )
  await Promise.all([hidden.stop(), broker.kill()])
  broker = await startBroker('restored')
  await send(later)
  await receive([...reusing, ...later])
  for (const name of NAMES) expect(await broker.readValues(name)).toEqual([...saved, ...reusing, ...later])

  // franz-go refuses to write to a topic whose id has changed, until the application purges that topic.
  clients.pop()
  for (const { name } of clients) {
    await broker.call('DELETE', `/v1/topics/${name}`)
    await broker.call('PUT', `/v1/topics/${name}`, { partitions: 1 })
  }
  await send(later)
  for (const { name } of clients) expect(await broker.readValues(name)).toEqual(later)
})
