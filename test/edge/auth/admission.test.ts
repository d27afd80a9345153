// Tests the admission of HTTP requests without a broker: credentials, quotas, audit entries, hosts and origins.

import { expect, onTestFinished, test } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import { readFileSync, renameSync, writeFileSync } from 'node:fs'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { readAdminKey } from '../../../src/edge/auth/admin-key.ts'
import {
  type AuditEntry,
  AuditLog,
  AuthFailureThrottle,
  deriveSigningHash,
  generateApiKey,
  QuotaRegistry,
  TrustedProxies,
} from '../../../src/edge/auth/index.ts'
import { WEBHOOK_PATH_PREFIX } from '../../../src/edge/frontends/api/webhooks/index.ts'
import {
  FORWARDED_HEADER,
  problemResponse,
  withAuditDetails,
  withAuditedSettings,
} from '../../../src/edge/http/index.ts'
import { OPERATIONS, Permit, receiveJobs } from '../../../src/edge/operations/index.ts'
import { AdmissionController } from '../../../src/edge/server/admission/admission-control.ts'
import { extractTicketParam, removeTicketParam } from '../../../src/edge/server/admission/authorize.ts'
import { keepEventSourceOpen } from '../../../src/edge/server/admission/event-source.ts'
import { HostOriginGuard } from '../../../src/edge/server/admission/host-origin-guard.ts'
import { HostAllowlist } from '../../../src/edge/server/admission/hosts.ts'
import { Router } from '../../../src/edge/server/router.ts'
import { routes } from '../../../src/edge/server/routes.ts'
import { findSqsRoute } from '../../../src/edge/server/sqs-routes.ts'
import { Problem } from '../../../src/edge/wire/index.ts'
import { createScratchFolder } from '../../support/broker-process.ts'
import { AccessRig, createIssuer, READ_WRITE, SCOPE } from './access-rig.ts'
import {
  addCorsHeaders,
  allowCorsCredentialsForProduce,
  corsPreflightResponse,
  isCorsPreflight,
} from '../../../src/edge/server/admission/cors.ts'

const issuer = await createIssuer()
const router = new Router(routes)
const UNLIMITED = { requestsPerS: 0, produceBytesPerS: 0, fetchBytesPerS: 0, waiting: 0 }
const [READ, WRITE] = ['GET /v1/topics/t/records', 'POST /v1/topics/t/records']
const bearer = (key: string) => ({ authorization: `Bearer ${key}` })

class Door extends AccessRig {
  readonly entries: AuditEntry[] = []
  readonly counted: string[] = []
  readonly meter = {
    counter: (name: string, labels = {}) => ({
      add: () => void this.counted.push([name, ...Object.values(labels)].join(' ')),
    }),
    histogram: () => ({ observe() {} }),
  }
  readonly admission: AdmissionController

  constructor(rates = {}) {
    super({ tokens: issuer.open() })
    const [log, nowMs] = [(entry: AuditEntry) => this.entries.push(entry), () => this.nowMs()]
    this.admission = new AdmissionController(
      {
        isStandalone: false,
        image: { topicNamed: () => null, access: { keys: new Map() } },
        attempts: { record() {} },
        nowMs,
        monotonicMs: nowMs,
      } as never,
      {
        gate: this.gate,
        meter: this.meter as never,
        events: { info() {}, warn() {}, error() {} },
        quotas: new QuotaRegistry({ ...UNLIMITED, ...rates }, nowMs),
        strangers: new AuthFailureThrottle(nowMs),
        proxies: new TrustedProxies(['127.0.0.1']),
        audit: { logChange: log, logRejection: log } as never,
      },
    )
  }

  /** Admits a request, and finishes it with its denial or with `response`. */
  async send(line: string, headers: Record<string, string> = {}, response = new Response(), more = {}) {
    const [method, target] = line.split(' ')
    const [path, query = ''] = target.split('?')
    const request = new Request(`http://localhost${target}`, { method, headers })
    const connection = { requestIP: () => ({ address: '127.0.0.1' }) } as never
    const info = {
      method,
      path,
      queryText: removeTicketParam(query),
      ticket: extractTicketParam(query),
      headers,
      request,
      connection,
    }
    const found = router.find(method, path) ?? findSqsRoute(method, path, headers)
    const first = this.admission.admitSync(found, info)
    const { permit, denied } = first.denied === null ? first : await this.admission.admitAsync(found, info)
    const call = { ...info, caller: permit.caller, permit, span: null, ...more }
    if (found !== null && denied === null) this.admission.auditCreations(found.route, 't', call)
    this.admission.finish(found, call, denied === null ? response : problemResponse(denied), 0)
    return { ...call, denied }
  }

