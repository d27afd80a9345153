// Fuzzes input from clients (credentials, requests, WebSocket ops and records) and from authenticated peers. Each input
// must be parsed or rejected without an unexpected exception, must not gain access, and must not leak memory.

import { expect, test } from 'bun:test'
import { PEER_MESSAGE_SUBJECTS, InvalidPeerMessageError } from '../../src/core/foundation/ports/index.ts'
import { forwardMessageCodec } from '../../src/core/cluster/membership/forward-codec.ts'
import { OPEN_ACCESS_IMAGE } from '../../src/core/cluster/metadata/index.ts'
import {
  AuthenticatedCaller,
  RequestAuthenticator,
  parseApiKey,
  ForwardingSigner,
  generateApiKey,
} from '../../src/edge/auth/index.ts'
import { KEEPALIVE_FRAME, PeerMessageAssembler } from '../../src/edge/peer/peer-message-assembler.ts'
import {
  type ForwardingHeader,
  encodeForwardingHeader,
  decodeForwardingMessage,
} from '../../src/edge/peer/requests/request-message.ts'
import { readJsonBody } from '../../src/edge/wire/index.ts'
import { bunCodec } from '../../src/edge/host/index.ts'
import { startInProcessTarget } from '../conformance/target.ts'
import { FUZZ_RUNS } from '../fast-check.ts'
import { SimClock } from '../sim/clock.ts'
import { TEST_SEED } from '../sim/seeds.ts'
import { InputMutator } from './input-mutator.ts'
import { type FakeSocket, SubscriptionRig } from './frontends/subscriptions/subscription-rig.ts'

const SECRET = 'correct horse battery staple'
const HEAP_GROWTH_BYTES_MAX = 64 * 1024 * 1024
const adminText = generateApiKey((bytes) => bytes.fill(7))
const marks = new ForwardingSigner(() => [SECRET])
const source = {
  image: { access: { ...OPEN_ACCESS_IMAGE, mode: 'required' as const }, topicNamed: () => null },
  member: { hasLease: true, catchUp: async () => {} },
  onAccess: () => {},
  nowMs: () => 0,
}
const gate = new RequestAuthenticator(source, new SimClock(), parseApiKey(adminText), marks)
const admin = gate.authenticate(`Bearer ${adminText}`) as AuthenticatedCaller
const request = { method: 'GET', target: '/v1/topics' }
const command = { id: 1, command: { kind: 'alter-topic', name: 'orders', config: { retentionMs: 1 } } } as const
const peerRequestHead: ForwardingHeader = {
  kind: 'ask',
  id: 1,
  method: 'GET',
  target: '/v1/groups/a',
  headers: [['a', 'b']],
  more: false,
}

const decodeLatin1 = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1')
/** The fuzz targets. `take` receives mutated copies of the valid input `good`. */
const FUZZ_TARGETS: readonly [what: string, good: string | Uint8Array, take: (bytes: Uint8Array) => void][] = [
  [
    'an API key',
    adminText,
    (bytes) => {
      if (
        decodeLatin1(bytes) !== adminText &&
        gate.authenticate(`Bearer ${decodeLatin1(bytes)}`) instanceof AuthenticatedCaller
      )
        throw new Error('let in')
    },
  ],
  [
    'a read ticket',
    gate.issueTicket(admin, ['orders'], 1_000),
    (bytes) => {
      const admitted = gate.authenticateTicket(decodeLatin1(bytes))
      if (admitted instanceof AuthenticatedCaller && admitted.mayOnTopic('write', 'orders'))
        throw new Error('it may write')
    },
  ],
  [
    'a forwarding signature',
    marks.sign('key:abcdefghijkl', request),
    (bytes) => {
      const identity = marks.verify(decodeLatin1(bytes), request)
      if (identity !== null && identity !== 'key:abcdefghijkl') throw new Error(`taken for ${identity}`)
    },
  ],
  ['a forwarded command', forwardMessageCodec.encode(command), (bytes) => void forwardMessageCodec.decode(bytes)],
  [
    'a peer request',
    encodeForwardingHeader(peerRequestHead),
    (bytes) => {
      try {
        decodeForwardingMessage(bytes)
      } catch (error) {
        if (!(error instanceof InvalidPeerMessageError)) throw error
      }
    },
  ],
  [
    'a frame',
    KEEPALIVE_FRAME,
    (bytes) => {
      const taken = new PeerMessageAssembler().addFrame(bytes)
      if (taken.kind === 'message' && !PEER_MESSAGE_SUBJECTS.includes(taken.subject))
        throw new Error(`taken for ${taken.subject}`)
    },
  ],
  [
    'a produce body',
    '[{"key":"k","value":{"a":[1,2.50]},"headers":{"h":"v"},"tags":["t"]},{"value":"\\u00e9","timestamp":1}]',
    (bytes) => void readJsonBody(bytes, { add() {} }, bunCodec),
  ],
]

/**
 * Calls `take` with mutations of the valid inputs and checks heap growth. A failure reports the input that caused it.
 */
