// Tests that a field which the client does not know never makes a call read, store or delete more than its caller asked.
// The call is refused before any effect, with an error that names the field.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { toConsumedRecord } from '../../src/client/consumer/consumed-record.ts'
import { Admin, Consumer, history, JobQueue, KeyStore, Producer, send, Worker } from '../../src/client/index.ts'
import { BrokerFixture } from './broker-fixture.ts'

let fixture: BrokerFixture
let brokers: string
let admin: Admin
let producer: Producer
let queue: JobQueue
let store: KeyStore

beforeAll(async () => {
  fixture = await BrokerFixture.start()
  brokers = fixture.url
  admin = new Admin({ brokers })
  producer = new Producer({ brokers })
  queue = new JobQueue('q', { brokers })
  store = new KeyStore({ brokers, topic: 'keys' })
  await admin.createTopic('keys', { config: { keyIndex: 'on' } })
  await queue.addMany([
    { value: 1, id: 'a', key: 'ann', tags: ['x'] },
    { value: 2, id: 'b', delayMs: 3_600_000 },
  ])
  await queue.schedule('s', { cron: CRON, value: 1 })
  await admin.putWebhook('q', 'w')
})

afterAll(async () => {
  store.close()
  await Promise.all([producer.close(), queue.close()])
  await fixture.end()
})

const CRON = '0 3 29 2 *'
const POSITION = { partition: 0, offset: 0 }
const BATCH = { topic: 'q', queue: 'q', jobs: [{ value: 1 }], final: { value: 2 } }
const CONSUMED = { topic: 'q', ...POSITION, timestamp: 1, appendedAt: 1, value: 1 }
const ignore = (): void => {}

/** Returns what the calls below could change. */
async function describeBroker(): Promise<unknown> {
  const { paused, jobs, attemptsMax, order } = await admin.getQueue('q', 'q')
  const topics = await Promise.all((await admin.listTopics()).map(({ topic }) => admin.getTopic(topic)))
  return {
    topics: topics.map(({ topic, config, partitions }) => [topic, config, partitions.length]),
    records: await Promise.all(['q', 'keys'].map(async (topic) => (await history({ brokers, topic })).records)),
    queue: [paused, jobs, attemptsMax, order],
    schedules: await admin.listSchedules(),
    webhooks: await admin.listWebhooks('q'),
  }
}

async function expectRefusal(call: () => unknown, text: string): Promise<void> {
  const before = await describeBroker()
  await expect(Promise.try(call)).rejects.toThrow(text)
  await producer.flush()
  expect(await describeBroker()).toEqual(before)
}

/** Stands for the unknown field in the tables. Its type fits every parameter. */
const GUESS = { guess: 1 } as never
const withGuess = (fields: object = {}): never => ({ ...fields, guess: 1 }) as never

/** The arguments of each method. The test adds the field to each object among them, and then as another argument. */
const ADMIN_ARGUMENTS: Record<Exclude<keyof Admin, 'close' | symbol>, unknown[]> = {
  createTopic: ['new', {}, {}],
  alterTopic: ['q', { config: { retentionMs: 60_000 } }, {}],
  resizeTopic: ['q', { count: 9 }, {}],
  addPartitions: ['q', { count: 9 }, {}],
  getTopic: ['q'],
  listTopics: [],
  deleteTopic: ['keys', {}],
  eraseKeys: ['q', { keys: ['ann'] }],
  planErasure: ['q', { keys: ['ann'] }],
  listErasures: ['q', {}],
  planDeletion: ['q', 'q'],
  listTopicUses: ['q'],
  putQueue: ['q', 'q', { attemptsMax: 2 }, {}],
  getQueue: ['q', 'q'],
  listQueues: [],
  pauseQueue: ['q', 'q', {}],
  resumeQueue: ['q', 'q'],
  listJobs: ['q', 'q', {}],
  findJob: ['q', 'q', 'a'],
  cancelJob: ['q', 'q', 'a', {}],
  setQueueOrder: ['q', 'q', 'key', {}],
  listDeadReasons: ['q', 'q', {}],
  listQueueRecords: ['q', 'q', {}],
  redrive: ['q', 'q', {}],
  discard: ['q', 'q', { reason: 'boom' }],
  retryNow: ['q', 'q', {}],
  setVisibility: ['q', 'q', [], 0],
  purgeQueue: ['q', 'q', {}],
  listAttempts: ['q', 'q', {}],
  testPush: ['q', 'q'],
  resendRecord: ['q', 'q', Object.freeze(POSITION)],
  deleteQueue: ['q', 'none', {}],
  listDelayed: ['q', {}],
  countDelayed: ['q'],
  cancelDelayed: ['q', 'b'],
  cancelAllDelayed: ['q'],
  putSchedule: ['new', { cron: CRON, topic: 'q', record: { value: 1 } }],
  getSchedule: ['q.s'],
  listSchedules: [],
  pauseSchedule: ['q.s'],
  resumeSchedule: ['q.s'],
  runSchedule: ['q.s', {}],
  deleteSchedule: ['q.s', {}],
  putWebhook: ['q', 'new', {}],
  getWebhook: ['q', 'w'],
  listWebhooks: ['q'],
  listWebhookRejections: ['q', 'w', {}],
  rotateWebhook: ['q', 'w', {}],
  deleteWebhook: ['q', 'w'],
  createTicket: [{ topics: ['q'], unfiltered: true }],
  revokeTickets: ['ann', {}],
}
const QUEUE_ARGUMENTS: Record<Exclude<keyof JobQueue, 'close' | 'name' | symbol>, unknown[]> = {
  configure: [{ attemptsMax: 3 }],
  add: [1, {}],
  addMany: [[{ value: 1 }]],
  addBatch: [[1], { final: 2 }],
  schedule: ['new', { cron: CRON, value: 1 }],
  schedules: [],
  unschedule: ['s'],
  work: [ignore, {}],
  result: ['a', { waitMs: 0 }],
  get: ['a'],
  cancel: ['a'],
  list: [{ state: 'waiting' }],
  dead: [{}],
  retry: ['a'],
  purge: [],
  counts: [],
  pause: [{}],
  resume: [],
}
const STORE_ARGUMENTS: Record<Exclude<keyof KeyStore, 'close' | 'list'>, unknown[]> = {
  get: ['k', {}],
  waitForResult: [Object.freeze({ topic: 'q', queue: 'q', id: 'a' }), { waitMs: 0 }],
  put: ['k', 1, {}],
  delete: ['k', {}],
  append: ['k', [1], {}],
}
const PRODUCER_ARGUMENTS = {
  send: ['q', { value: 1 }],
  add: ['q', { value: 1 }],
  schedule: ['q', { value: 1, delayMs: 60_000 }],
  sendBatchWithFinal: [BATCH],
  transaction: [ignore],
  cancel: ['q', 'b'],
}

