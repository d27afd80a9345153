// The columns of the matrix: every setting of a topic and of a queue, set and reset, and every operation with a dry run.

import { QUEUE_SETTINGS } from '../../../../src/core/services/queues/index.ts'

export interface Column {
  /** The settings with which the topic and its queue start. */
  readonly config?: object
  readonly queue?: object
  /** The path is relative to the topic. */
  readonly request: readonly [method: string, path: string, body?: Record<string, unknown>]
}

/** Values that differ from the default, each with the other settings under which it matters. */
type Samples = Record<string, readonly (readonly [value: unknown, others?: object])[]>

export const PUSH = { url: 'http://127.0.0.1/hook', headers: { authorization: 'secret' } }
const COMPACTED = { cleanup: 'compact' }

export const TOPIC_SAMPLES: Samples = {
  retentionMs: [[1_000]],
  retentionBytes: [[0]],
  segmentBytes: [[65_536]],
  segmentMs: [[2_000]],
  cleanup: [['compact'], ['both', { keep: 'both' }]],
  deleteRetentionMs: [[0]],
  minInSyncReplicas: [[2]],
  recordBytesMax: [[8], [3 << 20]],
  replicaLagMessagesMax: [[1]],
  replicaLagMsMax: [[1_000]],
  flush: [['os']],
  compression: [['zstd']],
  idempotencyMs: [[1_000]],
  archive: [['copy']],
  archiveRetentionMs: [[1_000]],
  archiveRetentionBytes: [[0]],
  archiveCaching: [['public']],
  writerHeader: [['on']],
  keyIndex: [['on']],
  compactionLagMs: [[86_400_000, COMPACTED]],
  compactionLagMsMax: [[2_000]],
  kafkaProducers: [['on']],
  keep: [['unfinished'], ['both']],
  overdueBytesMax: [[65_536, { keep: 'both' }]],
  protected: [['on']],
  priorities: [[3]],
  tickets: [['any']],
}

export const QUEUE_SAMPLES: Samples = {
  tags: [[['a']]],
  leaseMs: [[1_000]],
  attemptsMax: [[1]],
  backoffMs: [[[0]]],
  order: [['key']],
  deleteDone: [[true]],
  deadLetter: [['other.dead']],
  deadLetterExpired: [[true]],
  ratePerS: [[10_000]],
  inFlightMax: [[1]],
  redeliverAlone: [[false]],
  keepDead: [[false]],
  results: [['other.results']],
  fair: [[true]],
  inFlightPerKeyMax: [[1, { fair: true }]],
  ratePerKeyPerS: [[10_000, { fair: true }]],
  merge: [[true, { order: 'key' }]],
  weights: [[[2, 1]]],
  stallsMax: [[1]],
  mergeKeepsLast: [[true, { order: 'key', merge: true }]],
  progress: [['other.progress']],
}

const alter = (config: object): Column['request'] => ['PATCH', '', { config }]
const put = (name: string, value: unknown): Column['request'] =>
  name === 'order' ? ['POST', '/queues/q/order', { order: value }] : ['PUT', '/queues/q', { [name]: value }]

/** By the id of the operation. */
export const OPERATION_COLUMNS: Record<string, Column> = {
  createTopic: { request: ['PUT', ''] },
  alterTopic: { request: ['PATCH', '', { replicationFactor: 1 }] },
  addPartitions: { request: ['POST', '/partitions', { count: 5 }] },
  resizeTopic: { request: ['POST', '/resize', { count: 3 }] },
  retirePartition: { request: ['POST', '/partitions/0/retire', { afterMs: 1_000 }] },
  trimTopic: { request: ['POST', '/trim', { partition: 0, beforeOffset: 2 }] },
  deleteTopic: { request: ['DELETE', ''] },
  putQueue: { request: ['PUT', '/queues/second'] },
  setQueueOrder: { request: put('order', 'none') },
  purgeQueue: { request: ['POST', '/queues/q/purge'] },
  deleteQueue: { request: ['DELETE', '/queues/q'] },
}

export const COLUMNS: Record<string, Column> = {
  ...OPERATION_COLUMNS,
  'set partitioner': { request: ['PATCH', '', { partitioner: 'murmur2' }] },
  'remove the credential of a push queue': { request: ['PUT', '/queues/p', { push: { ...PUSH, headers: {} } }] },
  'widen a push queue': { request: ['PUT', '/queues/p', { tags: [] }] },
  'mistype a push queue': { request: ['PUT', '/queues/typo', { from: 'earliest', push: PUSH }] },
}
for (const [name, samples] of Object.entries(TOPIC_SAMPLES))
  for (const [value, others] of samples) {
    COLUMNS[`set ${name}=${String(value)}`] = { config: { ...others }, request: alter({ [name]: value }) }
    COLUMNS[`reset ${name}=${String(value)}`] = {
      config: { ...others, [name]: value },
      request: alter({ [name]: null }),
    }
  }
for (const [name, samples] of Object.entries(QUEUE_SAMPLES))
  for (const [value, others] of samples) {
    const { default: reset } = QUEUE_SETTINGS[name as keyof typeof QUEUE_SETTINGS]
    COLUMNS[`set queue ${name}`] = { queue: { ...others }, request: put(name, value) }
    COLUMNS[`reset queue ${name}`] = { queue: { ...others, [name]: value }, request: put(name, reset) }
  }

const MILD_TOPIC_SETTINGS =
  'segmentBytes segmentMs deleteRetentionMs replicaLagMessagesMax replicaLagMsMax flush compression archiveCaching writerHeader compactionLagMsMax protected'.split(
    ' ',
  )
const MILD_QUEUE_SETTINGS =
  'leaseMs attemptsMax backoffMs deadLetter deadLetterExpired ratePerS inFlightMax redeliverAlone keepDead results fair inFlightPerKeyMax ratePerKeyPerS weights progress stallsMax'.split(
    ' ',
  )

/** Fewer columns with the same changes. The settings that should break no promise change in one request. */
export const COMBINED_COLUMNS: Record<string, Column> = {}
for (const [title, column] of Object.entries(COLUMNS)) {
  const [, verb, name] = /^(.*) (\w+)/.exec(title) ?? []
  const key = [...MILD_TOPIC_SETTINGS, ...MILD_QUEUE_SETTINGS].includes(name) ? `${verb} mild settings` : title
  COMBINED_COLUMNS[key] = key in COMBINED_COLUMNS ? combine(COMBINED_COLUMNS[key], column) : column
}

function combine(a: Column, b: Column): Column {
  const [[method, path, first], [, , second]] = [a.request, b.request]
  return a.queue
    ? { queue: { ...a.queue, ...b.queue }, request: [method, path, { ...first, ...second }] }
    : { config: { ...a.config, ...b.config }, request: alter({ ...first!.config!, ...second!.config! }) }
}