  async answers(lines: string[], headers?: Record<string, string>): Promise<string> {
    const codes = []
    for (const line of lines) codes.push((await this.send(line, headers)).denied?.code ?? 'ok')
    return codes.join(' ')
  }

  forwarding(line: string, key?: string): Record<string, string> {
    const [method, target] = line.split(' ')
    return { [FORWARDED_HEADER]: this.gate.signForwarded(this.caller(key), { method, target }) }
  }
}

test('each credential is admitted to its own routes, also when a request is repeated', async () => {
  const door = new Door()
  const key = door.putKey()
  const lines = [
    READ,
    WRITE,
    'GET /v1/topics/u/records',
    'GET /v1/topics/t/queues',
    'GET /v1/topics/t/scheduled',
    'GET /v1/topics/t',
    'GET /nothing',
    'GET /healthz',
  ]
  const withTicket = (scope: typeof SCOPE | null) =>
    lines.map((line) => `${line}?ticket=${door.ticket(door.caller(key), scope).identity}`)
  const protocols = { 'sec-websocket-protocol': `naru, bearer.${Buffer.from(key).toString('base64url')}` }
  for (const headers of [
    bearer(key),
    bearer(await issuer.sign()),
    protocols,
    { ...bearer(key), 'sec-websocket-protocol': 'naru' },
  ])
    expect(await door.answers(lines, headers)).toBe('ok ok not-allowed ok ok ok ok ok')
  expect(await door.answers(withTicket(null))).toBe('ok malformed not-allowed ok not-allowed malformed ok ok')
  expect(await door.answers(withTicket(SCOPE))).toBe('ok ok not-allowed not-allowed not-allowed not-allowed ok ok')
  expect(await door.answers(lines)).toBe(`${'token-missing '.repeat(7)}ok`)
  expect(
    await door.answers(
      ['', '?topics=t', '?topics=t,u'].map((query) => `GET /v1/records${query}`),
      bearer(key),
    ),
  ).toBe('ok ok not-allowed')
  const twice = { 'sec-websocket-protocol': 'bearer.a, bearer.b' }
  for (const [line, headers] of [
    [withTicket(null)[0], bearer(key)],
    [READ, { ...protocols, ...bearer(key) }],
    [READ, twice],
  ] as const)
    expect(await door.answers([line], headers)).toBe('malformed')
  expect(await door.answers([READ], bearer(await issuer.sign({ exp: -99 })))).toBe('token-expired')
  expect(await door.change({ anonymous: READ_WRITE }).answers(lines)).toBe('ok ok token-missing ok ok ok ok ok')
  expect(await door.change({ mode: 'open', anonymous: [] }).answers(lines, bearer('for-a-proxy'))).toBe(
    'ok ok ok ok ok ok ok ok',
  )
  expect(await door.answers([READ], bearer('naru_wrong'))).toBe('token-invalid')
})

test('a denial names the missing permission, after a look at the latest metadata', async () => {
  const door = new Door()
  const key = door.putKey()
  const denials = {
    'GET /v1/keys': 'access permission on the cluster',
    'POST /v1/topics/t/queues/q/receive': 'consume permission on group q',
    'DELETE /v1/groups/g': 'delete permission on group g',
  }
  for (const [line, text] of Object.entries(denials))
    expect((await door.send(line, bearer(key))).denied?.detail).toEndWith(text)
  for (const headers of [{}, bearer('wrong')])
    expect(problemResponse((await door.send(READ, headers)).denied!).headers.get('www-authenticate')).toStartWith(
      'Bearer realm',
    )
  door.member.catchUp = async () => door.putKey({ grants: [{ actions: ['access'], cluster: true }] }, key)
  expect(await door.answers(['GET /v1/keys'], bearer(key))).toBe('ok')
})

