// Sends requests with extreme values through every broker. What a broker passes on must stay within the limits that its
// peer enforces, which `ClusterProcesses` checks when it ends.

import { expect, test } from 'bun:test'
import { limits } from '../../../src/core/foundation/base/index.ts'
import type { BrokerProcess } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { BOUNDED_OPERATIONS, type BoundedOperation, type Inputs, withField } from './parameter-bounds.ts'

const WAIT = `wait=${limits.FETCH_WAIT_MS_MAX}ms`
const TIMEOUT = `timeout=${limits.PRODUCE_TIMEOUT_MS_MAX}ms`
/** Whether a remaining time is rounded up depends on the fraction of the broker's clock. */
const ROUNDS = 20

const REQUESTS = [
  ['PUT', `topics/t/keys/k?${TIMEOUT}`, 'value'],
  ['POST', `topics/t/records?${TIMEOUT}`, [{ key: 'other', value: 1 }]],
  ['GET', `topics/t/keys/k?${WAIT}`],
  ['GET', `topics/t/records?limit=1&${WAIT}`],
  ['POST', `topics/t/queues/q/receive?limit=1&${WAIT}`],
  ['POST', `groups/g/members/m/poll?limit=1&${WAIT}`],
] as const

test('every broker serves the longest waits and timeouts', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const first = cluster.broker(1)
    await first.setUp('PUT', '/v1/topics/t', { partitions: 1, config: { keyIndex: 'on' } })
    await first.setUp('PUT', '/v1/topics/t/queues/q', {})
    await first.setUp('PUT', '/v1/groups/g/members/m', { topics: ['t'], from: 'earliest' })
    for (let round = 0; round < ROUNDS; round++) {
      for (const id of cluster.up)
        for (const [method, path, body] of REQUESTS) await cluster.broker(id).setUp(method, `/v1/${path}`, body)
    }
    expect(await first.readAll('t')).toHaveLength(ROUNDS * 3 * 2)
  }))

const GRANTS = [{ actions: ['read'], topics: ['t'] }]
const UNSAFE_INTEGER = '9'.repeat(16)
const OFFSETS = [{ topic: 't', partition: 0, nextOffset: 0 }]
const UNKNOWN_ID = 'a'.repeat(600)

const EXTREMES: readonly [status: number, method: string, path: string, body?: object, headers?: object][] = [
  [200, 'GET', 'topics/t/partitions/0/records?until=@0'],
  [412, 'POST', 'topics/t/partitions/0/records', { value: 1 }, { 'if-match': `"${UNSAFE_INTEGER}"` }],
  [404, 'POST', `topics/t/records?transaction=0-${UNSAFE_INTEGER}-${UNSAFE_INTEGER}-${'0'.repeat(16)}`, { value: 1 }],
  [404, 'GET', `transactions/${UNSAFE_INTEGER}-0-0`],
  [
    409,
    'POST',
    'records',
    { records: [{ topic: 't', value: 1 }], offsets: { group: 'g', member: 'm'.repeat(2_000), offsets: OFFSETS } },
  ],
  [
    422,
    'POST',
    'records',
    { records: [{ topic: 't', value: 1 }], offsets: { group: 'g'.repeat(2_000), offsets: OFFSETS } },
  ],
  [200, 'GET', `topics/t/records?until=0.1.${UNSAFE_INTEGER}`],
  [200, 'GET', 'topics/t/records?until=@9999-12-31T23:59:59-05:00'],
  [200, 'GET', 'topics/t/records?from=@9999-12-31T23:59:59-05:00'],
  [200, 'GET', 'topics/t/records?from=@0000-01-01T00:00:00%2B01:00'],
  [201, 'POST', 'keys', { name: '😀'.repeat(256), grants: GRANTS }],
  [404, 'PATCH', `keys/${UNKNOWN_ID}`, { name: 'x' }],
  [404, 'DELETE', `keys/${UNKNOWN_ID}`],
  [404, 'POST', `keys/${UNKNOWN_ID}/rotate`, {}],
  [422, 'PUT', `topics/${UNKNOWN_ID}`, {}],
  [422, 'POST', `topics/${UNKNOWN_ID}/partitions/0/retire`, {}],
  [404, 'POST', 'topics/t/partitions/65536/leader', { broker: 1 }],
  [404, 'PUT', 'topics/t/partitions/65536/replicas', { replicas: [1] }],
  [404, 'POST', 'brokers/2000000/drain', {}],
  [404, 'DELETE', 'brokers/2000000'],
]

const ATTEMPTS_MAX = 20

/** Retries while a leader or a coordinator is loading or slow. */
async function statusOf(url: string, request: RequestInit): Promise<number> {
  for (let attempt = 1; ; attempt++) {
    const { status } = await fetch(url, request)
    if (status <= 500 || attempt === ATTEMPTS_MAX) return status
    await Bun.sleep(100 * attempt)
  }
}

