// Sends invalid WebSocket messages to the executable. A healthy subscription on the same socket must keep working
// throughout.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { RawWebSocketClient } from './raw-frames.ts'

const FRAME_BYTES_MAX = 2 << 20

const { folder, remove } = createScratchFolder('bad-input')
let broker: BrokerProcess
let raw: RawWebSocketClient
let nextRequestNumber = 0

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: folder })
  for (const topic of ['t', 'large']) await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  raw = await RawWebSocketClient.open(broker.port)
  await sendAndAwaitResponse({ op: 'subscribe', id: 'healthy', topics: ['t'] })
})

afterAll(async () => {
  raw.end()
  await broker.kill()
  remove()
})

type Message = Record<string, unknown>

/** Sends a message and returns the first response with the same `id` or `sub`. */
async function sendAndAwaitResponse(message: Message): Promise<Message> {
  const from = raw.messages.length
  const isIt = (answer: Message): boolean =>
    ['id', 'sub'].some((name) => name in message && answer[name] === message[name])
  raw.say(message)
  await raw.until(() => raw.messages.slice(from).some(isIt))
  return raw.messages.slice(from).find(isIt)!
}

/**
 * Sends a message whose response cannot be matched by id, followed by a ping. Returns the messages received before the
 * pong.
 */
async function sendAndCollectResponses(message: Message): Promise<Message[]> {
  const from = raw.messages.length
  raw.say(message)
  const id = `after ${nextRequestNumber++}`
  await sendAndAwaitResponse({ op: 'ping', id })
  return raw.messages.slice(from).filter((answer) => answer['id'] !== id)
}

async function expectHealthy(): Promise<void> {
  const value = `n ${nextRequestNumber++}`
  await broker.call('POST', '/v1/topics/t/records', { records: [{ value }] })
  await raw.until(() =>
    raw.messages.some(
      ({ op, sub, records }) => op === 'records' && sub === 'healthy' && JSON.stringify(records).includes(value),
    ),
  )
}

test('a broker rejects a WebSocket message with an unknown op, no op or no id', async () => {
  expect(await sendAndAwaitResponse({ op: 'shout', id: 'a' })).toMatchObject({
    op: 'error',
    problem: { code: 'invalid' },
  })
  expect(await sendAndCollectResponses({ id: 'b' })).toMatchObject([
    { op: 'error', id: 'b', problem: { errors: [{ pointer: '/op' }] } },
  ])
  for (const message of [
    { op: 'ping' },
    { op: 'subscribe', topics: ['t'] },
    { op: 'produce', topic: 't', records: [] },
    { op: 'unsubscribe', sub: 'healthy' },
  ]) {
    expect(await sendAndCollectResponses(message)).toMatchObject([
      { op: 'error', problem: { errors: [{ pointer: '/id' }] } },
    ])
  }
  await expectHealthy()
})

test('rejects credit that is too large, negative, fractional or for an unknown subscription', async () => {
  await sendAndAwaitResponse({
    op: 'subscribe',
    id: 'credited',
    topics: ['t'],
    from: 'latest',
    credit: { records: 1, bytes: 1 },
  })
  const grant = (records: number, bytes: number, sub = 'credited'): Promise<Message> =>
    sendAndAwaitResponse({ op: 'credit', id: `grant ${nextRequestNumber++}`, sub, records, bytes })
  const refused = { op: 'error', problem: { code: 'invalid' } }
  for (const amount of [1_000_000_000, 1_000_000_001, 2 ** 53, -1, 0.5]) {
    expect(await grant(1, amount)).toMatchObject(refused)
    expect(await grant(amount, 1)).toMatchObject(refused)
  }
  expect(await grant(1, 1, 'nobody')).toMatchObject(refused)
  // The rejected grants added no credit, so exactly one `records` message arrives.
  await expectHealthy()
  await expectHealthy()
  await sendAndAwaitResponse({ op: 'ping', id: 'credits done' })
  expect(raw.messages.filter(({ op, sub }) => op === 'records' && sub === 'credited')).toHaveLength(1)
})

