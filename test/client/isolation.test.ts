// Tests transaction isolation on every transport, with and without a group. A consumer receives only committed records
// unless it requests `uncommitted`.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { Consumer, type Transport } from '../../src/client/index.ts'
import { binaryPath } from '../support/broker-process.ts'
import { BrokerFixture } from './broker-fixture.ts'

const TOPIC = 'mixed'
const COMMITTED_VALUES = ['plain', 'committed']
const ALL_VALUES = ['plain', 'aborted', 'committed', 'open', 'behind']

let fixture: BrokerFixture

beforeAll(async () => {
  fixture = await BrokerFixture.start()
  const { broker } = fixture
  await broker.call('PUT', `/v1/topics/${TOPIC}`, { partitions: 1 })
  const put = (value: string, transaction: string | null = null): Promise<unknown> =>
    broker.call('POST', `/v1/topics/${TOPIC}/records${transaction === null ? '' : `?transaction=${transaction}`}`, {
      value,
    })
  const begin = async (): Promise<string> =>
    (await broker.call<{ transaction: string }>('POST', '/v1/transactions', { timeoutMs: 600_000 })).transaction
  const [aborted, committed, open] = [await begin(), await begin(), await begin()]
  await put('plain')
  await put('aborted', aborted)
  await put('committed', committed)
  await broker.call('POST', `/v1/transactions/${aborted}/abort`)
  await broker.call('POST', `/v1/transactions/${committed}/commit`)
  await put('open', open)
  await put('behind')
})

afterAll(() => fixture.end())

test.each<[Transport, boolean]>([
  ['websocket', false],
  ['events', false],
  ['poll', false],
  ['websocket', true],
  ['poll', true],
])('a consumer over %s reads uncommitted records only on request (group member: %p)', async (transport, isMember) => {
  for (const [isolation, expected] of [
    ['committed', COMMITTED_VALUES],
    ['uncommitted', ALL_VALUES],
  ] as const) {
    const consumer = new Consumer({
      brokers: fixture.url,
      topics: TOPIC,
      transports: [transport],
      isolation,
      ...(isMember ? { group: `${transport}-${isolation}` } : null),
    })
    const values: unknown[] = []
    for await (const { value } of consumer) if (values.push(value) === expected.length) break
    expect(values).toEqual([...expected])
  }
})

test('naru consume prints only committed records unless --isolation uncommitted is passed', async () => {
  const consume = async (...flags: string[]): Promise<string[]> => {
    const child = Bun.spawn([binaryPath(), 'consume', TOPIC, '--server', fixture.url, ...flags], { stdout: 'pipe' })
    const text = await new Response(child.stdout).text()
    expect(await child.exited).toBe(0)
    return text
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line) as string)
  }
  const all = ['--isolation', 'uncommitted']
  expect(await consume()).toEqual(COMMITTED_VALUES)
  expect(await consume(...all)).toEqual(ALL_VALUES)
  expect(await consume(...all, '--follow', '--limit', '5')).toEqual(ALL_VALUES)
  expect(await consume('--group', 'g')).toEqual(COMMITTED_VALUES)
  expect(await consume(...all, '--group', 'h')).toEqual(ALL_VALUES)
})
