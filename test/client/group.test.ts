// Tests consumer groups against the executable, over WebSocket and polling: partition assignment, offset commits and
// handover between members.

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import {
  type ConsumedRecord,
  Consumer,
  type ConsumerOptions,
  NaruError,
  Producer,
  type Transport,
} from '../../src/client/index.ts'
import { pollUntilTrue } from '../support/broker-process.ts'
import { DisconnectingProxy } from '../support/disconnecting-proxy.ts'
import { BrokerFixture } from './broker-fixture.ts'

const WAIT_TIMEOUT_MS = 10_000

let fixture: BrokerFixture
let producer: Producer
let topicCount = 0

beforeAll(async () => {
  fixture = await BrokerFixture.start()
  producer = new Producer({ brokers: fixture.url, lingerMs: 1 })
})

afterAll(async () => {
  await producer.close().catch(() => {})
  await fixture.end()
})

interface TopicAndGroup {
  topic: string
  group: string
}

async function newTopic(partitions: number): Promise<TopicAndGroup> {
  const topic = `shared-${topicCount++}`
  await fixture.broker.call('PUT', `/v1/topics/${topic}`, { partitions })
  return { topic, group: `of-${topic}` }
}

async function produceNumbers(topic: string, from: number, to: number): Promise<void> {
  for (let n = from; n < to; n++) await producer.add(topic, { key: `k${n}`, value: n })
  await producer.flush()
}

interface GroupPartition {
  partition: number
  member: string | null
  nextOffset: number | null
  lag: number | null
}

async function fetchGroupPartitions(group: string): Promise<GroupPartition[]> {
  return (await fixture.broker.call<{ partitions: GroupPartition[] }>('GET', `/v1/groups/${group}`)).partitions
}

async function fetchGroupLag(group: string): Promise<number> {
  return (await fetchGroupPartitions(group)).reduce((sum, { lag }) => sum + (lag ?? Infinity), 0)
}

function range(count: number): number[] {
  return Array.from({ length: count }, (_, n) => n)
}

function sorted(numbers: Iterable<number>): number[] {
  return [...numbers].sort((a, b) => a - b)
}

/** A running consumer that records its processed values and its rebalance events. */
class RecordingConsumer {
  readonly numbers: number[] = []
  readonly told: string[] = []
  readonly held = new Set<number>()
  readonly consumer: Consumer
  readonly done: Promise<void>

  constructor(
    { topic, group }: TopicAndGroup,
    options: Partial<ConsumerOptions>,
    work: (n: number) => Promise<void> | void = () => {},
  ) {
    const note = (word: string, apply: (partition: number) => void) => (places: readonly { partition: number }[]) => {
      const partitions = places.map(({ partition }) => partition)
      partitions.forEach(apply)
      this.told.push(`${word} ${sorted(partitions).join(' ')}`)
    }
    this.consumer = new Consumer({
      brokers: fixture.url,
      topics: topic,
      group,
      onAssigned: note('assigned', (partition) => this.held.add(partition)),
      onRevoked: note('revoked', (partition) => this.held.delete(partition)),
      onLost: note('lost', (partition) => this.held.delete(partition)),
      ...options,
    })
    this.done = this.#run(work)
  }

  async close(): Promise<void> {
    this.consumer.close()
    await this.done
  }

  async #run(work: (n: number) => Promise<void> | void): Promise<void> {
    for await (const { value } of this.consumer) {
      await work(value as number)
      this.numbers.push(value as number)
    }
  }
}

async function waitForRecords(count: number, ...workers: RecordingConsumer[]): Promise<void> {
  await pollUntilTrue(
    Date.now() + WAIT_TIMEOUT_MS,
    async () => new Set(workers.flatMap(({ numbers }) => numbers)).size >= count,
  )
}