test('an address that presents twenty wrong keys is throttled for a minute, but valid keys pass', async () => {
  const door = new Door()
  const guess = async (more = {}) =>
    (await door.send(READ, { ...bearer(generateApiKey(randomFillSync)), ...more })).denied!
  for (let round = 0; round < 2; round++) {
    door.clock.pass(30_000)
    for (let i = 0; i < 20; i++) expect((await guess()).code).toBe('token-invalid')
    door.clock.pass(30_000)
    expect((await guess({ 'x-forwarded-for': '192.0.2.1' })).code).toBe('token-invalid')
    const denied = await guess()
    expect([denied.numbers.quota, problemResponse(denied).headers.get('retry-after')]).toEqual(['credentials', '30'])
    expect(await door.answers([READ, 'GET /v1/keys'], bearer(door.putKey()))).toBe('ok not-allowed')
  }
})

test.each(['open', 'required'] as const)(
  'requests count for each key and anonymous address, but not twice or for the admin key (%s)',
  async (mode) => {
    const door = new Door({ requestsPerS: 1 }).change({ mode, anonymous: READ_WRITE })
    const [key, lines] = [door.putKey(), [READ, READ, READ]]
    for (const headers of [bearer(key), {}, { 'x-forwarded-for': '192.0.2.1' }])
      expect(await door.answers(lines, headers)).toBe('ok ok quota')
    for (const headers of [bearer(door.adminKey), door.forwarding(READ, key)])
      expect(await door.answers(lines, headers)).toBe('ok ok ok')
    expect(await door.answers([`${READ}?limit=1`, `${READ}?limit=2`], door.forwarding(`${READ}?limit=1`, key))).toBe(
      'ok not-allowed',
    )
    expect(await door.answers(['GET /healthz', `${READ}?ticket=${door.ticket(door.caller(key)).identity}`])).toBe(
      'ok quota',
    )
    door.clock.pass(1_000)
    const call = await door.send(READ, bearer(key))
    expect([call.denied, door.admission.chargeRequest(call, OPERATIONS.produce).denied?.code]).toEqual([null, 'quota'])
  },
)

test('bytes count on the broker that handles a forwarded request, and a refused request costs nothing', async () => {
  const door = new Door().change({ mode: 'open' })
  const key = door.putKey({ quota: { produceBytesPerS: 10, fetchBytesPerS: 10 } })
  const { caller } = await door.send(WRITE, door.forwarding(WRITE, key))
  for (const charge of ['chargeRead', 'chargeWrite'] as const) {
    expect([caller[charge](40), door.caller()[charge](40)]).toEqual([null, null])
    expect(
      [caller[charge](40), caller[charge](40)].map((one) => [
        one!.numbers.retryAfterMs,
        problemResponse(one!).headers.get('retry-after'),
      ]),
    ).toEqual(Array(2).fill([2_001, '3']))
  }
  expect(await door.answers([WRITE, 'GET /v1/topics'], bearer(key))).toBe('quota ok')
  expect((await door.send(READ)).caller.allowance).toBeNull()
})

test('a held permit counts against the quota of waiting requests, follows its changes, and ends with its client', async () => {
  const door = new Door({ waiting: 1 })
  const key = door.putKey()
  const lines = [`${READ}?wait=1s`, `${READ}?limit=1&follow=true`, `${READ}/stream`, `${READ}?tags=wait=`]
  const { permit, caller } = await door.send(lines[0], bearer(key))
  const client = new AbortController()
  let endCount = 0
  permit.hold(() => {}, { isCounted: false })
  const release = permit.hold(() => endCount++, { signal: client.signal })
  expect(await door.answers(lines, bearer(key))).toBe('quota quota quota ok')
  const denied = (await door.send(lines[0], bearer(key))).denied!
  expect([denied.numbers.quota, problemResponse(denied).headers.get('retry-after')]).toEqual(['waiting', '1'])
  door.putKey({ quota: { requestsPerS: 99 } }, key)
  expect(caller.allowance!.rates.requestsPerS).toBe(99)
  door.clock.pass(1_000)
  client.abort()
  release()
  release()
  expect([endCount, await door.answers(lines, bearer(key))]).toEqual([1, 'ok ok ok ok'])
  permit.hold(() => endCount++, { signal: client.signal })
  expect([endCount, await door.answers([lines[0]], bearer(key))]).toEqual([2, 'quota'])
})

