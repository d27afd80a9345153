// A stream is the sequence of entries of one kind that belong to one queue or webhook. Its name includes the topic id
// and the owner's creation time, so a recreated topic, queue or webhook starts with empty streams.

import { isTopicId, isValidResourceName, limits, schema, type TopicId } from '../../../foundation/base/index.ts'

/**
 * The streams of a pool compete for room, and never evict those of another pool.
 *
 * - `share`: the pool's size in a partition, relative to that of the failures.
 * - `logShare`: the log size at which a pool drops entries, relative to that at which failures are dropped.
 * - `unsentShare`: the same for the size of a broker's unsent entries.
 * - `lingerMs`, `unsentMsMax`: how long a batch collects entries, and how long it waits for a coordinator.
 */
export const STREAM_POOLS = {
  failures: {
    share: 1,
    logShare: 1,
    unsentShare: 1,
    lingerMs: 0,
    unsentMsMax: 60_000,
    keptMs: limits.ATTEMPT_HISTORY_MS_MAX,
  },
  completions: {
    share: 1 / 2,
    logShare: 1 / 2,
    unsentShare: 1 / 4,
    lingerMs: 10_000,
    unsentMsMax: 60_000,
    keptMs: limits.ATTEMPT_HISTORY_MS_MAX,
  },
  /** The cluster has only three such streams, which their own sizes bound. */
  changes: {
    share: Infinity,
    logShare: 2,
    unsentShare: 3,
    lingerMs: 0,
    unsentMsMax: 3_600_000,
    keptMs: limits.CHANGE_HISTORY_MS_MAX,
  },
} as const

export type StreamPool = keyof typeof STREAM_POOLS

/**
 * The limits of each kind of stream: its stored size, and the rate at which one broker may add to it. A stream that has
 * been idle accepts its whole size at once.
 */
export const STREAM_KINDS = {
  /** Failed attempts, and the push requests that belong to the same story: retries, test events and resends. */
  attempts: { pool: 'failures', bytesMax: limits.ATTEMPT_HISTORY_BYTES_MAX, bytesPerS: 512 << 10 },
  /** Push requests that succeeded at once. They have their own stream, so that they do not evict the failures. */
  successes: { pool: 'failures', bytesMax: limits.ATTEMPT_SAMPLE_BYTES_MAX, bytesPerS: 8 << 10 },
  /** Rejected webhook deliveries. */
  rejections: { pool: 'failures', bytesMax: limits.ATTEMPT_SAMPLE_BYTES_MAX, bytesPerS: 4 << 10 },
  /** Jobs that completed in their first attempt. */
  completions: { pool: 'completions', bytesMax: limits.ATTEMPT_HISTORY_BYTES_MAX / 2, bytesPerS: 8 << 10 },
  /** Jobs that completed in a later attempt. They have their own stream, so that a busy queue keeps them longer. */
  recoveries: { pool: 'completions', bytesMax: limits.ATTEMPT_HISTORY_BYTES_MAX / 4, bytesPerS: 8 << 10 },
  /** Administrative changes that remove something. They have their own stream, so that settings do not evict them. */
  deletions: { pool: 'changes', bytesMax: limits.CHANGE_HISTORY_BYTES_MAX, bytesPerS: 64 << 10 },
  changes: { pool: 'changes', bytesMax: limits.CHANGE_HISTORY_BYTES_MAX, bytesPerS: 64 << 10 },
  /** Offsets that a client has set from outside their group. A program may do that all day. */
  commits: { pool: 'changes', bytesMax: limits.CHANGE_HISTORY_BYTES_MAX / 4, bytesPerS: 64 << 10 },
} as const

export type StreamKind = keyof typeof STREAM_KINDS

/** Identifies a queue or a webhook. */
export interface StreamOwner {
  readonly topicId: TopicId
  readonly name: string
  readonly createdAt: number
}

/** Owns the streams of administrative changes. Topic ids are random, so no topic has this one. */
export const CLUSTER_OWNER: StreamOwner = { topicId: 'a'.repeat(20) as TopicId, name: 'cluster', createdAt: 0 }

export function streamName(kind: StreamKind, { topicId, name, createdAt }: StreamOwner): string {
  return `${kind}/${topicId}/${name}/${createdAt}`
}

export function kindOfStream(stream: string): StreamKind {
  return stream.slice(0, stream.indexOf('/')) as StreamKind
}

export function poolOfStream(stream: string): StreamPool {
  return STREAM_KINDS[kindOfStream(stream)].pool
}

export function topicIdOfStream(stream: string): TopicId {
  return stream.split('/', 2)[1] as TopicId
}

/** Returns the text that is hashed to select a stream's coordinator. It is the same for all streams of an owner. */
export function routingKeyOfStream(stream: string): string {
  return stream.slice(stream.indexOf('/') + 1, stream.lastIndexOf('/'))
}

export const isStreamName = schema.stringWhere((text) => {
  const [kind, topicId = '', name = '', ...rest] = text.split('/')
  return Object.hasOwn(STREAM_KINDS, kind) && isTopicId(topicId) && isValidResourceName(name) && rest.length === 1
})