describe.each([['websocket'], ['poll']] as [Transport][])('consumer group over %s', (transport) => {
  const transports = [transport]

  test('rebalances when a member joins or leaves, and processes no record twice', async () => {
    const given = await newTopic(4)
    await produceNumbers(given.topic, 0, 200)
    const ann = new RecordingConsumer(given, { transports })
    await waitForRecords(200, ann)
    expect(ann.told).toEqual(['assigned 0 1 2 3'])
    const bob = new RecordingConsumer(given, { transports })
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => bob.held.size === 2 && ann.held.size === 2)
    await produceNumbers(given.topic, 200, 400)
    await waitForRecords(400, ann, bob)
    expect(bob.numbers.length).toBeGreaterThan(0)
    await ann.close()
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => bob.held.size === 4)
    await produceNumbers(given.topic, 400, 600)
    await waitForRecords(600, ann, bob)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await fetchGroupLag(given.group)) === 0)
    await bob.close()
    expect(sorted([...ann.numbers, ...bob.numbers])).toEqual(range(600))
    expect((await fetchGroupPartitions(given.group)).map(({ member }) => member)).toEqual([null, null, null, null])
  })

  test('close() waits for the current record to be processed and commits it, but does not commit prefetched records', async () => {
    const given = await newTopic(1)
    await produceNumbers(given.topic, 0, 100)
    const ann = new RecordingConsumer(given, { transports }, async (n) => {
      if (n !== 10) return
      setTimeout(() => ann.consumer.close(), 10)
      await Bun.sleep(50)
    })
    await ann.done
    expect(ann.numbers).toEqual(range(11))
    const bob = new RecordingConsumer(given, { transports })
    await waitForRecords(100, ann, bob)
    await bob.close()
    expect(bob.numbers).toEqual(range(100).slice(11))
  })

  test('a group consumer does not commit a record if its handler throws, so the next member starts at that record', async () => {
    const given = await newTopic(1)
    await produceNumbers(given.topic, 0, 10)
    const ann = new RecordingConsumer(given, { transports }, (n) => {
      if (n === 4) throw new Error('four')
    })
    expect(await ann.done.catch((error: unknown) => String(error))).toBe('Error: four')
    const bob = new RecordingConsumer(given, { transports })
    await waitForRecords(10, ann, bob)
    await bob.close()
    expect(bob.numbers).toEqual([4, 5, 6, 7, 8, 9])
  })

  test('if a partition is revoked in the middle of a batch, the consumer commits the processed records and the new owner reads the rest', async () => {
    const given = await newTopic(2)
    await produceNumbers(given.topic, 0, 200)
    const gate = Promise.withResolvers<void>()
    let worked = 0
    const ann = new RecordingConsumer(given, { transports }, async () => {
      if (++worked === 20) await gate.promise
    })
    await waitForRecords(19, ann)
    const bob = new RecordingConsumer(given, { transports })
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const { members } = await fixture.broker.call<{ members: unknown[] }>('GET', `/v1/groups/${given.group}`)
      return members.length === 2
    })
    await Bun.sleep(100)
    expect(bob.numbers).toEqual([])
    gate.resolve()
    await waitForRecords(200, ann, bob)
    await Promise.all([ann.close(), bob.close()])
    expect(sorted([...ann.numbers, ...bob.numbers])).toEqual(range(200))
    // A WebSocket member learns of the revocation immediately. A polling member learns of it at its next poll.
    if (transport === 'websocket') expect(bob.numbers.length).toBeGreaterThan(50)
  })

  test('with at-most-once delivery, does not redeliver records after a member fails', async () => {
    const given = await newTopic(1)
    await produceNumbers(given.topic, 0, 100)
    const options = { transports, delivery: 'at-most-once', prefetchRecords: 10 } as const
    const ann = new RecordingConsumer(given, options, (n) => {
      if (n === 50) throw new Error('fifty')
    })
    await ann.done.catch(() => {})
    await produceNumbers(given.topic, 100, 101)
    const bob = new RecordingConsumer(given, options)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => bob.numbers.includes(100))
    await bob.close()
    expect(bob.numbers[0]).toBeGreaterThan(50)
    expect(ann.numbers.filter((n) => bob.numbers.includes(n))).toEqual([])
  })

  test('delivers each record at least once and keeps committed offsets across broker kills and restarts', async () => {
    const given = await newTopic(2)
    const ann = new RecordingConsumer(given, { transports })
    const bob = new RecordingConsumer(given, { transports })
    for (let round = 0; round < 3; round++) {
      await produceNumbers(given.topic, round * 100, round * 100 + 100)
      await waitForRecords((round + 1) * 100, ann, bob)
      if (round === 1)
        await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await fetchGroupLag(given.group)) === 0)
      await fixture.broker.kill()
      await fixture.start()
    }
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await fetchGroupLag(given.group)) === 0)
    await Promise.all([ann.close(), bob.close()])
    const all = [...ann.numbers, ...bob.numbers]
    expect(sorted(new Set(all))).toEqual(range(300))
    // All offsets were committed after the second round, so no record from that round was redelivered.
    expect(all.filter((n) => n < 200).length).toBeLessThanOrEqual(300)
  })

  test('a member that is removed from the group rejoins and resumes at the committed offset', async () => {
    const given = await newTopic(1)
    await produceNumbers(given.topic, 0, 10)
    const member = `slow-${transport}`
    const errors: unknown[] = []
    let isFirst = true
    const ann = new RecordingConsumer(
      given,
      { transports, member, onInterrupted: (error) => void errors.push(error) },
      async (n) => {
        if (n !== 5 || !isFirst) return
        isFirst = false
        await fixture.broker.call('DELETE', `/v1/groups/${given.group}/members/${member}`)
        // Wait until the consumer has noticed its removal before this record finishes.
        await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => errors.length > 0 || transport === 'poll')
      },
    )
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => ann.numbers.includes(9))
    await produceNumbers(given.topic, 10, 20)
    await waitForRecords(20, ann)
    await ann.close()
    expect(errors[0]).toMatchObject({ code: 'fenced' })
    expect(ann.told.slice(0, 3)).toEqual(['assigned 0', 'lost 0', 'assigned 0'])
  })

  test('rejects a member with group-differs if its delivery mode conflicts with that of the group', async () => {
    const given = await newTopic(1)
    const ann = new RecordingConsumer(given, { transports })
    await ann.consumer.opened
    const bob = new RecordingConsumer(given, { transports, delivery: 'at-most-once' })
    const error: unknown = await bob.done.catch((reason: unknown) => reason)
    expect(error).toBeInstanceOf(NaruError)
    expect(error).toMatchObject({ code: 'group-differs', retryable: false })
    await ann.close()
  })

  test('a static member keeps its partitions if it restarts within the session timeout', async () => {
    const given = await newTopic(2)
    const ann = new RecordingConsumer(given, { transports, static: 'left' })
    const bob = new RecordingConsumer(given, { transports, static: 'right' })
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => ann.held.size === 1 && bob.held.size === 1)
    const held = [...ann.held]
    await ann.close()
    const again = new RecordingConsumer(given, { transports, static: 'left' })
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => again.held.size === 1)
    expect([...again.held]).toEqual(held)
    expect(bob.held.size).toBe(1)
    await Promise.all([again.close(), bob.close()])
  })

  test('consumer.batches() commits the offsets of a batch when the caller requests the next batch', async () => {
    const given = await newTopic(1)
    await produceNumbers(given.topic, 0, 10)
    const consumer = new Consumer({ brokers: fixture.url, topics: given.topic, group: given.group, transports })
    const batches = consumer.batches()
    const { records } = (await batches.next()).value!
    expect(records.map(({ value }) => value)).toEqual(range(10))
    expect(await fetchGroupLag(given.group)).toBe(10)
    const next = batches.next()
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await fetchGroupLag(given.group)) === 0)
    consumer.close()
    expect((await next).done).toBe(true)
  })
})

