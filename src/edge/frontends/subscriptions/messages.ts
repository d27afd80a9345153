// Encodes the messages for WebSockets and event streams, except record chunks, which `RecordChunk` encodes. Cursors and
// topic names contain only [A-Za-z0-9._-], so they need no escaping.

import type { Problem } from '../../wire/index.ts'
import type { SubscriptionOffsetReset } from './feed/chunk-reader.ts'
import type { AssignedPartitionOffset, MemberPartition } from './member/assigned-partitions.ts'

const encoder = new TextEncoder()
/**
 * Minimum delay before a browser reconnects. A random jitter of up to the same length is added, so that browsers do not
 * all reconnect at once.
 */
const RECONNECT_DELAY_MS_MIN = 1_000

/**
 * Encodes the first message of a connection. `expiresAt` is the expiry time of the client's credential, or null if it
 * does not expire.
 */
export function encodeWelcomeMessage(
  broker: number,
  frameBytesMax: number,
  heartbeatMs: number,
  expiresAt: number | null,
): string {
  const end = expiresAt === null ? {} : { expiresAt }
  return JSON.stringify({ op: 'welcome', broker, frameBytesMax, heartbeatMs, ...end })
}

/**
 * Encodes the response to a `subscribe`. `servedBy` lists the serving brokers if the subscription reads from the
 * nearest replicas.
 */
export function encodeSubscribedMessage(
  id: string,
  cursor: string,
  caughtUp: boolean,
  servedBy: readonly number[] | null,
  searchTruncated: boolean,
): string {
  return JSON.stringify({
    op: 'subscribed',
    id,
    cursor,
    caughtUp,
    ...(servedBy === null ? null : { servedBy }),
    ...(searchTruncated && { searchTruncated }),
  })
}

/**
 * Encodes the response to a `subscribe` that joined a group. It has no cursor, because the group stores the offsets.
 */
export function encodeJoinedMessage(id: string, generation: number): string {
  return `{"op":"subscribed","id":${JSON.stringify(id)},"generation":${generation}}`
}

export function encodeAssignedMessage(
  sub: string,
  assigned: readonly AssignedPartitionOffset[],
  generation: number,
): string {
  const partitions = assigned.map(({ topic, partition, nextOffset }) => ({ topic, partition, nextOffset }))
  const topicIds = Object.fromEntries(assigned.map(({ topic, topicId }) => [topic, topicId]))
  return JSON.stringify({ op: 'assigned', sub, partitions, generation, topicIds })
}

export function encodeRevokedMessage(
  sub: string,
  partitions: readonly MemberPartition[],
  generation: number,
  revocation: number,
): string {
  return JSON.stringify({ op: 'revoked', sub, partitions, generation, revocation })
}

export function encodePositionMessage(sub: string, cursor: string, caughtUp: boolean): string {
  return `{"op":"position","sub":${JSON.stringify(sub)},"cursor":"${cursor}","caughtUp":${caughtUp}}`
}

/**
 * Encodes a queue delivery. `records` is a JSON array. `full` lists the partitions that deliver no new records because
 * their window of unacknowledged records is full.
 */
export function encodeDeliveryMessage(sub: string, records: string, full: readonly number[]): string {
  const fullField = full.length === 0 ? '' : `,"full":[${full.join()}]`
  return `{"op":"delivery","sub":${JSON.stringify(sub)},"records":${records}${fullField}}`
}

export function encodeStateCompleteMessage(sub: string, cursor: string): string {
  return JSON.stringify({ op: 'state-complete', sub, cursor })
}

export function encodeResetMessage(sub: string, reset: SubscriptionOffsetReset): string {
  return JSON.stringify({ op: 'reset', sub, ...resetFields(reset) })
}

export function encodeReplyMessage(op: 'ok' | 'pong', id: string, warnings?: readonly string[]): string {
  return JSON.stringify({ op, id, warnings })
}

export function encodeErrorMessage(target: { id?: string | null; sub?: string | null }, problem: Problem): string {
  const { id, sub } = target
  return JSON.stringify({
    op: 'error',
    ...(typeof id === 'string' ? { id } : null),
    ...(typeof sub === 'string' ? { sub } : null),
    problem: problem.body(),
  })
}

export function encodeDrainMessage(afterMs: number): string {
  return `{"op":"drain","afterMs":${afterMs}}`
}

/** Encodes the SSE `retry` field, which sets the client's reconnection delay to at least `delayMsMin`. */
export function encodeRetryEvent(delayMsMin = 0): Uint8Array {
  const jitterMs = Math.floor(Math.random() * RECONNECT_DELAY_MS_MIN)
  return encoder.encode(`retry: ${Math.max(delayMsMin, RECONNECT_DELAY_MS_MIN) + jitterMs}\n\n`)
}

/** Encodes a shorter reconnection delay, for a client that another broker can serve at once. Jitter spreads the clients. */
export function encodeQuickRetryEvent(): Uint8Array {
  return encoder.encode(`retry: ${Math.floor((0.25 + Math.random() * 0.75) * RECONNECT_DELAY_MS_MIN)}\n\n`)
}

/** Encodes a complete event stream that reports an error and makes the client reconnect after `retryAfterMs` or later. */
export function encodeErrorStream(problem: Problem, retryAfterMs: number): Uint8Array<ArrayBuffer> {
  return Buffer.concat([encodeRetryEvent(retryAfterMs), encodeProblemEvent(problem)])
}

export function encodePositionEvent(cursor: string, caughtUp: boolean, searchTruncated = false): Uint8Array {
  return encodeEvent('position', { cursor, caughtUp, ...(searchTruncated && { searchTruncated }) }, cursor)
}

export function encodeStateCompleteEvent(cursor: string): Uint8Array {
  return encodeEvent('state-complete', { cursor }, cursor)
}

export function encodeResetEvent(reset: SubscriptionOffsetReset): Uint8Array {
  return encodeEvent('reset', resetFields(reset), reset.cursor)
}

/** Encodes an error event. It has no id, so the client resumes from the last cursor that it received. */
export function encodeProblemEvent(problem: Problem): Uint8Array {
  return encodeEvent('problem', { problem: problem.body() }, null)
}

export function encodeDrainEvent(afterMs: number): Uint8Array {
  return encodeEvent('drain', { afterMs }, null)
}

function encodeEvent(type: string, fields: object, id: string | null): Uint8Array {
  const idLine = id === null ? '' : `id: ${id}\n`
  return encoder.encode(`${idLine}event: ${type}\ndata: ${JSON.stringify({ type, ...fields })}\n\n`)
}

function resetFields({ topic, partition, from, to, reason, cursor }: SubscriptionOffsetReset): object {
  return { topic, partition, from, to, reason, cursor }
}
