// Quix Streams restores its state from a changelog that ends with a marker, and waits until its position is the end.

import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { kafkaPortOf } from '../../support/kafka/wire-client.ts'
import { ClientProcess } from './client-process.ts'
import { PartitionWriter } from './partition-writer.ts'
import { TOOLS } from './tools.ts'

const COUNTER = [join(TOOLS, 'quix/bin/python'), join(import.meta.dir, 'clients/quix_counter.py')]
const RESTARTS = 5

test('an exactly-once counter has the right count after five restarts, with and without its local state', async () => {
  await using cleanup = new AsyncDisposableStack()
  const { folder } = cleanup.adopt(createScratchFolder('quix'), ({ remove }) => remove())
  const options = { data: join(folder, 'data'), flags: ['--kafka-port', '0'] }
  const broker = cleanup.adopt(await BrokerProcess.start(options), (one) => one.kill())
  using writer = new PartitionWriter(kafkaPortOf(broker), 'events')
  await writer.create()
  let total = 0
  const addEvents = async (): Promise<void> => {
    await writer.transact(Array<string>(100).fill('event'), 'commit')
    total += 100
  }
  for (let run = 0; run <= RESTARTS; run++) {
    await addEvents()
    const state = join(folder, `state-${Math.floor(run / 3)}`)
    using counter = new ClientProcess([...COUNTER, state], { KAFKA_BROKERS: `127.0.0.1:${writer.port}` })
    await counter.until(async () => (await broker.readValues('counts')).length >= total)
    if (run < RESTARTS) await addEvents()
    await counter.stop(run % 2 === 0 ? 'SIGTERM' : 'SIGKILL')
  }
  expect(await broker.readValues('counts')).toEqual(Array.from({ length: total }, (_, i) => ({ count: i + 1 })))
})
