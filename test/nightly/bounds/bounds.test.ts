// Sends the bounds of every parameter through every broker. `ClusterProcesses` fails if a peer refuses what one passes on.

import { expect, test } from 'bun:test'
import { limits } from '../../../src/core/foundation/base/index.ts'
import type { BrokerProcess } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { BOUNDED_OPERATIONS, type BoundedOperation, type Inputs, withBound, withField } from './parameter-bounds.ts'

const WAIT = `wait=${limits.FETCH_WAIT_MS_MAX}ms`
const GRANTS = [{ actions: ['read'], topics: ['t'] }]
/** The topics and the group of the API's examples. Each operation gets its own instead. */
const EXAMPLE_NAMES = /"(orders|order-status|invoices|emails|reports|billing|billing\.retry|shipping)"/g
/** These maximums would create 1,024 partitions. */
const COSTLY_MAXIMUMS = new Set(['createTopic body.partitions', 'resizeTopic body.count', 'addPartitions body.count'])
/** The operations whose example needs more than `prepare` creates. Their bounds are sent all the same. */
const UNPREPARED = new Set([
  'putPlan',
  'rotatePushSecret',
  'resendRecord',
  'readBackupBatches',
  'produceBatches',
  'testPush',
  'putAccess',
  'deliverWebhook',
])
const POSITION = { partition: 0, offset: 0 }
/** The inputs without which a field is rejected. The patterns match `<operation> <field>`. */
const COMPANIONS: readonly [pattern: RegExp, field: string, value: unknown][] = [
  [/^cancelJob body.(partition|offset)/, 'body', POSITION],
  [/^cancelJob body.before/, 'body.before.0', POSITION],
  [/^(retryNow|redrive) body.records/, 'body', { records: [POSITION] }],
  [/^findJob query.record/, 'query', {}],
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
  if (id === 'findJob') changes['query.id'] = 'job'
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
  if (route.startsWith('/v1/queues/{queue}')) {
    changes['path.queue'] = id
    await broker.setUp('PUT', `/v1/queues/${id}`, { from: 'earliest' })
  } else if (route.includes('{queue}')) await broker.setUp('PUT', `${topic}/queues/q`, { from: 'earliest' })
  if (id === 'getJobResult') {
    await broker.setUp('POST', `/v1/queues/${id}/jobs?id=${example.query!.id}`, {})
    await broker.setUp('POST', `/v1/queues/${id}/cancel`, { id: example.query!.id })
  }
  if (route.includes('{webhook}')) await broker.setUp('PUT', `${topic}/webhooks/bounces`, {})
  if (route.includes('{scheduled}'))
    await broker.setUp('POST', `${topic}/records?delay=1d&scheduleId=${example.path!.scheduled}`, { value: 1 })
  if (route.includes('{schedule}')) {
    changes['path.schedule'] = id
    await broker.setUp('PUT', `/v1/schedules/${id}`, { every: '1h', topic: id, record: { value: 1 } })
  }
  if (text.includes('"receipt')) {
    const { records } = await broker.setUp<{ records: { receipt: string }[] }>(
      'POST',
      `${topic}/queues/q/receive?limit=1&lease=1h&${WAIT}`,
    )
    changes[route.includes('{receipt}') ? 'path.receipt' : 'body.receipts.0'] = records[0].receipt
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

function resultOf({ status, text }: { status: number; text: string }): string {
  return status < 400 ? `${status}` : `${status} ${/"code":"([\w-]+)"/.exec(text)?.[1]}`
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
  for (const bound of bounds.toSorted((a, b) => Number(b.isMaximum) - Number(a.isMaximum))) {
    const { field, value, isMaximum, length } = bound
    if (typeof value === 'number' && isMaximum && COSTLY_MAXIMUMS.has(`${id} ${field}`)) continue
    if (changesCluster && !isMaximum) continue
    const companions = COMPANIONS.filter(([pattern]) => pattern.test(`${id} ${field}`))
    const inputs = companions.reduce((all, [, ...change]) => withField(all, ...change), example)
    const sendTo = (nodeId: number) => send(cluster.broker(nodeId), operation, withBound(inputs, bound))
    const check = async (): Promise<void> => {
      let responses = await Promise.all(cluster.up.map(sendTo))
      // With a timeout of zero, only a local leader can succeed.
      const differ = (): boolean => isMaximum && new Set(responses.map(resultOf)).size > 1
      const hasCrashed = (): boolean => responses.some(({ status }) => status === 500)
      // One of the concurrent requests may have created or deleted something. Repeats all find the same state.
      if (differ() && !hasCrashed()) responses = await Array.fromAsync(cluster.up, sendTo)
      if (!differ() && !hasCrashed()) return
      const input = `${field.slice(0, 50)}=${length === undefined ? JSON.stringify(value).slice(0, 30) : `${length} items`}`
      failures.push(
        `${id} with ${input}: ${responses.map(({ status, text }) => `${status} ${text.slice(0, 250)}`).join(' | ')}`,
      )
    }
    const sent = check()
    await (field === 'query.wait' ? Promise.race([sent, Bun.sleep(LONG_POLL_MS)]) : sent)
  }
}

test('each extreme input of the API gets the same result through every broker', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const failures: string[] = []
    const operations = BOUNDED_OPERATIONS.values()
    await Promise.all(
      Array.from({ length: CONCURRENT_OPERATIONS }, async () => {
        for (const operation of operations) await sendBounds(cluster, operation, failures)
      }),
    )
    // An invalid message fails the cluster, whose error would hide the requests that have caused it.
    for (const failure of failures) console.error(failure)
    expect(failures).toEqual([])
  }))

test('the bounds include the longest timeout of an atomic produce request', () => {
  const { bounds } = BOUNDED_OPERATIONS.find(({ id }) => id === 'produceTopics')!
  expect(bounds).toContainEqual({ field: 'query.timeout', value: `${limits.TRANSACTION_MS_MAX}ms`, isMaximum: true })
})
