// Verifies each cell of the documented table of delivery guarantees, which combines producer and consumer modes.
// Requests and responses are dropped, and consumers are killed before and after they process a record. The test then
// counts how often each input was processed.
//
// The match must be exact: if a cell allows lost or duplicate records, the test must observe some.

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Producer } from '../../../src/client/index.ts'
import { FaultyProxy } from '../../client/faulty-proxy.ts'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { readMarkedDocSection } from '../../support/doc-examples.ts'
import type { DeliveryWorkerOptions } from './delivery-worker.ts'

const WORKER = join(import.meta.dir, 'delivery-worker.ts')
const INPUTS = 48
const PARTITIONS = 2
/** Pads each record so that only a few fit in one frame. */
const PADDING = '-'.repeat(30_000)
const WORK_MS_MAX = 20_000

const PRODUCERS = ['acks=0', 'acks=1, by hand', 'acks=all, by hand', 'acks=1', 'acks=all'] as const
const CONSUMERS = ['at-most-once', 'at-least-once', 'written back', 'in transactions'] as const
/**
 * Producer modes that are not tested with a transactional consumer, because another mode with the same inputs and table
 * row is.
 */
const NOT_IN_TRANSACTIONS: ReadonlySet<string> = new Set(['acks=1, by hand', 'acks=1'])
type ProducerKind = (typeof PRODUCERS)[number]
type ConsumerKind = (typeof CONSUMERS)[number]
type DeliveryGuarantee = 'exactly once' | 'at most once' | 'at least once' | 'no guarantee'

const scratch = createScratchFolder('delivery')
let broker: BrokerProcess
let proxy: FaultyProxy
/** Number of produce requests that the proxy has seen. It determines which requests get a fault. */
let produceRequestCount = 0

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: join(scratch.folder, 'data') })
  proxy = new FaultyProxy(() => broker.url)
  proxy.fault = ({ url, method }) => {
    if (method !== 'POST' || !/\/(records|batches)(\?|$)/.test(url)) return null
    const nth = produceRequestCount++
    // Drop some requests before they reach the broker, and drop the responses to some others.
    if (nth % 7 === 4) return { kind: 'refuse', response: new Response('lost on the way', { status: 502 }) }
    return nth % 5 === 2 ? { kind: 'lose-answer' } : null
  }
})

afterAll(async () => {
  await proxy.end()
  await broker.kill()
  scratch.remove()
})

// Producers

async function produce(kind: ProducerKind, topic: string): Promise<void> {
  produceRequestCount = 0
  const acks = kind.startsWith('acks=0') ? '0' : kind.startsWith('acks=1') ? '1' : 'all'
  if (kind.endsWith('by hand')) {
    for (let n = 0; n < INPUTS; n++) await postUntilAcknowledged(topic, n, acks)
    return
  }
  const producer = new Producer({ brokers: proxy.url, acks, lingerMs: 0 })
  for (let n = 0; n < INPUTS; n++) {
    const sent = producer.send(topic, recordOf(n))
    if (acks === '0') await sent.catch(() => {})
    else await sent
  }
  await producer.close()
}

function recordOf(n: number): { key: string; value: object } {
  return { key: `k${n}`, value: { n, filling: PADDING } }
}