test('many clients displace idle quotas first, and then the oldest', () => {
  const quotas = new QuotaRegistry({ ...UNLIMITED, requestsPerS: 1 }, () => 0)
  const known = ['busy', 'waiting', 'idle'].map((name) => quotas.of(name))
  known[0].take('requests', 1)
  known[1].countLongLived(1)
  const areKept = () => known.map((one) => quotas.of(one.owner) === one)
  for (let i = 0; i < 9_998; i++) quotas.of(`idle ${i}`)
  expect(areKept()).toEqual([true, true, false])
  for (let i = 0; i < 9_999; i++) quotas.of(`busy ${i}`).take('requests', 1)
  expect(areKept()[0]).toBe(false)
})

test('a throttled stream waits for its quota, unless it has ended', async () => {
  const quota = new QuotaRegistry({ ...UNLIMITED, fetchBytesPerS: 1_000 }, () => performance.now()).of('ann')
  await quota.throttle('fetchBytes', 2_020)
  expect(quota.waitMs('fetchBytes')).toBe(0)
  await quota.throttle('fetchBytes', 1e9, () => true)
  expect(quota.waitMs('fetchBytes')).toBeGreaterThan(0)
})

test('the audit log has denials, possible changes and administrative requests, once each', async () => {
  const door = new Door()
  const [queue, topic] = ['PUT /v1/topics/t/queues/q', 'PATCH /v1/topics/t']
  const unchanged = () => withAuditDetails(new Response(), { unchanged: true })
  const cases: [line: string, response: Response, count: number, headers?: Record<string, string>][] = [
    [READ, new Response(), 0],
    [queue, new Response(), 1],
    [queue, unchanged(), 0],
    [queue, withAuditedSettings(unchanged(), { push: 'off' }), 1],
    [queue, new Response(null, { headers: { 'naru-audited-details': btoa('null') } }), 0],
    [topic, unchanged(), 1],
    [topic, problemResponse(new Problem('invalid', '')), 0],
    [topic, problemResponse(new Problem('outcome-unknown', '', {}, 'unknown')), 1],
    ['PUT /v1/groups/g/offsets', new Response(), 0],
    [topic, new Response(), 0, door.forwarding(topic, door.adminKey)],
    [topic, new Response(), 1, { [FORWARDED_HEADER]: 'unsigned' }],
  ]
  for (const [i, [line, response, count, headers = bearer(door.adminKey)]] of cases.entries()) {
    await door.send(line, headers, response)
    expect([i, door.entries.splice(0).length]).toEqual([i, count])
  }
})

test('an audit entry names the client, the resource and the key that was presented', async () => {
  const door = new Door()
  const key = door.putKey({ expiresAt: 1 })
  const { principal, identity: ticket } = door.ticket(door.caller(key))
  const made = new Response(null, { headers: { location: '/new', 'naru-request-id': 'r' } })
  await door.send('POST /v1/topics/t/partitions/0/retire', bearer(door.adminKey), made)
  await door.send('DELETE /v1/cluster/voters/2', bearer(key))
  for (const line of [WRITE, 'PUT /v1/topics/t/queues/q'])
    (await door.send(line, bearer(door.adminKey), withAuditDetails(new Response(), null))).caller.onTopicCreated!('t')
  const sqs = {
    'x-amz-target': 'AmazonSQS.SendMessage',
    'content-type': 'application/x-amz-json-1.0',
    [FORWARDED_HEADER]: 'unsigned',
  }
  const performed = { rule: OPERATIONS.produce, topic: 't', problem: null }
  await door.send('POST /', sqs, withAuditedSettings(problemResponse(new Problem('not-allowed', '')), { topic: 't' }), {
    caller: door.caller(key),
    performed,
  })
  door.clock.pass(1)
  await door.send('GET /nothing', bearer(key))
  await door.send(`GET /v1/ws?ticket=${ticket}`)
  const [address, admin] = ['127.0.0.1', 'key:admin-file']
  const rejected = { principal: 'anonymous', address, resource: {}, status: 401, presentedKey: principal.slice(4) }
  expect(door.entries).toEqual([
    {
      principal: admin,
      address,
      action: 'retirePartition',
      resource: { topic: 't', partition: 0, made: '/new' },
      status: 200,
      requestId: 'r',
    },
    { principal, address, action: 'removeVoter', resource: { broker: 2 }, status: 403, code: 'not-allowed' },
    ...['produce', 'putQueue'].map((via) => ({
      principal: admin,
      address,
      action: 'autoCreateTopic',
      resource: { topic: 't', via },
      status: 201,
      result: { topicCreated: true },
    })),
    { principal, address, action: 'sqs', resource: { topic: 't' }, status: 403, code: 'not-allowed' },
    { ...rejected, action: 'unknown', code: 'token-expired' },
    { ...rejected, action: '/v1/ws', code: 'token-invalid' },
  ])
  expect(door.counted).toEqual(
    expect.arrayContaining(['naru_requests_total sqs produce 4xx', 'naru_requests_total http control 2xx']),
  )
})