test('a paused consumer releases partitions that are reassigned to another member', async () => {
  const given = await newTopic(2)
  await produceNumbers(given.topic, 0, 100)
  const ann = new RecordingConsumer(given, {}, () => ann.consumer.pause())
  await waitForRecords(1, ann)
  const bob = new RecordingConsumer(given, {})
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => bob.held.size === 1)
  ann.consumer.resume()
  await ann.close()
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await fetchGroupLag(given.group)) === 0)
  await bob.close()
  expect(sorted([...ann.numbers, ...bob.numbers])).toEqual(range(100))
})

test.each([
  ['websocket', 'websocket'],
  ['poll', 'poll'],
  ['websocket', 'poll'],
  ['poll', 'websocket'],
] as const)(
  'a consumer on the %s transport is fenced when a consumer on the %s transport joins with the same member name',
  async (before, after) => {
    const given = await newTopic(1)
    const ann = new RecordingConsumer(given, { member: 'one', transports: [before] })
    await ann.consumer.opened
    const bob = new RecordingConsumer(given, { member: 'one', transports: [after] })
    const error: unknown = await ann.done.catch((reason: unknown) => reason)
    expect(error).toMatchObject({ code: 'fenced', problem: { replaced: true } })
    await produceNumbers(given.topic, 0, 1)
    await waitForRecords(1, bob)
    await bob.close()
  },
)

