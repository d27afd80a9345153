// The lifecycles of the things that clients create. Each one creates something under a new name and uses it, and then
// deletes or abandons it.

import { pollUntilTrue } from '../../support/broker-process.ts'
import { startRetries } from '../../support/retry-deadline.ts'

type Body = ReturnType<typeof JSON.parse>

export interface LifecycleSite {
  /** The URL of a broker. */
  readonly url: string
  /** The URL of an endpoint that accepts push deliveries. */
  readonly pushUrl: string
  /** Sends a request as the administrator, and returns the body. Throws unless the status is 2xx or `expected`. */
  readonly call: (method: string, path: string, body?: object, headers?: object, expected?: number) => Promise<Body>
}

/** This topic exists for the whole test. */
const LASTING = '/v1/topics/lasting'
/** The lifecycles write to this topic but do not read it. */
const SINK = '/v1/topics/sink'
const FAIR_QUEUE = '/v1/topics/jobs/queues/fair'
const RECORD = { key: 'k', value: 1 }

export async function createLastingObjects(site: LifecycleSite) {
  const { call } = site
  await call('PUT', LASTING, { partitions: 3 })
  await call('PUT', SINK, { partitions: 1 })
  // Each coordinator of schedules keeps state for the topic from its first record on. Reach them all.
  for (let i = 0; i < 100; i++) await LIFECYCLES['a schedule'](site, `first${i}`)
  await call('PUT', `${LASTING}/queues/lasting`, { from: 'latest' })
  await call('PUT', FAIR_QUEUE, { fair: true, ratePerKeyPerS: 100, backoffMs: [3_600_000], results: 'results' })
}

/** Writes the records that the lifecycles read. Call it again after they have expired. */
export async function fillLastingTopic({ call }: LifecycleSite) {
  await call('POST', `${LASTING}/records`, { records: [RECORD, RECORD, RECORD] })
}

async function useQueue({ call }: LifecycleSite, queue: string, name: string) {
  await call('PUT', queue, { from: 'earliest', order: 'key', ratePerS: 100, backoffMs: [0], deadLetter: 'sink' })
  for (const [action, fields] of [
    ['nack'],
    ['nack', { dead: true, reason: name }],
    ['extend', { leaseMs: 60_000 }],
  ] as const) {
    const { records } = await call('POST', `${queue}/receive?limit=1&wait=20s`, undefined, { 'naru-receiver': name })
    await call('POST', `${queue}/${action}`, { receipts: [records[0].receipt], ...fields })
  }
  for (const view of ['', '/stats', '/attempts', '/jobs']) await call('GET', queue + view)
}

async function usePushQueue({ call, pushUrl }: LifecycleSite, queue: string, name: string) {
  await call('PUT', queue, { from: 'earliest', push: { url: `${pushUrl}${name}` } })
  const isAttempted = async () => (await call('GET', `${queue}/attempts`)).attempts.length > 0
  await pollUntilTrue(Date.now() + 60_000, isAttempted)
}

async function useGroup({ call }: LifecycleSite, group: string, member: string, topic: string) {
  const path = `/v1/groups/${group}/members/${member}`
  await call('PUT', path, { topics: [topic], from: 'earliest' })
  await call('POST', `${path}/poll?wait=10ms`)
  await call('GET', `/v1/groups/${group}`)
  return path
}

async function useWebhook({ call }: LifecycleSite, path: string) {
  const { url } = await call('PUT', path, { ratePerS: 100, keyPointer: '/id' })
  await call('POST', url, { id: path })
  await call('POST', (await call('POST', `${path}/rotate`, {})).url, { id: path })
}

async function useSchedule({ call }: LifecycleSite, name: string, topic: string) {
  await call('PUT', `/v1/schedules/${name}`, { cron: '0 0 1 1 *', topic, record: { value: 1 } })
  await call('POST', `/v1/schedules/${name}/run`)
}

async function useTransaction({ call }: LifecycleSite, fields: object) {
  const { transaction } = await call('POST', '/v1/transactions', fields)
  await call('POST', `${SINK}/records?transaction=${transaction}`, RECORD)
  return `/v1/transactions/${transaction}`
}

