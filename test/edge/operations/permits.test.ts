// Crosses every request that waits or streams with every way to lose a credential or one of its permissions, and
// with a shutdown.

import { expect, test } from 'bun:test'
import { createHmac, hash, randomFillSync } from 'node:crypto'
import type { Grant } from '../../../src/core/foundation/access/index.ts'
import {
  type AuthenticatedCaller,
  deriveSigningHash,
  generateApiKey,
  parseApiKey,
  RequestAuthenticator,
} from '../../../src/edge/auth/index.ts'
import { routes } from '../../../src/edge/server/routes.ts'
import { createSubscriptions, createTestApp, withContentLength } from '../../conformance/target.ts'
import { fetchRequest, type WireClient } from '../../support/kafka/wire-client.ts'
import { KafkaRig, override } from '../frontends/kafka/kafka-rig.ts'
import { FakeSocket } from '../frontends/subscriptions/subscription-rig.ts'
import { RecordFieldSpans } from '../../../src/core/storage/record/index.ts'

const LATE = 'written-after-the-loss'
const GRANTS = {
  read: { actions: ['read'], topics: ['t', 'kv'] },
  readSecond: { actions: ['read'], topics: ['second'] },
  write: { actions: ['write'], topics: ['t'] },
  consume: { actions: ['consume'], groups: ['t'] },
} as const satisfies Record<string, Grant>
type Need = keyof typeof GRANTS
type Credential = 'key' | 'ticket' | 'admin' | 'anonymous'

const grantsWithout = (need?: Need): Grant[] => Object.values(GRANTS).filter((one) => one !== GRANTS[need!])

function signSqs(key: string, target: string, body: string, nowMs: number): Record<string, string> {
  const time = new Date(nowMs).toISOString().replaceAll(/[-:]|\.\d+/g, '')
  const scope = `${time.slice(0, 8)}/eu/sqs/aws4_request`
  const request = `POST\n/\n\nhost:localhost\nx-amz-target:${target}\n\nhost;x-amz-target\n${hash('sha256', body)}`
  const signature = [...scope.split('/'), `AWS4-HMAC-SHA256\n${time}\n${scope}\n${hash('sha256', request)}`].reduce(
    (secret, text) => createHmac('sha256', secret).update(text).digest(),
    Buffer.from(`AWS4${key}`),
  )
  const fields = `Credential=${key.split('_')[1]}/${scope}, SignedHeaders=host;x-amz-target, Signature=${signature.toHex()}`
  return { 'x-amz-date': time, authorization: `AWS4-HMAC-SHA256 ${fields}` }
}

/** A broker that requires credentials, and one client whose output is collected in `seen`. */
class World {
  readonly rig = new KafkaRig().start().create('second')
  readonly gate = new RequestAuthenticator(this.rig.broker, this.rig.clock, null)
  readonly subscriptions = createSubscriptions(this.rig.broker, this.gate, { clock: this.rig.clock })
  readonly #served = createTestApp(this.rig.broker, this.gate, { subscriptions: this.subscriptions })
  readonly keyPath: string
  adminKey = ''
  key: string
  ticket = ''
  seen = ''
  /** Sends what the client would send after the loss. */
  proceed = (): void => {}

  constructor(credential: Credential = 'key') {
    this.#served.monitor.end()
    this.rig.listen({ gate: this.gate })
    this.replaceAdminKey()
    this.rig.run(this.sqs('CreateQueue', { QueueName: 't' }, this.adminKey))
    this.admin('PUT', 'topics/kv', { config: { keyIndex: 'on' } })
    this.admin('PUT', 'access', {
      mode: 'required',
      anonymous: { grants: credential === 'anonymous' ? grantsWithout() : [] },
    })
    const { id, key } = this.admin('POST', 'keys', { name: 'app', grants: grantsWithout(), sqs: true })
    this.keyPath = `keys/${id}`
    this.key = { key, admin: this.adminKey, ticket: '', anonymous: '' }[credential]
    if (credential !== 'ticket') return
    for (const topic of ['t', 'kv', 'second']) this.admin('PATCH', `topics/${topic}`, { config: { tickets: 'any' } })
    const issuer = this.gate.authenticate(`Bearer ${key}`) as AuthenticatedCaller
    this.ticket = this.gate.issueTicket(issuer, ['t', 'kv', 'second'], this.rig.broker.nowMs() + 8_000)
  }

