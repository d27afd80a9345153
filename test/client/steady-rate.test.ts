// Checks that calls which are not awaited neither build a backlog of requests nor outlive the delivery timeout.

import { afterAll, afterEach, beforeAll, expect, test } from 'bun:test'
import { Producer, type ProducerOptions } from '../../src/client/index.ts'
import { pollUntilTrue } from '../support/broker-process.ts'
import { BrokerFixture } from './broker-fixture.ts'
import { badGatewayResponse, FaultyProxy, isBatchesRequest } from './faulty-proxy.ts'

const HOUR_MS = 3_600_000
let fixture: BrokerFixture
let proxy: FaultyProxy
let producer: Producer
let release: () => void

beforeAll(async () => {
  fixture = await BrokerFixture.start()
  proxy = new FaultyProxy(() => fixture.url)
})

afterEach(async () => {
  release()
  proxy.fault = () => null
  await producer.close().catch(() => {})
})

afterAll(async () => {
  await proxy.end()
  await fixture.end()
})

/** Connects `producer` to a new topic, and then holds every response until `release` is called. */
async function connectAndStall(options: Partial<ProducerOptions>): Promise<string> {
  const topic = crypto.randomUUID()
  await fixture.broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  producer = new Producer({ brokers: proxy.url, requestTimeoutMs: HOUR_MS, onWarning() {}, ...options })
  await pollUntilTrue(Date.now() + 60_000, () => producer.send(topic, { value: -1 }).then(() => true))
  const until = new Promise<void>((resolve) => (release = resolve))
  proxy.fault = () => ({ kind: 'hold-answer', until })
  return topic
}

for (const [name, options, isFlushed] of [
  ['by default', {}, false],
  ['without idempotence', { idempotence: false }, false],
  ['with compression and no linger', { compression: 'gzip', lingerMs: 0 }, false],
  ['with a flush after each record', {}, true],
] as const) {
  test(`records that wait for the send window share one batch ${name}`, async () => {
    const topic = await connectAndStall({ ...options, deliveryTimeoutMs: HOUR_MS })
    const calls: Promise<unknown>[] = []
    for (let value = 0; value < 30; value++) {
      calls.push(producer.send(topic, { value }))
      if (isFlushed) calls.push(producer.flush())
      await Bun.sleep(6)
    }
    release()
    await Promise.all(calls)
    // The first record, a full window, and the rest.
    expect(producer.metrics.batchesAcknowledged).toBeLessThanOrEqual(1 + 5 + 1)
    expect(await fixture.broker.readValues(topic)).toEqual(Array.from({ length: 31 }, (_, n) => n - 1))
  })
}

test('every call fails after the delivery timeout if no response arrives, and the producer then recovers', async () => {
  const topic = await connectAndStall({ deliveryTimeoutMs: 500, batchBytes: 100, bufferBytes: 1_000 })
  const results = await Promise.allSettled([
    ...Array.from({ length: 40 }, (_, value) => producer.send(topic, { key: 'k'.repeat(50), value })),
    producer.schedule(topic, { value: -1, delayMs: HOUR_MS }),
    producer.cancel(topic, 'id'),
    producer.transaction((transaction) => transaction.add(topic, { value: -1 })),
  ])
  const errors = results.map((result) => (result.status === 'rejected' ? result.reason : null))
  for (const error of errors) expect(error.code).toBeOneOf(['delivery-timeout', 'buffer-full'])
  // This record waits for the requests in flight.
  const late = await producer.send(topic, { value: -1 }).catch((error: unknown) => error)
  expect(late).toMatchObject({ code: 'delivery-timeout', outcome: 'none' })
  expect(producer.metrics.bufferedBytes).toBe(0)
  release()
  await pollUntilTrue(Date.now() + 60_000, () => producer.send(topic, { value: -1 }).then(() => true))
  for (const value of await fixture.broker.readValues<number>(topic))
    if (value >= 0) expect(errors[value].outcome).toBe('unknown')
})

test('no record overtakes a timed-out request, and unsent records time out behind it', async () => {
  const topic = await connectAndStall({ deliveryTimeoutMs: 500 })
  const until = new Promise<void>((resolve) => (release = resolve))
  let requests = 0
  proxy.fault = (request) => (isBatchesRequest(request) && requests++ === 0 ? { kind: 'hold-request', until } : null)
  const send = (value: number): Promise<unknown> => producer.send(topic, { value }).catch((error: unknown) => error)
  while (requests === 0) expect(await send(0)).toMatchObject({ code: 'delivery-timeout' })
  expect(await send(1)).toMatchObject({ code: 'delivery-timeout', outcome: 'none' })
  await producer.flush()
  release()
  await pollUntilTrue(Date.now() + 60_000, () => producer.send(topic, { value: 2 }).then(() => true))
  expect([...new Set(await fixture.broker.readValues(topic))]).toEqual([-1, 0, 2])
  expect(producer.metrics.bufferedBytes).toBe(0)
})

test('a batch that timed out with an unknown outcome is resolved before later records are sent', async () => {
  const topic = await connectAndStall({ deliveryTimeoutMs: 500 })
  proxy.fault = (request) => (isBatchesRequest(request) ? { kind: 'refuse', response: badGatewayResponse() } : null)
  await pollUntilTrue(Date.now() + 60_000, () =>
    producer.send(topic, { value: 0 }).then(
      () => false,
      ({ outcome }) => outcome === 'unknown',
    ),
  )
  proxy.fault = () => null
  await pollUntilTrue(Date.now() + 60_000, () => producer.send(topic, { value: 1 }).then(() => true))
  expect([...new Set(await fixture.broker.readValues(topic))]).toEqual([-1, 0, 1])
})