/** Sends the operations on a new WebSocket, and resolves to it when each has succeeded. Reconnects if it closes. */
async function useSocket({ url }: LifecycleSite, ops: object[]) {
  const backOff = startRetries('using a WebSocket')
  for (; ; await backOff(50)) {
    const socket = new WebSocket(`${url.replace('http', 'ws')}/v1/ws`, 'naru.v1.json')
    const closed = new Promise<null>((resolve) => (socket.onclose = () => resolve(null)))
    if ((await Promise.race([sendOperations(socket, ops), closed])) !== null) return socket
  }
}

async function sendOperations(socket: WebSocket, ops: object[]) {
  await new Promise((resolve) => (socket.onmessage = resolve))
  for (const [i, op] of ops.entries()) {
    for (let reply; reply?.op === undefined || reply.op === 'error';) {
      if (reply?.problem.retryable === false) throw new Error(JSON.stringify(reply))
      socket.send(JSON.stringify({ id: `${i}`, ...op }))
      reply = await new Promise((resolve) => {
        socket.onmessage = ({ data }) => JSON.parse(data).id === `${i}` && resolve(JSON.parse(data))
      })
    }
  }
}

export const LIFECYCLES: Record<string, (site: LifecycleSite, name: string) => Promise<unknown>> = {
  async 'a topic that is deleted with everything that uses it'(site, name) {
    const { call } = site
    const path = `/v1/topics/${name}`
    await call('PUT', path, { partitions: 1, config: { keyIndex: 'on' } })
    await call('POST', `${path}/records`, { records: [RECORD, RECORD] }, { 'idempotency-key': name })
    await call('POST', `${path}/records?delay=1d`, RECORD)
    await call('POST', `${path}/records?delay=1d&debounce=${name}`, RECORD)
    for (const view of ['', '/records', '/keys/k', '/keys', '/scheduled']) await call('GET', path + view)
    await useQueue(site, `${path}/queues/pulled`, name)
    await usePushQueue(site, `${path}/queues/pushed`, name)
    await useWebhook(site, `${path}/webhooks/in`)
    await call('DELETE', await useGroup(site, name, 'm', name))
    const socket = await useSocket(site, [{ op: 'subscribe', topics: [name] }])
    await call('GET', `/v1/stats?topic=${name}`)
    await call('DELETE', path)
    socket.close()
  },
  async 'an archived topic whose partitions change'({ call }, name) {
    const path = `/v1/topics/${name}`
    await call('PUT', path, { partitions: 1, config: { archive: 'copy' } })
    await call('POST', `${path}/records`, RECORD)
    await call('POST', `${path}/partitions`, { count: 2 })
    await call('POST', `${path}/partitions/1/retire`, { afterMs: 0 })
    await call('DELETE', path)
  },
  async 'a resized topic'(site, name) {
    const { call } = site
    const path = `/v1/topics/${name}`
    await call('PUT', path, { partitions: 1 })
    await call('POST', `${path}/records`, { records: [RECORD, { ...RECORD, idempotencyKey: name }] })
    await useQueue(site, `${path}/queues/q`, name)
    await call('POST', `${path}/resize`, { count: 2 })
    await call('POST', `${path}/records`, RECORD)
    await call('DELETE', await useGroup(site, name, 'm', name))
    await call('DELETE', path)
  },
  async 'a key of a fair queue, whose job is retried, redriven and completed'({ call }, name) {
    const settle = async (action: string, fields = {}) => {
      const { records } = await call('POST', `${FAIR_QUEUE}/receive?limit=1&wait=20s`)
      await call('POST', `${FAIR_QUEUE}/${action}`, { receipts: [records[0].receipt], ...fields })
    }
    await call('POST', '/v1/topics/jobs/records', { key: name, value: 1, idempotencyKey: name })
    await settle('nack', { reason: name })
    await call('POST', `${FAIR_QUEUE}/retry`, { reason: name })
    await settle('nack', { dead: true, reason: name })
    await pollUntilTrue(Date.now() + 60_000, async () => (await call('POST', `${FAIR_QUEUE}/redrive`, {})).count > 0)
    await settle('ack')
  },
  async 'a tagged queue'({ call }, name) {
    await call('PUT', `${LASTING}/queues/${name}`, { from: 'latest', tags: [name], deadLetter: null })
    await call('POST', `${LASTING}/queues/${name}/receive?wait=10ms`)
    await call('DELETE', `${LASTING}/queues/${name}`)
  },
  async 'a queue'(site, name) {
    await useQueue(site, `${LASTING}/queues/${name}`, name)
    await site.call('DELETE', `${LASTING}/queues/${name}`)
  },
  async 'a push queue'(site, name) {
    await usePushQueue(site, `${LASTING}/queues/${name}`, name)
    await site.call('DELETE', `${LASTING}/queues/${name}`)
  },
  'a receiver': ({ call }, name) =>
    call('POST', `${LASTING}/queues/lasting/receive?wait=10ms`, undefined, { 'naru-receiver': name }),
  async 'an SQS queue'({ call }, QueueName) {
    const sqs = (action, fields) =>
      call('POST', '/', fields, { 'content-type': 'application/x-amz-json-1.0', 'x-amz-target': `AmazonSQS.${action}` })
    const { QueueUrl } = await sqs('CreateQueue', { QueueName })
    await sqs('SendMessage', { QueueUrl, MessageBody: 'a' })
    await sqs('ReceiveMessage', { QueueUrl, WaitTimeSeconds: 20 })
    await sqs('DeleteQueue', { QueueUrl })
  },
  async 'a group'(site, name) {
    await site.call('DELETE', await useGroup(site, name, 'm', 'lasting'))
    await site.call('PUT', `/v1/groups/${name}/offsets`, {
      offsets: [{ topic: 'lasting', partition: 0, nextOffset: 0 }],
    })
    await site.call('DELETE', `/v1/groups/${name}`)
  },
  'an abandoned group': (site, name) => useGroup(site, name, 'm', 'lasting'),
  'a group member': async (site, name) => site.call('DELETE', await useGroup(site, 'lasting', name, 'lasting')),
  async 'a webhook'(site, name) {
    await useWebhook(site, `${SINK}/webhooks/${name}`)
    await site.call('DELETE', `${SINK}/webhooks/${name}`)
  },
  async 'a schedule'(site, name) {
    await useSchedule(site, name, 'sink')
    await site.call('DELETE', `/v1/schedules/${name}`)
  },
  async 'delayed records'({ call }, name) {
    await call('POST', `${SINK}/records?delay=10ms&debounce=${name}`, RECORD)
    await call('POST', `${SINK}/records?delay=1d&scheduleId=${name}`, RECORD)
    await call('DELETE', `${SINK}/scheduled/${name}`)
  },
  async transactions(site, name) {
    await site.call('POST', `${await useTransaction(site, { name })}/commit`)
    await site.call('POST', `${await useTransaction(site, {})}/abort`)
    await useTransaction(site, {})
    await site.call('POST', '/v1/records', { records: [{ topic: 'sink', ...RECORD }] }, { 'idempotency-key': name })
  },
  async 'an API key'({ call }, name) {
    const grants = [{ actions: ['read', 'write'], topics: ['*'] }]
    const { id, key } = await call('POST', '/v1/keys', { name, grants, quota: { requestsPerS: 1_000 } })
    const headers = { authorization: `Bearer ${key}` }
    await call('POST', `${SINK}/records`, RECORD, headers)
    await call('GET', '/v1/keys', undefined, headers, 403)
    const { ticket } = await call(
      'POST',
      '/v1/tickets',
      { topics: ['lasting'], unfiltered: true, subject: name },
      headers,
    )
    await call('GET', `${LASTING}/records`, undefined, { authorization: `Bearer ${ticket}` })
    await call('DELETE', `/v1/keys/${id}`)
  },
  async 'a WebSocket that closes without unsubscribing'(site, name) {
    const socket = await useSocket(site, [
      { op: 'subscribe', topics: ['lasting'], from: 'earliest', tags: [name] },
      { op: 'subscribe', topics: ['lasting'], group: name, member: name },
      { op: 'subscribe', topics: ['results'], from: 'state', tags: [name] },
      { op: 'receive', topic: 'lasting', queue: 'lasting', receiver: name },
      { op: 'produce', topic: 'sink', records: [RECORD] },
    ])
    socket.terminate()
  },
  async 'requests that the client abandons'({ url }, name) {
    for (const path of [`records/stream?tag=${name}`, 'records?from=latest&wait=30s', `records?tag=${name}&wait=30s`]) {
      const response = fetch(`${url}${LASTING}/${path}`, { signal: AbortSignal.timeout(200) })
      await response.then(({ body }) => body.pipeTo(new WritableStream())).catch(() => {})
    }
  },
  async 'requests for things that do not exist'({ call }, name) {
    for (const path of ['/v1/topics', '/v1/groups', '/v1/schedules', `${LASTING}/queues`, ''])
      await call('GET', `${path}/${name}`, undefined, { 'user-agent': name }, 404)
  },
}
