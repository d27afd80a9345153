import { expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { readDocExample } from '../../support/doc-examples.ts'
import { kafkaPortOf } from '../../support/kafka/wire-client.ts'
import { ClientProcess } from './client-process.ts'
import { PYTHON } from './tools.ts'

test('the Kafka consumer of the Python guide reads a record that was written over HTTP', async () => {
  await using cleanups = new AsyncDisposableStack()
  const data = cleanups.adopt(createScratchFolder('python-guide'), ({ remove }) => remove()).folder
  const broker = cleanups.adopt(await BrokerProcess.start({ data, flags: ['--kafka-port', '0'] }), (one) => one.kill())
  await broker.produce('orders', [{ value: { item: 'tea' } }])
  const address = `127.0.0.1:${kafkaPortOf(broker)}`
  const source = readDocExample('python-kafka').replace('127.0.0.1:9092', address)
  using program = new ClientProcess([PYTHON, '-c', source], { KAFKA_BROKERS: address })
  await program.until(() => program.lines.length > 0)
  expect(program.lines).toEqual(['billing tea'])
})