function scratchFile(): string {
  const { folder, remove } = createScratchFolder('admission')
  onTestFinished(remove)
  return join(folder, 'file')
}

test('the audit file has ten rejections a second for each client, counts the others, and can be rotated', () => {
  const [door, path] = [new Door(), scratchFile()]
  const log = new AuditLog(path, () => door.nowMs(), door.meter as never)
  const entry = { principal: 'a', address: '', action: '', resource: {}, status: 401 }
  for (let i = 0; i < 13; i++, door.clock.pass(1))
    for (const principal of 'ab') log.logRejection({ ...entry, principal })
  renameSync(path, `${path}.1`)
  log.reopen()
  door.clock.pass(1_000)
  log.logRejection(entry)
  log.logChange(entry)
  const suppressedIn = (file: string) =>
    readFileSync(file, 'utf8')
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line).suppressed)
  expect([suppressedIn(`${path}.1`), suppressedIn(path)]).toStrictEqual([Array(20).fill(undefined), [3, undefined]])
})

test('the admin key file must contain a key', () => {
  const [path, key] = [scratchFile(), generateApiKey(randomFillSync)]
  expect(readAdminKey(path)).toEqual({ kind: 'unusable', why: expect.not.stringContaining('naru key new') })
  writeFileSync(path, 'x'.repeat(60), { mode: 0o600 })
  expect(readAdminKey(path)).toEqual({ kind: 'unusable', why: expect.stringContaining('naru key new') })
  writeFileSync(path, key)
  expect(readAdminKey(path)).toMatchObject({ kind: 'key', key: { signingHash: deriveSigningHash(key) } })
})

test('a broker answers only to addresses, local names and its configured names', () => {
  const hosts = HostAllowlist.fromConfig({
    hosts: ['A.example', '*.b.example', 'c.*'],
    advertise: 'https://d.example',
    host: 'E.example',
  } as never)
  const expected = {
    ours: [
      undefined,
      '',
      'naru:1',
      'x.localhost',
      'localhost.',
      '192.0.2.10',
      '[::1]',
      hostname(),
      'a.example.',
      'x.b.example',
      'c.x',
      'd.example',
      'e.example',
    ],
    foreign: ['x.a.example', 'a.example.x', 'xb.example', 'x.b.example.x', 'cx.x', 'x.c.x', '192.0.2.1.example'],
    malformed: ['a,b', 'a/b', 'a:b'],
  }
  for (let i = 0; i < 2; i++)
    expect(Object.groupBy(Object.values(expected).flat(), (host) => hosts.classify(host))).toEqual(expected)
})

