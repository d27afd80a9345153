// The part of the golden data folders that needs feature level 6: queue controls, a push queue, an inbound webhook,
// `writerHeader`, a scoped ticket and ownership proofs.

import { expect } from 'bun:test'
import { createHmac } from 'node:crypto'
import { Webhook } from 'standardwebhooks'
import type { BrokerProcess } from '../../support/broker-process.ts'
import { PushEndpoint } from '../../support/push-endpoint.ts'
import { expectEventually, readValues } from './reading.ts'

/** Values that the broker chose while the contents were written. */
export interface Level6Manifest {
  pushSecret: string
  webhookPath: string
  writer: { id: string; key: string }
  producer: { producerId: number; producerEpoch: number }
  ticket: string
}

const PUSH_QUEUE = '/v1/topics/events/queues/notify'
const WEBHOOK_SECRET = 'the secret of a golden webhook'
const TICKET_TTL_MS = 3_600_000

export async function writeLevel6Contents(broker: BrokerProcess): Promise<Level6Manifest> {
  for (const topic of ['events', 'inbox', 'chat']) {
    const config = { retentionMs: -1, ...(topic === 'chat' && { writerHeader: 'on' }) }
    await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1, config })
  }

  // The queue is left paused, so that a later broker sends nothing to the stored URL, whose port may have been reused.
  using endpoint = new PushEndpoint()
  const { push } = await broker.call<{ push: { secret: string } }>('PUT', PUSH_QUEUE, {
    from: 'earliest',
    ratePerS: 50,
    inFlightMax: 5,
    push: { url: endpoint.url, concurrency: 3 },
  })
  await broker.call('POST', '/v1/topics/events/records', { value: 'pushed' })
  await expectEventually(() => broker.call('GET', PUSH_QUEUE), { completed: 1 })
  await broker.call('POST', `${PUSH_QUEUE}/pause`)
  await broker.call('POST', '/v1/topics/events/records', { value: 'waiting' })

  const { url: webhookPath } = await broker.call<{ url: string }>('PUT', '/v1/topics/inbox/webhooks/shop', {
    verify: { scheme: 'github', secret: WEBHOOK_SECRET },
    keyPointer: '/order',
  })
  expect(await deliver(broker, webhookPath, 'first')).toMatchObject({ duplicate: false })

  const grants = [{ actions: ['write'], topics: ['chat'] }]
  const { id, key } = await broker.call<Level6Manifest['writer']>('POST', '/v1/keys', { name: 'writer', grants })
  const asWriter = { authorization: `Bearer ${key}` }
  await post(broker, '/v1/topics/chat/records', { value: 'hello' }, asWriter)
  const producer = await post<Level6Manifest['producer']>(broker, '/v1/producers', {}, asWriter)
  const scope = { topics: ['chat'], actions: ['write'], keys: ['room'], subject: 'guest', ttlMs: TICKET_TTL_MS }
  const { ticket } = await post<{ ticket: string }>(broker, '/v1/tickets', scope, asWriter)
  return { pushSecret: push.secret, webhookPath, writer: { id, key }, producer, ticket }
}

/** Checks the stored contents without changing them. */
export async function expectLevel6Contents(broker: BrokerProcess, { writer }: Level6Manifest): Promise<void> {
  const get = (path: string) => () => broker.call('GET', path)
  await expectEventually(get(PUSH_QUEUE), {
    paused: true,
    ratePerS: 50,
    inFlightMax: 5,
    completed: 1,
    push: { concurrency: 3 },
  })
  await expectEventually(get('/v1/topics/inbox/webhooks/shop'), { verify: { scheme: 'github' }, keyPointer: '/order' })
  await expectEventually(get('/v1/topics/inbox/records?from=earliest'), { records: [{ key: 'first' }] })
  await expectEventually(get('/v1/topics/chat/records?from=earliest'), {
    records: [{ value: 'hello', headers: { 'naru-writer': `key:${writer.id}` } }],
  })
}

/** Checks that the push secret, the webhook and the producer id that the release issued still work. */
export async function expectLevel6WorkContinues(broker: BrokerProcess, manifest: Level6Manifest): Promise<void> {
  using endpoint = new PushEndpoint()
  await expectEventually(() => broker.call('PUT', PUSH_QUEUE, { push: { url: endpoint.url } }), {
    push: { url: expect.stringContaining(endpoint.url) },
  })
  await expectEventually(() => broker.call('POST', `${PUSH_QUEUE}/resume`), { paused: false })
  await expectEventually(() => broker.call('GET', PUSH_QUEUE), { completed: 2 })
  expect(new Set(endpoint.requests.map((request) => String(request.body)))).toEqual(new Set(['"waiting"']))
  // `Webhook.verify` would reject the timestamp, because the broker's clock differs from this one.
  const [{ headers: pushed, body }] = endpoint.requests
  const sentAt = new Date(Number(pushed['webhook-timestamp']) * 1000)
  expect(pushed['webhook-signature']).toBe(new Webhook(manifest.pushSecret).sign(pushed['webhook-id'], sentAt, body))

  await expectEventually(() => deliver(broker, manifest.webhookPath, 'second'), { offset: 1 })

  const { producerId, producerEpoch } = manifest.producer
  const headers = {
    authorization: `Bearer ${manifest.writer.key}`,
    'producer-id': String(producerId),
    'producer-epoch': String(producerEpoch),
    'producer-seq': '0',
  }
  await expectEventually(() => post(broker, '/v1/topics/chat/partitions/0/records', { value: 'numbered' }, headers), {})
  await expectEventually(() => readValues(broker, 'chat'), ['hello', 'numbered'])
}

/** Checks the webhook's deduplication, which expires after a day. */
export async function expectLevel6ShortLivedState(broker: BrokerProcess, manifest: Level6Manifest): Promise<void> {
  await expectEventually(() => deliver(broker, manifest.webhookPath, 'first'), { offset: 0, duplicate: true })
}

/** Checks the ticket, which expires after an hour. */
export async function expectLevel6Ticket(broker: BrokerProcess, manifest: Level6Manifest): Promise<void> {
  const produce = (key: string) =>
    post(broker, `/v1/topics/chat/records?ticket=${manifest.ticket}`, { key, value: key }, { 'idempotency-key': key })
  await expectEventually(() => produce('room'), {})
  await expect(produce('another-room')).rejects.toThrow('not-allowed')
}

function deliver(broker: BrokerProcess, webhookPath: string, order: string): Promise<unknown> {
  const signature = createHmac('sha256', WEBHOOK_SECRET).update(JSON.stringify({ order })).digest('hex')
  return post(broker, webhookPath, { order }, { 'x-hub-signature-256': `sha256=${signature}` })
}

async function post<Body>(
  broker: BrokerProcess,
  path: string,
  body: unknown,
  headers: Record<string, string>,
): Promise<Body> {
  const response = await fetch(broker.url + path, {
    method: 'POST',
    body: JSON.stringify(body),
    headers: { ...headers, 'content-type': 'application/json' },
  })
  if (!response.ok) throw new Error(`POST ${path}: ${response.status} ${await response.text()}`)
  return (await response.json()) as Body
}