test('every broker gives the same answer to extreme times, names and ids', () =>
  ClusterProcesses.run(3, async (cluster) => {
    await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: 3 })
    await cluster.broker(1).produce('t', [{ value: 1 }], { partition: 0 })
    await cluster.broker(1).setUp('PUT', '/v1/groups/g/offsets', { offsets: OFFSETS })
    await cluster.broker(1).setUp('POST', '/v1/transactions', {})
    for (const [status, method, path, body, headers] of EXTREMES) {
      for (const id of cluster.up) {
        const request = {
          method,
          headers: { 'content-type': 'application/json', ...headers },
          body: JSON.stringify(body),
        }
        const actual = await statusOf(`${cluster.broker(id).url}/v1/${path}`, request)
        expect([id, method, path, actual]).toEqual([id, method, path, status])
      }
    }
  }))

/** The topics and the group of the API's examples. Each operation gets its own instead. */
const EXAMPLE_NAMES = /"(orders|order-status|invoices|emails|reports|billing|billing\.retry|shipping)"/g
/** These maximums would create 1,024 partitions. */
const COSTLY_MAXIMUMS = new Set(['createTopic body.partitions', 'resizeTopic body.count', 'addPartitions body.count'])
/** The operations whose example needs more than `prepare` creates. Their bounds are sent all the same. */
const UNPREPARED = new Set(['putPlan', 'rotatePushSecret', 'resendRecord', 'readBackupBatches', 'produceBatches'])
const POSITION = { partition: 0, offset: 0 }
/** The inputs without which a field is rejected. The patterns match `<operation> <field>`. */
const COMPANIONS: readonly [pattern: RegExp, field: string, value: unknown][] = [
  [/^cancelJob body.(partition|offset)/, 'body', POSITION],
  [/^cancelJob body.before/, 'body.before.0', POSITION],
  [/^(retryNow|redrive) body.records/, 'body', { records: [POSITION] }],
  [/^listAttempts query.offset/, 'query.partition', 0],
  [/^heartbeat body.owned/, 'body.owned.0.topic', 'heartbeat'],
  [/^putSchedule body.every/, 'body.cron', undefined],
  [/^putSchedule body.every/, 'body.timeZone', undefined],
  [/^produce\w* body\.0/, 'body', [{ value: 1 }]],
  [/^produce\w* body\.\w+$/, 'body', { value: 1 }],
  [/ header.Producer-/, 'header', { 'Producer-Id': 1, 'Producer-Epoch': 0, 'Producer-Seq': 0 }],
  [
    /^produceTopics body.offsets/,
    'body.offsets',
    { group: 'g', offsets: [{ topic: 'produceTopics', partition: 0, nextOffset: 1 }] },
  ],
]
const CONCURRENT_OPERATIONS = 4
/** A long poll that takes longer stays open while the test continues. */
const LONG_POLL_MS = 100

/** Creates the resources that an operation's example refers to, and returns the example's inputs for them. */
async function prepare(broker: BrokerProcess, { id, route, example }: BoundedOperation): Promise<Inputs> {
  const text = JSON.stringify(example).replaceAll(EXAMPLE_NAMES, `"${id}"`)
  const changes: Record<string, unknown> = { 'path.partition': 0, 'path.queue': 'q' }
  if (id === 'search') changes['query.key'] = 'order-1001'
  const topic = `/v1/topics/${id}`
  if (text.includes(`"${id}"`) && id !== 'createTopic') {
    const partitions = id === 'retirePartition' ? 2 : 1
    await broker.setUp('PUT', topic, { partitions, config: route.includes('/keys') ? { keyIndex: 'on' } : {} })
    await broker.produce(
      id,
      Array.from({ length: 50 }, (_, value) => ({ key: 'order-1001', value })),
    )
  }
  if (route.includes('{queue}')) await broker.setUp('PUT', `${topic}/queues/q`, { from: 'earliest' })
  if (route.includes('{webhook}')) await broker.setUp('PUT', `${topic}/webhooks/bounces`, {})
  if (text.includes('"receipts"')) {
    const { records } = await broker.setUp<{ records: { receipt: string }[] }>(
      'POST',
      `${topic}/queues/q/receive?limit=1&lease=1h&${WAIT}`,
    )
    changes['body.receipts.0'] = records[0].receipt
  }
  if (text.includes('"worker-1"'))
    await broker.setUp('PUT', `/v1/groups/${id}/members/worker-1`, {
      topics: id === 'retryRecords' ? [id, `${id}.retry`] : [id],
      from: 'earliest',
      sessionMs: limits.GROUP_SESSION_MS_MAX,
    })
  else if (route.includes('{group}'))
    await broker.setUp('PUT', `/v1/groups/${id}/offsets`, { offsets: [{ topic: id, partition: 0, nextOffset: 1 }] })
  if (route.includes('{transaction}'))
    changes['path.transaction'] = (
      await broker.setUp<{ transaction: string }>('POST', '/v1/transactions', {})
    ).transaction
  if (route.includes('{key}'))
    changes['path.key'] = (await broker.setUp<{ id: string }>('POST', '/v1/keys', { name: id, grants: GRANTS })).id
  return Object.entries(changes).reduce((inputs, change) => withField(inputs, ...change), JSON.parse(text) as Inputs)
}