  replaceAdminKey(): void {
    this.adminKey = generateApiKey(randomFillSync)
    this.gate.replaceAdminKey({ ...parseApiKey(this.adminKey)!, signingHash: deriveSigningHash(this.adminKey) })
  }

  async send(method: string, path: string, body?: unknown, key = this.key, more = {}): Promise<Response> {
    const headers = { 'content-type': 'application/json', ...(key && { authorization: `Bearer ${key}` }), ...more }
    const init =
      body instanceof ReadableStream
        ? { method, headers, body }
        : withContentLength({ method, headers, body: JSON.stringify(body) })
    return this.#served.app.fetch(new Request(new URL(path, 'http://localhost/v1/'), init))
  }

  admin(method: string, path: string, body?: unknown, key = this.adminKey) {
    const response = this.rig.run(this.send(method, path, body, key))
    const text = this.rig.run(response.text())
    if (!response.ok) throw new Error(text)
    return JSON.parse(text)
  }

  sqs(action: string, body: object, key = this.key): Promise<Response> {
    const target = `AmazonSQS.${action}`
    return this.send('POST', '/', body, '', {
      host: 'localhost',
      'content-type': 'application/x-amz-json-1.0',
      'x-amz-target': target,
      ...(key && signSqs(key, target, JSON.stringify(body), this.rig.broker.nowMs())),
    })
  }

  /** Returns a test of whether the request has ended with an error. */
  follow(request: Promise<unknown>): () => boolean {
    let hasEnded = false
    const read = async (result: unknown): Promise<void> => {
      if (!(result instanceof Response)) this.seen += JSON.stringify(result)
      else for await (const chunk of result.body!) this.seen += Buffer.from(chunk).toString()
    }
    void request
      .then(read)
      .catch(() => (this.seen += 'disconnected'))
      .then(() => (hasEnded = true))
    return () => hasEnded
  }

  socket(...ops: object[]): FakeSocket {
    const { gate, key, ticket } = this
    const caller = ticket ? gate.authenticateTicket(ticket) : gate.authenticate(key ? `Bearer ${key}` : undefined)
    const socket = new FakeSocket(this as never, caller as AuthenticatedCaller)
    void this.subscriptions.websocket.open!(socket.raw)
    for (const op of ops) socket.say({ id: 's', ...op })
    return socket
  }

  /** Runs the steps of a shutdown that end the requests and connections of clients. */
  stop(): void {
    this.rig.broker.beginDrain()
    void this.subscriptions.drain(10_000)
    this.#served.app.beginDrain(10_000)
  }

  settle(): void {
    this.rig.pass(5)
  }

  kafka(): WireClient {
    const client = this.rig.listener.connect()
    if (this.key !== '') this.rig.run(client.authenticate(this.key))
    return client
  }

  /** Writes a record to each topic, and returns the jobs that a permitted worker then gets. */
  writeAndReceive(): unknown[] {
    for (const topic of ['t', 'kv', 'second'])
      this.admin('POST', `topics/${topic}/records`, [{ key: 'k', value: LATE }])
    this.rig.pass(500)
    return this.admin('POST', 'topics/t/queues/t/receive?limit=10').records
  }
}

interface Wait {
  readonly needs: readonly Need[]
  readonly takesTickets?: boolean
  /** Starts the request, and returns a test of whether it has ended. */
  open(world: World): () => boolean
}