/** A frozen argument identifies a job, and can be the job itself. */
function casesOf(label: string, target: () => object, table: Record<string, unknown[]>): [string, () => unknown][] {
  return Object.entries(table).flatMap(([method, args]) =>
    [...args, {}].flatMap((argument, index): [string, () => unknown][] => {
      if (argument?.constructor !== Object || Object.isFrozen(argument)) return []
      const given = args.toSpliced(index, 1, withGuess(argument))
      return [
        [`argument ${index + 1} of ${label}.${method}`, () => Reflect.get(target(), method).apply(target(), given)],
      ]
    }),
  )
}

/** These errors show the whole call instead of naming the field. */
const OWN_MESSAGES: Record<string, string | undefined> = {
  'argument 3 of JobQueue.add': 'call add(value, options)',
  'argument 3 of JobQueue.schedule': 'Call schedule(name, { cron, value })',
  'argument 1 of JobQueue.purge': 'purge() takes no options',
}

const consumer = (options?: object): Consumer => new Consumer({ brokers, topics: 'q', ...options })
const worker = (options?: object): Worker => new Worker({ brokers, topic: 'q', queue: 'q', ...options })
const callWith = (target: object, method: string, ...args: unknown[]) => Reflect.get(target, method).apply(target, args)
const stop = (): never => {
  throw new Error('The handler was called')
}

test.each<[string, () => unknown]>([
  ['the options of Admin', () => new Admin(withGuess({ brokers }))],
  ['the options of Producer', () => new Producer(withGuess({ brokers }))],
  ['the options of Consumer', () => consumer(GUESS)],
  ['the options of Worker', () => worker(GUESS)],
  ['the options of JobQueue', () => new JobQueue('q', withGuess({ brokers }))],
  ['the options of KeyStore', () => new KeyStore(withGuess({ brokers, topic: 'keys' }))],
  ['the options of history', () => history(withGuess({ brokers, topic: 'q' }))],
  ['the options of send', () => send(withGuess({ brokers }), 'q', { value: 1 })],
  ['the record of send', () => send({ brokers }, 'q', withGuess({ value: 1 }))],
  ['a consumed record', () => producer.send('q', withGuess(CONSUMED))],
  ['a record of a transaction', () => producer.transaction((one) => one.add('q', withGuess({ value: 1 })))],
  ['a job of a batch', () => producer.sendBatchWithFinal({ ...BATCH, jobs: [withGuess({ value: 1 })] })],
  ['a final job', () => producer.sendBatchWithFinal({ ...BATCH, final: withGuess({ value: 1 }) })],
  ['a job of addMany', () => queue.addMany([{ value: 1 }, withGuess({ value: 1 })])],
  ['an argument of KeyStore.list', () => callWith(store, 'list', GUESS).next()],
  ['an argument of Consumer.batches', () => callWith(consumer(), 'batches', GUESS).next()],
  ['an argument of Consumer.run', () => callWith(consumer(), 'run', stop, GUESS)],
  ['an argument of Consumer.transact', () => callWith(consumer({ group: 'g' }), 'transact', producer, stop, GUESS)],
  ['an argument of Worker.run', () => callWith(worker(), 'run', null, GUESS)],
  ...casesOf('Producer', () => producer, PRODUCER_ARGUMENTS),
  ...casesOf('KeyStore', () => store, STORE_ARGUMENTS),
  ...casesOf('JobQueue', () => queue, QUEUE_ARGUMENTS),
  ...casesOf('Admin', () => admin, ADMIN_ARGUMENTS),
])('refuses an unknown field in %s', (name, call) => expectRefusal(call, OWN_MESSAGES[name] ?? 'guess'))

