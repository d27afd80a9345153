// Requests that could make the broker do far more work than their size suggests.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'

interface ProblemBody {
  detail: string
  errors: { pointer: string; message: string }[]
}

const scratch = createScratchFolder('costly')
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: scratch.folder, readyMs: 60_000 })
  await broker.call('PUT', '/v1/topics/t', { partitions: 1 })
})

afterAll(async () => {
  await broker.kill()
  scratch.remove()
})

const repeatItem = <Item>(count: number, item: Item): Item[] => Array.from({ length: count }, () => item)
const objectWithFields = (count: number): object =>
  Object.fromEntries(Array.from({ length: count }, (_, i) => [`k${i}`, '']))

async function send(method: string, path: string, body: unknown): Promise<ProblemBody & { status: number }> {
  const headers = { 'content-type': 'application/json' }
  const response = await fetch(broker.url + path, { method, headers, body: JSON.stringify(body) })
  return { ...((await response.json()) as ProblemBody), status: response.status }
}

test.each([
  ['PUT', '/v1/groups/g/offsets', { offsets: repeatItem(300_000, {}) }],
  ['PUT', '/v1/groups/g/members/m', { topics: repeatItem(300_000, 1) }],
  ['PUT', '/v1/groups/g/plan', { plan: repeatItem(30, repeatItem(9_000, {})) }],
  ['PUT', '/v1/topics/u', { config: objectWithFields(70_000) }],
  ['POST', '/v1/records', { records: [{ topic: 't', value: 1 }], offsets: { offsets: repeatItem(300_000, {}) } }],
])('%s %s rejects a body with too many entries before it validates them', async (method, path, body) => {
  expect(await send(method, path, body)).toMatchObject({
    status: 422,
    errors: [{ pointer: '', message: expect.stringContaining('has more than') }],
  })
})

test.each([
  ['/v1/groups/g/offsets', { offsets: repeatItem(500, {}) }],
  ['/v1/groups/g/members/m', { topics: ['t'], ...objectWithFields(500) }],
  ['/v1/topics/u', { config: objectWithFields(500) }],
])('PUT %s reports only 20 validation errors if the body has several hundred', async (path, body) => {
  const { status, errors } = await send('PUT', path, body)
  expect([status, errors.length]).toEqual([422, 20])
})

test('a broker stops validating a large body at its first invalid entry', async () => {
  const { errors } = await send('PUT', '/v1/groups/g/offsets', { offsets: repeatItem(9_000, {}) })
  expect(errors.map(({ pointer }) => pointer)).toEqual(['/offsets/0/topic'])
})

test('a broker rejects a WebSocket message with too many entries and keeps the connection', async () => {
  const socket = new WebSocket(`${broker.url.replace('http', 'ws')}/v1/ws`, 'naru.v1.json')
  const messages: { op: string; problem?: ProblemBody }[] = []
  socket.addEventListener('message', ({ data }) => messages.push(JSON.parse(String(data)) as (typeof messages)[0]))
  await new Promise((resolve) => socket.addEventListener('open', resolve))
  socket.send(JSON.stringify({ op: 'commit', id: 'a', sub: 's', offsets: repeatItem(300_000, {}) }))
  socket.send(JSON.stringify({ op: 'ping', id: 'b' }))
  await pollUntilTrue(Date.now() + 15_000, async () => messages.some(({ op }) => op === 'pong'))
  socket.close()
  expect(messages.flatMap(({ problem }) => problem?.errors ?? [])).toEqual([
    { pointer: '', message: expect.stringContaining('has more than') },
  ])
})

test('a broker rejects a record at its 65th header without reading later ones', async () => {
  const record = (headers: object) => send('POST', '/v1/topics/t/records', { value: 1, headers })
  expect((await record(objectWithFields(64))).status).toBe(200)
  // If the broker read the header after the 65th, it would report that its value is not a string.
  for (const headers of [{ ...objectWithFields(65), late: 1 }, objectWithFields(1_000_000)]) {
    expect(await record(headers)).toMatchObject({ status: 413, detail: expect.stringContaining('at most 64 headers') })
  }
})

test.each([
  ['tags', 413],
  ['timestamp', 422],
])('a broker rejects a record whose %s is a huge array', async (field, status) => {
  expect(await send('POST', '/v1/topics/t/records', { value: 1, [field]: repeatItem(300_000, {}) })).toMatchObject({
    status,
  })
})

test('producing one record completes every long poll on a topic with 300 partitions', async () => {
  await broker.call('PUT', '/v1/topics/wide', { partitions: 300 })
  const poll = () => broker.call<{ records: unknown[] }>('GET', '/v1/topics/wide/records?from=earliest&wait=50s')
  const polls = Array.from({ length: 200 }, poll)
  await pollUntilTrue(
    Date.now() + 40_000,
    async () => {
      return (await (await fetch(`${broker.url}/metrics`)).text()).includes('\nnaru_fetch_waiting 200\n')
    },
    200,
  )
  await broker.call('POST', '/v1/topics/wide/records', { value: 1 })
  expect((await Promise.all(polls)).map(({ records }) => records.length)).toEqual(repeatItem(200, 1))
})
