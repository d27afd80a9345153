// The public calls of both clients, each with arguments for which it succeeds. A test compares these tables with the
// clients' exports, so a new call needs a row here.

import type { BrokerProcess } from '../../../support/broker-process.ts'

export interface Row {
  /** Added to the options of the client. */
  readonly options?: Readonly<Record<string, unknown>>
  readonly args: readonly unknown[]
  readonly kwargs?: object
  /** Requests that create what the call needs. */
  readonly setup?: readonly [method: string, path: string, body?: object][]
  /** Runs after `setup`, for requests that depend on each other's responses. */
  readonly prepare?: (broker: BrokerProcess) => Promise<void>
  /** Set if a repeat would not be safe, so that the call reports a lost response. */
  readonly isOnce?: true
  /** Set if such a call begins with a read, which it does repeat. */
  readonly readsFirst?: true
  /** Set if the call stores its id as a value in the topic `out`, or in the topic of its `JobQueue`. */
  readonly stores?: true
  /** Set if the call delivers the records of `in`, and names where it records that progress. */
  readonly reads?: 'cursor' | 'group' | 'queue'
  /** What the result must match. */
  readonly result?: unknown
  /** A path, and what its content must match once the call has succeeded. */
  readonly leaves?: readonly [path: string, content: object]
}

/** Each row has an id of its own. */
type Table = Readonly<Record<string, (id: string) => Row>>

export const INPUT = ['a', 'b', 'c']
const HOUR_MS = 3_600_000
const SCHEDULE = { cron: '0 3 29 2 *', topic: 't', record: { value: 1 } }
const POSITION = { partition: 0, offset: 0 }

