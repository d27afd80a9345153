// Runs the transactions of the Java client through late requests and an operator's termination.

import { expect, test } from 'bun:test'
import { once } from 'node:events'
import { connect, createServer, type Server } from 'node:net'
import { APIS } from '../../../src/edge/frontends/kafka/protocol/messages.gen.ts'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { findFreePort } from '../../support/free-port.ts'
import { startSecuredBroker } from '../../support/kafka/secured-broker.ts'
import { kafkaPortOf, WireClient } from '../../support/kafka/wire-client.ts'
import { ClientProcess } from './client-process.ts'
import { JAVA } from './tools.ts'

const PRODUCER = [...JAVA, 'Transactions', 't']

/** Withholds every second batch, commit and abort, and closes its connection so that the client retries it. */
function createWithholdingProxy(port: number, withheld: Buffer[]): Server {
  let count = 0
  return createServer((client) => {
    const broker = connect(port, '127.0.0.1').on('error', () => client.destroy())
    broker
      .pipe(client)
      .on('error', () => {})
      .on('close', () => broker.destroy())
    let input = Buffer.alloc(0)
    client.on('data', (chunk: Buffer) => {
      for (input = Buffer.concat([input, chunk]); input.length >= 4 && input.length >= 4 + input.readInt32BE();) {
        const frame = input.subarray(0, 4 + input.readInt32BE())
        input = input.subarray(frame.length)
        if ([APIS.Produce.key, APIS.EndTxn.key].includes(frame.readInt16BE(4)) && count++ % 2 === 0) {
          withheld.push(frame)
          return void client.destroy()
        }
        broker.write(frame)
      }
    })
  })
}

test('batches, commits and aborts that arrive after their retries tear no transaction', async () => {
  await using cleanup = new AsyncDisposableStack()
  const [port, withheld] = [findFreePort(), [] as Buffer[]]
  const data = cleanup.adopt(createScratchFolder('late'), ({ remove }) => remove()).folder
  const flags = ['--kafka-port', '0', '--kafka-advertise', `127.0.0.1:${port}`]
  const broker = cleanup.adopt(await BrokerProcess.start({ data, flags }), (one) => one.kill())
  await broker.call('PUT', '/v1/topics/t', { partitions: 1 })
  await once(cleanup.use(createWithholdingProxy(kafkaPortOf(broker), withheld)).listen(port, '127.0.0.1'), 'listening')
  using network = WireClient.connect(kafkaPortOf(broker))
  using producer = new ClientProcess(PRODUCER, { KAFKA_BROKERS: `127.0.0.1:${port}` })
  const committed: string[] = []
  for (let i = 0; i < 12; i++) {
    const [values, end] = [[`first of ${i}`, `second of ${i}`], i % 3 === 1 ? 'abort' : 'commit']
    for (const line of ['begin', ...values, end]) {
      await producer.send([line])
      for (const frame of withheld.slice(-6)) await network.exchange(frame)
    }
    if (end === 'commit') committed.push(...values)
  }
  expect([withheld.length >= 36, await broker.readValues('t')]).toEqual([true, committed])
})

test('forceTerminateTransaction with the admin key aborts the transaction of another key', async () => {
  await using cleanup = new AsyncDisposableStack()
  const { port, authority, call, adminKey } = await startSecuredBroker(cleanup)
  const { key } = await call<{ key: string }>('POST', '/v1/keys', {
    name: 'app',
    grants: [{ actions: ['write', 'create'], topics: ['t'] }],
  })
  const environment = { KAFKA_BROKERS: `127.0.0.1:${port}`, KAFKA_CA: authority.path }
  using producer = new ClientProcess(PRODUCER, { ...environment, NARU_KEY: key })
  await producer.send(['begin', 'a'])
  using operator = new ClientProcess([...PRODUCER, 'terminate'], { ...environment, NARU_KEY: adminKey })
  expect(await operator.finish()).toEqual(['CompleteAbort'])
  await expect(producer.send(['commit'])).rejects.toThrow('ProducerFencedException')
})
