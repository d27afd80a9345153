// Tests client shutdown. A process exits promptly after closing its client, even after garbage collection. A consumer
// leaves its group however it stops, and `open()` always settles.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { Consumer, NaruError, type Transport } from '../../src/client/index.ts'
import { ensureClientBuilt } from './built-client.ts'
import { BrokerFixture } from './broker-fixture.ts'
import { CLIENT_RUNTIMES } from './runtimes.ts'
import { testRequiring } from '../support/requirements.ts'

const WORKER = join(import.meta.dir, 'ending-worker.js')
const PACKAGE = join(import.meta.dir, '../../dist/client/index.js')
/** Time allowed for the process to exit. A leaked timer would keep it alive for at least 30 s. */
const EXIT_TIMEOUT_MS = 15_000

let fixture: BrokerFixture
let topicCount = 0

beforeAll(async () => {
  await ensureClientBuilt()
  fixture = await BrokerFixture.start()
})

afterAll(() => fixture.end())

async function newTopic(partitions: number, values: readonly number[] = []): Promise<string> {
  const topic = `ended-${topicCount++}`
  await fixture.broker.call('PUT', `/v1/topics/${topic}`, { partitions })
  const records = values.map((value) => ({ value }))
  if (values.length > 0) await fixture.broker.call('POST', `/v1/topics/${topic}/records`, { records })
  return topic
}

async function runWorker(runtime: string, which: string, topic: string): Promise<unknown> {
  const flags = runtime === 'bun' ? [] : ['--expose-gc']
  const command = [runtime, ...flags, WORKER, PACKAGE, fixture.url, which, topic]
  const process = Bun.spawn(command, { stdout: 'pipe', stderr: 'inherit', timeout: EXIT_TIMEOUT_MS })
  const output = await new Response(process.stdout).text()
  expect(await process.exited).toBe(0)
  return (JSON.parse(output) as { result: unknown }).result
}

for (const runtime of CLIENT_RUNTIMES)
  testRequiring(runtime)(
    `a process exits after closing its consumer, on every transport and after garbage collection (${runtime})`,
    async () => {
      const topic = await newTopic(1, [1])
      const ways = ['events', 'poll', 'group-poll', 'websocket', 'group-websocket']
      for (const way of ways) expect([way, await runWorker(runtime, way, topic)]).toEqual([way, 1])
      await fixture.broker.call('DELETE', `/v1/groups/${topic}-poll`)
    },
  )

for (const runtime of CLIENT_RUNTIMES)
  testRequiring(runtime)(
    `a producer that sends batches to many partitions at once causes no runtime warning (runtime: ${runtime})`,
    async () => {
      expect(await runWorker(runtime, 'produce-wide', await newTopic(24))).toEqual({ kept: 480, warnings: [] })
    },
  )

const GROUP_TRANSPORTS: readonly Transport[] = ['websocket', 'poll']

async function countGroupMembers(group: string): Promise<number> {
  return (await fixture.broker.call<{ members: unknown[] }>('GET', `/v1/groups/${group}`)).members.length
}

test.each(GROUP_TRANSPORTS.map((transport) => [transport]))(
  'a consumer leaves its group after a non-retryable error (%s)',
  async (transport) => {
    const topic = await newTopic(1, [1])
    const group = `of-${topic}`
    const options = { brokers: fixture.url, topics: topic, group, transports: [transport], from: 'none' }
    const error: unknown = await new Consumer(options).run(() => {}).catch((reason: unknown) => reason)
    expect(error).toMatchObject({ name: 'NaruError', retryable: false })
    expect(await countGroupMembers(group)).toBe(0)
  },
)

test.each(['websocket', 'events', 'poll'] as const)(
  'open() rejects if the broker returns an error or the consumer is closed first (%s)',
  async (transport) => {
    const topic = await newTopic(1)
    const about = { brokers: fixture.url, transports: [transport] }
    const codeOf = async (consumer: Consumer): Promise<unknown> => {
      const error: unknown = await consumer.open().catch((reason: unknown) => reason)
      await consumer.close()
      return error instanceof NaruError ? error.code : error
    }
    expect(await codeOf(new Consumer({ ...about, topics: 'none-such' }))).toBe('unknown-topic')
    expect(await codeOf(new Consumer({ ...about, topics: topic, from: '@yesterday' }))).not.toBeUndefined()
    const away = new Consumer({ ...about, brokers: 'http://127.0.0.1:9', topics: topic })
    const opening = codeOf(away)
    await away.close()
    expect(await opening).toBe('closed')
  },
)