/** Retries the request without an idempotency key until it succeeds, as `curl --retry` does. */
async function postUntilAcknowledged(topic: string, n: number, acks: string): Promise<void> {
  for (;;) {
    const answer = await fetch(`${proxy.url}/v1/topics/${topic}/records?acks=${acks}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(recordOf(n)),
    })
    await answer.arrayBuffer()
    if (answer.ok) return
  }
}

// Consumers

async function runCrashingWorkers(orders: DeliveryWorkerOptions): Promise<void> {
  for (const death of [{ dieBehind: 8 }, { dieBefore: 5 }]) {
    const worker = spawnWorker({ ...orders, ...death })
    // If too few records remain for the worker to kill itself, kill it once all offsets are committed.
    const idle = new AbortController()
    const allCommitted = pollUntilTrue(
      Date.now() + WORK_MS_MAX,
      async () => idle.signal.aborted || (await isCommitted(orders.group)),
    )
    await Promise.race([worker.exited, allCommitted.then(() => Bun.sleep(500))])
    idle.abort()
    worker.kill('SIGKILL')
    await worker.exited
  }
}

function spawnWorker(orders: DeliveryWorkerOptions): Bun.Subprocess {
  return Bun.spawn(['bun', WORKER, JSON.stringify(orders)], { stdout: 'ignore', stderr: 'inherit' })
}

async function isCommitted(group: string): Promise<boolean> {
  const { partitions } = await broker.call<{ partitions: { lag: number | null }[] }>('GET', `/v1/groups/${group}`)
  return partitions.every(({ lag }) => lag === 0)
}

function buildWorkerOptions(kind: ConsumerKind, topic: string): DeliveryWorkerOptions {
  const group = `${topic}.${kind.replaceAll(' ', '-')}`
  return {
    url: broker.url,
    topic,
    group,
    delivery: kind === 'at-most-once' ? kind : 'at-least-once',
    outputTopic: kind.startsWith('at-') ? null : `${group}.out`,
    isTransactional: kind === 'in transactions',
    file: join(scratch.folder, group),
    dieBefore: null,
    dieBehind: null,
    ends: PARTITIONS,
  }
}

/** Returns how many times each input was processed. */
async function countOutputs({ outputTopic, file }: DeliveryWorkerOptions): Promise<number[]> {
  const counts = Array.from({ length: INPUTS }, () => 0)
  if (outputTopic === null) {
    if (existsSync(file)) for (const line of readFileSync(file, 'utf8').trimEnd().split('\n')) counts[Number(line)]++
    return counts
  }
  type Page = { records: { value: { n: number } }[] }
  const { records } = await broker.call<Page>('GET', `/v1/topics/${outputTopic}/records?limit=10000`)
  for (const { value } of records) counts[value.n]++
  return counts
}

function classifyGuarantee(counts: readonly number[]): DeliveryGuarantee {
  const isMissed = counts.includes(0)
  const isTwice = counts.some((count) => count > 1)
  if (isMissed) return isTwice ? 'no guarantee' : 'at most once'
  return isTwice ? 'at least once' : 'exactly once'
}

// Comparison with the documented guarantees

/** Returns the guarantee that the documented table states for this producer and consumer mode. */
function documentedGuarantee(producer: ProducerKind, consumer: ConsumerKind): string {
  const row = PRODUCERS.indexOf(producer) === 0 ? 0 : producer.endsWith('by hand') ? 1 : 2
  const table = readMarkedDocSection('delivery')
  const cells = table
    .trim()
    .split('\n')
    .slice(2)
    .map((line) => line.split('|').map((cell) => cell.trim()))
  return cells[row][2 + CONSUMERS.indexOf(consumer)].replaceAll('*', '')
}

describe.each(PRODUCERS.map((kind) => [kind]))('records produced with %s', (producer) => {
  const topic = `in-${producer.replace(/[^a-z0-9]+/g, '-')}`
  const consumers = CONSUMERS.filter((kind) => kind !== 'in transactions' || !NOT_IN_TRANSACTIONS.has(producer))
  const counts = new Map<ConsumerKind, number[]>()

  beforeAll(async () => {
    await broker.call('PUT', `/v1/topics/${topic}`, { partitions: PARTITIONS })
    await produce(producer, topic)
    const orders = consumers.map((kind) => buildWorkerOptions(kind, topic))
    await Promise.all(orders.map((each) => runCrashingWorkers(each)))
    for (let partition = 0; partition < PARTITIONS; partition++) {
      await broker.call('POST', `/v1/topics/${topic}/partitions/${partition}/records`, { value: { isEnd: true } })
    }
    await Promise.all(orders.map((each) => spawnWorker(each).exited))
    for (const [i, kind] of consumers.entries()) counts.set(kind, await countOutputs(orders[i]))
  })

  test.each(consumers.map((kind) => [kind]))('match the documented delivery guarantee when consumed %s', (consumer) => {
    expect(classifyGuarantee(counts.get(consumer)!)).toBe(documentedGuarantee(producer, consumer) as DeliveryGuarantee)
  })

  if (producer === 'acks=0')
    test('an acks=0 producer does not retry a record if the request or its response is lost', () =>
      expect(produceRequestCount).toBe(INPUTS))
})
