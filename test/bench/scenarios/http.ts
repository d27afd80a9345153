// The scenarios that use Naru as most programs do: JSON over plain HTTP, on one broker or through every broker in turn.

import { networkInterfaces } from 'node:os'
import { encodeHttpRequest } from '../load.ts'
import { JSON_CONTENT_TYPE } from '../payloads.ts'
import type { Deployment } from '../runner/deployment.ts'
import { runCommand } from '../runner/processes.ts'
import { rateAndCpuMetrics } from '../runner/results.ts'
import type { ComparisonRun } from '../runner/run.ts'
import { HOST } from '../runner/systems.ts'
import { repeatFor, type TimedLoad, measureLoad, replayRequests } from '../runner/timed-load.ts'
import { BenchTopic, type TopicOptions } from '../runner/topic.ts'

const CONNECTIONS = 24
const PARTITIONS = 16
const KEY_COUNT = 30_000
const BACKLOG_RECORDS = 40_000
const PAGE_COUNT = 20
const ATTEMPTS_MAX = 50
const RETRY_INTERVAL_MS = 100
const KEEP_CACHED_INTERVAL_MS = 250
/** The address that `scripts/bench --targets` adds to the only interface of its network namespace. */
const REMOTE_ADDRESS = '192.0.2.1'

const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i)
const pathOf = ({ name }: BenchTopic): string => `/v1/topics/${name}`

/** Returns a keyed record of about 200 bytes. */
function orderRecord(id: number): { key: string; value: object } {
  const note = 'Leave the parcel with the neighbour if nobody is at home. '.repeat(2)
  return { key: `k${id}`, value: { id, customer: Bun.hash(`${id}`).toString(36), cents: (id * 7_919) % 100_000, note } }
}

let requestCount = 0

/** Sends a request to the next broker, as a round-robin balancer does. Retries while a broker is unavailable. */
async function call<Result>(
  { nodes }: Deployment,
  method: string,
  path: string,
  body?: object,
  headers = {},
): Promise<Result> {
  const init = { method, headers: { ...JSON_CONTENT_TYPE, ...headers }, body: JSON.stringify(body) }
  for (let attempt = 1; ; attempt++) {
    const response = await fetch(`http://${HOST}:${nodes[requestCount++ % nodes.length].port}${path}`, init)
    if (response.ok) return (await response.json()) as Result
    const failure = `${method} ${path}: ${await response.text()}`
    if (response.status !== 503 || attempt === ATTEMPTS_MAX) throw new Error(failure)
    console.error(`Retrying ${failure}`)
    await Bun.sleep(RETRY_INTERVAL_MS)
  }
}

/** Returns a load that repeats `requests`, with its connections divided among the brokers. */
function replay({ deployment: { nodes } }: BenchTopic, requests: Uint8Array[], total = CONNECTIONS): TimedLoad {
  return replayRequests(nodes, requests, total)
}

/** Creates a topic for each Naru executable. */
async function createTopics(
  run: ComparisonRun,
  brokers: number,
  options: Partial<TopicOptions> = {},
): Promise<BenchTopic[]> {
  const topics: BenchTopic[] = []
  for (const system of run.select('beside')) {
    const deployment = await run.deploy(system, brokers, 'synced')
    topics.push(await BenchTopic.create(run.options, deployment, { durability: 'synced', ...options }))
  }
  return topics
}

async function fill(topics: BenchTopic[], count: number, recordsPerRequest: number): Promise<void> {
  for (const topic of topics) {
    let next = 0
    const produce = async (): Promise<void> => {
      while (next < count) {
        const records = range(recordsPerRequest).map(() => orderRecord(next++))
        await call(topic.deployment, 'POST', `${pathOf(topic)}/records`, { records })
      }
    }
    await Promise.all(range(4).map(produce))
  }
}

