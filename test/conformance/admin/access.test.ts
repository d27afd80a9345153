// Tests authorization on every route. `EXPECTED_ROUTE_PERMISSIONS` lists each route's required permissions
// independently of the broker's route table, and a route without an entry fails the test. Every caller requests every
// route, and a simple reference model of the grants determines the expected result.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import type { Grant } from '../../../src/core/foundation/access/index.ts'
import { routes } from '../../../src/edge/server/index.ts'
import { isAllowedByReference, type RequestedPermission } from '../../core/foundation/access/reference-grants.ts'
import { type TestResponse, sendRequest, expectProblem, createChunkedBody, sendPost } from '../client.ts'
import { ADMIN_API_KEY, AuthenticatedTarget } from '../keyed-target.ts'
import { EXPECTED_ROUTE_PERMISSIONS } from './expected-access.ts'

let keyed: AuthenticatedTarget
let target: AuthenticatedTarget['target']

beforeAll(async () => {
  keyed = await AuthenticatedTarget.start()
  target = keyed.target
  expect((await as(ADMIN_API_KEY, 'PUT', '/v1/topics/orders', {})).status).toBe(201)
})
afterAll(() => target.stop())

const as: AuthenticatedTarget['as'] = (...asked) => keyed.as(...asked)
const keyFor: AuthenticatedTarget['keyFor'] = (grants) => keyed.keyFor(grants)

const grantAllActions = (...names: string[]): Grant[] => [
  { actions: ['read', 'write', 'create', 'alter', 'delete', 'consume', 'push'], topics: names, groups: names },
]
const grantAction = (action: string, names: readonly string[]): Grant[] => [
  {
    actions: [action as Grant['actions'][number]],
    ...(['monitor', 'operate', 'access'].includes(action)
      ? { cluster: true as const }
      : {
          ...(action !== 'consume' && { topics: names }),
          ...(!/read|write|create|push/.test(action) && { groups: names }),
        }),
  },
]
const SINGLE_ACTIONS = [
  'describe',
  'read',
  'write',
  'create',
  'alter',
  'delete',
  'consume',
  'monitor',
  'operate',
  'access',
  'push',
]
/**
 * Names to request: `orders`, a prefix of it, a name that starts with it, a missing topic, an internal topic, and
 * `orders` percent-encoded.
 */
const RESOURCE_NAMES = ['orders', 'order', 'orders-2', 'nothing', '__groups', 'o%72ders']

/** The routes that also admit a caller with another permission, which allows some of their requests. */
const ALTERNATIVE_PERMISSIONS: Record<string, string> = {
  'PUT /v1/groups/{group}/offsets': 'consume group',
  'DELETE /v1/topics/{topic}/scheduled/{scheduled}': 'alter topic',
}

function isAuthorized(grants: readonly Grant[], expected: string, name: string): boolean {
  if (expected === 'somebody') return true
  return expected.split(' + ').every((one) => {
    const [action, kind] = one.split(' ')
    if (kind === 'any-topic')
      return ['orders', 'order', 'x'].some((some) => isAllowedByReference(grants, { action, on: 'topic', name: some }))
    return isAllowedByReference(grants, { action, on: kind as RequestedPermission['on'], name })
  })
}

function buildRouteUrl(path: string, name: string): string {
  const named = path
    .replace(/\{(topic|group|queue)\}/g, name)
    .replace('{member}', 'm')
    .replace('{key}', 'abcdefghijkl')

    .replace('{transaction}', 'x')
    .replace('{receipt}', 'r')
  const query = path === '/v1/records' || path === '/v1/records/stream' ? `?topics=${name}` : ''
  return named.replace('{broker}', '9').replace(/\{(partition|offset)\}/g, '0') + query
}

/** Returns true if the authorization check rejected the request. Any other error means that the handler was reached. */
async function isRefused(method: string, response: Response): Promise<boolean> {
  const isProblem = response.headers.get('content-type') === 'application/problem+json'
  if (method === 'HEAD') return response.status === 401 || response.status === 403
  if (!isProblem) return response.body?.cancel().then(() => false) ?? false
  const { code, detail } = (await response.json()) as { code: string; detail: string }
  // Only the handler knows whether a queue is new, and therefore needs further topics.
  return code === 'token-missing' || (code === 'not-allowed' && !/\.(results|dead)\b/.test(detail))
}