const get = (path: string, needs: Need[] = ['read'], accept = '*/*'): Wait => ({
  needs,
  takesTickets: true,
  open: (world) =>
    world.follow(
      world.send('GET', world.ticket ? `${path}&ticket=${world.ticket}` : path, undefined, world.key, { accept }),
    ),
})
const receive = (query: string): Wait => ({
  needs: ['read', 'consume'],
  open: (world) => world.follow(world.send('POST', `topics/t/queues/t/receive?wait=20s${query}`)),
})
const asMember = (action: string, needs: Need[]): Wait => ({
  needs,
  open(world) {
    world.admin('PUT', 'groups/t/members/m', { topics: ['t', 'second'] }, world.key)
    const { generation } = world.admin('POST', 'groups/t/members/m/poll', undefined, world.key)
    const body = action === 'poll' ? undefined : { generation }
    return world.follow(world.send('POST', `groups/t/members/m/${action}?wait=20s`, body))
  },
})
const onSocket = (op: object, needs: Need[]): Wait => ({
  needs,
  takesTickets: !needs.includes('consume'),
  open(world) {
    const socket = world.socket(op)
    return () => {
      world.seen = socket.texts.join() + (socket.closed === null ? '' : 'disconnected')
      return socket.closed !== null || (socket.last('error') ?? socket.last('values')) !== undefined
    }
  },
})
const KAFKA_JOIN = {
  groupId: 't',
  sessionTimeoutMs: 60_000,
  rebalanceTimeoutMs: 60_000,
  protocolType: 'custom',
  protocols: [{ name: 'p', metadata: new Uint8Array(0) }],
}

/** The name of an HTTP request starts with its operation. */
const WAITS: Record<string, Wait> = {
  fetch: get('topics/t/records?wait=20s'),
  'fetch with follow': get('topics/t/records?follow=true', ['read'], 'application/x-ndjson'),
  fetchPartition: get('topics/t/partitions/0/records?wait=20s'),
  fetchBatches: get('topics/t/partitions/0/batches?wait=20s'),
  fetchTopics: get('records?topics=t,second&wait=20s', ['read', 'readSecond']),
  stream: get('topics/t/records/stream?from=earliest'),
  streamTopics: get('records/stream?topics=t,second', ['read', 'readSecond']),
  search: {
    needs: ['readSecond'],
    open(world) {
      const [session, value] = [world.rig.open('second'), Buffer.alloc(50_000, 'x')]
      for (let i = 0; i < 40; i++) session.add(Object.assign(new RecordFieldSpans(), { value, valueEnd: value.length }))
      world.rig.run(session.finish())
      // The search stalls until its client begins to read.
      const response = world.send('GET', 'topics/second/search?contains=x&from=earliest')
      return world.follow(new Promise((resolve) => (world.proceed = () => resolve(response))))
    },
  },
  getKeyValue: get('topics/kv/keys/k?wait=20s'),
  getJobResult: {
    needs: ['read'],
    open(world) {
      world.admin('PUT', 'topics/t/queues/t', { results: 'kv' })
      return world.follow(world.send('GET', 'queues/t/result?id=x&wait=20s'))
    },
  },
  receive: receive(''),
  'receive at most once': receive('&ack=now'),
  extendLeases: {
    needs: ['read', 'consume'],
    open(world) {
      world.admin('POST', 'topics/t/records', [{ value: 'running' }])
      const [{ receipt }] = world.admin('POST', 'topics/t/queues/t/receive?wait=5s', undefined, world.key).records
      return world.follow(world.send('POST', 'topics/t/queues/t/extend?wait=5s', { receipts: [receipt] }))
    },
  },
  poll: asMember('poll', ['read', 'readSecond', 'consume']),
  heartbeat: asMember('heartbeat', ['consume']),
  'SQS ReceiveMessage': {
    needs: ['read', 'consume'],
    open: (world) => world.follow(world.sqs('ReceiveMessage', { QueueUrl: 't', WaitTimeSeconds: 20 })),
  },
  'WebSocket subscriber': onSocket({ op: 'subscribe', topics: ['t', 'second'] }, ['read', 'readSecond']),
  'WebSocket member': onSocket({ op: 'subscribe', topics: ['t'], group: 't', member: 'm' }, ['read', 'consume']),
  'WebSocket key wait': onSocket({ op: 'get', topic: 'kv', keys: ['k'], waitMs: 20_000 }, ['read']),
  'WebSocket worker': onSocket({ op: 'receive', topic: 't', queue: 't', credit: 1 }, ['read', 'consume']),
  'Kafka Fetch': { needs: ['read'], open: (world) => world.follow(world.kafka().fetch('t', 0, { maxWaitMs: 20_000 })) },
  'Kafka Fetch in a session': {
    needs: ['read'],
    open(world) {
      const client = world.kafka()
      const { sessionId } = world.rig.run(client.send('Fetch', { ...fetchRequest('t', 0), sessionEpoch: 0 }, 12))
      return world.follow(client.send('Fetch', { sessionId, sessionEpoch: 1, minBytes: 1, maxWaitMs: 20_000 }, 12))
    },
  },
  'Kafka JoinGroup': {
    needs: ['consume'],
    open(world) {
      world.rig.run(world.kafka().send('JoinGroup', KAFKA_JOIN, 3))
      return world.follow(world.kafka().send('JoinGroup', KAFKA_JOIN, 3))
    },
  },
  'Kafka SyncGroup': {
    needs: ['consume'],
    open(world) {
      const [leader, follower] = [world.kafka(), world.kafka()]
      const first = world.rig.run(leader.send('JoinGroup', KAFKA_JOIN, 3))
      const joining = follower.send('JoinGroup', KAFKA_JOIN, 3)
      world.rig.pass(100)
      world.rig.run(leader.send('JoinGroup', { ...KAFKA_JOIN, memberId: first.memberId }, 3))
      const { memberId, generationId } = world.rig.run(joining)
      return world.follow(follower.send('SyncGroup', { groupId: 't', memberId, generationId }, 3))
    },
  },
  'produce as an upload': {
    needs: ['write'],
    open(world) {
      const body = new ReadableStream({
        start(upload) {
          upload.enqueue(Buffer.from('\n'))
          world.proceed = () => (upload.enqueue(Buffer.from('{"value":"uploaded"}\n')), upload.close())
        },
      })
      const headers = { 'content-type': 'application/x-ndjson' }
      return world.follow(world.send('POST', 'topics/t/records', body, world.key, headers))
    },
  },
}