async function compareLoad(
  run: ComparisonRun,
  label: string,
  topics: BenchTopic[],
  prepare: (topic: BenchTopic) => TimedLoad | Promise<TimedLoad>,
): Promise<void> {
  const contenders: { name: string; deployment: Deployment; load: TimedLoad }[] = []
  for (const topic of topics) {
    const { deployment } = topic
    const load = await prepare(topic)
    contenders.push({ name: deployment.system.name, deployment, load })
  }
  await run.interleaveRates(
    rateAndCpuMetrics('Plain HTTP', label, 'operation'),
    contenders,
    ({ deployment, load }, { seconds }) => measureLoad(deployment, load, seconds),
  )
}

/** Reads the topics regularly. A broker would otherwise drop its cached writes while the other one is measured. */
function keepCached(topics: BenchTopic[]): Disposable {
  return setInterval(() => {
    for (const topic of topics) void call(topic.deployment, 'GET', `${pathOf(topic)}/records?limit=1`)
  }, KEEP_CACHED_INTERVAL_MS)
}

/** Reads single records shortly after they were written, and again when the broker must assume that they need the disk. */
export async function compareSmallReads(run: ComparisonRun): Promise<void> {
  const topics = await createTopics(run, 1, { hasKeys: true, durability: 'unsynced' })
  const readRandomly = (prefix: string) => (topic: BenchTopic) =>
    replay(
      topic,
      range(KEY_COUNT).map((i) => encodeHttpRequest('GET', `${pathOf(topic)}/${prefix}${(i * 18_541) % KEY_COUNT}`)),
    )
  {
    using _ = keepCached(topics)
    await Promise.all(topics.map((topic) => fill([topic], KEY_COUNT, 5)))
    await compareLoad(run, 'Key reads', topics, readRandomly('keys/k'))
  }
  for (const { deployment } of topics) {
    await deployment.stop('SIGTERM')
    await deployment.start()
  }
  await compareLoad(run, 'Fetches of one older record', topics, readRandomly('partitions/0/records?limit=1&from='))
  await compareLoad(run, 'Key reads of older records', topics, readRandomly('keys/k'))
}

export async function comparePolls(run: ComparisonRun): Promise<void> {
  const topics = await createTopics(run, 1)
  await fill(topics, 100, 100)
  await compareLoad(run, 'Group polls of 100 records, one member', topics, async (topic) => {
    const member = `/v1/groups/${topic.name}/members/m`
    await call(topic.deployment, 'PUT', member, { topics: [topic.name] })
    // A poll without a cursor returns the same records again.
    for (let i = 0; i < 2; i++) {
      const { records } = await call<{ records: unknown[] }>(
        topic.deployment,
        'POST',
        `${member}/poll?limit=100&wait=10s`,
      )
      if (records.length !== 100) throw new Error(`A poll returned ${records.length} records instead of 100`)
    }
    return replay(topic, [encodeHttpRequest('POST', `${member}/poll?limit=100`)], 1)
  })
}

/** Makes new connections appear to come from another machine, because responses to local clients are not compressed. */
async function useRemoteAddress(): Promise<AsyncDisposable> {
  const { lo = [], ...others } = networkInterfaces()
  if (Object.keys(others).length > 0 || !lo.some(({ address }) => address === REMOTE_ADDRESS))
    throw new Error('This scenario needs its own network namespace. Run it with scripts/bench --targets')
  const setSource = (address: string): Promise<void> =>
    runCommand(['ip', 'route', 'replace', 'local', HOST, 'dev', 'lo', 'src', address, 'table', 'local'])
  await setSource(REMOTE_ADDRESS)
  return { [Symbol.asyncDispose]: () => setSource(HOST) }
}

export async function compareCompression(run: ComparisonRun): Promise<void> {
  const topics = await createTopics(run, 1)
  await fill(topics, 100, 100)
  await using _ = await useRemoteAddress()
  for (const coding of ['gzip', 'zstd']) {
    await compareLoad(run, `Fetches of 100 records with ${coding}`, topics, async (topic) => {
      const path = `${pathOf(topic)}/records?limit=100`
      const headers = { 'accept-encoding': coding }
      const response = await fetch(topic.deployment.url + path, { headers, decompress: false, keepalive: false })
      if (response.headers.get('content-encoding') !== coding) throw new Error('The response is not compressed')
      return replay(topic, [encodeHttpRequest('GET', path, undefined, headers)])
    })
  }
  const body = Bun.gzipSync(
    range(100)
      .map((id) => `${JSON.stringify(orderRecord(id).value)}\n`)
      .join(''),
  )
  const headers = { 'content-type': 'application/x-ndjson', 'content-encoding': 'gzip' }
  await compareLoad(run, 'Posts of 100 records with gzip', topics, (topic) =>
    replay(topic, [encodeHttpRequest('POST', `${pathOf(topic)}/records`, body, headers)]),
  )
}

