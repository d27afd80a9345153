// Tests what a worker does with a job whose response has arrived after its lease has expired.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { type NaruError, Worker } from '../../src/client/index.ts'
import { withRequestTimeout } from '../../src/client/request-timeout.ts'
import { StopController } from '../../src/client/stop.ts'
import { waitUntil } from '../support/broker-process.ts'
import { BrokerFixture } from './broker-fixture.ts'
import { FaultyProxy } from './faulty-proxy.ts'

let fixture: BrokerFixture
let topicCount = 0

beforeAll(async () => {
  fixture = await BrokerFixture.start()
})

afterAll(() => fixture.end())

test.concurrent.each([
  ['runs if nothing has happened to it', {}, 'waiting', false, [1]],
  ['runs if it still holds its key', { order: 'key' }, 'waiting', false, [1]],
  ['runs if it is dead but has no successor', { attemptsMax: 1 }, 'dead', false, [1]],
  ['is skipped if its key has moved on', { attemptsMax: 1, order: 'key' }, 'dead', false, []],
  ['is skipped if another worker has it', { backoffMs: [0] }, 'ready', true, []],
])('a job %s, with a warning', async (_, settings, state, isTaken, attempts) => {
  const { broker } = fixture
  const topic = `jobs-${topicCount++}`
  const path = `/v1/topics/${topic}/queues/q`
  await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  await broker.call('PUT', path, { leaseMs: 1_000, backoffMs: [600_000], ...settings })
  await broker.call('POST', `/v1/topics/${topic}/records`, { key: 'k', value: 'x'.repeat(100_000) })
  const proxy = new FaultyProxy(() => fixture.url)
  const arrival = Promise.withResolvers<void>()
  proxy.fault = ({ url }) => (url.includes('/receive') ? { kind: 'hold-answer', until: arrival.promise } : null)
  const [ran, warnings]: [number[], NaruError[]] = [[], []]
  const options = { brokers: proxy.url, topic, queue: 'q', onWarning: (one: NaruError) => warnings.push(one) }
  const worker = new Worker(options)
  const running = worker.run((job) => void ran.push(job.attempt))
  await waitUntil(
    async () => (await broker.call('GET', `${path}/records?state=${state}&preview=1B`)).records.length === 1,
  )
  if (isTaken) await broker.call('POST', `${path}/receive?lease=1h&wait=30s`)
  arrival.resolve()
  await waitUntil(() => warnings.length > 0 && ran.length >= attempts.length)
  await worker.close()
  await running
  await proxy.end()
  expect(ran).toEqual(attempts)
  expect(warnings[0].message).toContain('leaseMs')
})

test('a response that keeps arriving outlasts the timeout, but not a deadline', async () => {
  const pieces = async function* () {
    for (let i = 0; i < 30; i++) yield await Bun.sleep(50).then(() => 'x')
  }
  using server = Bun.serve({ port: 0, fetch: () => new Response(pieces()) })
  const download = (deadlineMs: number) =>
    withRequestTimeout(
      1_000,
      new StopController(),
      async (signal, fetch) => (await fetch(new Request(server.url, { signal }))).text(),
      null,
      deadlineMs,
    )
  const [free, limited] = await Promise.allSettled([download(Infinity), download(Date.now() + 1_000)])
  expect([free, limited.status]).toEqual([{ status: 'fulfilled', value: 'x'.repeat(30) }, 'rejected'])
})
