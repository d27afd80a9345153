// Tickets and the writer header on the key routes, on a broker that requires API keys.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { expectProblem } from '../client.ts'
import { ADMIN_API_KEY, AuthenticatedTarget } from '../keyed-target.ts'

const KEYS = '/v1/topics/orders/keys'
let keyed: AuthenticatedTarget

const admin = (method: string, path: string, body?: unknown) => keyed.as(ADMIN_API_KEY, method, path, body)

async function ticketFor(request: object) {
  const { ticket } = (await admin('POST', '/v1/tickets', { topics: ['orders'], ...request })).json as { ticket: string }
  return (method: string, path: string, body?: unknown) => keyed.as(null, method, `${path}?ticket=${ticket}`, body)
}

beforeAll(async () => {
  keyed = await AuthenticatedTarget.start()
  await admin('PUT', '/v1/topics/orders', { config: { keyIndex: 'on', writerHeader: 'on', tickets: 'any' } })
  for (const key of ['ann', 'bob']) await admin('PUT', `${KEYS}/${key}?tags=a`, key)
})
afterAll(() => keyed.target.stop())

test('a ticket reads and writes only its own keys, and cannot list keys', async () => {
  const ann = await ticketFor({ keys: ['ann'], actions: ['read', 'write'] })
  expect((await ann('PUT', `${KEYS}/ann`, 1)).status).toBe(200)
  expect((await ann('GET', `${KEYS}/ann`)).text).toBe('1')
  for (const path of [`${KEYS}/bob`, `${KEYS}/missing`, `${KEYS}/%FF`, KEYS])
    expectProblem(await ann('GET', path), 403, 'not-allowed')
  expectProblem(await ann('PUT', `${KEYS}/bob`, 1), 403, 'not-allowed')
  expectProblem(await ann('DELETE', `${KEYS}/bob`), 403, 'not-allowed')
  expectProblem(await ann('POST', `${KEYS}/ann/records`, { key: 'bob', value: 1 }), 422, 'invalid')
  expect((await admin('GET', `${KEYS}/bob`)).text).toBe('"bob"')
})

test('a ticket that is limited to tags, or to reading, cannot use what it does not cover', async () => {
  expectProblem(await (await ticketFor({ tags: ['a'] }))('GET', `${KEYS}/bob`), 403, 'not-allowed')
  expectProblem(await (await ticketFor({ keys: ['bob'] }))('PUT', `${KEYS}/bob`, 1), 403, 'not-allowed')
})

test('a write to a key gets the writer header', async () => {
  const { json } = await admin('GET', '/v1/topics/orders/records?key=bob')
  expect(json['records']).toMatchObject([{ tags: ['a'], headers: { 'naru-writer': 'key:admin-file' } }])
})