async function fuzzWithMutations(
  good: readonly string[] | readonly Uint8Array[],
  take: (bytes: Buffer) => unknown,
): Promise<void> {
  const mutants = new InputMutator(good, TEST_SEED)
  Bun.gc(true)
  const before = process.memoryUsage().heapUsed
  for (let run = 0; run < FUZZ_RUNS; run++) {
    const bytes = mutants.next()
    try {
      const taken = take(bytes)
      if (taken instanceof Promise) await taken
    } catch (error) {
      throw new Error(`run ${run}: ${JSON.stringify(decodeLatin1(bytes))}`, { cause: error })
    }
  }
  Bun.gc(true)
  expect(process.memoryUsage().heapUsed - before).toBeLessThan(HEAP_GROWTH_BYTES_MAX)
}

test.each(FUZZ_TARGETS)('parses or safely rejects random mutations of %s', (_, good, take) =>
  fuzzWithMutations([good as string], take),
)

const OPS = [
  '{"op":"subscribe","id":"a","topics":["orders"],"from":"earliest","tags":["x"],"credit":9}',
  '{"op":"subscribe","id":"g","topics":["orders"],"group":"g","member":"m"}',
  '{"op":"produce","id":"p","topic":"orders","records":[{"key":"k","value":1}],"acks":"all"}',
  '{"op":"receive","id":"r","topic":"orders","queue":"q","credit":2,"leaseMs":60000}',
  '{"op":"ack","id":"k","sub":"r","receipts":["0.0.abcdefghijklmnop"]}',
  '{"op":"credit","id":"a","records":5}',
  '{"op":"unsubscribe","id":"a"}',
  '{"op":"commit","id":"c","sub":"g","offsets":[{"topic":"orders","partition":0,"nextOffset":1}]}',
  '{"op":"hello","id":"h","token":"naru_x"}',
  '{"op":"ping"}',
]
const OPS_PER_SOCKET = 1_000

test('mutated WebSocket ops never crash the broker or let a read-only key produce', async () => {
  const rig = new SubscriptionRig()
  rig.createTopic('orders')
  const reader = AuthenticatedCaller.fixed('key:abcdefghijkl', [{ actions: ['read'], topics: ['orders'] }], false)
  let socket: FakeSocket | null = null
  let said = 0
  await fuzzWithMutations(OPS, (bytes) => {
    if (socket === null || socket.closed !== null || said++ % OPS_PER_SOCKET === 0) {
      socket?.hangUp()
      socket = rig.connect(reader)
    }
    socket.say(bytes.toString())
    for (const { op } of socket.messages) if (op === 'produced') throw new Error('it wrote')
    socket.messages.length = 0
    socket.texts.length = 0
  })
})

const REQUEST_LINES = [
  'GET /v1/topics/orders/records?from=0&limit=2&tags=a,b',
  'GET /v1/topics/orders/partitions/0/records/0',
  'GET /v1/records?topics=orders&from=earliest',
  'HEAD /v1/topics/orders/partitions/0',
  'POST /v1/topics/orders/records?key=a&acks=all',
  'PUT /v1/groups/g/members/m',
  'DELETE /v1/keys/abcdefghijkl',
  'GET /v1/topics/orders/search?text=a',
  'PATCH /v1/topics/orders',
]
const METHODS = ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE']
const SERVER_ERROR_STATUSES: ReadonlySet<number> = new Set([500, 501, 502])

test('mutated HTTP requests never cause an internal error or let a read-only key write', async () => {
  const target = await startInProcessTarget(parseApiKey(adminText))
  try {
    const as = (key: string, method: string, path: string, body?: string): Promise<Response> =>
      target.fetch(path, {
        method,
        headers: { authorization: `Bearer ${key}`, 'content-type': 'application/json' },
        body: body ?? null,
      })
    await as(adminText, 'PUT', '/v1/access', '{"mode":"required"}')
    await as(adminText, 'PUT', '/v1/topics/orders', '{}')
    const grants = [{ actions: ['read'], topics: ['orders'] }]
    const made = await as(adminText, 'POST', '/v1/keys', JSON.stringify({ name: 'x', grants }))
    const { key } = (await made.json()) as { key: string }
    await fuzzWithMutations(REQUEST_LINES, async (bytes) => {
      const [given, path = ''] = decodeLatin1(bytes).split(' ')
      // Bun treats an unknown method as GET.
      const method = METHODS.includes(given) ? given : 'GET'
      const headers = { authorization: `Bearer ${key}`, accept: path.slice(-20), range: path.slice(0, 9) }
      let response: Response
      try {
        response = await target.fetch(`/${path.slice(1)}`, { method, headers })
      } catch (error) {
        // The request cannot be constructed, because the mutated text is not a valid header value.
        if (error instanceof TypeError) return
        throw error
      }
      await response.body?.cancel()
      const isChange = method !== 'GET' && method !== 'HEAD'
      if (SERVER_ERROR_STATUSES.has(response.status) || (isChange && response.ok))
        throw new Error(`answered ${response.status}`)
    })
  } finally {
    await target.stop()
  }
})
