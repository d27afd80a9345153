import { expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { readDocExample } from '../../support/doc-examples.ts'
import { kafkaPortOf } from '../../support/kafka/wire-client.ts'
import { ClientProcess } from './client-process.ts'
import { PartitionWriter } from './partition-writer.ts'
import { PYTHON } from './tools.ts'

test('the Kafka consumer of the Python guide reads a record that was written over HTTP, and follows 1,000 transactions', async () => {
  await using cleanups = new AsyncDisposableStack()
  const data = cleanups.adopt(createScratchFolder('python-guide'), ({ remove }) => remove()).folder
  const broker = cleanups.adopt(await BrokerProcess.start({ data, flags: ['--kafka-port', '0'] }), (one) => one.kill())
  await broker.produce('orders', [{ value: { item: 'tea' } }])
  const address = `127.0.0.1:${kafkaPortOf(broker)}`
  const source = readDocExample('python-kafka').replace('127.0.0.1:9092', address)
  using program = new ClientProcess([PYTHON, '-c', source], { KAFKA_BROKERS: address })
  await program.until(() => program.lines.length > 0)
  expect(program.lines).toEqual(['billing tea'])

  using writer = new PartitionWriter(kafkaPortOf(broker), 'orders')
  const items = Array.from({ length: 1_000 }, (_, i) => i)
  for (const item of items) {
    // The pause outlasts a fetch, which then finds nothing but a marker.
    if (item < 50) await Bun.sleep(1_000)
    if (item % 2 === 0) await writer.transact([JSON.stringify({ item })], 'commit')
    else {
      const { transaction } = await broker.call<{ transaction: string }>('POST', '/v1/transactions', { name: 'shop' })
      await broker.call('POST', `/v1/topics/orders/partitions/0/records?transaction=${transaction}`, {
        value: { item },
      })
      await broker.call('POST', `/v1/transactions/${transaction}/commit`)
    }
  }
  await program.until(() => program.lines.length > items.length)
  expect(program.lines.slice(1)).toEqual(items.map((item) => `billing ${item}`))
})