test.each([
  ['websocket', 'websocket'],
  ['poll', 'poll'],
  ['websocket', 'poll'],
  ['poll', 'websocket'],
] as const)(
  'a disconnected consumer on the %s transport does not reclaim its member name from the consumer that replaced it on the %s transport',
  async (before, after) => {
    const given = await newTopic(1)
    const broker = Number(new URL(fixture.url).port)
    const wire = await DisconnectingProxy.start(broker)
    // If the first transport cannot reconnect, the consumer tries the next one.
    const transports = before === after ? [before] : [before, after]
    let interruptions = 0
    const onInterrupted = (): void => void interruptions++
    const brokers = `http://127.0.0.1:${wire.port}`
    const ann = new RecordingConsumer(given, { member: 'one', brokers, transports, onInterrupted })
    await ann.consumer.opened
    wire.target = 0
    wire.cutAll()
    const bob = new RecordingConsumer(given, { member: 'one', transports: [after] })
    await bob.consumer.opened
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => interruptions > 2)
    wire.target = broker
    const error: unknown = await Promise.race([ann.done, bob.done]).catch((reason: unknown) => reason)
    expect(error).toMatchObject({ code: 'fenced', problem: { replaced: true } })
    await produceNumbers(given.topic, 0, 1)
    await waitForRecords(1, bob)
    await bob.close()
    wire.stop()
  },
)

test('a group member still receives a record that exceeds the WebSocket frame limit', async () => {
  const given = await newTopic(1)
  const large = new TextEncoder().encode('\u0001'.repeat(900_000))
  await producer.send(given.topic, { value: 0 })
  await producer.send(given.topic, { value: large })
  await producer.send(given.topic, { value: 2 })
  const consumer = new Consumer({ brokers: fixture.url, topics: given.topic, group: given.group })
  const offsets: number[] = []
  let record: ConsumedRecord
  for await (record of consumer) if (offsets.push(record.offset) && record.offset === 2) break
  expect(new Set(offsets)).toEqual(new Set([0, 1, 2]))
})

test('the Consumer constructor throws if the group option is combined with a cursor, a partition, or server-sent events as the only transport', () => {
  const options = { brokers: 'http://localhost:1', topics: 't', group: 'g' }
  expect(() => new Consumer({ ...options, cursor: '0.1' })).toThrow('group')
  expect(() => new Consumer({ ...options, partition: 1 })).toThrow('group')
  expect(() => new Consumer({ ...options, transports: ['events'] })).toThrow('transports')
})