const [FOREIGN, PAGE, CROSS] = [
  { host: 'x.example' },
  { origin: 'http://x.example' },
  { 'sec-fetch-site': 'cross-site' },
]
test.each<[line: string, headers: Record<string, string>, ofClient: string, ofPeer?: string]>([
  [WRITE, {}, 'ok'],
  [READ, { host: 'a,b', upgrade: 'websocket' }, 'malformed'],
  [READ, FOREIGN, 'forbidden-host'],
  [READ, { ...FOREIGN, authorization: 'x' }, 'ok'],
  [READ, { ...FOREIGN, upgrade: 'websocket' }, 'forbidden-host', 'ok'],
  [READ, { ...FOREIGN, ...PAGE, upgrade: 'websocket' }, 'forbidden-host'],
  ['GET /healthz', FOREIGN, 'ok'],
  ['GET /readyz?x', FOREIGN, 'ok'],
  ['GET /v1/topics/healthz', FOREIGN, 'forbidden-host'],
  ['GET /healthzx', FOREIGN, 'forbidden-host'],
  [`POST ${WEBHOOK_PATH_PREFIX}x`, { ...FOREIGN, origin: 'nullable.example' }, 'ok', 'forbidden-origin'],
  [`POST ${WEBHOOK_PATH_PREFIX}x`, { origin: 'null' }, 'forbidden-origin'],
  [`POST ${WEBHOOK_PATH_PREFIX}x`, PAGE, 'forbidden-origin'],
  [WRITE, { origin: 'x.example' }, 'forbidden-origin'],
  [WRITE, { origin: 'http://localhost' }, 'ok', 'forbidden-origin'],
  [WRITE, { origin: 'http://app.example' }, 'ok', 'forbidden-origin'],
  ['HEAD /v1/wsx', PAGE, 'ok', 'forbidden-origin'],
  ['GET /docs', PAGE, 'ok', 'forbidden-origin'],
  ['GET /v1/ws', PAGE, 'forbidden-origin'],
  ['GET /v1/ws?x', PAGE, 'forbidden-origin'],
  [READ, CROSS, 'ok'],
  [WRITE, CROSS, 'forbidden-origin'],
  [READ, { ...CROSS, 'sec-fetch-mode': 'no-cors' }, 'forbidden-origin'],
  [READ, { ...CROSS, 'sec-fetch-dest': 'iframe' }, 'forbidden-origin'],
  [READ, { 'sec-fetch-site': 'same-site', 'sec-fetch-dest': 'image' }, 'ok'],
  [WRITE, { 'sec-fetch-site': 'same-site' }, 'forbidden-origin'],
  [WRITE, { 'sec-fetch-site': 'same-origin' }, 'ok'],
])('%s with %j is %s', (...[line, given, ofClient, ofPeer = ofClient]) => {
  const options = {
    hosts: new HostAllowlist(),
    scheme: 'http',
    needsCredential: (headers: object) => 'authorization' in headers,
  } as const
  const [guard, open] = ['http://app.example', '*'].map(
    (origin) => new HostOriginGuard({ ...options, allowedOrigins: [origin] }),
  )
  const [method, target] = line.split(' ')
  const sent = [new Request(`http://localhost${target}`, { method }), { host: 'localhost', ...given }] as const
  const codes = [guard.checkRequest(...sent), guard.checkPeerRequest(...sent), open.checkRequest(...sent)].map(
    (one): string => one?.code ?? 'ok',
  )
  expect(codes).toEqual([ofClient, ofPeer, ofClient.replace('forbidden-origin', 'ok')])
})

test('only an EventSource gets a temporary error as a stream, which tells it when to reconnect', async () => {
  const respond = (code: Problem['code'], method = 'GET', accept = 'text/event-stream') =>
    keepEventSourceOpen(method, { accept }, problemResponse(new Problem(code, '', {}, 'none', { 'retry-after': '70' })))
  const responses = [
    respond('quota'),
    respond('no-leader'),
    respond('not-allowed'),
    respond('quota', 'POST'),
    respond('quota', 'GET', '*/*'),
  ]
  expect(responses.map(({ status }) => status)).toEqual([200, 200, 403, 429, 429])
  expect(responses[0].headers.toJSON()).toMatchObject({ 'content-type': 'text/event-stream', 'retry-after': '70' })
  expect(await responses[0].text()).toMatch(/retry: 7\d{4}\n/)
})

test('a page may send and read the headers of its exchange, but include credentials only to produce', () => {
  const asked = { 'access-control-request-method': 'POST' }
  expect([isCorsPreflight('OPTIONS', asked), isCorsPreflight('OPTIONS', {}), isCorsPreflight('GET', asked)]).toEqual([
    true,
    false,
    false,
  ])
  const preflight = corsPreflightResponse('http://app.example', 'X-One, *, a b, x-two')
  expect([preflight.status, preflight.headers.toJSON()]).toMatchObject([
    204,
    {
      'access-control-allow-origin': 'http://app.example',
      'access-control-allow-headers': expect.stringMatching(/^Accept.*Producer-Seq, x-one, x-two$/),
      'access-control-expose-headers': expect.stringMatching(/Retry-After$/),
      vary: 'Access-Control-Request-Headers, Origin',
    },
  ])
  const { headers } = addCorsHeaders(new Response(null, { headers: { etag: '1', 'x-own': '1' } }), 'http://app.example')
  expect(headers.get('access-control-expose-headers')).toEndWith('Retry-After, x-own')
  const allows = (line: string): boolean => {
    const [method, path] = line.split(' ')
    return allowCorsCredentialsForProduce(new Response(), {
      request: { method },
      headers: asked,
      path,
    } as never).headers.has('access-control-allow-credentials')
  }
  const writes = [WRITE, 'OPTIONS /v1/records', 'POST /v1/topics/orders/partitions/10/records']
  expect([...writes, READ, `${WRITE}/x`, 'POST /x/v1/records', 'POST /v1/keys'].filter(allows)).toEqual(writes)
})

