// Tests offset resets on every transport, with and without a group. Records are lost through a trim, a recreated topic
// or a corrupt batch. The consumer must report the reset and deliver the remaining records in order.

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Consumer, type ConsumerOptions, Producer, type Reset, type Transport } from '../../src/client/index.ts'
import { batchBytesOf } from '../../src/core/storage/record/index.ts'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'

let scratch: ReturnType<typeof createScratchFolder>
let broker: BrokerProcess
let topicCount = 0

beforeAll(async () => {
  scratch = createScratchFolder('resets')
  broker = await BrokerProcess.start({ data: scratch.folder })
})

afterAll(async () => {
  await broker.kill()
  scratch.remove()
})

/** Produces batches of ten records to each partition. The value of each record equals its offset. */
async function produceNumbers(topic: string, partitions: number, from: number, to: number): Promise<void> {
  const producer = new Producer({ brokers: broker.url, lingerMs: 1 })
  for (let base = from; base < to; base += 10) {
    for (let n = base; n < base + 10; n++) {
      for (let partition = 0; partition < partitions; partition++) await producer.add(topic, { partition, value: n })
    }
    await producer.flush()
  }
  await producer.close()
}

async function newTopic(partitions: number, name = `gone-${topicCount++}`): Promise<string> {
  await broker.call('PUT', `/v1/topics/${name}`, { partitions })
  return name
}

interface ConsumeResult {
  readonly values: Record<number, unknown[]>
  readonly resets: Reset[]
}

/** Consumes `count` records and closes the consumer. Returns the values by partition and the reported resets. */
async function consumeWithResets(count: number, options: Omit<ConsumerOptions, 'brokers'>): Promise<ConsumeResult> {
  const resets: Reset[] = []
  const values: Record<number, unknown[]> = {}
  const consumer = new Consumer({ brokers: broker.url, onReset: (reset) => void resets.push(reset), ...options })
  let left = count
  for await (const { partition, value } of consumer) {
    ;(values[partition] ??= []).push(value)
    if (--left === 0) break
  }
  return { values, resets }
}

function range(from: number, to: number): number[] {
  return Array.from({ length: to - from }, (_, i) => from + i)
}

const summarizeResets = (resets: readonly Reset[]): object[] => {
  const byPartition = resets.toSorted((a, b) => (a.partition ?? 0) - (b.partition ?? 0))
  return byPartition.map(({ partition, from, to, reason }) => ({ partition, from, to, reason }))
}

async function cursorAfter(topic: string, records: number): Promise<string> {
  return (await broker.call<{ cursor: string }>('GET', `/v1/topics/${topic}/records?limit=${records}`)).cursor
}

/** Stops the broker, flips a bit in the second batch of a single-partition topic, and restarts the broker. */
async function corruptSecondBatch(topic: string): Promise<void> {
  const { topicId } = await broker.call<{ topicId: string }>('GET', `/v1/topics/${topic}`)
  await broker.stop()
  const folder = join(scratch.folder, 'topics', topicId, '0')
  const segment = join(
    folder,
    readdirSync(folder).find((name) => name.endsWith('.log'))!,
  )
  const bytes = readFileSync(segment)
  bytes[batchBytesOf(bytes, 0) + 80] ^= 0x10
  writeFileSync(segment, bytes)
  broker = await BrokerProcess.start({ data: scratch.folder })
}