test.each<[string, () => unknown]>([
  ['recordKeys', () => consumer({ keys: ['ann'] })],
  ['"tags" option must be', () => consumer({ tags: [] })],
  ['"tags" option must be', () => history({ brokers, topic: 'q', tags: [] })],
  ['"limit"', () => consumer({ limit: 1 })],
  ['"partition"', () => history({ brokers, topic: 'q', partition: 0 } as never)],
  ['"from"', () => worker({ from: 'latest' })],
  ['"tags"', () => worker({ tags: ['x'] })],
  ['"tags"', () => new Producer({ brokers, tags: ['x'] } as never)],
  ['ttlMs', () => producer.send('q', { value: 1, ttl: 5 } as never)],
  ['schedule() with "delayMs"', () => producer.send('q', { value: 1, delay: 5 } as never)],
  ['"topic"', () => producer.send('q', { value: 1, topic: 'other' } as never)],
  ['"attemptsMax"', () => producer.send('q', { value: 1, attemptsMax: 0 })],
  ['"partition"', () => producer.schedule('q', { value: 1, delayMs: 60_000, partition: 0 } as never)],
  ['"idempotencyKey"', () => producer.schedule('q', { value: 1, delayMs: 60_000, idempotencyKey: 'k' } as never)],
  ['"idempotencyKey"', () => producer.transaction((one) => one.add('q', { value: 1, idempotencyKey: 'k' }))],
  ['a string', () => admin.purgeQueue('q', 'q', 'dead' as never)],
  ['a number', () => admin.purgeQueue('q', 'q', 1 as never)],
  ['a date', () => admin.cancelAllDelayed('q', new Date(0) as never)],
  ['a date', () => queue.pause(new Date() as never)],
  ['"60000"', () => callWith(producer, 'send', 'q', { value: 1 }, 60_000)],
  ['an array', () => admin.purgeQueue('q', 'q', [POSITION] as never)],
])('refuses input that would be ignored, and names %s (%#)', (text, call) => expectRefusal(call, text))

test('add throws for an unknown field, and send and schedule reject, as for other invalid records', async () => {
  const error = { code: 'invalid-record', outcome: 'none' }
  const record = withGuess({ value: 1 })
  expect(() => producer.add('q', record)).toThrow(expect.objectContaining(error))
  await expect(producer.send('q', record)).rejects.toMatchObject(error)
  await expect(producer.schedule('q', record)).rejects.toMatchObject(error)
})

test('the classes can share one configuration object', () => {
  const shared = {
    brokers,
    topic: 'q',
    topics: 'q',
    queue: 'q',
    group: 'g',
    lingerMs: 1,
    onWarning: ignore,
    x: undefined,
  }
  for (const Class of [Admin, Producer, Consumer, Worker, KeyStore]) expect(() => new Class(shared)).not.toThrow()
  for (const Class of [Admin, Producer]) expect(() => new Class({ ...shared, from: 'latest' } as never)).not.toThrow()
})

test('a consumed record or a job can be sent on as it is, also if a later broker adds a field', async () => {
  await admin.createTopic('copies', { partitions: 8 })
  await using jobs = new JobQueue('jobs', { brokers })
  await jobs.add(1, { key: 'ann', attemptsMax: 1, ttlMs: 60_000 })
  const job = await new Promise<object>((resolve) => void jobs.work((one) => resolve(one)))
  const { records } = await history({ brokers, topic: 'q' })
  for (const record of [job, ...records, toConsumedRecord(withGuess(CONSUMED), 'q')]) {
    await producer.send('copies', record)
    await producer.transaction((one) => one.add('copies', { ...record, value: 2 }))
    await producer.schedule('copies', { ...record, delayMs: 60_000 })
  }
})

test('a method of Admin can be the callback of map', async () => {
  expect(await Promise.all(['q'].map(admin.getTopic.bind(admin)))).toMatchObject([{ topic: 'q' }])
})

test('a method can be the callback of map, with a bound topic or with further parameters', async () => {
  await admin.createTopic('mapped', { config: { keyIndex: 'on' } })
  const keys = new KeyStore({ brokers, topic: 'mapped' })
  await Promise.all([{ key: 'a', value: 1 }].map(producer.send.bind(producer, 'mapped')))
  await producer.send('mapped', { ...(await keys.get('a'))!, key: 'b' })
  await Promise.all(['a'].map(keys.delete.bind(keys) as never))
  expect([await keys.get('a'), await keys.get('b')]).toMatchObject([null, { value: 1 }])
  keys.close()
})

test('a listed job can be sent on as it is', async () => {
  await using jobs = new JobQueue('listed', { brokers })
  await jobs.add(1)
  const [job] = (await admin.listJobs('listed', 'listed', { state: 'waiting' })).jobs
  expect(await producer.send('listed', job as never)).toMatchObject({ offset: 1 })
})