test('a permit ends with any operation that it has admitted, but not with one that it has refused', async () => {
  const door = new Door()
  const key = door.putKey()
  const { permit } = await door.send(READ, bearer(key))
  const denials = ['t', 'u'].map((topic) => permit.admit(OPERATIONS.produce, { topic })?.code)
  expect([denials, permit.denial]).toEqual([[undefined, 'not-allowed'], null])
  let hasEnded = false
  permit.hold(() => (hasEnded = true))
  for (const action of ['read', 'write'] as const) {
    door.putKey({ grants: [{ actions: [action], topics: ['t'] }] }, key)
    expect([hasEnded, permit.denial?.code]).toEqual([true, 'not-allowed'])
  }
})

test.each([
  ['never', 'delivery', ['receive']],
  ['before', 'denied', []],
  ['during', 'denied', ['receive', 'end', 'release']],
])('a receive returns no job under a revoked key (revoked: %s)', async (when, kind, expected) => {
  const door = new Door()
  const key = door.putKey()
  const { permit } = await door.send(READ, bearer(key))
  const revoke = () => door.putKey({ grants: [] }, key)
  const calls: string[] = []
  const queues = {
    receive(_: unknown, { onPark }: { onPark: (end: () => void) => void }) {
      calls.push('receive')
      for (let i = 0; i < 2; i++) onPark(() => calls.push('end'))
      if (when === 'during') revoke()
      return { kind: 'delivery', parts: [{ partition: 0, lease: 'l', attempts: new Map([[0, 1]]) }] }
    },
    settle: ({ settlement }: { settlement: { kind: string } }) => calls.push(settlement.kind),
  }
  if (when === 'before') revoke()
  const reply = await receiveJobs(queues as never, { permit }, {} as never, {} as never)
  revoke()
  expect<unknown>([reply.kind, calls]).toEqual([kind, expected])
})

test.each([
  ['delayed-record', 'write', ['write t', 'alter t']],
  ['any-topic', 'write', ['write t', 'write u']],
  ['group-topics', 'write', ['write t', 'write u']],
  ['group-offsets', 'consume', ['consume g', 'alter g']],
  ['group', 'consume', ['consume g']],
  ['queue', 'work', ['consume q']],
])('an operation on a %s that needs %s is allowed by %j, and by open access', (resource, action, expected) => {
  const rig = new AccessRig()
  const isAllowedBy = (grant: string): boolean => {
    const [granted, name] = grant.split(' ')
    const grants = [
      { actions: [granted], ['tu'.includes(name) ? 'topics' : 'groups']: [name] },
      { actions: ['write'], topics: [] },
    ]
    const permit = new Permit(rig.gate, { caller: rig.caller(rig.putKey({ grants } as never)) })
    const denied = permit.admit({ needs: [[action, resource]] } as never, { topic: 't', group: 'g', queue: 'q' })
    expect(permit.isEmpty).toBe(denied !== null)
    return denied === null
  }
  expect(['read t', 'write t', 'write u', 'alter t', 'consume g', 'alter g', 'consume q'].filter(isAllowedBy)).toEqual(
    expected,
  )
  rig.change({ mode: 'open' })
  expect(isAllowedBy('read u')).toBe(true)
})

test('a malformed name is left to the handler, but not without a credential', async () => {
  const door = new Door()
  const line = 'GET /v1/topics/t/partitions/x/records'
  const { denied, permit } = await door.send(line, bearer(door.putKey()))
  expect([denied, permit.isEmpty, await door.answers([line]), door.entries[0].resource]).toEqual([
    null,
    true,
    'token-missing',
    {},
  ])
})