describe.each([['websocket'], ['events'], ['poll']] as [Transport][])('offset resets over %s', (transport) => {
  const transports = [transport]

  test('if its topic was deleted and recreated, a consumer reports an offset reset and reads from the first record', async () => {
    const topic = await newTopic(1)
    await produceNumbers(topic, 1, 0, 10)
    const cursor = await cursorAfter(topic, 5)
    await broker.call('DELETE', `/v1/topics/${topic}`)
    await newTopic(1, topic)
    await produceNumbers(topic, 1, 0, 20)
    const { values, resets } = await consumeWithResets(20, { topics: topic, transports, cursor })
    expect(values).toEqual({ 0: range(0, 20) })
    expect(summarizeResets(resets)).toEqual([{ partition: null, from: null, to: null, reason: 'topic-recreated' }])
  })

  test('a consumer reports one offset reset for each partition in which its position is below the log start offset', async () => {
    const topic = await newTopic(2)
    await produceNumbers(topic, 2, 0, 20)
    for (const partition of [0, 1]) {
      await broker.call('POST', `/v1/topics/${topic}/trim`, { partition, beforeOffset: 10 })
    }
    const { values, resets } = await consumeWithResets(20, { topics: topic, transports, cursor: '0.2_1.3' })
    expect(values).toEqual({ 0: range(10, 20), 1: range(10, 20) })
    const gone = { to: 10, reason: 'below-log-start' }
    expect(summarizeResets(resets)).toEqual([
      { partition: 0, from: 2, ...gone },
      { partition: 1, from: 3, ...gone },
    ])
  })

  test('skips a corrupt batch and reports the skipped offsets', async () => {
    const topic = await newTopic(1)
    await produceNumbers(topic, 1, 0, 30)
    await corruptSecondBatch(topic)
    const { values, resets } = await consumeWithResets(20, { topics: topic, transports })
    expect(values).toEqual({ 0: [...range(0, 10), ...range(20, 30)] })
    expect(summarizeResets(resets)).toEqual([{ partition: 0, from: 10, to: 20, reason: 'damaged' }])
  })
})

describe.each([['websocket'], ['poll']] as [Transport][])('offset resets in a group over %s', (transport) => {
  const transports = [transport]

  async function groupAt(topic: string, partitions: readonly number[], nextOffset: number): Promise<string> {
    const group = `of-${topic}`
    const offsets = partitions.map((partition) => ({ topic, partition, nextOffset }))
    await broker.call('PUT', `/v1/groups/${group}/offsets`, { offsets })
    return group
  }

  test('if the committed offset is below the log start offset, a group consumer reports an offset reset and resumes at the log start', async () => {
    const topic = await newTopic(2)
    await produceNumbers(topic, 2, 0, 20)
    const group = await groupAt(topic, [0, 1], 2)
    for (const partition of [0, 1]) {
      await broker.call('POST', `/v1/topics/${topic}/trim`, { partition, beforeOffset: 10 })
    }
    const { values, resets } = await consumeWithResets(20, { topics: topic, transports, group })
    expect(values).toEqual({ 0: range(10, 20), 1: range(10, 20) })
    const gone = { from: 2, to: 10, reason: 'below-log-start' }
    expect(summarizeResets(resets)).toEqual([
      { partition: 0, ...gone },
      { partition: 1, ...gone },
    ])
  })

  test('a group member skips a corrupt batch and reports the skipped offsets', async () => {
    const topic = await newTopic(1)
    await produceNumbers(topic, 1, 0, 30)
    await corruptSecondBatch(topic)
    const { values, resets } = await consumeWithResets(20, { topics: topic, transports, group: `of-${topic}` })
    expect(values).toEqual({ 0: [...range(0, 10), ...range(20, 30)] })
    expect(summarizeResets(resets)).toEqual([{ partition: 0, from: 10, to: 20, reason: 'damaged' }])
  })

  test('a consumer with from=none fails with below-log-start and leaves its group if the records at its committed offset were deleted', async () => {
    const topic = await newTopic(2)
    await produceNumbers(topic, 2, 0, 20)
    const group = await groupAt(topic, [0, 1], 20)
    await groupAt(topic, [1], 2)
    await broker.call('POST', `/v1/topics/${topic}/trim`, { partition: 1, beforeOffset: 10 })
    const reading = consumeWithResets(1, { topics: topic, transports, group, from: 'none' })
    expect(await reading.catch((error: unknown) => error)).toMatchObject({ code: 'below-log-start', retryable: false })
    const { members } = await broker.call<{ members: unknown[] }>('GET', `/v1/groups/${group}`)
    expect(members).toEqual([])
  })
})