test('a broker accepts 100 subscriptions per socket and rejects each further one with limit-reached', async () => {
  const from = raw.messages.length
  for (let i = 0; i < 1_000; i++) raw.say({ op: 'subscribe', id: `many ${i}`, topics: ['t'], from: 'latest' })
  await sendAndAwaitResponse({ op: 'ping', id: 'thousand' })
  const answers = raw.messages.slice(from).filter(({ id }) => String(id).startsWith('many '))
  expect(answers).toHaveLength(1_000)
  expect(answers.filter(({ op }) => op === 'subscribed')).toHaveLength(98)
  const refusals = answers.filter(({ op }) => op === 'error')
  for (const { problem } of refusals) expect(problem).toMatchObject({ code: 'limit-reached', subscriptionsMax: 100 })
  await expectHealthy()
  for (let i = 0; i < 98; i++) await sendAndAwaitResponse({ op: 'unsubscribe', id: `many ${i}`, sub: `many ${i}` })
  await expectHealthy()
})

test('a subscriber receives a record that exceeds its byte credit, but gets an error and a resume cursor if the record exceeds the frame limit', async () => {
  const value = 'x'.repeat(100_000)
  await broker.call('POST', '/v1/topics/large/records', { records: [{ value }] })
  // Each of these stored bytes takes six bytes when escaped in JSON.
  const body = Buffer.alloc(FRAME_BYTES_MAX / 4, 1)
  const headers = { 'content-type': 'application/octet-stream' }
  const answer = await fetch(`${broker.url}/v1/topics/large/records`, { method: 'POST', body, headers })
  expect(answer.status).toBe(200)
  await broker.call('POST', '/v1/topics/large/records', { records: [{ value: 'behind' }] })

  // Ignore the `position` messages that an idle subscription receives every few seconds.
  const of = (sub: string): Message[] =>
    raw.messages.filter((message) => message['sub'] === sub && message['op'] !== 'position')
  raw.say({ op: 'subscribe', id: 'large', topics: ['large'], credit: { records: 1, bytes: 1 } })
  await raw.until(() => of('large').length === 1)
  expect(of('large')[0]).toMatchObject({ records: [{ offset: 0, value }] })
  raw.say({ op: 'credit', sub: 'large', records: 10, bytes: 200_000 })
  await raw.until(() => of('large').length === 2)
  const { op, problem } = of('large')[1] as { op: string; problem: { nextCursor: string } }
  expect({ op, problem }).toMatchObject({ op: 'error', problem: { code: 'record-too-large', offset: 1 } })
  raw.say({ op: 'subscribe', id: 'behind', topics: ['large'], cursor: problem.nextCursor })
  await raw.until(() => of('behind').length === 1)
  expect(of('behind')[0]).toMatchObject({ records: [{ offset: 2, value: 'behind' }] })
  await expectHealthy()
})

test('a broker rejects an invalid token or ticket, and a token in an unsupported field or query parameter', async () => {
  expect(await sendAndAwaitResponse({ op: 'hello', id: 'hello', token: 'x' })).toMatchObject({
    problem: { code: 'token-invalid' },
  })
  expect(await sendAndAwaitResponse({ op: 'ping', id: 'p', token: 'x' })).toMatchObject({
    problem: { errors: [{ pointer: '/token' }] },
  })
  const upgrade = async (query: string, protocol: string): Promise<unknown> => {
    const headers = {
      connection: 'Upgrade',
      upgrade: 'websocket',
      'sec-websocket-version': '13',
      'sec-websocket-key': 'dGhlIHNhbXBsZSBub25jZQ==',
      'sec-websocket-protocol': protocol,
    }
    const refusal = await fetch(`${broker.url}/v1/ws${query}`, { headers })
    return [refusal.status, ((await refusal.json()) as { code: string }).code]
  }
  expect(await upgrade('?token=x', 'naru.v1.json')).toEqual([400, 'unknown-parameter'])
  expect(await upgrade('?access_token=x', 'naru.v1.json')).toEqual([400, 'unknown-parameter'])
  expect(await upgrade('?ticket=x', 'naru.v1.json')).toEqual([401, 'token-invalid'])
  expect(await upgrade('', 'naru.v1.json, bearer.eA')).toEqual([401, 'token-invalid'])
  await expectHealthy()
})