test('the table of expected route permissions in this test lists every broker route and no others', () => {
  // Skip the runbooks and the manual, which have one route per page.
  const known = routes.filter(({ path, needs }) => !(/^\/docs\/(runbooks|manual)/.test(path) && needs === 'open'))
  expect(known.map(({ method, path }) => `${method} ${path}`).sort()).toEqual(
    Object.keys(EXPECTED_ROUTE_PERMISSIONS).sort(),
  )
})

const callers: readonly [who: string, grants: readonly Grant[] | null][] = [
  ['no key', null],
  ['a key without grants', []],
  ['a key for the exact name', grantAllActions('orders')],
  ['a key for a name prefix', grantAllActions('orders*')],
  ['a key for a shorter name', grantAllActions('order')],
  ['a key for all names', grantAllActions('*')],
  ...SINGLE_ACTIONS.map((action): [string, Grant[]] => [
    `a key with only the ${action} action`,
    grantAction(action, ['orders']),
  ]),
]

test.each(callers)('a request with %s is authorized on exactly the routes that its grants allow', async (_, grants) => {
  const key = grants === null ? null : await keyFor(grants)
  for (const [route, expected] of Object.entries(EXPECTED_ROUTE_PERMISSIONS)) {
    const [method, path] = route.split(' ')
    for (const name of /topic|group|records|\{queue/.test(path) ? RESOURCE_NAMES : ['']) {
      const address = buildRouteUrl(path, name)
      const headers = key === null ? {} : { authorization: `Bearer ${key}` }
      const response = await target.fetch(address, { method, headers })
      const isThrough =
        expected === 'open' ||
        (grants !== null &&
          [expected, ALTERNATIVE_PERMISSIONS[route] ?? expected].some((one) =>
            isAuthorized(grants, one, decodeURIComponent(name)),
          ))
      const isDenied = await isRefused(method, response)
      expect([method, address, isDenied ? 'refused' : 'through']).toEqual([
        method,
        address,
        isThrough ? 'through' : 'refused',
      ])
      if (isDenied) expect([address, response.status]).toEqual([address, grants === null ? 401 : 403])
    }
  }
})

test('returns the same error for a forbidden topic whether or not it exists', async () => {
  const key = await keyFor([{ actions: ['read'], topics: ['other'] }])
  const answers = await Promise.all(
    ['orders', 'nowhere'].map(async (name) =>
      (await as(key, 'GET', `/v1/topics/${name}/records`)).text.replaceAll(name, '?'),
    ),
  )
  expect(answers[0]).toBe(answers[1])
})

/** The authorization matrix above deletes topics, so the following tests create the ones they need. */
const VALUE = { value: 'x' }
const createTestTopic = (): Promise<TestResponse> => as(ADMIN_API_KEY, 'PUT', '/v1/topics/there', {})

test("returns a key's secret only when it is issued, and rejects the secret after rotation or revocation", async () => {
  const grants = [{ actions: ['read', 'write', 'create'], topics: ['kept.*'] }]
  const made = await as(ADMIN_API_KEY, 'POST', '/v1/keys', { name: 'shop', grants })
  const { key, id } = made.json as { key: string; id: string }
  expect((await as(key, 'POST', '/v1/topics/kept.a/records', VALUE)).status).toBe(200)
  expect((await as(key, 'GET', '/v1/whoami')).json).toEqual({
    keyName: expect.any(String),
    principal: `key:${id}`,
    access: 'required',
    grants,
    expiresAt: null,
  })
  expect((await as(key, 'GET', '/v1/topics')).json['topics']).toMatchObject([{ topic: 'kept.a' }])
  const shown = await as(ADMIN_API_KEY, 'GET', `/v1/keys/${id}`)
  expect(shown.json).toMatchObject({ id, name: 'shop', grants, createdBy: 'key:admin-file' })
  for (const text of [shown.text, (await as(ADMIN_API_KEY, 'GET', '/v1/keys')).text])
    expect(text).not.toContain(key.slice(18))
  const rotated = await as(ADMIN_API_KEY, 'POST', `/v1/keys/${id}/rotate`)
  expectProblem(await as(key, 'GET', '/v1/whoami'), 401, 'token-invalid')
  const next = rotated.json['key'] as string
  expect((await as(next, 'GET', '/v1/whoami')).status).toBe(200)
  expect((await as(ADMIN_API_KEY, 'DELETE', `/v1/keys/${id}`)).json).toEqual({ id })
  const gone = await as(next, 'GET', '/v1/whoami')
  expectProblem(gone, 401, 'token-invalid')
  expect(gone.headers.get('www-authenticate')).toStartWith('Bearer realm="naru", error="invalid_token"')
})

test('a produce creates a missing topic only if the key has the create permission', async () => {
  const key = await keyFor([{ actions: ['write'], topics: ['*'] }])
  await createTestTopic()
  const refused = await as(key, 'POST', '/v1/topics/made-by-nobody/records', VALUE)
  expectProblem(refused, 403, 'not-allowed')
  expect(refused.json).toMatchObject({ action: 'create', resource: { topic: 'made-by-nobody' } })
  expect((await as(key, 'POST', '/v1/topics/there/records', VALUE)).status).toBe(200)
})

test('creating a dead-letter or retry topic requires the create permission', async () => {
  await createTestTopic()
  const grants: Grant[] = [
    { actions: ['read', 'consume'], topics: ['there'], groups: ['copies'] },
    { actions: ['write'], topics: ['copies.*', 'there.*'] },
  ]
  const [key, maker] = [await keyFor(grants), await keyFor([...grants, { actions: ['create'], topics: ['copies.*'] }])]
  const queue = '/v1/topics/there/queues/copies'
  const named = { deadLetter: 'copies.lost' }
  const refused = await as(key, 'PUT', queue, named)
  expectProblem(refused, 403, 'not-allowed')
  expect(refused.json).toMatchObject({ action: 'create', resource: { topic: 'copies.lost' } })
  expect((await as(key, 'PUT', queue, {})).json['deadLetter']).toBeNull()
  expect((await as(maker, 'PUT', queue, named)).json).toMatchObject(named)
  const member = '/v1/groups/copies/members/m'
  await as(ADMIN_API_KEY, 'POST', '/v1/topics/there/records', VALUE)
  await as(key, 'PUT', member, { topics: ['there'] })
  const again = { records: [{ topic: 'there', partition: 0, offset: 0 }] }
  expect((await as(key, 'POST', `${member}/retry`, again)).json).toMatchObject({ action: 'create' })
  for (const topic of ['copies.lost', 'copies.retry', 'copies.dead'])
    await as(ADMIN_API_KEY, 'PUT', `/v1/topics/${topic}`, {})
  // If the topic exists, the write permission is sufficient.
  expect((await as(key, 'PUT', queue, named)).status).toBe(200)
  expectProblem(await as(key, 'POST', `${member}/retry`, again), 422, 'invalid')
})

test('a multi-topic fetch requires read permission on every topic, even if a topic name is percent-encoded', async () => {
  const key = await keyFor([{ actions: ['read'], topics: ['there'] }])
  await createTestTopic()
  expect((await as(key, 'GET', '/v1/records?topics=there')).status).toBe(200)
  for (const topics of ['there,kept.a', 'kept%2Ea', 'there&topics=kept.a', 'there%2Ckept.a']) {
    const { status } = await as(key, 'GET', `/v1/records?topics=${topics}`)
    expect([topics, status === 200]).toEqual([topics, false])
  }
})

test('allows a request without a key if the anonymous grants cover it', async () => {
  const grants = [{ actions: ['read'], topics: ['there'] }]
  await createTestTopic()
  expect((await as(ADMIN_API_KEY, 'PUT', '/v1/access', { anonymous: { grants } })).status).toBe(200)
  expect((await as(null, 'GET', '/v1/topics/there/records')).status).toBe(200)
  expectProblem(await as(null, 'DELETE', '/v1/topics/there'), 401, 'token-missing')
  expect((await as(ADMIN_API_KEY, 'PUT', '/v1/access', { anonymous: { grants: [] } })).status).toBe(200)
})

test('rejects a single-request transaction if the key cannot write to one of its topics', async () => {
  await createTestTopic()
  const key = await keyFor([{ actions: ['write'], topics: ['there'] }])
  const record = (topic: string): object => ({ topic, value: 1 })
  const both = await as(key, 'POST', '/v1/records', { records: [record('there'), record('elsewhere')] })
  expectProblem(both, 403, 'not-allowed')
  expect(both.json['resource']).toEqual({ topic: 'elsewhere' })
  expect((await as(key, 'POST', '/v1/records', { records: [record('there')] })).status).toBe(200)
})

test('a transaction can be used only by the API key that began it, but monitor keys can describe it and operator keys can abort it', async () => {
  const writer = await keyFor([{ actions: ['write'], topics: ['there'] }])
  const [looker, operator] = [await keyFor(grantAction('monitor', [])), await keyFor(grantAction('operate', []))]
  const { transaction } = (await as(writer, 'POST', '/v1/transactions')).json as { transaction: string }
  const path = `/v1/transactions/${transaction}`
  const listed = `/v1/transactions/${transaction.split('-').slice(0, 3).join('-')}`
  expect((await as(writer, 'GET', path)).status).toBe(200)
  expect((await as(looker, 'GET', listed)).json).toMatchObject({ state: 'open' })
  expectProblem(await as(writer, 'GET', listed), 403, 'not-allowed')
  for (const key of [writer, looker]) expectProblem(await as(key, 'POST', `${listed}/abort`), 403, 'not-allowed')
  for (const key of [looker, operator]) expectProblem(await as(key, 'POST', `${path}/abort`), 403, 'not-allowed')
  const other = await keyFor([{ actions: ['write'], topics: ['there'] }])
  for (const foreign of [`${path}/commit`, `/v1/topics/there/records?transaction=${transaction}`]) {
    const body = foreign.endsWith('commit') ? undefined : { value: 1 }
    expectProblem(await as(other, 'POST', foreign, body), 403, 'not-allowed')
  }
  expect((await as(operator, 'POST', `${listed}/abort`)).json).toMatchObject({ state: 'aborted' })
})

test('transactions with the same name under different keys do not fence each other', async () => {
  const keys = [
    ADMIN_API_KEY,
    await keyFor(grantAction('write', ['there'])),
    await keyFor(grantAction('write', ['elsewhere'])),
  ]
  const begin = async (key: string): Promise<string> => {
    const begun = await as(key, 'POST', '/v1/transactions', { name: 'bills' })
    expect(begun.status).toBe(201)
    return (begun.json as { transaction: string }).transaction
  }
  const begun: string[] = []
  for (const key of keys) begun.push(await begin(key))
  await begin(keys[0])
  expectProblem(await as(keys[0], 'POST', `/v1/transactions/${begun[0]}/commit`), 409, 'fenced')
  for (const i of [1, 2]) expect((await as(keys[i], 'POST', `/v1/transactions/${begun[i]}/commit`)).status).toBe(200)
})

test('revoking a key ends its in-flight long polls, streaming fetches and uploads', async () => {
  // The topic `quiet` receives no records, and `filled` starts empty.
  for (const name of ['quiet', 'filled']) await as(ADMIN_API_KEY, 'PUT', `/v1/topics/${name}`, {})
  const grants = [{ actions: ['read', 'write'], topics: ['quiet', 'filled'] }]
  const { key, id } = (await as(ADMIN_API_KEY, 'POST', '/v1/keys', { name: 'x', grants })).json as {
    key: string
    id: string
  }
  const headers = { authorization: `Bearer ${key}` }
  const path = '/v1/topics/quiet/records'
  const filled = '/v1/topics/filled/records'
  const polls = [path, '/v1/topics/quiet/partitions/0/batches'].map((at) =>
    as(key, 'GET', `${at}?from=latest&wait=30s`),
  )
  const followed = await target.fetch(`${path}?from=latest&follow=true`, {
    headers: { ...headers, accept: 'application/x-ndjson' },
  })
  const revoked = Promise.withResolvers<void>()
  const over = Promise.withResolvers<void>()
  // One upload continues after the revocation, and the other stays idle.
  const uploads = [revoked, over].map((next) => {
    const lines = async function* (): AsyncGenerator<string> {
      yield 'first\n'
      await next.promise
      yield 'second\n'
    }
    return sendPost(target, `${filled}?split=lines`, createChunkedBody(lines()), headers)
  })
  const reading = followed.text()
  // Wait until both uploads have stored their first line.
  while (((await as(ADMIN_API_KEY, 'GET', filled)).json['records'] as unknown[]).length < 2) await Bun.sleep(1)
  expect((await as(ADMIN_API_KEY, 'DELETE', `/v1/keys/${id}`)).status).toBe(200)
  revoked.resolve()
  for (const poll of polls) expectProblem(await poll, 401, 'token-invalid')
  await expect(reading).rejects.toThrow()
  for (const upload of uploads) expectProblem(await upload, 401, 'token-invalid', 'partial')
  over.resolve()
})

test('a waiting group heartbeat fails with 401 when its key is revoked', async () => {
  await createTestTopic()
  const grants = [{ actions: ['read', 'consume'], topics: ['there'], groups: ['waiting'] }]
  const { key, id } = (await as(ADMIN_API_KEY, 'POST', '/v1/keys', { name: 'x', grants })).json as {
    key: string
    id: string
  }
  const member = '/v1/groups/waiting/members/m'
  // A broker's first join returns 503 until the group coordinator is known.
  while ((await as(key, 'PUT', member, { topics: ['there'] })).status === 503) await Bun.sleep(5)
  const heartbeat = as(key, 'POST', `${member}/heartbeat?wait=50s`)
  // This round trip ensures that the earlier heartbeat is already waiting.
  expect((await as(key, 'POST', `${member}/heartbeat`)).status).toBe(200)
  expect((await as(ADMIN_API_KEY, 'DELETE', `/v1/keys/${id}`)).status).toBe(200)
  expectProblem(await heartbeat, 401, 'token-invalid')
})

test('requests on behalf of a group member are accepted only with the API key that the member joined with', async () => {
  const grants: readonly Grant[] = [
    { actions: ['read', 'consume'], topics: ['orders'], groups: ['shared'] },
    { actions: ['write'], topics: ['shared.retry', 'shared.dead'] },
  ]
  const [ann, ben] = [await keyFor(grants), await keyFor(grants)]
  await as(ADMIN_API_KEY, 'PUT', '/v1/topics/orders', {})
  const member = '/v1/groups/shared/members/m'
  const place = { topics: ['orders'], static: 'desk' }
  expect((await as(ann, 'PUT', member, place)).status).toBe(200)
  const commit = { member: 'm', offsets: [{ topic: 'orders', partition: 0, nextOffset: 0 }] }
  const asks: readonly [method: string, path: string, body?: object][] = [
    ['PUT', member, place],
    ['PUT', '/v1/groups/shared/members/other', place],
    ['POST', `${member}/heartbeat`],
    ['POST', `${member}/poll`],
    ['POST', `${member}/retry`, { records: [{ topic: 'orders', partition: 0, offset: 0 }] }],
    ['DELETE', member],
  ]
  for (const [method, path, body] of asks) {
    expect([method, path, (await as(ben, method, path, body)).status]).toEqual([method, path, 403])
  }
  // Another key cannot commit the member's offsets in a transaction either.
  const offsets = { group: 'shared', ...commit }
  const { transaction } = (await as(ben, 'POST', '/v1/transactions')).json as { transaction: string }
  expect((await as(ben, 'POST', `/v1/transactions/${transaction}/offsets`, offsets)).status).toBe(403)
  expect((await as(ben, 'POST', '/v1/records', { records: [], offsets })).status).toBe(403)
  expect((await as(ann, 'POST', '/v1/records', { records: [], offsets })).status).toBe(200)
  expect((await as(ben, 'PUT', '/v1/groups/shared/offsets', commit)).status).toBe(403)
  expect((await as(ann, 'PUT', '/v1/groups/shared/offsets', commit)).status).toBe(200)
  expect((await as(ann, 'PUT', '/v1/groups/shared/offsets', { offsets: commit.offsets })).status).toBe(403)
  const alter = await keyFor([...grants, { actions: ['alter'], groups: ['shared'] }])
  expect((await as(alter, 'PUT', '/v1/groups/shared/offsets', commit)).status).toBe(403)
  expect((await as(ann, 'POST', `${member}/poll`)).status).toBe(200)
  expect((await as(ben, 'PUT', '/v1/groups/shared/members/n', { topics: ['orders'] })).status).toBe(200)
  expect((await as(ann, 'DELETE', member)).status).toBe(200)
})

test('changing a schedule requires write permission on its topic, and viewing it requires read permission', async () => {
  await as(ADMIN_API_KEY, 'PUT', '/v1/topics/orders', {})
  const rule = { cron: '0 0 29 2 *', record: { value: 1 } }
  const path = '/v1/schedules/hourly'
  const reader = await keyFor([{ actions: ['read'], topics: ['orders'] }])
  const other = await keyFor(grantAllActions('mine'))
  expect((await as(ADMIN_API_KEY, 'PUT', path, { ...rule, topic: 'orders' })).status).toBe(201)
  expect((await as(reader, 'GET', path)).status).toBe(200)
  expectProblem(await as(other, 'GET', path), 404, 'unknown-schedule')
  expect((await as(other, 'GET', '/v1/schedules')).json).toEqual({ schedules: [] })
  for (const key of [reader, other]) {
    const mine = { ...rule, topic: key === other ? 'mine' : 'orders' }
    for (const [method, at, body] of [
      ['PUT', '', mine],
      ['POST', '/pause'],
      ['POST', '/run'],
      ['DELETE', ''],
    ] as const) {
      // A key that cannot see the topic gets 404 for the schedule. Only PUT reveals that the name is taken.
      const status = key === other && method !== 'PUT' ? 404 : 403
      expect([method, at, (await as(key, method, path + at, body)).status]).toEqual([method, at, status])
    }
  }
  expect((await as(ADMIN_API_KEY, 'GET', path)).json).toMatchObject({ topic: 'orders', state: 'active' })
})

test('rejects a client request with a forged broker forwarding header', async () => {
  for (const mark of ['true', 'created', '1.a2V5OmFkbWluLWZpbGU.x']) {
    const headers = { 'naru-passed-on': mark, authorization: `Bearer ${ADMIN_API_KEY}` }
    expectProblem(await sendRequest(target, 'GET', '/v1/topics', { headers }), 403, 'not-allowed')
  }
})

test("a ticket can only read its own topics, within its issuer's grants, until the issuing key is revoked", async () => {
  await createTestTopic()
  const { key, id } = (
    await as(ADMIN_API_KEY, 'POST', '/v1/keys', {
      name: 'x',
      grants: [{ actions: ['read', 'write'], topics: ['there', 'orders'] }],
    })
  ).json as { key: string; id: string }
  await as(ADMIN_API_KEY, 'PATCH', '/v1/topics/there', { config: { tickets: 'any' } })
  expectProblem(await as(key, 'POST', '/v1/tickets', { topics: ['there', 'secret'] }), 403, 'not-allowed')
  const { ticket, url } = (await as(key, 'POST', '/v1/tickets', { topics: ['there'] })).json as {
    ticket: string
    url: string
  }
  const path = `/v1/topics/there/records?limit=1&ticket=${ticket}`
  expect((await as(null, 'GET', path)).status).toBe(200)
  const stream = await target.fetch(url)
  expect([stream.status, stream.headers.get('content-type')]).toEqual([200, 'text/event-stream'])
  expectProblem(await as(null, 'POST', path, VALUE), 400, 'malformed')
  expectProblem(await as(key, 'GET', path), 400, 'malformed')
  for (const list of ['topics', 'groups']) {
    expectProblem(await as(null, 'GET', `/v1/${list}?ticket=${ticket}`), 400, 'malformed')
  }
  expectProblem(await as(null, 'GET', `/v1/topics/orders/records?ticket=${ticket}`), 403, 'not-allowed')
  expectProblem(await as(null, 'GET', `/v1/topics/there/records?ticket=${ticket.slice(0, -1)}`), 401, 'token-invalid')
  // A ticket with forged administrator claims and a copied signature is rejected.
  const forged = Buffer.from(JSON.stringify(['key:admin-file', Date.now() + 60_000, 'there'])).toString('base64url')
  const claim = `nt1.${forged}.${ticket.split('.')[2]}`
  expectProblem(await as(null, 'GET', `/v1/topics/there/records?ticket=${claim}`), 401, 'token-invalid')
  const events = stream.text()
  await as(ADMIN_API_KEY, 'DELETE', `/v1/keys/${id}`)
  expect(await events).toContain('"code":"token-invalid"')
  expectProblem(await as(null, 'GET', path), 401, 'token-invalid')
})

test('a key can check its own permissions, but checking another principal requires the access permission', async () => {
  const { key, id } = (
    await as(ADMIN_API_KEY, 'POST', '/v1/keys', { name: 'x', grants: [{ actions: ['read'], topics: ['there'] }] })
  ).json as { key: string; id: string }
  const may = async (shown: string, ask: object): Promise<unknown> =>
    (await as(shown, 'POST', '/v1/access/check', ask)).json['allowed']
  expect(await may(key, { action: 'read', topic: 'there' })).toBe(true)
  expect(await may(key, { action: 'write', topic: 'there' })).toBe(false)
  expect(await may(ADMIN_API_KEY, { principal: `key:${id}`, action: 'read', topic: 'there' })).toBe(true)
  expect(await may(ADMIN_API_KEY, { principal: 'anonymous', action: 'read', topic: 'there' })).toBe(false)
  const other = { principal: 'anonymous', action: 'read', topic: 'there' }
  expectProblem(await as(key, 'POST', '/v1/access/check', other), 403, 'not-allowed')
  expectProblem(await as(key, 'POST', '/v1/access/check', { action: 'consume', topic: 'there' }), 422, 'invalid')
})

test('no route returns a stored record to a key that has every topic and group action except read', async () => {
  const record = { key: 'k', value: 'classified', headers: { note: 'classified' } }
  const topic = '/v1/topics/vault'
  for (const [method, path, body] of [
    ['PUT', topic, { config: { keyIndex: 'on' } }],
    ['PUT', `${topic}/queues/vault`, {}],
    ['POST', `${topic}/records`, { records: [record] }],
    ['POST', `${topic}/records`, { records: [{ ...record, scheduleId: 'k', delayMs: 3_600_000 }] }],
    ['PUT', '/v1/schedules/k', { topic: 'vault', cron: '0 0 29 2 *', record }],
  ] as const) {
    expect((await as(ADMIN_API_KEY, method, path, body)).json).not.toHaveProperty('code')
  }
  const key = await keyFor([
    { actions: ['write', 'create', 'alter', 'delete', 'consume', 'push'], topics: ['vault'], groups: ['vault'] },
  ])
  // Deletions run last, and that of the topic after those of its parts.
  const rank = ({ method, path }: (typeof routes)[number]): number => (method === 'DELETE' ? 1 / path.length : 0)
  const leaking: string[] = []
  for (const { method, path } of routes.filter(({ needs }) => needs !== 'open').sort((a, b) => rank(a) - rank(b))) {
    const url = buildRouteUrl(path, 'vault').replace(/\{(schedule|scheduled|recordKey)\}/, 'k')
    if (JSON.stringify((await as(key, method, url)).json ?? '').includes('classified'))
      leaking.push(`${method} ${path}`)
  }
  expect(leaking).toEqual([])
})
