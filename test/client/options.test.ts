// Tests that each option of each client class is validated in the constructor, and that errors name the option.

import { describe, expect, test } from 'bun:test'
import { Admin, Consumer, history, type NaruError, Producer, Worker } from '../../src/client/index.ts'
import type {
  AdminOptions,
  ConsumerOptions,
  MultiQueueWorkerOptions,
  ProducerOptions,
  WorkerOptions,
} from '../../src/client/index.ts'
import { checkOptions, CONNECTION_RULES, rule } from '../../src/client/option-rules.ts'
import { ClientWarnings } from '../../src/client/warnings.ts'

const brokers = 'http://localhost:7070'
/** For each option, values that are accepted, rejected, and ignored with a warning because a release ran with them. */
type Cases<Options> = { [Name in keyof Options]-?: Case }
type Case = [accepted: unknown[], rejected: unknown[], ignored?: unknown[]]

const CALLBACK: Case = [[() => {}], [], ['log', false]]
const NAME: Case = [
  ['a.b_c-1', 7],
  ['', 'a b', '..', 'x'.repeat(250), {}],
]
const POSITIVE: Case = [
  [1, 0.5, '500', Infinity],
  [0, -1, Number.NaN, '5s', ''],
]
const COUNT: Case = [
  [1, 2 ** 40],
  [0, -1, 1.5, Number.NaN, Infinity],
]
const SCHEMA: Case = [[{ '~standard': { validate() {} } }], [{}, () => {}]]
const CREDENTIAL: Case = [
  ['naru_abc', 'naru_abc\n', () => 'naru_abc'],
  [5, 'a\nb', 'clé'],
]
const CONNECTION = {
  brokers: [
    [`${brokers}/`, [brokers, 'https://b']],
    [[], 'localhost:7070', 'http://', 5, undefined],
  ] as Case,
  key: [[...CREDENTIAL[0], false], CREDENTIAL[1]] as Case,
  onWarning: [[() => {}], []] as Case,
}

const ADMIN: Cases<AdminOptions> = { ...CONNECTION, timeoutMs: POSITIVE }

const PRODUCER: Cases<ProducerOptions> = {
  ...CONNECTION,
  schema: SCHEMA,
  lingerMs: [
    [0, '5', '', 0.5],
    [-1, Number.NaN],
  ],
  batchBytes: [
    [1, 2 * 1024 * 1024],
    [0, 2 * 1024 * 1024 + 1],
  ],
  bufferBytes: POSITIVE,
  compression: [['none', 'gzip', false], [], ['zstd', true]],
  idempotence: [[true, false], [], [0, 'false', 'yes']],
  inFlightMax: [
    [1, 5],
    [0, 6],
  ],
  acks: [
    ['all', '1', '0', 1],
    ['2', 'leader'],
  ],
  deliveryTimeoutMs: POSITIVE,
  requestTimeoutMs: POSITIVE,
  metadataMs: POSITIVE,
  createTopics: [[true, false, 0, ''], [], ['false', {}]],
  onError: CALLBACK,
}

const READER = {
  ...CONNECTION,
  ticket: CREDENTIAL,
  topics: [
    ['t', ['t', 'u'], new Set(['t'])],
    [[], '', 'a b', ['t', null], undefined],
  ],
  partition: [
    [0, '3'],
    [-1, 0.5, 'first'],
  ],
  from: [
    ['latest', '-10', -10, '@-24h'],
    ['yesterday', '5', 'none'],
  ],
  cursor: [['0.1'], [5, {}]],
  tags: [
    [['a,b'], [5]],
    ['vip', [''], []],
  ],
  recordKeys: [[['ann']], [[], 'ann', [{}]]],
  isolation: [['committed', 'uncommitted'], [], ['read_uncommitted']],
  parse: [[() => {}], ['json']],
  valueFormat: [['auto', 'bytes'], ['text']],
  schema: SCHEMA,
  onInvalid: CALLBACK,
  transports: [[['poll', 'events']], [[], 'poll'], [['sse'], ['websocket', 'sse']]],
  prefetchRecords: COUNT,
  prefetchBytes: COUNT,
  pageBytes: COUNT,
  onReset: CALLBACK,
  onStateComplete: CALLBACK,
  onInterrupted: CALLBACK,
} satisfies Partial<Cases<ConsumerOptions>>

const MEMBER: Cases<Omit<ConsumerOptions, keyof typeof READER>> & Partial<Cases<ConsumerOptions>> = {
  group: NAME,
  member: NAME,
  static: NAME,
  delivery: [['at-most-once'], ['exactly-once']],
  assignor: [['sticky', 'range'], ['round-robin']],
  sessionMs: [
    [6_000, 300_000],
    [5_999, 300_001, 6_000.5],
  ],
  pollMs: [[6_000], [5_999, Infinity]],
  rebalanceMs: [[1_000], [999]],
  onAssigned: CALLBACK,
  onRevoked: CALLBACK,
  onLost: CALLBACK,
  from: [['none', 'latest', '@-1h'], ['-10']],
  cursor: [[], ['0.1']],
  partition: [[], [0]],
  recordKeys: [[], [['ann']]],
  ticket: [[], ['nt1.a.b']],
  transports: [[['events', 'poll']], [['events']]],
}

