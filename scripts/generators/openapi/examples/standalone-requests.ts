// The example requests that a standalone broker can serve. They form one session, so their order matters.

import { BINARY_BODY_PLACEHOLDER, type ExampleRequests, type Preparation } from './example-session.ts'

const ORDER_KEY = { topic: 'order-status', recordKey: 'order-1001' }
const QUEUE = { topic: 'emails', queue: 'send' }
const ENQUEUE: Preparation = [
  'produce',
  { parameters: { topic: 'emails' }, body: { value: { to: 'bob@example.com' }, headers: { 'job-id': 'welcome-17' } } },
]
const RECEIVE: Preparation = ['receive', { parameters: { ...QUEUE, wait: '5s' } }]
const DEAD_LETTER: Preparation = ['nackRecords', { parameters: QUEUE, body: { receipts: ['$receipt'], dead: true } }]

export const STANDALONE_REQUESTS: ExampleRequests = {
  createTopic: { parameters: { topic: 'orders' }, body: { partitions: 1, config: { retentionMs: 86400000 } } },
  produce: {
    parameters: { topic: 'orders', 'Idempotency-Key': 'order-1001' },
    body: { records: [{ key: 'customer-7', value: { orderId: 1001, total: 25.5 }, tags: ['eu'] }] },
  },
  produceToPartition: {
    parameters: { topic: 'orders', partition: 0, 'If-Match': '"1"' },
    body: { records: [{ key: 'customer-9', value: { orderId: 1002, total: 80 } }] },
  },
  fetch: { parameters: { topic: 'orders', from: 'earliest', limit: 10 } },
  fetchPartition: { parameters: { topic: 'orders', partition: 0, from: '1' } },
  fetchTopics: { parameters: { topics: 'orders', from: '-1' } },
  stream: { parameters: { topic: 'orders', from: '-1' } },
  streamTopics: { parameters: { topics: 'orders', from: '-1' } },
  search: { parameters: { topic: 'orders', pointer: '/orderId', equals: '1002' } },
  getRecordValue: { parameters: { topic: 'orders', partition: 0, offset: 0 } },
  putKeyValue: {
    before: [['createTopic', { parameters: { topic: 'order-status' }, body: { config: { keyIndex: 'on' } } }]],
    parameters: { ...ORDER_KEY, 'If-None-Match': '*' },
    body: { status: 'placed' },
  },
  produceToKey: {
    parameters: { ...ORDER_KEY, 'If-Match': '*' },
    body: { records: [{ value: { status: 'paid' } }, { value: { status: 'shipped' } }] },
  },
  getKeyValue: { parameters: ORDER_KEY },
  listRecordKeys: { parameters: { topic: 'order-status' } },
  deleteKeyValue: { parameters: ORDER_KEY },
  fetchBatches: { parameters: { topic: 'orders', partition: 0, from: '1' } },
  produceBatches: { parameters: { topic: 'orders', partition: 0 }, body: BINARY_BODY_PLACEHOLDER },
  createProducer: { body: {} },
  getTopic: { parameters: { topic: 'orders' } },
  listTopicUses: { parameters: { topic: 'orders' } },
  listTopics: { parameters: { stats: true } },
  getPartition: { parameters: { topic: 'orders', partition: 0 } },
  headPartition: { parameters: { topic: 'orders', partition: 0 } },
  joinGroup: {
    parameters: { group: 'billing', member: 'worker-1' },
    body: { topics: ['orders', 'billing.retry'], from: 'earliest' },
  },
  poll: { parameters: { group: 'billing', member: 'worker-1', limit: 1, wait: '5s' } },
  heartbeat: { parameters: { group: 'billing', member: 'worker-1' }, body: { generation: 1 } },
  putGroupOffsets: {
    parameters: { group: 'billing' },
    body: { member: 'worker-1', offsets: [{ topic: 'orders', partition: 0, nextOffset: 1 }] },
  },
  getGroupOffsets: { parameters: { group: 'billing' } },
  getGroup: { parameters: { group: 'billing' } },
  listGroups: { parameters: { stats: true } },
  retryRecords: {
    parameters: { group: 'billing', member: 'worker-1' },
    body: { records: [{ topic: 'orders', partition: 0, offset: 1 }], reason: 'Payment service timed out' },
  },
  leaveGroup: { parameters: { group: 'billing', member: 'worker-1' } },
  resetGroupOffsets: { parameters: { group: 'billing' }, body: { to: 'earliest', topic: 'orders' } },
  putPlan: {
    before: [
      [
        'joinGroup',
        { parameters: { group: 'shipping', member: 'worker-1' }, body: { topics: ['orders'], assignor: 'leader' } },
      ],
    ],
    parameters: { group: 'shipping' },
    body: {
      member: 'worker-1',
      epoch: 1,
      plan: [{ member: 'worker-1', partitions: [{ topic: 'orders', partitions: [0] }] }],
    },
  },
  beginTransaction: { body: { name: 'invoicer-1', timeoutMs: 30000 } },
  putTransactionOffsets: {
    parameters: { transaction: '$transaction' },
    body: { group: 'billing', offsets: [{ topic: 'orders', partition: 0, nextOffset: 2 }] },
  },
  getTransaction: { parameters: { transaction: '$transaction' } },
  listTransactions: {},
  commitTransaction: { parameters: { transaction: '$transaction' } },
  abortTransaction: { before: [['beginTransaction', { body: {} }]], parameters: { transaction: '$transaction' } },
  deleteGroupOffsets: { parameters: { group: 'billing', topic: 'orders' } },
  deleteGroup: {
    before: [
      [
        'putGroupOffsets',
        { parameters: { group: 'billing' }, body: { offsets: [{ topic: 'orders', partition: 0, nextOffset: 1 }] } },
      ],
    ],
    parameters: { group: 'billing' },
  },
  produceTopics: {
    body: {
      records: [
        { topic: 'invoices', value: { orderId: 1001 } },
        { topic: 'emails', value: { to: 'ann@example.com' } },
      ],
    },
  },
  putJobQueue: { parameters: { queue: 'images' }, body: { attemptsMax: 3 } },
  addJobs: { parameters: { queue: 'images', id: 'cat-1' }, body: { file: 'cat.png' } },
  getJobResult: {
    before: [['cancelJob', { parameters: { topic: 'images', queue: 'images' }, body: { id: 'cat-1' } }]],
    parameters: { queue: 'images', id: 'cat-1', wait: '30s' },
  },
  deleteJobQueue: { parameters: { queue: 'images', topics: true } },
  putQueue: { parameters: QUEUE, body: { leaseMs: 60000, attemptsMax: 3 } },
  pauseQueue: { parameters: QUEUE },
  resumeQueue: { parameters: QUEUE },
  receive: {
    before: [ENQUEUE, RECEIVE],
    parameters: { topic: 'emails', queue: 'send', wait: '5s' },
    body: { receipts: ['$receipt'] },
  },
  rotatePushSecret: {
    before: [
      [
        'putQueue',
        {
          parameters: { topic: 'orders', queue: 'billing' },
          body: { from: 'latest', push: { url: 'https://hooks.example/orders' } },
        },
      ],
    ],
    parameters: { topic: 'orders', queue: 'billing' },
    body: { graceMs: 3600000 },
  },
  testPush: { parameters: { topic: 'orders', queue: 'billing' } },
  resendRecord: { parameters: { topic: 'orders', queue: 'billing' }, body: { partition: 0, offset: 0 } },
  extendLeases: { parameters: QUEUE, body: { receipts: ['$receipt'], leaseMs: 120000 } },
  setVisibility: { parameters: QUEUE, body: { receipts: ['$receipt'], leaseMs: 600000 } },
  getQueue: { parameters: QUEUE },
  getQueueStats: { parameters: QUEUE },
  listQueues: { parameters: { topic: 'emails' } },
  listAllQueues: { parameters: { q: 'emails' } },
  releaseRecords: { parameters: QUEUE, body: { receipts: ['$receipt'] } },
  nackRecords: {
    before: [RECEIVE],
    parameters: QUEUE,
    body: { receipts: ['$receipt'], dead: true, reason: 'Mailbox does not exist', detail: '550 5.1.1 User unknown' },
  },
  listAttempts: { parameters: { ...QUEUE, limit: 1 } },
  getQueueRecords: { parameters: { topic: 'emails', queue: 'send', state: 'dead' } },
  listJobs: { parameters: { topic: 'emails', queue: 'send', state: 'dead', q: 'mailbox' } },
  findJob: { parameters: { ...QUEUE, id: 'welcome-17' } },
  listDeadReasons: { parameters: QUEUE },
  retryNow: { parameters: QUEUE, body: { reason: 'timeout' } },
  redrive: { parameters: QUEUE, body: { limit: 100 } },
  postponeRecords: { before: [RECEIVE], parameters: QUEUE, body: { receipts: ['$receipt'], delayMs: 0 } },
  ackRecords: { before: [RECEIVE], parameters: QUEUE, body: { receipts: ['$receipt'] } },
  listCompletedJobs: { parameters: { ...QUEUE, limit: 1 } },
  getQueueHistory: { parameters: { ...QUEUE, since: '30s' } },
  ackRecord: { before: [ENQUEUE, RECEIVE], parameters: { topic: 'emails', queue: 'send', receipt: '$receipt' } },
  discardRecords: {
    before: [ENQUEUE, RECEIVE, DEAD_LETTER],
    parameters: QUEUE,
    body: { records: [{ partition: 0, offset: 3 }] },
  },
  discardDead: { before: [ENQUEUE, RECEIVE, DEAD_LETTER], parameters: QUEUE },
  purgeQueue: { before: [ENQUEUE], parameters: QUEUE },
  cancelJob: {
    before: [
      [
        'produce',
        {
          parameters: { topic: 'emails' },
          body: { value: { to: 'bob@example.com' }, headers: { 'job-id': 'welcome-bob' } },
        },
      ],
    ],
    parameters: QUEUE,
    body: { id: 'welcome-bob' },
  },
  setQueueOrder: { parameters: QUEUE, body: { order: 'key' } },
  deleteQueue: { parameters: QUEUE },
  listChanges: { parameters: { topic: 'emails', limit: 2 } },
  listScheduled: {
    before: [
      [
        'produce',
        {
          parameters: { topic: 'emails', delay: '1d', scheduleId: 'reminder-17' },
          body: { value: { to: 'ann@example.com' } },
        },
      ],
    ],
    parameters: { topic: 'emails' },
  },
  getScheduled: { parameters: { topic: 'emails', scheduled: 'reminder-17' } },
  cancelScheduled: { parameters: { topic: 'emails', scheduled: 'reminder-17' } },
  cancelAllScheduled: {
    before: [['produce', { parameters: { topic: 'emails', delay: '1d' }, body: { value: { to: 'bob@example.com' } } }]],
    parameters: { topic: 'emails' },
  },
  putSchedule: {
    parameters: { schedule: 'daily-report' },
    body: {
      cron: '0 9 * * MON-FRI',
      timeZone: 'Europe/Berlin',
      topic: 'reports',
      record: { value: { report: 'sales' } },
    },
  },
  getSchedule: { parameters: { schedule: 'daily-report' } },
  pauseSchedule: { parameters: { schedule: 'daily-report' } },
  resumeSchedule: { parameters: { schedule: 'daily-report' } },
  runSchedule: { parameters: { schedule: 'daily-report' } },
  listSchedules: {},
  deleteSchedule: { parameters: { schedule: 'daily-report' } },
  putWebhook: {
    parameters: { topic: 'emails', webhook: 'bounces' },
    body: { keyPointer: '/recipient', tagHeader: 'x-event-type', idHeader: 'x-event-id' },
  },
  deliverWebhook: { parameters: { secret: '$secret' }, body: { recipient: 'ann@example.com', reason: 'mailbox full' } },
  listWebhooks: { parameters: { topic: 'emails' } },
  getWebhook: { parameters: { topic: 'emails', webhook: 'bounces' } },
  listWebhookRejections: { parameters: { topic: 'emails', webhook: 'bounces' } },
  rotateWebhook: { parameters: { topic: 'emails', webhook: 'bounces' }, body: { overlapMs: 3600000 } },
  deleteWebhook: { parameters: { topic: 'emails', webhook: 'bounces' } },
  eraseKeys: { parameters: { topic: 'orders' }, body: { keys: ['customer-17'] } },
  listErasures: { parameters: { topic: 'orders' } },
  trimTopic: { parameters: { topic: 'orders' }, body: { partition: 0, beforeOffset: 1 } },
  alterTopic: { parameters: { topic: 'orders' }, body: { config: { retentionMs: 259200000 } } },
  addPartitions: { parameters: { topic: 'orders' }, body: { count: 2 } },
  retirePartition: { parameters: { topic: 'orders', partition: 1 }, body: { afterMs: 3600000 } },
  resizeTopic: { parameters: { topic: 'orders' }, body: { count: 2 } },
  deleteTopic: { parameters: { topic: 'orders' } },
  putAccess: { body: { mode: 'required', anonymous: { grants: [{ actions: ['read'], topics: ['public.*'] }] } } },
  getAccess: {},
  whoAmI: {},
  createKey: { body: { name: 'checkout-service', grants: [{ actions: ['read', 'write'], topics: ['orders'] }] } },
  getKey: { parameters: { key: '$key' } },
  listKeyResources: { parameters: { key: '$key' } },
  listKeys: {},
  checkAccess: { body: { principal: 'key:$key', action: 'write', topic: 'orders' } },
  alterKey: { parameters: { key: '$key' }, body: { quota: { requestsPerS: 100 } } },
  rotateKey: { parameters: { key: '$key' }, body: { overlapMs: 3600000 } },
  removeKey: { parameters: { key: '$key' } },
  revokeTickets: { body: { subject: 'ann' } },
  createTicket: { body: { topics: ['invoices'], unfiltered: true, ttlMs: 600000 } },
}
