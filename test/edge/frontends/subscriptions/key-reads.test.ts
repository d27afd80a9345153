// Tests the limits, quotas, metrics and memory of key reads on a WebSocket.

import { afterEach, expect, mock, spyOn, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import { MemoryReservation } from '../../../../src/core/foundation/base/memory-pool.ts'
import { RecordAttribute, RecordFieldSpans, setRecordHeaders } from '../../../../src/core/storage/record/index.ts'
import { AuthenticatedCaller } from '../../../../src/edge/auth/index.ts'
import { PrincipalQuota } from '../../../../src/edge/auth/quotas.ts'
import { OperationRecorder, Permit } from '../../../../src/edge/operations/index.ts'
import { Problem } from '../../../../src/edge/wire/index.ts'
import { withLimits } from '../../../sim/small-limits.ts'
import { type FakeSocket, SubscriptionRig } from './subscription-rig.ts'

afterEach(() => mock.restore())

const READER = AuthenticatedCaller.fixed('reader', [{ actions: ['read'], topics: ['*'] }], false)

interface Entry {
  readonly index: number
  readonly json?: string
  readonly problem?: { readonly code: string }
}

function openSocket(quota?: object): { rig: SubscriptionRig; socket: FakeSocket } {
  const rig = new SubscriptionRig()
  rig.createTopic('kv', 1, { keyIndex: 'on' })
  const rates = { requestsPerS: 0, produceBytesPerS: 0, fetchBytesPerS: 0, waiting: 0, ...quota }
  put(rig, 'a', 1)
  put(rig, 'wide', 'x'.repeat(8_000))
  return { rig, socket: rig.connect(READER.withQuota(new PrincipalQuota(rates, undefined, () => 0))) }
}

function put(rig: SubscriptionRig, key: string, value: unknown): void {
  rig.connect().ask({ op: 'produce', id: 'p', topic: 'kv', records: [{ key, value }] })
  rig.pass(20)
}

/** Stores these bytes under the key `stored`. */
function store(rig: SubscriptionRig, text: string, { isJson = false, type = '' } = {}): { etag: string } {
  const value = Buffer.from(text)
  const attributes = isJson ? RecordAttribute.json : 0
  const record = Object.assign(new RecordFieldSpans(), { value, valueEnd: value.length, attributes })
  if (type !== '') setRecordHeaders(record, [['content-type', type]])
  const written = { etag: '' }
  const condition = { ifMatch: null, ifNoneMatch: null }
  void rig.broker.keys
    .put({ topic: 'kv', key: Buffer.from('stored'), record, condition })
    .then((put) => Object.assign(written, put))
  rig.pass(20)
  return written
}

/** Returns the present size of the reservations on which a spied method was called. */
function reservedBytes({ mock: { contexts } }: { mock: { contexts: unknown[] } }): number {
  return [...new Set(contexts as MemoryReservation[])].reduce((sum, { bytes }) => sum + bytes, 0)
}

/** Returns the value or the error code of each key that has a response, and null for one without a value. */
function get(socket: FakeSocket, keys: readonly string[], fields = {}): unknown[] {
  const messages = socket.ask({ op: 'get', id: 'g', topic: 'kv', keys, ...fields })
  return (messages.flatMap((message) => message['entries']) as Entry[])
    .sort((a, b) => a.index - b.index)
    .map(({ json = 'null', problem }) => problem?.code ?? JSON.parse(json))
}

test('each key has its own outcome, and is counted with the status that HTTP would return', () => {
  const { rig, socket } = openSocket()
  put(rig, 'large', 'x'.repeat(limits.SOCKET_KEY_RECORD_BYTES_MAX))
  const count = spyOn(OperationRecorder.prototype, 'count')
  const keys = ['a', 'missing', 'large', 'k'.repeat(limits.KEY_BYTES_MAX + 1)]
  expect(get(socket, keys)).toEqual([1, null, 'record-too-large', 'invalid'])
  const counted = count.mock.calls.map(([{ label }, , refusal]) => `${label} ${refusal?.status ?? 200}`)
  expect(counted.sort()).toEqual(['readKey 200', 'readKey 404', 'readKey 413', 'readKey 422'])
  expect(get(socket, ['a'], { topic: 'nowhere' })).toEqual(['unknown-topic'])
})

test.each([
  ['JSON as its text', '{"a": 1.10}', { isJson: true }, { json: '{"a": 1.10}' }],
  ['JSON with its byte order mark', '\ufeff1', { isJson: true }, { json: '\ufeff1' }],
  ['bytes as base64', '1', {}, { base64: 'MQ==', contentType: 'application/octet-stream' }],
  ['text with its type', '1', { type: 'text/plain' }, { base64: 'MQ==', contentType: 'text/plain' }],
  ['JSON with its type', '1', { isJson: true, type: 'a/b+json' }, { base64: 'MQ==', contentType: 'a/b+json' }],
])('a response has %s', (_, text, form, body) => {
  const { rig, socket } = openSocket()
  const { etag } = store(rig, text, form)
  expect(socket.ask({ op: 'get', id: 'g', topic: 'kv', keys: ['stored'] })).toEqual([
    { op: 'values', id: 'g', entries: [{ index: 0, etag: `"${etag}"`, partition: 0, offset: 2, ...body }] },
  ])
})

test('the largest record is read, and a record of one more byte is refused', () => {
  const { rig, socket } = openSocket()
  const bytesMax = limits.SOCKET_KEY_RECORD_BYTES_MAX
  const problemOf = (length: number): unknown => {
    store(rig, 'x'.repeat(length))
    return (socket.ask({ op: 'get', id: 'g', topic: 'kv', keys: ['stored'] })[0]['entries'] as Entry[])[0].problem
  }
  const overhead = (problemOf(bytesMax) as { bytes: number }).bytes - bytesMax
  expect(problemOf(bytesMax - overhead)).toBeUndefined()
  expect(problemOf(bytesMax - overhead + 1)).toMatchObject({ code: 'record-too-large', bytes: bytesMax + 1, bytesMax })
})

test('the latency of a read is recorded in seconds, and that of a wait is not', () => {
  const { rig, socket } = openSocket()
  const { keys } = rig.broker
  const [read, gate] = [keys.read.bind(keys), Promise.withResolvers<void>()]
  keys.read = (request) => gate.promise.then(() => read(request))
  const count = spyOn(OperationRecorder.prototype, 'count')
  get(socket, ['a'])
  get(socket, ['a'], { waitMs: 10_000 })
  rig.pass(500)
  gate.resolve()
  rig.settle()
  expect(count.mock.calls.map(([, seconds]) => seconds.toFixed(1)).sort()).toEqual(['0.5', 'NaN'])
})

test('a wait responds for each key when it gets a value, and for the others when the time is over', () => {
  const { rig, socket } = openSocket()
  expect(get(socket, ['b', 'a', 'c'], { waitMs: 1_000 })).toEqual([1])
  put(rig, 'c', 3)
  expect(socket.last('values')).toMatchObject({ entries: [{ index: 2, json: '3' }] })
  rig.pass(1_000)
  expect(socket.last('values')!['entries']).toEqual([{ index: 0 }])
})

test('waits that end together share a response, whose memory is then released', () => {
  const { rig, socket } = openSocket()
  const reserve = spyOn(MemoryReservation.prototype, 'tryGrow')
  get(socket, ['a', 'b', 'wide', 'c', 'd'], { waitMs: 1_000 })
  const records = ['b', 'd'].map((key) => ({ key, value: 1 }))
  rig.connect().ask({ op: 'produce', id: 'p', topic: 'kv', records })
  rig.pass(1_000)
  const indexes = socket
    .of('values')
    .map((message) => (message['entries'] as Entry[]).map(({ index }) => index).sort((a, b) => a - b))
  expect([indexes, reservedBytes(reserve)]).toEqual([[[0, 2], [1, 4], [3]], 0])
})

test('a socket that closes during a read releases the memory of the keys before it', () => {
  const { rig, socket } = openSocket()
  const { keys } = rig.broker
  const [read, gate] = [keys.read.bind(keys), Promise.withResolvers<void>()]
  keys.read = (request) => (request.key.length === 1 ? gate.promise.then(() => read(request)) : read(request))
  const reserve = spyOn(MemoryReservation.prototype, 'tryGrow')
  get(socket, ['wide', 'a'])
  expect(reservedBytes(reserve)).toBeGreaterThan(8_000)
  socket.hangUp()
  gate.resolve()
  rig.settle()
  expect(reservedBytes(reserve)).toBe(0)
})

test('a permit that ends during a read also withholds the values that were read before', () => {
  const { rig, socket } = openSocket()
  const { keys } = rig.broker
  const [read, gate] = [keys.read.bind(keys), Promise.withResolvers<void>()]
  keys.read = (request) => (request.key.length === 1 ? gate.promise.then(() => read(request)) : read(request))
  get(socket, ['wide', 'a'])
  const denial = Object.getOwnPropertyDescriptor(Permit.prototype, 'denial')!
  Object.defineProperty(Permit.prototype, 'denial', { get: () => new Problem('not-allowed', 'The grant has ended') })
  try {
    gate.resolve()
    rig.settle()
  } finally {
    Object.defineProperty(Permit.prototype, 'denial', denial)
  }
  const entries = socket.last('values')!['entries'] as Entry[]
  expect(entries.map(({ problem }) => problem?.code)).toEqual(['not-allowed', 'not-allowed'])
})

test('a read that throws is logged, closes its socket, and releases the memory of the other keys', () => {
  const { rig, socket } = openSocket()
  const { keys } = rig.broker
  const read = keys.read.bind(keys)
  keys.read = (request) => (request.key.length === 1 ? Promise.reject(new Error('broken read')) : read(request))
  const logged = spyOn(rig.events, 'error').mockImplementation(() => {})
  const reserve = spyOn(MemoryReservation.prototype, 'tryGrow')
  expect(get(socket, ['a', 'wide'])).toEqual([])
  expect(socket.closed).toEqual({ code: 1011, reason: 'internal broker error' })
  expect(logged.mock.calls).toEqual([['push-failed', { error: expect.stringContaining('broken read') }]])
  expect(reserve.mock.calls.some(([bytes]) => bytes > 8_000)).toBe(true)
  expect(reservedBytes(reserve)).toBe(0)
  expect(get(rig.connect(READER), ['wide'])).toEqual(['x'.repeat(8_000)])
})

test('a closed socket ends its waits', () => {
  const { rig, socket } = openSocket()
  get(socket, ['b'], { waitMs: 10_000 })
  expect(rig.broker.keys.hasWaits('kv')).toBe(true)
  socket.hangUp()
  rig.settle()
  expect(rig.broker.keys.hasWaits('kv')).toBe(false)
})

test('a socket has a limited number of keys without a response', () =>
  withLimits({ SOCKET_KEYS_IN_FLIGHT_MAX: 2 }, () => {
    const { rig, socket } = openSocket()
    expect(get(socket, ['b', 'c', 'd'], { waitMs: 10_000 })).toEqual(['limit-reached'])
    put(rig, 'b', 2)
    expect(get(socket, ['b'])).toEqual([2])
  }))

test('each key counts as a request', () => {
  const outcomes = get(openSocket({ requestsPerS: 2 }).socket, Array(20).fill('a'))
  expect([outcomes[0], outcomes.at(-1)]).toEqual([1, 'quota'])
})

test('each wait counts as a waiting request, as does the socket', () => {
  const { socket } = openSocket({ waiting: 3 })
  expect(get(socket, ['b', 'c', 'd', 'e'], { waitMs: 10_000 })).toEqual(['quota', 'quota'])
  expect(get(socket, ['a'])).toEqual([1])
})

test('values count as fetched bytes', () => {
  const { socket } = openSocket({ fetchBytesPerS: 1_000 })
  expect([get(socket, ['wide']), get(socket, ['a'])]).toEqual([['x'.repeat(8_000)], ['quota']])
})

test('a value is refused if its memory cannot be reserved', () => {
  const { socket } = openSocket()
  spyOn(MemoryReservation.prototype, 'tryGrow').mockImplementation((bytes) => bytes < 1_000)
  expect(get(socket, ['a', 'wide'])).toEqual([1, 'busy'])
})

test('a client that reads nothing holds its memory, and gets no further values', () => {
  const { rig, socket } = openSocket()
  const lend = spyOn(MemoryReservation.prototype, 'lend')
  const keys = Array(limits.SOCKET_GET_KEYS_MAX).fill('wide')
  socket.roomBytes = 0
  for (let i = 0; i < 3; i++) expect(get(socket, keys)).not.toContain('busy')
  expect(get(socket, ['a'])).toEqual(['busy'])
  const { pool } = lend.mock.contexts[0] as MemoryReservation
  expect(pool.usedBytes).toBeGreaterThan(3 * keys.length * 8_000)
  socket.read(Infinity)
  rig.settle()
  expect([pool.usedBytes, get(socket, ['a'])]).toEqual([0, [1]])
})
