// Tests every rule of the operations layer on every way in which a record or a change can arrive.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type AuditEntry, generateApiKey } from '../../../src/edge/auth/index.ts'
import { BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'
import {
  exchange,
  FRONT_ENDS,
  type FrontEnd,
  kafkaOf,
  request,
  sqsOf,
  type Use,
  scrape,
} from '../../support/front-ends.ts'
import { PushEndpoint } from '../../support/push-endpoint.ts'

const { folder, remove } = createScratchFolder('rules')
const [keyFile, auditFile] = [join(folder, 'admin.key'), join(folder, 'audit.log')]
const endpoint = new PushEndpoint()
const ALL = ['read', 'write', 'create', 'alter', 'delete', 'push']
const LARGE = 'x'.repeat(10_000)
let webhookUrl: string
let admin: Omit<Use, 'topic'>
let topics = 0

beforeAll(async () => {
  const key = generateApiKey(randomFillSync)
  writeFileSync(keyFile, key, { mode: 0o600 })
  const flags = [
    '--admin-key-file',
    keyFile,
    '--audit-file',
    auditFile,
    ...'--kafka-port 0 --push-allow 127.0.0.1 --quota-socket-operations-per-s 10'.split(' '),
  ]
  admin = { key, broker: await BrokerProcess.start({ data: join(folder, 'data'), flags }) }
})

afterAll(async () => {
  await admin.broker.kill()
  endpoint[Symbol.dispose]()
  remove()
})

async function call(method: string, path: string, body?: unknown) {
  const response = await request(admin, method, `/v1${path}`, body)
  if (!response.ok) throw new Error(await response.text())
  return JSON.parse(await response.text())
}

/** Creates a topic with one record and a webhook, a schedule, and a key with these actions. */
async function prepare(actions = ALL, quota?: object): Promise<Use> {
  const topic = `t${topics++}`
  await sqsOf(admin).createQueue({ QueueName: topic })
  await call('POST', `/topics/${topic}/records`, [{ value: 'first' }])
  webhookUrl = (await call('PUT', `/topics/${topic}/webhooks/w`, {})).url
  await call('PUT', `/schedules/${topic}`, { topic, cron: '0 0 29 2 *', record: { value: LARGE } })
  const grants = [
    { actions, topics: [topic] },
    { actions: ['consume'], groups: [topic] },
  ]
  return { ...admin, topic, key: (await call('POST', '/keys', { name: topic, grants, quota, sqs: true })).key }
}

/** Resolves to the audit entries that `act` causes. */
async function audited(act: () => Promise<unknown>): Promise<AuditEntry[]> {
  const { length } = readFileSync(auditFile)
  await act()
  return Bun.JSONL.parse(readFileSync(auditFile).subarray(length).toString()) as AuditEntry[]
}

const principalOf = ({ key }: Use) => `key:${key.split('_')[1]}`

const WAYS: Record<string, FrontEnd> = {
  ...Object.fromEntries(FRONT_ENDS.map((one) => [one.transport, one])),
  webhook: {
    transport: 'http',
    write: async ({ broker }, body) => (await fetch(broker.url + webhookUrl, { method: 'POST', body })).ok,
  },
  schedule: {
    transport: 'http',
    write: async (use) => (await request(use, 'POST', `/v1/schedules/${use.topic}/run`)).ok,
  },
  push: {
    transport: 'http',
    read: async (use) =>
      (await request(use, 'PUT', `/v1/topics/${use.topic}/queues/${use.topic}`, { push: { url: endpoint.url } })).ok,
  },
}

type Act = (use: Use) => Promise<boolean>

interface Rule {
  readonly on: readonly Exclude<keyof FrontEnd, 'transport'>[]
  /** The ways that do not follow the rule, each with the released behaviour that needs that. */
  readonly except?: Record<string, string>
  check(act: Act): Promise<void>
}

const NO_KEY = 'its URL is the credential, and its own ratePerS is the quota'

const RULES: Record<string, Rule> = {
  'is denied and audited without the grant': {
    on: ['write', 'read', 'setRetention', 'deleteTopic'],
    except: { webhook: NO_KEY },
    async check(act) {
      const use = await prepare(['describe'])
      expect(await audited(async () => expect(await act(use)).toBe(false))).toMatchObject([
        { principal: principalOf(use), status: 403 },
      ])
    },
  },
  'is not audited': {
    on: ['write', 'read'],
    except: { schedule: 'running one by hand is administrative', push: 'setting the URL is a change' },
    async check(act) {
      const use = await prepare()
      await call('PATCH', `/topics/${use.topic}`, { config: { kafkaProducers: 'on' } })
      expect(await audited(async () => expect(await act(use)).toBe(true))).toEqual([])
    },
  },
  'is audited once, with what it has changed': {
    on: ['setRetention', 'deleteTopic'],
    async check(act) {
      const use = await prepare()
      const changes = { retentionMs: { from: 4 * 86_400_000 } }
      const entries = await audited(() => act(use).then(() => act(use)))
      expect(entries.filter(({ unchanged }) => !unchanged)).toMatchObject([
        { principal: principalOf(use), resource: { topic: use.topic }, changes },
      ])
    },
  },
  'is refused if the topic does not accept its record': {
    on: ['write'],
    async check(act) {
      for (const config of [{ cleanup: 'compact' }, { recordBytesMax: 2_000 }]) {
        const use = await prepare()
        await call('PATCH', `/topics/${use.topic}`, { config })
        expect(await act(use)).toBe(false)
      }
    },
  },
  'uses up the byte quota': {
    on: ['write'],
    except: { webhook: NO_KEY },
    async check(act) {
      const use = await prepare(ALL, { produceBytesPerS: 200 })
      expect([await act(use), await WAYS.http.write!(use, 'x')]).toEqual([true, false])
    },
  },
  'is refused over the byte quota': {
    on: ['write'],
    except: { webhook: NO_KEY, kafka: 'Kafka clients expect a delay' },
    async check(act) {
      const use = await prepare(ALL, { produceBytesPerS: 200 })
      expect([await WAYS.http.write!(use, LARGE), await act(use)]).toEqual([true, false])
    },
  },
  'is refused over the request quota': {
    on: ['write', 'setRetention'],
    except: { webhook: NO_KEY, kafka: 'Kafka clients expect a delay', websocket: 'only opening one is a request' },
    async check(act) {
      const use = await prepare(ALL, { requestsPerS: 1 })
      expect(await Promise.all(Array.from({ length: 12 }, () => act(use)))).toContain(false)
    },
  },
}

for (const [title, rule] of Object.entries(RULES))
  for (const [name, way] of Object.entries(WAYS))
    for (const operation of rule.on) {
      if (way[operation] === undefined || rule.except?.[name] !== undefined) continue
      const act: Act = (use) => way[operation]!(use, (operation === 'write' ? LARGE : 3_600_000) as never)
      test(`${name}: ${operation} ${title}`, () => rule.check(act))
    }

test('every way counts its writes, refusals, latencies and deliveries', async () => {
  const expected: Record<string, number> = {}
  const add = (series: string, count: number) => (expected[series] = (expected[series] ?? 0) + count)
  const before = await scrape(admin)
  for (const [name, way] of Object.entries(WAYS)) {
    const use = await prepare()
    add('naru_produce_records_total', 1)
    add('naru_request_seconds_count{transport="http",route="produce"}', 1)
    if (await way.read?.(use)) add('naru_fetch_records_total', 1)
    if (way.write === undefined) continue
    await way.write(use, LARGE)
    await call('GET', `/topics/${use.topic}/partitions/0/records?from=1&wait=30s`)
    add('naru_fetch_records_total', 1)
    add('naru_produce_records_total', 1)
    await call('PATCH', `/topics/${use.topic}`, { config: { cleanup: 'compact' } })
    await way.write(use, LARGE)
    add(`naru_refusals_total{transport="${way.transport}"`, 1)
    // A schedule writes its record after the response.
    if (name !== 'schedule') add(`naru_request_seconds_count{transport="${way.transport}",route="produce"}`, 2)
    expect(admin.broker.output).toMatch(new RegExp(`write-refused.*"transport":"${way.transport}"`))
  }
  await waitUntil(() => endpoint.requests.length > 0)
  const after = await scrape(admin)
  const increase = (prefix: string) =>
    [...after].reduce(
      (sum, [series, value]) => sum + (series.startsWith(prefix) ? value - (before.get(series) ?? 0) : 0),
      0,
    )
  expect(Object.fromEntries(Object.keys(expected).map((prefix) => [prefix, increase(prefix)]))).toEqual(expected)
})

test('WebSocket operations have a quota of their own', async () => {
  const use = await prepare(ALL, { requestsPerS: 1 })
  const results = await exchange(use, Array(300).fill({ op: 'produce', topic: use.topic, records: [{ value: 1 }] }))
  expect(results.filter(({ op }) => op === 'produced').length).toBeWithin(20, 300)
})

test('an open WebSocket follows the quota and the grants of its key, and its late errors are recorded', async () => {
  const use = await prepare(ALL, { produceBytesPerS: 1, fetchBytesPerS: 1 })
  const { topic } = use
  const alterKey = (change: object) => call('PATCH', `/keys/${use.key.split('_')[1]}`, change)
  const socket = new WebSocket(`${use.broker.url.replace('http', 'ws')}/v1/ws`, {
    headers: { authorization: `Bearer ${use.key}` },
  })
  let received = ''
  socket.onmessage = ({ data }) => (received += data)
  const until = (text: string) => waitUntil(() => received.includes(text))
  const send = (op: object) => socket.send(JSON.stringify({ id: crypto.randomUUID(), ...op }))
  await until('welcome')
  send({ op: 'subscribe', topics: [topic], from: 'earliest' })
  await until('first')
  send({ op: 'produce', topic, records: [{ value: LARGE }] })
  await until('produced')
  await alterKey({ quota: { produceBytesPerS: 1e9, fetchBytesPerS: 1e9 } })
  await until(LARGE)
  send({ op: 'produce', topic, records: [{ value: 'after the change' }] })
  await until('after the change')

  await call('DELETE', `/topics/${topic}/queues/${topic}`)
  send({ op: 'receive', topic, queue: topic, credit: 1 })
  await until('unknown-queue')
  await waitUntil(async () =>
    (await scrape(admin)).has('naru_refusals_total{transport="websocket",code="unknown-queue"}'),
  )
  const withdraw = () =>
    alterKey({ grants: [{ actions: ['describe'], topics: [topic] }] }).then(() => until('not-allowed'))
  expect(await audited(withdraw)).toContainEqual(expect.objectContaining({ action: 'socket subscribe', status: 403 }))
  socket.close()
})

test('each change has one audit entry without secrets, and repeating it shows no change', async () => {
  const { topic, key } = await prepare()
  const [path, queue] = [`/topics/${topic}`, `/topics/${topic}/queues/q`]
  const grants = [{ actions: ['read'], topics: ['a'] }]
  const changes: [string, string, unknown, object][] = [
    ['PUT', '/topics/new', { partitions: 2 }, { changes: { partitions: { to: 2 } } }],
    ['POST', '/topics/new/partitions', { count: 3 }, { changes: { partitions: { from: 2, to: 3 } } }],
    ['POST', '/topics/automatic/records', [{ value: 'hunter2' }], { result: { topicCreated: true } }],
    ['POST', '/topics/automatic/trim', { partition: 0, beforeOffset: 1 }, { parameters: { beforeOffset: 1 } }],
    ['PUT', queue, {}, { changes: { attemptsMax: { to: 5 } } }],
    ['PUT', queue, { deadLetter: null }, { changes: { deadLetter: { from: `${topic}.q.dead`, to: null } } }],
    ['POST', `${queue}/pause`, undefined, { changes: { paused: { to: true } } }],
    ['POST', `${queue}/cancel`, { partition: 0, offset: 0 }, { result: { job: { offset: 0 } } }],
    [
      'PUT',
      queue,
      { push: { url: `${endpoint.url}/hunter2`, headers: { a: 'hunter2' } } },
      { changes: { 'push.origin': { to: endpoint.url } } },
    ],
    ['DELETE', queue, undefined, { resource: { queue: 'q' } }],
    [
      'PUT',
      `${path}/webhooks/w`,
      { verify: { scheme: 'github', secret: 'hunter2' } },
      { changes: { 'verify.scheme': { to: 'github' } } },
    ],
    [
      'PUT',
      '/schedules/s',
      { topic, cron: '0 3 1 1 *', record: { value: 'hunter2' } },
      { changes: { topic: { to: topic } } },
    ],
    ['DELETE', '/schedules/s', undefined, { resource: { schedule: 's' } }],
    [
      'PUT',
      '/groups/g/offsets',
      { offsets: [{ topic, partition: 0, nextOffset: 1 }] },
      { parameters: { offsets: [{ topic, nextOffset: 1 }] } },
    ],
    ['PATCH', `/keys/${key.split('_')[1]}`, { grants }, { changes: { grants: { to: grants } } }],
  ]
  const repeated: string[] = []
  for (const [method, at, body, entry] of changes) {
    expect(await audited(() => call(method, at, body))).toMatchObject([entry])
    for (const { action, unchanged } of await audited(() => request(admin, method, `/v1${at}`, body)))
      if (!unchanged) repeated.push(action)
  }
  expect(repeated).toEqual([])
  expect(readFileSync(auditFile, 'utf8')).not.toMatch(/hunter2|whsec_|naruhook_/)
})

test('Kafka commits from outside a group are audited when they start, skip or rewind, and the CLI finds the group', async () => {
  const { topic: name } = await prepare()
  await call('POST', `/topics/${name}/records`, Array(5).fill({ value: 1 }))
  using client = await kafkaOf(admin)
  await client.fetch(name, 0)
  await call('POST', `/topics/${name}/records`, Array(5).fill({ value: 1 }))
  const entries = await audited(async () => {
    for (const committedOffset of [1, 2, 2, 6, 9, 0])
      await client.send(
        'OffsetCommit',
        { groupId: 'analytics eu', topics: [{ name, partitions: [{ committedOffset }] }] },
        8,
      )
  })
  expect(entries).toMatchObject([1, 9, 0].map((nextOffset) => ({ parameters: { offsets: [{ nextOffset }] } })))
  for (const group of ['analytics eu', 'analytics~20eu'])
    expect(await admin.broker.cli('group', 'describe', group, '--key-file', keyFile)).toMatchObject({ code: 0 })
})

test('a Kafka member is audited if it commits records that only another consumer has fetched', async () => {
  const { topic: name } = await prepare()
  for (const [groupId, fetches] of [
    ['reads', true],
    ['skips', false],
  ] as const) {
    using client = await kafkaOf(admin)
    await client.send('FindCoordinator', { key: groupId }, 2)
    const protocols = [{ name: 'p', metadata: new Uint8Array() }]
    const joining = { groupId, sessionTimeoutMs: 30_000, rebalanceTimeoutMs: 1_000, protocolType: 'test', protocols }
    const { memberId, generationId } = await client.send('JoinGroup', joining, 3)
    await client.send('SyncGroup', { groupId, memberId, generationId }, 3)
    if (fetches) await client.fetch(name, 0)
    const commit = {
      groupId,
      memberId,
      generationIdOrMemberEpoch: generationId,
      topics: [{ name, partitions: [{ committedOffset: 1 }] }],
    }
    expect(await audited(() => client.send('OffsetCommit', commit, 8))).toMatchObject(
      fetches ? [] : [{ parameters: { offsets: [{ nextOffset: 1, fetched: 'no' }] } }],
    )
  }
})

test('naru topic alter accepts units', async () => {
  const { topic } = await prepare()
  await admin.broker.cli('topic', 'alter', topic, '--config', 'retentionMs=30d', '--key-file', keyFile)
  expect((await call('GET', `/topics/${topic}`)).config.retentionMs.value).toBe(30 * 86_400_000)
})

test('revoking a key lists the schedules that it has defined', async () => {
  const use = await prepare(['write'])
  await request(use, 'PUT', '/v1/schedules/left', { topic: use.topic, cron: '0 0 29 2 *', record: { value: 1 } })
  const { out, err } = await admin.broker.cli('key', 'revoke', use.key.split('_')[1], '--key-file', keyFile)
  expect(out + err).toContain('naru schedule delete left')
})

test.each(['revoked', 'expired'])(
  'audits the id of a key that is %s, on every transport and in a ticket',
  async (how) => {
    const use = await prepare()
    const id = use.key.split('_')[1]
    const { url } = (await (
      await request(use, 'POST', '/v1/tickets', { topics: [use.topic], unfiltered: true })
    ).json()) as {
      url: string
    }
    await (how === 'revoked' ? call('DELETE', `/keys/${id}`) : call('PATCH', `/keys/${id}`, { expiresAt: 1 }))
    const acts = [
      ...FRONT_ENDS.map((frontEnd) => () => frontEnd.write!(use, 'x').catch(() => false)),
      () => fetch(use.broker.url + url),
      () => exchange(admin, [{ op: 'hello', token: use.key }]),
    ]
    for (const act of acts) expect(await audited(act)).toMatchObject([{ presentedKey: id }])
  },
)

test('warns when a key that is created, changed or rotated has already expired', async () => {
  const warned = { warnings: [expect.stringContaining('expired at 1970')] }
  const grants = [{ actions: ['read'], topics: ['t'] }]
  const created = await call('POST', '/keys', {
    name: 'seconds',
    grants,
    expiresAt: Math.floor(Date.now() / 1_000) + 60,
  })
  const path = `/keys/${created.id}`
  expect([created, await call('POST', `${path}/rotate`), await call('PATCH', path, { name: 'n' })]).toMatchObject([
    warned,
    warned,
    warned,
  ])
  expect(await call('PATCH', path, { expiresAt: null })).not.toHaveProperty('warnings')
})

test("applies a key's quota to a WebSocket on which the key replaces a plain ticket", async () => {
  const use = await prepare(ALL, { produceBytesPerS: 10 })
  await call('PATCH', `/topics/${use.topic}`, { config: { tickets: 'any' } })
  const { ticket } = (await (await request(use, 'POST', '/v1/tickets', { topics: [use.topic] })).json()) as {
    ticket: string
  }
  await FRONT_ENDS[0].write!(use, LARGE)
  const socket = new WebSocket(`${use.broker.url.replace('http', 'ws')}/v1/ws?ticket=${ticket}`)
  const next = () => new Promise<string>((resolve) => (socket.onmessage = ({ data }) => resolve(data)))
  await next()
  socket.send(JSON.stringify({ op: 'hello', token: use.key }))
  await next()
  socket.send(JSON.stringify({ op: 'produce', id: 'p', topic: use.topic, records: [{ value: 1 }] }))
  expect(await next()).toContain('"quota"')
  socket.close()
})