export async function compareClusterPages(run: ComparisonRun): Promise<void> {
  const topics = await createTopics(run, 3, { partitions: PARTITIONS })
  await fill(topics, BACKLOG_RECORDS, 250)
  for (const limit of [100, 1_000]) {
    await compareLoad(
      run,
      `Pages of ${limit.toLocaleString('en-US')} records, three brokers`,
      topics,
      async (topic) => {
        const paths = [`${pathOf(topic)}/records?limit=${limit}`]
        while (paths.length < PAGE_COUNT) {
          const { cursor, records } = await call<{ cursor: string; records: unknown[] }>(
            topic.deployment,
            'GET',
            paths.at(-1)!,
          )
          if (records.length !== limit) throw new Error(`A page has ${records.length} records instead of ${limit}`)
          paths.push(`${paths[0]}&cursor=${cursor}`)
        }
        return replay(
          topic,
          paths.map((path) => encodeHttpRequest('GET', path)),
          6,
        )
      },
    )
  }
}

export async function compareKeyedBatches(run: ComparisonRun): Promise<void> {
  let id = 0
  const { value } = orderRecord(0)
  const prefix = `{"value":${JSON.stringify(value)},"idempotencyKey":`
  const body = (): string =>
    `[${range(100)
      .map(() => `${prefix}"${id++}"}`)
      .join()}]`
  for (const [brokers, partitions, where] of [
    [1, 1, 'one partition'],
    [3, PARTITIONS, 'three brokers'],
  ] as const) {
    await compareLoad(
      run,
      `Posts of 100 records with their own keys, ${where}`,
      await createTopics(run, brokers, { partitions }),
      (topic) =>
        replayRequests(
          topic.deployment.nodes,
          [() => encodeHttpRequest('POST', `${pathOf(topic)}/records`, body(), JSON_CONTENT_TYPE)],
          9,
        ),
    )
  }
}

/** Measures single posts and jobs on one broker, and on three brokers behind a balancer. */
export async function compareBalancedCluster(run: ComparisonRun): Promise<void> {
  const post = (topic: BenchTopic, headers = {}): Promise<unknown> =>
    call(topic.deployment, 'POST', `${pathOf(topic)}/records`, orderRecord(requestCount), headers)
  for (const [brokers, where] of [
    [1, 'one broker'],
    [3, 'three brokers'],
  ] as const) {
    const topics = await createTopics(run, brokers, { partitions: PARTITIONS })
    await compareLoad(run, `Keyed posts, ${where}`, topics, (topic) => repeatFor(CONNECTIONS, () => post(topic)))
    await compareLoad(run, `Keyed posts with an idempotency key, ${where}`, topics, (topic) =>
      repeatFor(CONNECTIONS, () => post(topic, { 'idempotency-key': crypto.randomUUID() })),
    )
    const jobTopics = await createTopics(run, brokers, { partitions: PARTITIONS })
    await compareLoad(run, `Single jobs, ${where}`, jobTopics, async (topic) => {
      const queue = `${pathOf(topic)}/queues/jobs`
      await call(topic.deployment, 'PUT', queue, {})
      return repeatFor(CONNECTIONS, async () => {
        await post(topic)
        const { records } = await call<{ records: { receipt: string }[] }>(
          topic.deployment,
          'POST',
          `${queue}/receive?limit=1&wait=10s`,
        )
        await call(topic.deployment, 'POST', `${queue}/ack`, { receipts: [records[0].receipt] })
      })
    })
  }
}
