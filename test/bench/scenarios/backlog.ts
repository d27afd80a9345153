// The scenarios in which one client reads 16 partitions on three brokers, from far behind or as the records arrive.

import { readFileSync } from 'node:fs'
import { JSON_CONTENT_TYPE } from '../payloads.ts'
import { startBalancer } from '../runner/balancer.ts'
import type { Timing } from '../runner/load.ts'
import { waitFor } from '../runner/processes.ts'
import { median, rateAndCpuMetrics } from '../runner/results.ts'
import type { ComparisonRun, Contender } from '../runner/run.ts'
import { HOST, type System } from '../runner/systems.ts'
import { measureLoad, repeatFor } from '../runner/timed-load.ts'
import { BenchTopic, type TopicOptions } from '../runner/topic.ts'
import { deployListeners } from './kafka-listener.ts'
import { rateAndCpu } from './throughput.ts'

const SECTION = 'Backlog on three brokers'
const PARTITIONS = 16
const BACKLOG = { records: 320_000, recordBytes: 200, batchBytes: 128 << 10, seconds: 60, warmupSeconds: 0 }
const PAGE_RECORDS = 1_000
const LARGE_PAGE_QUERY = 'limit=20000&maxBytes=8MiB'

/** Requests the records after a cursor, which is empty at first. */
type Reader = (cursor: string) => Promise<Response>
type OpenReader = (topic: BenchTopic) => Reader | Promise<Reader>

let groupCount = 0

function openPages({ deployment, name }: BenchTopic): Reader {
  const url = `${deployment.url}/v1/topics/${name}/records?limit=${PAGE_RECORDS}`
  return (cursor) => fetch(cursor === '' ? url : `${url}&cursor=${cursor}`)
}

/** Joins a new group, and polls its coordinator, or else the balancer at `origin`. */
async function openPolls(
  { deployment: { nodes }, name }: BenchTopic,
  query = `limit=${PAGE_RECORDS}`,
  origin?: string,
): Promise<Reader> {
  const path = `/v1/groups/backlog-${groupCount++}/members/m`
  const join = { method: 'PUT', headers: JSON_CONTENT_TYPE, body: JSON.stringify({ topics: [name] }) }
  const member = await waitFor('the coordinator of a group', async () => {
    for (const { port } of nodes) {
      const { ok, headers, url } = await fetch(`http://${HOST}:${port}${path}`, join)
      // A broker names the coordinator only if that is another broker.
      if (ok && !headers.has('naru-leader')) return url
    }
    return null
  })
  const url = origin === undefined ? member : origin + path
  return (cursor) => fetch(`${url}/poll?${query}&wait=10s&commit=${cursor}`, { method: 'POST' })
}

async function readPage(read: Reader, after: string): Promise<{ count: number; cursor: string; bytes: number }> {
  const response = await read(after)
  const text = await response.text()
  if (!response.ok) throw new Error(text)
  const { records, cursor } = JSON.parse(text) as { records: unknown[]; cursor: string }
  return { count: records.length, cursor, bytes: text.length }
}

function readLoopbackBytes(): number {
  return Number(/\blo:\s*(\d+)/.exec(readFileSync('/proc/net/dev', 'utf8'))![1])
}

/**
 * Drains the whole topic, again and again. Returns the rate, the CPU time, and the bytes between brokers for each byte
 * delivered. Those are an upper bound, because they include all loopback traffic except the bodies of the responses.
 */
async function measureDrains(topic: BenchTopic, open: OpenReader, { seconds }: Timing): Promise<number[]> {
  const bytesBefore = readLoopbackBytes()
  let deliveredBytes = 0
  const drains = repeatFor(1, async () => {
    const read = await open(topic)
    for (let left = BACKLOG.records, cursor = ''; left > 0;) {
      const page = await readPage(read, cursor)
      left -= page.count
      deliveredBytes += page.bytes
      cursor = page.cursor
    }
  })
  const costs = await measureLoad(topic.deployment, async () => BACKLOG.records * (await drains(seconds)), seconds)
  return [...costs, (readLoopbackBytes() - bytesBefore) / deliveredBytes - 1]
}

async function createContender(
  run: ComparisonRun,
  system: System,
  options: Partial<TopicOptions> = {},
): Promise<Pick<BenchTopic, 'name' | 'deployment'> & { topic: BenchTopic }> {
  const deployment = await run.deploy(system, 3, 'synced')
  const settings = { durability: 'synced', partitions: PARTITIONS, ...options } as const
  return { name: system.name, deployment, topic: await BenchTopic.create(run.options, deployment, settings) }
}

