// Tests the `push` permission, which controls where a queue sends its records.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import type { Grant } from '../../../src/core/foundation/access/index.ts'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { ADMIN_API_KEY, AuthenticatedTarget } from '../keyed-target.ts'

const QUEUE = '/v1/topics/orders/queues/q'
const WORKER: Grant = { actions: ['read', 'consume'], topics: ['orders'], groups: ['q'] }
const PUSH: Grant = { actions: ['push'], topics: ['orders'] }
/** The in-process broker accepts every URL and sends no request. */
const ORIGIN = 'https://hooks.example'
const url = `${ORIGIN}/token`
let keyed: AuthenticatedTarget

beforeAll(async () => {
  keyed = await AuthenticatedTarget.start()
  await keyed.as(ADMIN_API_KEY, 'PUT', '/v1/topics/orders', {})
  expect((await keyed.as(ADMIN_API_KEY, 'PUT', QUEUE, { push: { url } })).status).toBe(201)
})
afterAll(() => keyed.target.stop())

test.each<[string, readonly Grant[], string | null]>([
  ['read and consume', [WORKER], 'push'],
  ['every other topic action', [WORKER, { actions: ['write', 'create', 'alter', 'delete'], topics: ['*'] }], 'push'],
  ['push on another topic', [WORKER, { actions: ['push'], topics: ['other'] }], 'push'],
  ['push and consume', [PUSH, { actions: ['consume'], groups: ['q'] }], 'read'],
  ['read, consume and push', [WORKER, PUSH], null],
])(
  'a key with %s can set push, remove it or rotate its secret only if it has all three permissions',
  async (_, grants, missing) => {
    const key = await keyed.keyFor(grants)
    const responses = [
      await keyed.as(key, 'PUT', QUEUE, { push: null }),
      await keyed.as(key, 'PUT', QUEUE, { push: { url } }),
      await keyed.as(key, 'POST', `${QUEUE}/rotate-secret`, {}),
    ]
    for (const { status, json } of responses)
      expect([status, json['action'] ?? null]).toEqual([missing === null ? 200 : 403, missing])
  },
)

test('a key without the push permission can declare an existing push queue, but sees only the origin of the push URL', async () => {
  const [worker, pusher] = [await keyed.keyFor([WORKER]), await keyed.keyFor([WORKER, PUSH])]
  expect((await keyed.as(worker, 'PUT', QUEUE, {})).json['push']).toMatchObject({ url: ORIGIN })
  for (const path of [QUEUE, '/v1/topics/orders/queues', '/v1/queues']) {
    expect((await keyed.as(worker, 'GET', path)).text).toContain(`"url":"${ORIGIN}"`)
    expect((await keyed.as(pusher, 'GET', path)).text).toContain(`"url":"${url}"`)
  }
})

test('a key without the push permission sees the attempts of a push queue without the response bodies', async () => {
  const [worker, pusher] = [await keyed.keyFor([WORKER]), await keyed.keyFor([WORKER, PUSH])]
  expect((await keyed.as(pusher, 'POST', `${QUEUE}/push/test`)).status).toBe(200)
  const list = async (key: string): Promise<string> => (await keyed.as(key, 'GET', `${QUEUE}/attempts`)).text
  await pollUntilTrue(Date.now() + 60_000, async () => (await list(worker)).includes('"trigger":"test"'))
  expect(await list(pusher)).toContain('"response":')
  expect(await list(worker)).not.toMatch(/"response":|\/token/)
})

test('a key without the push permission can repeat the settings of a push queue, but cannot change them', async () => {
  const worker = await keyed.keyFor([WORKER])
  await keyed.as(ADMIN_API_KEY, 'PUT', QUEUE, { tags: ['public'] })
  expect((await keyed.as(worker, 'PUT', QUEUE, { tags: ['public'] })).status).toBe(200)
  const { status, json } = await keyed.as(worker, 'PUT', QUEUE, { tags: [] })
  expect([status, json['action']]).toEqual([403, 'push'])
  expect((await keyed.as(worker, 'GET', QUEUE)).json['tags']).toEqual(['public'])
})

test('a push queue shows who set its URL, and revoking that key lists what it has set up', async () => {
  const key = await keyed.keyFor([WORKER, PUSH, { actions: ['alter', 'write'], topics: ['orders'] }])
  const principal = (await keyed.as(key, 'GET', '/v1/whoami')).json['principal'] as string
  await keyed.as(key, 'PUT', QUEUE, { push: { url: `${url}2` } })
  await keyed.as(key, 'PUT', '/v1/topics/orders/webhooks/created')
  for (const name of ['rotated', 'unrelated'])
    await keyed.as(ADMIN_API_KEY, 'PUT', `/v1/topics/orders/webhooks/${name}`)
  await keyed.as(key, 'POST', '/v1/topics/orders/webhooks/rotated/rotate')
  const updated = await keyed.as(ADMIN_API_KEY, 'PUT', QUEUE, { push: { url: `${url}2`, concurrency: 2 } })
  expect(updated.json['push']).toMatchObject({ setBy: principal })
  expect((await keyed.as(await keyed.keyFor([WORKER]), 'GET', QUEUE)).text).not.toContain(principal)
  const path = `/v1/keys/${principal.slice('key:'.length)}`
  const resources = {
    pushQueues: [{ topic: 'orders', queue: 'q', origin: ORIGIN }],
    webhooks: ['created', 'rotated'].map((name) => ({ topic: 'orders', name })),
    keys: [],
    isComplete: true,
  }
  expect((await keyed.as(ADMIN_API_KEY, 'DELETE', path)).json['resources']).toEqual(resources)
  expect((await keyed.as(ADMIN_API_KEY, 'GET', `${path}/resources`)).json).toEqual(resources)
  expect((await keyed.as(ADMIN_API_KEY, 'GET', '/v1/keys/not-an-id/resources')).json.code).toBe('unknown-key')
})

test('a webhook with a rate limit rejects a burst with status 429 until the limit is removed', async () => {
  const path = '/v1/topics/orders/webhooks/limited'
  const hook = (await keyed.as(ADMIN_API_KEY, 'PUT', path, { ratePerS: 1 })).json['url'] as string
  const burst = (): Promise<number[]> =>
    Promise.all(Array.from({ length: 50 }, async () => (await keyed.as(null, 'POST', hook, {})).status))
  expect(new Set(await burst())).toEqual(new Set([200, 429]))
  await keyed.as(ADMIN_API_KEY, 'PUT', path, { ratePerS: null })
  expect(new Set(await burst())).toEqual(new Set([200]))
})
