// The public calls of both clients, each with arguments for which it succeeds. A test compares these tables with the
// clients' exports, so a new call needs a row here.

import type { BrokerProcess } from '../../../support/broker-process.ts'

export interface Row {
  /** Added to the options of the client. */
  readonly options?: object
  readonly args: readonly unknown[]
  readonly kwargs?: object
  /** Requests that create what the call needs. */
  readonly setup?: readonly [method: string, path: string, body?: object][]
  /** Set if a repeat would not be safe, so that the call reports a lost response. */
  readonly isOnce?: true
  /** Set if the call stores its id as a value in the topic `out`. */
  readonly stores?: true
  /** Set if the call delivers the records of `in`, and names where it records that progress. */
  readonly reads?: 'cursor' | 'group' | 'queue'
  /** What the result must match. */
  readonly result?: unknown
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
  await broker.setUp('PUT', '/v1/topics/t/queues/push', { push: { url: pushUrl } })
  await broker.setUp('PUT', '/v1/topics/t/webhooks/w', {})
  await broker.setUp('PUT', '/v1/schedules/s', SCHEDULE)
}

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
  setup: [['PUT', `/v1/topics/in/queues/${id}`, { leaseMs: 2_000, backoffMs: [0] }]],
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
const POLLING = { transports: ['poll'] }

/** The text after a space tells the rows of one call apart. */
export const TYPESCRIPT_CALLS: Table = {
  send: sending,
  'send with a delay': () => ({ args: ['t', { value: ['x'], delayMs: HOUR_MS }], result: { deliverAt: Number } }),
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
  'Admin.deleteQueue': (id) => deleting(`/v1/topics/t/queues/${id}`, {}, 't', id),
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
  'Admin.createTicket': plain({ topics: ['t'] }),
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
  'Admin.request': () => ({ args: ['PUT', '/v1/topics/t/queues/q', { backoffMs: [1_000] }], result: { queue: 'q' } }),
  'Admin.request that must not be repeated': once('POST', '/v1/topics/t/queues/q/retry', { reason: 'x' }),
  'Admin.find_job': plain('t', 'q', 'job'),
  'Admin.cancel_job': plain('t', 'q', 'job'),
  'Admin.history': () => ({ args: ['in'], result: { records: INPUT.map((value) => ({ value })) } }),
  'Admin.create_ticket': plain(['t']),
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
}