type Loss = [name: string, credential: Credential, lose: (world: World) => unknown]

function lossesOf({ needs, takesTickets }: Wait): Loss[] {
  const ofKey = (credential: Credential): Loss[] => [
    ['is revoked', credential, (w) => w.admin('DELETE', w.keyPath)],
    ['is rotated', credential, (w) => w.admin('POST', `${w.keyPath}/rotate`, {})],
    ['outlives its overlap', credential, (w) => w.admin('POST', `${w.keyPath}/rotate`, { overlapMs: 1_000 })],
    ['expires', credential, (w) => w.admin('PATCH', w.keyPath, { expiresAt: w.rig.broker.nowMs() + 1_000 })],
    ...needs.map((need): Loss => [
      `loses ${need}`,
      credential,
      (w) => w.admin('PATCH', w.keyPath, { grants: grantsWithout(need) }),
    ]),
  ]
  const ofTicket: Loss[] = [...ofKey('ticket'), ['reaches its own expiry', 'ticket', (w) => w.rig.pass(8_000)]]
  return [
    ...ofKey('key'),
    ...(takesTickets ? ofTicket : []),
    ...needs.map((need): Loss => [
      `loses ${need}`,
      'anonymous',
      (w) => w.admin('PUT', 'access', { mode: 'required', anonymous: { grants: grantsWithout(need) } }),
    ]),
    ['is replaced', 'admin', (w) => w.replaceAdminKey()],
    ['cannot be verified', 'key', (w) => override(w.rig.broker.member, { hasLease: false })],
  ]
}

const DENIAL = /not-allowed|token-|no-leader|AccessDenied|Token|"errorCode":(29|30)|disconnected/

