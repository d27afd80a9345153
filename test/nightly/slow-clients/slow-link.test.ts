// Moves the largest record with the TypeScript client at its defaults, over links of 1.7 Mbit/s.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { Consumer, KeyStore, type NaruError, Producer, Worker } from '../../../src/client/index.ts'
import { BrokerFixture } from '../../client/broker-fixture.ts'

const BYTES_PER_S = 1_700_000 / 8
const recordBytesMax = 10 << 20
const VALUE = 'x'.repeat(recordBytesMax - 100)

let fixture: BrokerFixture
const proxy = createServer((client) => {
  const broker = connect(fixture.broker.port, '127.0.0.1')
  throttle(client, broker)
  throttle(broker, client)
})
let brokers = ''

function throttle(from: Socket, to: Socket): void {
  from.on('data', (chunk: Buffer) => {
    from.pause()
    to.write(chunk)
    setTimeout(() => from.resume(), (1_000 * chunk.length) / BYTES_PER_S)
  })
  from.on('error', () => {}).on('close', () => to.end())
}

/** Reads the key from the topic `in` without the slow link, and reports whether it has the whole value. */
async function isStored(key: string): Promise<boolean> {
  const store = new KeyStore({ brokers: `http://127.0.0.1:${fixture.broker.port}`, topic: 'in' })
  return (await store.get(key))?.value === VALUE
}

beforeAll(async () => {
  fixture = await BrokerFixture.start()
  brokers = `http://127.0.0.1:${(proxy.listen(0, '127.0.0.1').address() as AddressInfo).port}`
  for (const topic of ['in', 'out'])
    await fixture.broker.call('PUT', `/v1/topics/${topic}`, {
      partitions: 1,
      config: { recordBytesMax, keyIndex: 'on' },
    })
  await fixture.broker.call('PUT', '/v1/topics/out/queues/plain', {})
  await fixture.broker.call('PUT', '/v1/topics/out/queues/ordered', { order: 'key' })
  await fixture.broker.call('PUT', '/v1/topics/out/keys/k', VALUE)
})

afterAll(async () => {
  proxy.close()
  await fixture.end()
})

test.concurrent('a producer sends it', async () => {
  const producer = new Producer({ brokers, recordBytesMax })
  await producer.send('in', { key: 'sent', value: VALUE })
  await producer.close()
  expect(await isStored('sent')).toBe(true)
})

test.concurrent('a key store writes it', async () => {
  await new KeyStore({ brokers, topic: 'in' }).put('k', VALUE)
  expect(await isStored('k')).toBe(true)
})

test.concurrent('a key store reads it', async () => {
  expect((await new KeyStore({ brokers, topic: 'out' }).get('k'))?.value === VALUE).toBe(true)
})

for (const transport of ['poll', 'events'] as const)
  test.concurrent(`a consumer reads it with the ${transport} transport`, async () => {
    const consumer = new Consumer({ brokers, topics: 'out', from: 'earliest', transports: [transport] })
    for await (const { value } of consumer) {
      expect(value === VALUE).toBe(true)
      break
    }
    await consumer.close()
  })

for (const queue of ['plain', 'ordered'])
  test.concurrent(`a lone worker of the ${queue} queue completes it at the first attempt, with a warning`, async () => {
    const warnings: NaruError[] = []
    const done = Promise.withResolvers<number>()
    const options = { brokers, topic: 'out', queue, concurrency: 2, onWarning: (one: NaruError) => warnings.push(one) }
    const worker = new Worker({ ...options, onCompleted: (_, job) => done.resolve(job.attempt) })
    void worker.run(() => {})
    expect(await done.promise).toBe(1)
    await worker.close()
    expect(warnings.map(({ message }) => message)).toEqual([expect.stringContaining('leaseMs')])
  })