const WORKER: Cases<WorkerOptions> = {
  ...CONNECTION,
  topic: NAME,
  queue: NAME,
  parse: READER.parse,
  valueFormat: READER.valueFormat,
  schema: SCHEMA,
  concurrency: [
    [1, 1_000, '8'],
    [0, 1_001, 1.5],
  ],
  leaseMs: [
    [1_000, '5000', 43_200_000],
    [999, 43_200_001, 1_000.5, '30s'],
  ],
  timeoutMs: POSITIVE,
  onCompleted: CALLBACK,
  onFailed: CALLBACK,
}

const QUEUES = [{ topic: 't', queue: 'q' }]
const MULTI_QUEUE_WORKER: Cases<Omit<MultiQueueWorkerOptions, keyof WorkerOptions>> = {
  queues: [
    [QUEUES, [{ ...QUEUES[0], brokers }]],
    [[], 'q', ['q'], [null], [{ topic: 't' }], [{ topic: 't', queue: 'a b' }], undefined],
  ],
}

describe.each<[string, new (options: never) => object, object, Record<string, Case>]>([
  ['Admin', Admin, { brokers }, ADMIN],
  ['Producer', Producer, { brokers }, PRODUCER],
  ['Consumer', Consumer, { brokers, topics: 't' }, READER],
  ['Consumer in a group', Consumer, { brokers, topics: 't', group: 'g' }, MEMBER],
  ['Worker', Worker, { brokers, ...QUEUES[0] }, WORKER],
  ['Worker with several queues', Worker, { brokers, queues: QUEUES }, MULTI_QUEUE_WORKER],
])('%s', (_, Class, required, cases) => {
  test.each(Object.entries(cases))('validates %s', (name, [accepted, rejected, ignored = []]) => {
    const warnings: string[] = []
    const onWarning = ({ message }: NaruError) => warnings.push(message)
    const create = (value: unknown) => () => new Class({ ...required, onWarning, [name]: value } as never)
    for (const value of [...accepted, ...(name in required ? [] : [undefined, null])])
      expect(create(value)).not.toThrow()
    for (const value of rejected) {
      expect(create(value)).toThrow(TypeError)
      expect(create(value)).toThrow(name)
    }
    expect(warnings).toEqual([])
    for (const value of ignored) create(value)()
    expect(warnings).toEqual(ignored.map(() => expect.stringContaining(`"${name}"`)))
  })

  test('warns about an option of another class', () => {
    const warnings: NaruError[] = []
    const name = Class === Producer ? 'concurrency' : 'lingerMs'
    new Class({ ...required, [name]: 1, onWarning: (warning: NaruError) => warnings.push(warning) } as never)
    expect(warnings).toMatchObject([{ code: 'ignored-option', message: expect.stringContaining(`"${name}"`) }])
  })
})

test('a consumer without a group warns about a group option', () => {
  const warnings: string[] = []
  new Consumer({ brokers, topics: 't', sessionMs: 1, onWarning: ({ message }) => warnings.push(message) })
  expect(warnings).toEqual(['The "sessionMs" option requires the "group" option, so it is ignored'])
})

test.each(['ann', 'ann@mail.example.org', 'ann.example.org'])(
  'a reader refuses the record key %p as key',
  async (key) => {
    const message = expect.stringMatching(/^(?!.*\bann\b).*use "recordKeys"/)
    expect(() => new Consumer({ brokers, topics: 't', key })).toThrow(expect.objectContaining({ message }))
    await expect(history({ brokers: 'http://127.0.0.1:0', topic: 't', key, timeoutMs: 1 })).rejects.toMatchObject({
      message,
    })
  },
)

test.each([
  { key: 'naru_abcdefghijkl_secret\n' },
  { key: 'eyJhbGciOiJFUzI1NiJ9.eyJzdWIiOiJhIn0.c2ln' },
  { key: 'ewogICJhbGciOiAiRVMyNTYiCn0.eyJzdWIiOiJhIn0.c2ln' },
  { key: 'nt2.WyJhIl0.c2ln' },
  { key: '' },
  { key: undefined },
  { key: () => 'token-of-a-proxy' },
  { key: 'token-of-a-proxy', recordKeys: ['ann'] },
])('a consumer accepts %p', (options) => {
  const warnings: unknown[] = []
  new Consumer({ brokers, topics: 't', ...options, onWarning: (warning) => warnings.push(warning) })
  expect(warnings).toEqual([])
})

test('a callback is called with the options object as this', () => {
  class Options {
    readonly brokers = brokers
    readonly #codes: string[] = []
    readonly lingerMs = 1
    onWarning({ code }: NaruError) {
      this.#codes.push(code)
    }
    onError() {
      return this.#codes
    }
  }
  const given = new Options()
  const rules = { ...CONNECTION_RULES, onError: rule.callback }
  expect(checkOptions(given, rules, new ClientWarnings(given)).onError()).toEqual(['ignored-option'])
})

test('the error for an invalid key does not contain the key', () => {
  expect(() => new Admin({ brokers, key: 'secret\nline' })).not.toThrow('secret')
})

test('a page can give a path as its broker, and a program without a location cannot', async () => {
  const requests: string[] = []
  using server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch: ({ url }) => (requests.push(new URL(url).pathname), Response.json({ topic: 't' })),
  })
  expect(() => new Admin({ brokers: '/naru' })).toThrow('http://')
  using restore = new DisposableStack()
  restore.defer(() => Reflect.deleteProperty(globalThis, 'location'))
  Object.assign(globalThis, { location: { origin: server.url.origin } })
  await new Admin({ brokers: '/naru' }).getTopic('t')
  expect(requests).toEqual(['/naru/v1/topics/t'])
})