async function send(
  broker: BrokerProcess,
  { method, route }: BoundedOperation,
  inputs: Inputs,
): Promise<{ status: number; text: string }> {
  const path = route.replaceAll(/\{(\w+)\}/g, (_, name: string) => String(inputs.path![name]))
  const query = Object.entries(inputs.query ?? {}).map((entry) => entry.join('='))
  const headers = { ...(inputs.body !== undefined && { 'content-type': 'application/json' }), ...inputs.header }
  const request = { method, headers, body: JSON.stringify(inputs.body) }
  const response = await fetch(`${broker.url}${path}?${query.join('&')}`, request)
  if (!response.ok || !route.endsWith('/stream')) return { status: response.status, text: await response.text() }
  await response.body!.cancel()
  return { status: response.status, text: '' }
}

/** Sends each bound of an operation through every broker, and adds unexpected responses to `failures`. */
async function sendBounds(cluster: ClusterProcesses, operation: BoundedOperation, failures: string[]): Promise<void> {
  const { id, method, tags, bounds } = operation
  // Their examples and minimums name real brokers, which they would drain or remove.
  const changesCluster = tags.includes('operations') && method !== 'GET'
  const example = await prepare(cluster.broker(1), operation)
  if (!changesCluster && !UNPREPARED.has(id)) {
    // If the example is rejected, its variants probably never reach another broker. A busy broker may return 5xx.
    const { status, text } = await send(cluster.broker(1), operation, example)
    if (status >= 400 && status <= 500) failures.push(`the example of ${id} is not prepared: ${text}`)
  }
  // Maximums go first, because a timeout of zero leaves unfinished work behind.
  for (const { field, value, isMaximum } of bounds.toSorted((a, b) => Number(b.isMaximum) - Number(a.isMaximum))) {
    if (isMaximum ? COSTLY_MAXIMUMS.has(`${id} ${field}`) : changesCluster) continue
    const companions = COMPANIONS.filter(([pattern]) => pattern.test(`${id} ${field}`))
    const inputs = companions.reduce((all, [, ...change]) => withField(all, ...change), example)
    const sent = Promise.all(
      cluster.up.map(async (nodeId) => {
        const { status, text } = await send(cluster.broker(nodeId), operation, withField(inputs, field, value))
        if (status === 500) failures.push(`${id} with ${field}=${value} on broker ${nodeId}: ${text}`)
      }),
    )
    await (field === 'query.wait' ? Promise.race([sent, Bun.sleep(LONG_POLL_MS)]) : sent)
  }
}

test('every broker passes on the minimum and maximum of each number and duration in the API', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const failures: string[] = []
    const operations = BOUNDED_OPERATIONS.values()
    await Promise.all(
      Array.from({ length: CONCURRENT_OPERATIONS }, async () => {
        for (const operation of operations) await sendBounds(cluster, operation, failures)
      }),
    )
    expect(failures).toEqual([])
  }))

test('the bounds include the longest timeout of an atomic produce request', () => {
  const { bounds } = BOUNDED_OPERATIONS.find(({ id }) => id === 'produceTopics')!
  expect(bounds).toContainEqual({ field: 'query.timeout', value: `${limits.TRANSACTION_MS_MAX}ms`, isMaximum: true })
})

test('queues look up delayed jobs whose tags exceed the header of a peer message', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const broker = cluster.broker(1)
    await broker.setUp('PUT', '/v1/topics/t', { partitions: 1 })
    // JSON needs six bytes for a control character.
    const tags = Array.from({ length: limits.BATCH_TAGS_MAX }, (_, i) => String(i).padEnd(limits.TAG_BYTES_MAX, '\x01'))
    const job = { value: 1, tags, delayMs: 3_600_000, headers: { 'job-id': 'x' } }
    for (let i = 0; i < 10; i++) await broker.produce('t', [job, job, job])
    // Only the queues whose coordinator is not that of the delayed jobs ask another broker.
    for (const queue of 'abcdef') {
      await broker.setUp('PUT', `/v1/topics/t/queues/${queue}`, {})
      expect(await statusOf(`${broker.url}/v1/topics/t/queues/${queue}/job?id=x`, {})).toBe(200)
    }
  }))