/** Creates what the rows share. Pushes go to `pushUrl`. */
export async function createSharedObjects(broker: BrokerProcess, pushUrl: string): Promise<void> {
  for (const topic of ['t', 'in', 'out', 'grown']) await broker.setUp('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  await broker.setUp('PUT', '/v1/topics/state', { partitions: 1, config: { keyIndex: 'on' } })
  for (const topic of ['t', 'in'])
    await broker.setUp(
      'POST',
      `/v1/topics/${topic}/records`,
      INPUT.map((value) => ({ value })),
    )
  await broker.setUp('PUT', '/v1/topics/state/keys/t:q:job', { status: 'completed', value: 1 })
  await broker.setUp('PUT', '/v1/topics/t/queues/q', {})
  await broker.setUp('PUT', '/v1/topics/out/queues/q', { results: 'state' })
  await broker.setUp('PUT', '/v1/topics/t/queues/push', { from: 'earliest', push: { url: pushUrl } })
  await broker.setUp('PUT', '/v1/topics/t/webhooks/w', {})
  await broker.setUp('PUT', '/v1/schedules/s', SCHEDULE)
  for (const queue of ['jobs', 'ended']) await broker.setUp('PUT', `/v1/queues/${queue}`, {})
  await endJob(broker, 'ended', 'done', 'ack', { values: [7] })
  await endJob(broker, 'ended', 'failed', 'nack', { dead: true })
}

/** Adds a job to a queue in which no other job waits, receives it and ends it. */
async function endJob(broker: BrokerProcess, queue: string, id: string, verb: string, fields: object): Promise<void> {
  await broker.setUp('POST', `/v1/queues/${queue}/jobs?id=${id}`, { id })
  const path = pathOf(queue)
  const { records } = await broker.setUp<{ records: { receipt: string }[] }>('POST', `${path}/receive?wait=30s`)
  await broker.setUp('POST', `${path}/${verb}`, { receipts: [records[0].receipt], ...fields })
}

const pathOf = (jobQueue: string): string => `/v1/topics/${jobQueue}/queues/${jobQueue}`

const plain =
  (...args: unknown[]) =>
  (): Row => ({ args })
const once =
  (...args: unknown[]) =>
  (): Row => ({ args, isOnce: true })
const deleting = (path: string, body: object, ...args: unknown[]): Row => ({
  args,
  isOnce: true,
  setup: [['PUT', path, body]],
})
const inStore = (row: Row): Row => ({ ...row, options: { topic: 'state' } })
const member = (id: string, options: object = {}): Row => ({
  options: { topics: 'in', group: id, ...options },
  args: [INPUT.length],
  reads: 'group',
})
const transforming = (id: string): Row => ({ ...member(id), args: [INPUT.length, 'out', id], stores: true })
const working = (id: string): Row => ({
  options: { topic: 'in', queue: id },
  args: [INPUT.length],
  setup: [['PUT', `/v1/topics/in/queues/${id}`, { from: 'earliest', leaseMs: 2_000, backoffMs: [0] }]],
  reads: 'queue',
})
const pending = (id: string): Row => ({
  args: ['t', id],
  setup: [['POST', '/v1/topics/t/records', { value: 1, delayMs: HOUR_MS, scheduleId: id }]],
})
const sending = (id: string, fields: object = {}): Row => ({
  args: ['out', { value: { id }, key: { $bytes: 'record-key' }, headers: { a: 'b' }, tags: ['tag'], ...fields }],
  stores: true,
})
/** Gives `send` as much time as a `Producer` has. Its own 20 s can pass while other tests keep the disk busy. */
const patient = (row: Row): Row => ({ ...row, options: { timeoutMs: 120_000 } })
const POLLING = { transports: ['poll'] }

const inQueue = (name: string, row: Row): Row => ({ ...row, options: { name } })
const adding = (row: Row): Row => inQueue('jobs', { ...row, stores: true })
/** Gives the row a queue of its own, with a waiting job for each of `values`. */
const inOwnQueue = (id: string, row: Row, values: readonly string[] = [], settings: object = {}): Row => ({
  ...inQueue(id, row),
  setup: [
    ['PUT', `/v1/topics/${id}`, { partitions: 1 }],
    ['PUT', pathOf(id), settings],
    ...values.map((value): [string, string, object] => ['POST', `/v1/topics/${id}/records`, { value }]),
  ],
})
const configuring = (id: string, row: Row): Row =>
  inOwnQueue(id, { ...row, result: { attemptsMax: 7 }, leaves: [pathOf(id), { attemptsMax: 7 }] })
const scheduling = (id: string, row: Row): Row =>
  inQueue('jobs', { ...row, leaves: [`/v1/schedules/jobs.${id}`, { cron: SCHEDULE.cron, topic: 'jobs' }] })

/** The calls of `JobQueue` that have the same name and arguments in both clients. */
const JOB_QUEUE_CALLS: Table = {
  'JobQueue.add': (id) => adding({ args: [{ id }], result: { id: String, duplicate: false } }),
  'JobQueue.unschedule': (id) =>
    inQueue('jobs', { ...deleting(`/v1/schedules/jobs.${id}`, { ...SCHEDULE, topic: 'jobs' }, id), result: true }),
  'JobQueue.work': (id) =>
    inOwnQueue(id, { args: [INPUT.length], reads: 'queue' }, INPUT, { leaseMs: 2_000, backoffMs: [0] }),
  'JobQueue.result': () => inQueue('ended', { args: ['done'], result: 7 }),
  'JobQueue.get': () => inQueue('ended', { args: ['done'], result: { state: 'completed', result: 7 } }),
  'JobQueue.cancel': (id) =>
    inQueue('jobs', {
      args: [id],
      setup: [['POST', `/v1/queues/jobs/jobs?id=${id}`, { id }]],
      result: { state: 'cancelled' },
      leaves: [`/v1/queues/jobs/result?id=${id}`, { status: 'failed', reason: 'cancelled' }],
    }),
  'JobQueue.dead': () => inQueue('ended', { args: [], result: [{ id: 'failed', state: 'dead' }] }),
  'JobQueue.retry': (id) =>
    inOwnQueue(id, {
      args: [id],
      prepare: (broker) => endJob(broker, id, id, 'nack', { dead: true }),
      isOnce: true,
      readsFirst: true,
      result: { state: 'waiting' },
      leaves: [pathOf(id), { dead: 0 }],
    }),
  'JobQueue.purge': (id) => inOwnQueue(id, { args: [], isOnce: true, leaves: [pathOf(id), { backlog: 0 }] }, INPUT),
  'JobQueue.schedules': () => inQueue('ended', { args: [], result: [] }),
  'JobQueue.counts': () => inQueue('ended', { args: [], result: { waiting: 0, dead: 1 } }),
  'JobQueue.pause': (id) => inOwnQueue(id, { args: [], leaves: [pathOf(id), { paused: true }] }),
  'JobQueue.resume': (id) =>
    inOwnQueue(id, { args: [], leaves: [pathOf(id), { paused: false }] }, [], { paused: true }),
}

/** The text after a space tells the rows of one call apart. */
export const TYPESCRIPT_CALLS: Table = {
  send: (id) => patient(sending(id)),
  'send with a delay': () =>
    patient({ args: ['t', { value: ['x'], delayMs: HOUR_MS }], result: { deliverAt: Number } }),
  history: () => ({ options: { topic: 'in' }, args: [], result: { records: INPUT.map((value) => ({ value })) } }),
  'Producer.send': sending,
  'Producer.send with an idempotency key': (id) => sending(id, { idempotencyKey: id }),
  'Producer.add': sending,
  'Producer.close': sending,
  'Producer.transaction': sending,
  'Producer.sendBatchWithFinal': (id) => ({
    args: [{ topic: 'out', queue: 'q', jobs: [sending(id).args[1]], final: { topic: 't', value: ['x'] }, id }],
    stores: true,
  }),
  'Producer.schedule': () => ({ args: ['t', { value: ['x'], delayMs: HOUR_MS }], result: { deliverAt: Number } }),
  'Producer.cancel': pending,
  'KeyStore.get': () => inStore({ args: [{ $bytes: 't:q:job' }], result: { value: { value: 1 } } }),
  'KeyStore.waitForResult': () => inStore({ args: [{ topic: 't', queue: 'q', id: 'job' }], result: { value: 1 } }),
  'KeyStore.put': (id) => inStore({ args: [id, { $bytes: 'the value' }, { tags: ['tag'] }], result: String }),
  'KeyStore.append': (id) => inStore({ args: [id, [['x']], { ifAbsent: true }], result: String }),
  'KeyStore.delete': (id) => inStore({ args: [id] }),
  'KeyStore.list': () => inStore({ args: [], result: Array }),
  'Consumer.open': () => ({ options: { topics: 'in', ...POLLING }, args: [], reads: 'cursor' }),
  'Consumer.iterate': (id) => member(id, POLLING),
  'Consumer.iterate over events': () => ({
    options: { topics: 'in', transports: ['events'] },
    args: [INPUT.length],
    reads: 'cursor',
  }),
  'Consumer.batches': () => ({ options: { topics: 'in', ...POLLING }, args: [INPUT.length], reads: 'cursor' }),
  'Consumer.run': (id) => member(id, POLLING),
  'Consumer.transact': transforming,
  'Worker.run': working,
  ...JOB_QUEUE_CALLS,
  'JobQueue.configure': (id) => configuring(id, { args: [{ attemptsMax: 7 }] }),
  'JobQueue.list': () => inQueue('ended', { args: [{ state: 'dead' }], result: [{ id: 'failed' }] }),
  'JobQueue.addMany': (id) => adding({ args: [[{ value: { id }, id, tags: ['tag'] }]], result: [{ id }] }),
  'JobQueue.addBatch': (id) =>
    adding({ args: [[{ id }], { final: ['x'], id: `batch:${id}` }], result: { id: `batch:${id}` } }),
  'JobQueue.schedule': (id) => scheduling(id, { args: [id, { cron: SCHEDULE.cron, value: ['x'] }] }),
  'Admin.createTopic': plain('made', { config: { cleanup: 'delete' } }),
  'Admin.alterTopic': plain('t', { config: { retentionMs: 24 * HOUR_MS } }),
  'Admin.resizeTopic': plain('grown', { count: 2 }, { dryRun: true }),
  'Admin.addPartitions': plain('grown', { count: 2 }, { dryRun: true }),
  'Admin.getTopic': plain('t'),
  'Admin.listTopics': plain(),
  'Admin.deleteTopic': (id) => deleting(`/v1/topics/${id}`, { partitions: 1 }, id),
  'Admin.eraseKeys': once('grown', { keys: ['nobody'] }),
  'Admin.planErasure': plain('grown', { keys: ['nobody'] }),
  'Admin.listErasures': plain('grown', { limit: 1 }),
  'Admin.planDeletion': plain('t'),
  'Admin.listTopicUses': plain('t'),
  'Admin.putQueue': plain('t', 'q', { backoffMs: [1_000] }),
  'Admin.getQueue': plain('t', 'q'),
  'Admin.listQueues': plain(),
  'Admin.pauseQueue': plain('t', 'q'),
  'Admin.resumeQueue': plain('t', 'q'),
  'Admin.listJobs': plain('t', 'q', { limit: 1 }),
  'Admin.findJob': plain('t', 'q', 'job'),
  'Admin.cancelJob': plain('t', 'q', POSITION),
  'Admin.setQueueOrder': plain('t', 'q', 'key', { dryRun: true }),
  'Admin.listDeadReasons': plain('t', 'q'),
  'Admin.listQueueRecords': plain('t', 'q', { limit: 1 }),
  'Admin.redrive': once('t', 'q', { records: [POSITION] }),
  'Admin.discard': once('t', 'q', [POSITION]),
  'Admin.retryNow': once('t', 'q', { reason: 'x' }),
  'Admin.setVisibility': () => ({ args: ['t', 'q', ['$receipt'], HOUR_MS], isOnce: true }),
  'Admin.purgeQueue': once('t', 'q', { dryRun: true }),
  'Admin.listAttempts': plain('t', 'q'),
  'Admin.testPush': once('t', 'push'),
  'Admin.resendRecord': once('t', 'push', POSITION),
  'Admin.deleteQueue': (id) => deleting(`/v1/topics/t/queues/${id}`, { from: 'earliest' }, 't', id),
  'Admin.listDelayed': plain('t', { limit: 1 }),
  'Admin.countDelayed': plain('t'),
  'Admin.cancelDelayed': pending,
  'Admin.cancelAllDelayed': once('grown'),
  'Admin.putSchedule': plain('s', SCHEDULE),
  'Admin.getSchedule': plain('s'),
  'Admin.listSchedules': plain(),
  'Admin.pauseSchedule': plain('s'),
  'Admin.resumeSchedule': plain('s'),
  'Admin.runSchedule': once('s'),
  'Admin.deleteSchedule': (id) => deleting(`/v1/schedules/${id}`, SCHEDULE, id),
  'Admin.putWebhook': once('t', 'w', { keepHeaders: ['x-id'] }),
  'Admin.getWebhook': plain('t', 'w'),
  'Admin.listWebhooks': plain('t'),
  'Admin.listWebhookRejections': plain('t', 'w'),
  'Admin.rotateWebhook': once('t', 'w', { overlapMs: 0 }),
  'Admin.deleteWebhook': (id) => deleting(`/v1/topics/t/webhooks/${id}`, {}, 't', id),
  'Admin.createTicket': plain({ topics: ['t'], unfiltered: true }),
  'Admin.revokeTickets': () => ({ args: [['ann']], result: { subjects: ['ann'] } }),
}

const FIELDS = { key: { $bytes: 'record-key' }, headers: { a: 'b' }, tags: ['tag'] }
const sendingInPython = (id: string): Row => ({ args: ['out', { id }], kwargs: FIELDS, stores: true })

export const PYTHON_CALLS: Table = {
  'Producer.send': sendingInPython,
  'Producer.send_batch': (id) => ({ args: ['out', [{ $record: { value: { id }, ...FIELDS } }]], stores: true }),
  'Producer.add': sendingInPython,
  'Producer.close': sendingInPython,
  'Producer.transaction': sendingInPython,
  'Producer.send_batch_with_final': (id) => ({
    args: ['out', 'q', [{ $record: { value: { id }, ...FIELDS } }], { $record: { value: ['x'] } }],
    kwargs: { final_topic: 't', id },
    stores: true,
  }),
  'Producer.schedule': () => ({ args: ['t', ['x']], kwargs: { delay_ms: HOUR_MS }, result: { deliver_at: Number } }),
  'Producer.cancel': pending,
  'KeyStore.get': () => inStore({ args: ['t:q:job'], result: { value: { value: 1 } } }),
  'KeyStore.wait_for_result': () => inStore({ args: ['t', 'q', 'job'], result: { value: 1 } }),
  'KeyStore.put': (id) => inStore({ args: [id, { $bytes: 'the value' }], kwargs: { tags: ['tag'] }, result: String }),
  'KeyStore.append': (id) => inStore({ args: [id, [['x']]], kwargs: { if_absent: true }, result: String }),
  'KeyStore.delete': (id) => inStore({ args: [id] }),
  'KeyStore.list': () => inStore({ args: [], result: Array }),
  'Consumer.iterate': member,
  'Consumer.batches': () => ({ options: { topics: 'in' }, args: [INPUT.length], reads: 'cursor' }),
  'Consumer.transact': transforming,
  'Worker.run': working,
  ...JOB_QUEUE_CALLS,
  'JobQueue.configure': (id) => configuring(id, { args: [], kwargs: { attempts_max: 7 } }),
  'JobQueue.list': () => inQueue('ended', { args: [], kwargs: { state: 'dead' }, result: [{ id: 'failed' }] }),
  'JobQueue.add_many': TYPESCRIPT_CALLS['JobQueue.addMany'],
  'JobQueue.add_batch': (id) =>
    adding({ args: [[{ id }]], kwargs: { final: ['x'], id: `batch:${id}` }, result: { id: `batch:${id}` } }),
  'JobQueue.schedule': (id) => scheduling(id, { args: [id], kwargs: { cron: SCHEDULE.cron, value: ['x'] } }),
  'Admin.request that adds one job': (id) => ({
    ...once('POST', `/v1/queues/jobs/jobs?id=${id}`, { id })(),
    result: { id },
  }),
  'Admin.request': () => ({ args: ['PUT', '/v1/topics/t/queues/q', { backoffMs: [1_000] }], result: { queue: 'q' } }),
  'Admin.request that must not be repeated': once('POST', '/v1/topics/t/queues/q/retry', { reason: 'x' }),
  'Admin.find_job': plain('t', 'q', 'job'),
  'Admin.cancel_job': plain('t', 'q', 'job'),
  'Admin.history': () => ({ args: ['in'], result: { records: INPUT.map((value) => ({ value })) } }),
  'Admin.create_ticket': () => ({ args: [['t']], kwargs: { unfiltered: true } }),
  'Admin.revoke_tickets': () => ({ args: [['ann']], result: { subjects: ['ann'] } }),
  'Admin.erase_keys': once('grown', 'nobody'),
  'Admin.list_erasures': plain('grown'),
}

/** The calls that have no row, because they send nothing, or because the named row ends with them. */
export const CALLS_WITHOUT_ROWS: Readonly<Record<string, string>> = {
  verifyPush: 'sends nothing',
  'Admin.close': 'sends nothing',
  'KeyStore.close': 'sends nothing',
  'Producer.metrics': 'sends nothing',
  'Producer.dismissError': 'sends nothing',
  'Producer.dismiss_error': 'sends nothing',
  'Producer.flush': 'Producer.add',
  'Consumer.cursor': 'sends nothing',
  'Consumer.transport': 'sends nothing',
  'Consumer.connections': 'sends nothing',
  'Consumer.pause': 'sends nothing',
  'Consumer.resume': 'sends nothing',
  'Consumer.renewTicket': 'Consumer.open',
  'Consumer.stop': 'Consumer.iterate',
  'Consumer.close': 'Consumer.iterate',
  'Consumer.shutdown': 'Consumer.open',
  'Worker.stop': 'Worker.run',
  'Worker.close': 'Worker.run',
  'JobQueue.close': 'JobQueue.work',
}
