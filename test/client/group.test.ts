// Tests group members that are removed or replaced, or that change their transport. The promises that hold on every
// transport are in `contract/`.

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import {
  type ConsumedRecord,
  Consumer,
  type ConsumerOptions,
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
    await this.consumer.close()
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
    const onInterrupted = (): void => {
      interruptions++
    }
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