export async function compareBacklogReads(run: ComparisonRun): Promise<void> {
  for (const keep of ['recent', 'both'] as const) {
    const contenders = await Array.fromAsync(run.select('beside'), (naru) => createContender(run, naru, { keep }))
    for (const { topic } of contenders) await topic.run('batches', BACKLOG)
    for (const [way, open] of Object.entries({ polls: openPolls, pages: openPages })) {
      const metrics = rateAndCpuMetrics(SECTION, `Drain by ${way}${keep === 'both' ? ', with keep' : ''}`, 'record')
      metrics.push({ ...metrics[1], unit: 'bytes between brokers per byte' })
      await run.interleaveRates(metrics, contenders, ({ topic }, timing) => measureDrains(topic, open, timing))
    }
  }
}

/** Measures the time from the start of a post until a waiting poll has returned its record. */
export async function compareCaughtUpPolls(run: ComparisonRun): Promise<void> {
  const contenders = await Array.fromAsync(run.select('beside'), async (naru) => {
    const contender = await createContender(run, naru, { durability: 'unsynced' })
    return { ...contender, read: await openPolls(contender.topic), cursor: '' }
  })
  const metrics = rateAndCpuMetrics(SECTION, 'Polls without a backlog', 'record')
  metrics.push({ ...metrics[1], unit: 'ms of median latency' })
  await run.interleaveRates(metrics, contenders, async (contender, { seconds }) => {
    const { deployment, topic, read } = contender
    const latenciesMs: number[] = []
    const load = repeatFor(1, async () => {
      const polling = readPage(read, contender.cursor)
      await Bun.sleep(5)
      const startMs = performance.now()
      const url = `${deployment.url}/v1/topics/${topic.name}/partitions/${latenciesMs.length % PARTITIONS}/records`
      const posting = fetch(url, { method: 'POST', headers: JSON_CONTENT_TYPE, body: '{"value":1}' })
      contender.cursor = (await polling).cursor
      latenciesMs.push(performance.now() - startMs)
      if (!(await posting).ok) throw new Error('A post has failed')
    })
    return [...(await measureLoad(deployment, load, seconds)), median(latenciesMs)]
  })
}

const KAFKA_CLIENT = 'Kafka client'
const COMMITTING_CLIENT = 'Kafka client that commits each page'
/** The rows of a group's backlog, and the client whose rounds each one shows for Kafka. */
const GROUP_ROWS = {
  [KAFKA_CLIENT]: KAFKA_CLIENT,
  'HTTP polls': KAFKA_CLIENT,
  [COMMITTING_CLIENT]: COMMITTING_CLIENT,
  'HTTP polls through a balancer': COMMITTING_CLIENT,
  'HTTP polls of 20,000 records': KAFKA_CLIENT,
} as const

interface GroupContender extends Contender {
  readonly client: keyof typeof GROUP_ROWS
  readonly system: System
  readonly measure: (timing: Timing) => Promise<number[]>
}

/** Compares groups that use a Kafka client, and groups that poll over HTTP, with Kafka. */
export async function compareGroupBacklog(run: ComparisonRun): Promise<void> {
  await using balancers = new AsyncDisposableStack()
  const versions = run.select('beside')
  const kafka = run.select('kafka').slice(1)
  const contenders: GroupContender[] = []
  for (const system of [...(await deployListeners(run, versions)), ...versions, ...kafka]) {
    const { deployment, topic } = await createContender(run, system)
    await topic.run('batches', BACKLOG)
    const add = (client: GroupContender['client'], measure: GroupContender['measure']): number =>
      contenders.push({ name: `${system.name}, ${client}`, client, system, deployment, measure })
    if (system.protocol === 'kafka') {
      // A new group waits for more members, which would take most of the time of a warm-up.
      add(KAFKA_CLIENT, (timing) =>
        topic.run(timing.warmupSeconds === 0 ? 'readers' : 'groups', { ...BACKLOG, ...timing }).then(rateAndCpu),
      )
      add(COMMITTING_CLIENT, (timing) => topic.run('committed-pages', { ...BACKLOG, ...timing }).then(rateAndCpu))
      continue
    }
    const { nodes } = deployment
    const { url } = balancers.use(
      await startBalancer(
        nodes[0].folder,
        nodes.map(({ port }) => port),
      ),
    )
    add('HTTP polls', (timing) => measureDrains(topic, openPolls, timing))
    add('HTTP polls through a balancer', (timing) =>
      measureDrains(topic, () => openPolls(topic, undefined, url), timing),
    )
    add('HTTP polls of 20,000 records', (timing) =>
      measureDrains(topic, () => openPolls(topic, LARGE_PAGE_QUERY), timing),
    )
  }
  const labelOf = (client: string): string => `Three brokers, a group drains ${PARTITIONS} partitions, ${client}`
  const samples = await run.sampleRates(labelOf(KAFKA_CLIENT), contenders, ({ measure }, timing) => measure(timing))
  for (const [own, ofKafka] of Object.entries(GROUP_ROWS)) {
    const columns = contenders.filter(({ client, system }) => client === (kafka.includes(system) ? ofKafka : own))
    run.addRows(rateAndCpuMetrics(SECTION, labelOf(own), 'record'), samples, columns, ({ system }) => system.name)
  }
}