for (const [name, wait] of Object.entries(WAITS)) {
  for (const [loss, credential, lose] of lossesOf(wait)) {
    // SQS hides this failure behind a pause on the real clock.
    if (name.startsWith('SQS') && loss === 'cannot be verified') continue
    test(`${name} ends and takes nothing when its credential (${credential}) ${loss}`, () => {
      const world = new World(credential)
      const hasEnded = wait.open(world)
      world.rig.pass(500)
      expect(hasEnded() && world.seen).toBe(false)
      const undo = lose(world) as Partial<Disposable> | undefined
      world.rig.pass(2_100)
      world.proceed()
      world.settle()
      // A broker that cannot verify a credential has lost its lease, and so also the queues that it coordinates.
      const refusal = name === 'getJobResult' && loss === 'cannot be verified' ? /not-coordinator|no-leader/ : DENIAL
      expect(hasEnded() ? world.seen : 'still open').toMatch(refusal)
      undo?.[Symbol.dispose]?.()
      expect(world.writeAndReceive()).toMatchObject([{ value: LATE, attempt: 1 }])
      expect(hasEnded() && world.seen).not.toContain(LATE)
    })
  }

  // A search and an upload have `--drain-ms` to finish, Kafka has its own listener, and SQS pauses on the real clock.
  // test/sim/maintenance stops each broker of a cluster, also during an SQS receive.
  if (!/^(search|produce|Kafka|SQS)/.test(name))
    test(`${name} ends without effect when the broker stops`, () => {
      const world = new World()
      const hasEnded = wait.open(world)
      world.rig.pass(500)
      world.stop()
      world.rig.pass(1_500)
      expect(hasEnded()).toBe(true)
      expect(world.seen).not.toMatch(/"outcome":"(?!none)/)
    })

  test(`${name} continues when its key loses only other permissions`, () => {
    const world = new World()
    const hasEnded = wait.open(world)
    world.rig.pass(500)
    world.admin('PATCH', world.keyPath, { grants: wait.needs.map((need) => GRANTS[need]) })
    world.rig.pass(2_100)
    expect(hasEnded() && world.seen).toBe(false)
  })
}

test('the table has every HTTP operation that waits or streams', async () => {
  const { paths } = await Bun.file(new URL('../../../openapi/openapi.json', import.meta.url)).json()
  const waiting = routes.filter(
    ({ isStream, path, method }) =>
      isStream ||
      paths[path]?.[method.toLowerCase()]?.parameters?.some(({ name }: { name: string }) => name === 'wait'),
  )
  // The end of a transaction is decided before its wait.
  expect(waiting.flatMap(({ operation }) => operation?.id ?? []).filter((id) => !(id in WAITS))).toEqual([
    'commitTransaction',
    'abortTransaction',
  ])
})

test.each(['receive', 'SQS ReceiveMessage'])('%s releases a job that was leased just before the loss', (name) => {
  const world = new World()
  const { queues } = world.rig.broker
  const [lease, loss] = [queues.receive.bind(queues), Promise.withResolvers<void>()]
  queues.receive = async (...call) => (await Promise.all([lease(...call), loss.promise]))[0]
  const hasEnded = WAITS[name].open(world)
  world.admin('POST', 'topics/t/records', [{ value: LATE }])
  world.rig.pass(500)
  expect(world.admin('GET', 'topics/t/queues/t').leased).toBe(1)
  world.admin('PATCH', world.keyPath, { grants: grantsWithout('consume') })
  loss.resolve()
  world.rig.pass(100)
  expect(hasEnded() && world.seen).toMatch(DENIAL)
  expect(world.admin('POST', 'topics/t/queues/t/receive').records).toMatchObject([{ value: LATE, attempt: 1 }])
})

test('the description of a queue is refused, not incomplete, if its key is deleted while it waits', () => {
  const world = new World()
  const { queues } = world.rig.broker
  const [describe, loss] = [queues.describe.bind(queues), Promise.withResolvers<void>()]
  queues.describe = async (...call) => (await Promise.all([describe(...call), loss.promise]))[0]
  const describing = world.send('GET', 'topics/t/queues/t')
  world.rig.pass(100)
  world.admin('DELETE', world.keyPath)
  loss.resolve()
  const response = world.rig.run(describing)
  expect([response.status, world.rig.run(response.text())]).toEqual([401, expect.stringMatching(DENIAL)])
})

test('a WebSocket read returns no value if its key loses the permission while the record is read', () => {
  const world = new World()
  const { keys } = world.rig.broker
  const [read, loss] = [keys.read.bind(keys), Promise.withResolvers<void>()]
  keys.read = (async (request) => (await Promise.all([read(request), loss.promise]))[0]) as typeof read
  world.admin('POST', 'topics/kv/records', [{ key: 'k', value: LATE }])
  const socket = world.socket({ op: 'get', topic: 'kv', keys: ['k'] })
  world.admin('PATCH', world.keyPath, { grants: grantsWithout('read') })
  loss.resolve()
  world.rig.pass(100)
  expect(socket.last('values')).toMatchObject({ entries: [{ index: 0, problem: { code: 'not-allowed' } }] })
  expect(socket.ask({ op: 'get', id: 'g', topic: 'kv', keys: ['k'] })).toMatchObject([{ op: 'error', id: 'g' }])
  expect(socket.texts.join()).not.toContain(LATE)
})

test.each([
  [{ keys: ['k'] }, [true, false]],
  [{ tags: ['k'] }, [false, false]],
])('a ticket with %j reads the same keys over a WebSocket as over HTTP', (filter, allowed) => {
  const world = new World()
  const keys = ['k', 'other']
  world.admin(
    'POST',
    'topics/kv/records',
    keys.map((key) => ({ key, value: 1, tags: ['k'] })),
  )
  world.ticket = world.admin('POST', 'tickets', { topics: ['kv'], subject: 'ann', ...filter }, world.key).ticket
  const socket = world.socket({ op: 'get', topic: 'kv', keys })
  world.rig.pass(100)
  const entries = socket.last('values')!['entries'] as { index: number; json?: string }[]
  expect(entries.toSorted((a, b) => a.index - b.index).map(({ json }) => json === '1')).toEqual(allowed)
  const overHttp = keys.map((key) => world.rig.run(world.send('GET', `topics/kv/keys/${key}`, undefined, world.ticket)))
  expect(overHttp.map(({ ok }) => ok)).toEqual(allowed)
})

test('a receive whose body arrives after the loss consumes nothing', () => {
  const world = new World()
  const body = new ReadableStream({ start: (upload) => void (world.proceed = () => upload.close()) })
  const hasEnded = world.follow(world.send('POST', 'topics/t/queues/t/receive?ack=now', body))
  world.admin('DELETE', world.keyPath)
  world.admin('POST', 'topics/t/records', [{ value: LATE }])
  world.proceed()
  world.rig.pass(100)
  expect(hasEnded() && world.seen).toMatch(DENIAL)
  expect(world.admin('POST', 'topics/t/queues/t/receive').records).toHaveLength(1)
})

test('subscriptions and fetches outlive the old secret if their connection has presented the new one', () => {
  const world = new World()
  const [socket, kafka] = [world.socket({ op: 'subscribe', topics: ['t'] }), world.kafka()]
  const { key } = world.admin('POST', `${world.keyPath}/rotate`, { overlapMs: 1_000 })
  socket.say({ op: 'hello', token: key })
  world.rig.run(kafka.authenticate(key))
  const fetching = kafka.fetch('t', 0, { maxWaitMs: 20_000 })
  world.rig.pass(2_000)
  world.admin('PATCH', world.keyPath, { grants: grantsWithout('write') })
  world.writeAndReceive()
  expect(socket.texts.join()).toContain(LATE)
  expect(Buffer.from(world.rig.run(fetching).records!).toString()).toContain(LATE)
})
