// Runs many producers and consumers concurrently on a topic with several partitions. Every value is unique, so the test
// can check that each consumer reads every record exactly once, in order per key and without offset gaps.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import {
  type ConsumedRecord,
  Consumer,
  Producer,
  type ProducerOptions,
  type Transport,
} from '../../src/client/index.ts'
import { BrokerFixture } from './broker-fixture.ts'

const PARTITIONS = 4
const PRODUCERS = 6
const RECORDS_PER_PRODUCER = 500
const TOTAL = PRODUCERS * RECORDS_PER_PRODUCER
const KEYS = 5
const TRANSPORTS: readonly Transport[] = ['websocket', 'events', 'poll']
/** Option sets that make the producers build their batches differently. */
const PRODUCER_VARIANTS: readonly Partial<ProducerOptions>[] = [{}, { compression: 'gzip' }, { lingerMs: 0 }]

interface SentValue {
  readonly producer: number
  readonly n: number
}

let fixture: BrokerFixture

beforeAll(async () => {
  fixture = await BrokerFixture.start()
})
afterAll(() => fixture.end())

/** Runs all producers, each with its own keys and values. Returns the sent values by `partition/offset`. */
async function produceConcurrently(topic: string): Promise<Map<string, string>> {
  const places = new Map<string, string>()
  const one = async (producer: number): Promise<void> => {
    const client = new Producer({ brokers: fixture.url, ...PRODUCER_VARIANTS[producer % PRODUCER_VARIANTS.length] })
    const sends = Array.from({ length: RECORDS_PER_PRODUCER }, async (_, n) => {
      const { partition, offset } = await client.send(topic, { key: `${producer}-${n % KEYS}`, value: { producer, n } })
      const place = `${partition}/${offset}`
      expect(places.has(place)).toBe(false)
      places.set(place, `${producer} ${n}`)
    })
    await Promise.all(sends)
    await client.close()
  }
  await Promise.all(Array.from({ length: PRODUCERS }, (_, producer) => one(producer)))
  return places
}

/** Collects records from the consumer until it has received `TOTAL` of them. */
async function readAllRecords(consumer: Consumer): Promise<ConsumedRecord[]> {
  const records: ConsumedRecord[] = []
  for await (const record of consumer) {
    records.push(record)
    if (records.length === TOTAL) break
  }
  return records
}

function formatValue({ value }: ConsumedRecord): string {
  const { producer, n } = value as SentValue
  return `${producer} ${n}`
}

function expectInOrder(records: readonly ConsumedRecord[]): void {
  const offsets = new Map<number, number>()
  const counts = new Map<string, number>()
  for (const { partition, offset, key, value } of records) {
    expect(offset).toBe(offsets.get(partition) ?? 0)
    offsets.set(partition, offset + 1)
    const { n } = value as SentValue
    expect(n).toBeGreaterThan(counts.get(String(key)) ?? -1)
    counts.set(String(key), n)
  }
}

test('on every transport, each consumer reads all records from concurrent producers once and in order', async () => {
  await fixture.broker.call('PUT', '/v1/topics/all', { partitions: PARTITIONS })
  // Each transport has one consumer that starts at `earliest` and one at `latest`. The two are equivalent while the
  // topic is empty.
  const consumers = TRANSPORTS.flatMap((transport) =>
    ['earliest', 'latest'].map((from) => {
      return new Consumer({ brokers: fixture.url, topics: 'all', from, transports: [transport] })
    }),
  )
  await Promise.all(consumers.map((consumer) => consumer.open()))
  const reading = consumers.map(readAllRecords)
  const places = await produceConcurrently('all')
  expect(places.size).toBe(TOTAL)
  for (const records of await Promise.all(reading)) {
    expectInOrder(records)
    expect(new Map(records.map((record) => [`${record.partition}/${record.offset}`, formatValue(record)]))).toEqual(
      places,
    )
  }
  const stored = await fixture.stored('all')
  expect(new Map(stored.map(({ partition, offset, value }) => [`${partition}/${offset}`, value]))).toEqual(
    new Map(
      [...places].map(([place, text]) => {
        const [producer, n] = text.split(' ').map(Number)
        return [place, { producer, n }]
      }),
    ),
  )
})

test('group members together receive each record exactly once while producers are running', async () => {
  await fixture.broker.call('PUT', '/v1/topics/shared', { partitions: PARTITIONS })
  const taken: string[] = []
  let whenAll!: () => void
  const all = new Promise<void>((resolve) => (whenAll = resolve))
  const members = (['websocket', 'poll', 'websocket', 'poll'] as const).map((transport) => {
    return new Consumer({ brokers: fixture.url, topics: 'shared', group: 'sharers', transports: [transport] })
  })
  await Promise.all(members.map((member) => member.open()))
  const running = members.map((member) =>
    member.run(async ({ records }) => {
      taken.push(...records.map(formatValue))
      if (taken.length >= TOTAL) whenAll()
    }),
  )
  const places = await produceConcurrently('shared')
  await all
  for (const member of members) await member.close()
  await Promise.all(running)
  expect(taken.toSorted()).toEqual([...places.values()].sort())
  const { partitions } = await fixture.broker.call<{ partitions: { lag: number }[] }>('GET', '/v1/groups/sharers')
  expect(partitions.map(({ lag }) => lag)).toEqual(Array.from({ length: PARTITIONS }, () => 0))
})
