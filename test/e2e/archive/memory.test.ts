// Tests concurrent archive readers with the smallest cache. Each reader must receive its own records, and the cache
// must stay within its limit.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { waitUntilArchived } from './archived-topic.ts'

const CACHE_BYTES = 16 << 20
const TOPICS = Array.from({ length: 12 }, (_, i) => `t${i}`)
const RECORDS_PER_TOPIC = 64
const scratch = createScratchFolder('archive-memory')
let broker: BrokerProcess

const valuesFor = (topic: string): string[] =>
  Array.from({ length: RECORDS_PER_TOPIC }, (_, n) => `${topic}-${n} `.repeat(16_000))

beforeAll(async () => {
  broker = await BrokerProcess.start({
    data: join(scratch.folder, 'data'),
    flags: ['--archive', `file://${scratch.folder}/archive`, '--archive-cache-bytes', String(CACHE_BYTES)],
  })
  for (const topic of TOPICS) {
    const config = { archive: 'copy', segmentBytes: 4 << 20, retentionBytes: 0 }
    await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1, config })
    const body = valuesFor(topic).join('\n')
    await fetch(`${broker.url}/v1/topics/${topic}/records?split=lines`, { method: 'POST', body })
  }
  for (const topic of TOPICS) await waitUntilArchived(broker, topic, 1)
})

afterAll(async () => {
  await broker?.kill()
  scratch.remove()
})

async function cachedBytes(): Promise<number> {
  const metrics = await (await fetch(`${broker.url}/metrics`)).text()
  return Number(/^naru_budget_used_bytes\{pool="archive"\} (\S+)/m.exec(metrics)![1])
}

async function readTopicValues(topic: string): Promise<string[]> {
  const values: string[] = []
  for (let from = 'from=earliest'; values.length < RECORDS_PER_TOPIC;) {
    const path = `/v1/topics/${topic}/records?${from}`
    const page = await broker.call<{ records: { value: string }[]; cursor: string }>('GET', path)
    values.push(...page.records.map(({ value }) => value))
    from = `cursor=${page.cursor}`
    expect(await cachedBytes()).toBeLessThanOrEqual(CACHE_BYTES)
  }
  return values
}

test('concurrent readers receive the correct records if the archived data exceeds the cache size', async () => {
  const all = await Promise.all(TOPICS.map(readTopicValues))
  expect(all.map((values, i) => Bun.deepEquals(values, valuesFor(TOPICS[i])))).toEqual(TOPICS.map(() => true))
  expect(await cachedBytes()).toBeGreaterThan(0)
})
