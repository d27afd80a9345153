// Reads a topic with the maximum number of partitions through `naru consume` and the client. Every partition has
// records, so the plain form of the cursor would be too long for a URL.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { Consumer, type ConsumerOptions, Producer } from '../../src/client/index.ts'
import { limits } from '../../src/core/foundation/base/index.ts'
import { binaryPath } from '../support/broker-process.ts'
import { BrokerFixture } from './broker-fixture.ts'

const PARTITIONS = limits.PARTITIONS_PER_TOPIC_MAX
const RECORDS_PER_PARTITION = 11
const VALUES = Array.from({ length: PARTITIONS * RECORDS_PER_PARTITION }, (_, n) => n)
let fixture: BrokerFixture

beforeAll(async () => {
  fixture = await BrokerFixture.start()
  await fixture.broker.call('PUT', '/v1/topics/wide', { partitions: PARTITIONS, config: { flush: 'os' } })
  const producer = new Producer({ brokers: fixture.url })
  for (const n of VALUES) await producer.add('wide', { partition: n % PARTITIONS, key: 'k', value: n })
  await producer.close({ timeoutMs: Infinity })
})

afterAll(() => fixture.end())

const sorted = (values: number[]): number[] => values.toSorted((a, b) => a - b)

test.each([[''], [`--follow --limit ${VALUES.length}`], ['--group cli'], ['--search key=k']])(
  'naru consume %s prints every record of a topic with 1,024 partitions once',
  async (flags) => {
    const words = `consume wide --json --server ${fixture.url} ${flags}`.trim().split(' ')
    const child = Bun.spawn([binaryPath(), ...words], { stderr: 'pipe' })
    const [output, errors, code] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited])
    expect({ code, errors }).toEqual({ code: 0, errors: '' })
    const lines = output.trim().split('\n')
    expect(sorted(lines.map((line) => (JSON.parse(line) as { value: number }).value))).toEqual(VALUES)
  },
)

/** Consumes until at least `count` records have arrived. Returns their values and the cursor after them. */
async function consume(count: number, options: Partial<ConsumerOptions<number>>) {
  const values: number[] = []
  for await (const { records, cursor } of new Consumer({
    brokers: fixture.url,
    topics: 'wide',
    ...options,
  }).batches()) {
    if (values.push(...records.map(({ value }) => value)) >= count) return { values, cursor }
  }
  throw new Error('the consumer stopped early')
}

test.each(['websocket', 'events', 'poll'] as const)(
  'a Consumer reads 1,024 partitions with the %s transport and resumes from a saved cursor',
  async (transport) => {
    const first = await consume(VALUES.length * 0.8, { transports: [transport] })
    expect(first.values.length).toBeLessThan(VALUES.length)
    expect(first.cursor.length).toBeLessThan(4_096)
    const rest = await consume(VALUES.length - first.values.length, { transports: [transport], cursor: first.cursor })
    expect(sorted([...first.values, ...rest.values])).toEqual(VALUES)
  },
)

test.each(['websocket', 'poll'] as const)(
  'a group member reads 1,024 partitions with the %s transport',
  async (transport) => {
    const { values } = await consume(VALUES.length, { transports: [transport], group: transport })
    expect(sorted(values)).toEqual(VALUES)
  },
)
