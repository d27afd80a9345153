// A feed receives records over one transport: WebSocket, server-sent events or long polling. Each feed lasts for one
// connection. It stores its cursor in the prefetch buffer, and the next feed resumes from that cursor.

import type { Fetched, Record as WireRecord } from '../../../openapi/client/index.ts'
import { limits } from '../../core/foundation/base/index.ts'
import type { BrokerSelector } from '../brokers.ts'
import type { PrefetchBuffer } from '../consumer/prefetch-buffer.ts'
import type { GroupMember } from '../consumer/group-member.ts'
import { toConsumedRecord } from '../consumer/consumed-record.ts'
import { UnreadableValue, type ValueFormat } from '../consumer/value-parser.ts'
import { readTicket } from '../ticket-cache.ts'

/** The reason of the reset after which the consumer reads the state again, because it follows other keys or tags. */
export const FILTER_CHANGED = 'filter-changed'

/**
 * The consumer's state and callbacks that a transport (WebSocket, server-sent events or long polling) needs in order to
 * receive records.
 */
export interface ConsumerTransportContext {
  readonly brokers: BrokerSelector
  readonly inbox: PrefetchBuffer
  readonly topics: readonly string[]
  /** The partition to read, or null for all partitions. */
  readonly partition: number | null
  /** The start position, used until the prefetch buffer has a cursor. */
  readonly from: string
  readonly tags: readonly string[] | null
  /** The record keys to receive, or null for all. */
  readonly keys: string[] | null
  /** The isolation parameter, in the form that all transports use. Empty if only committed records are read. */
  readonly isolation: { readonly isolation?: 'uncommitted' }
  /** Null if the consumer is not in a group. */
  readonly member: GroupMember | null
  /** Aborts when the consumer needs no more records. A group member's connection stays open until it has left. */
  readonly closing: AbortSignal
  readonly requestTimeoutMs: number
  readonly pageBytes: number | undefined
  /**
   * Whether a WebSocket requests stored batches instead of JSON records. False if a custom parser is set, because such
   * a parser needs JSON text. Also false once a batch has failed to decode.
   */
  acceptsBatches: boolean
  /** Continues on the open connection with a new ticket. Null unless the transport can do that at the moment. */
  replaceTicket: (() => void) | null
  /** Identifies the keys and tags with which `from=state` has been read. Null before the first request. */
  stateFilter: string | null
  /** How often that filter has changed without the application having seen the reset. */
  unseenFilterChanges: number
  readonly valueFormat: ValueFormat
  /** Parses a message from the broker. */
  readonly read: (text: string) => unknown
  /**
   * Called after connecting, with the start cursor. The cursor is null for a group member, because the group stores the
   * offsets.
   */
  onConnected(cursor: string | null): void
  /** Called when a broker has accepted the credential of a socket. */
  onAuthenticated(): void
  /** Called if the broker has stopped its search for the last matches at its limit. */
  onSearchTruncated(): void
  /** Called when the cursor advances without any records being delivered. */
  onCursorAdvanced(cursor: string): void
}

/** Runs one connection, and resolves or throws when it ends. A non-retryable `NaruError` stops the consumer. */
export type ConsumerTransportLoop = (context: ConsumerTransportContext, signal: AbortSignal) => Promise<void>

/** Thrown if a record is too large for a WebSocket frame and must be fetched over HTTP. */
export class RecordExceedsFrameSizeError extends Error {}

/** Ends a socket that could not take a new ticket. The consumer connects again at once, and reports no interruption. */
export class TicketNotReplacedError extends Error {}

/** A batch of records from one topic, in the form common to all transports. */
export interface ReceivedRecords {
  topic: string
  records: WireRecord[]
  cursor: string
  caughtUp: boolean
}

/**
 * Adds a batch to the prefetch buffer. If the user's parser threw on a record, only the preceding records are added,
 * and the consumer loop then throws that error.
 */
export function bufferBatch(
  { inbox, member }: ConsumerTransportContext,
  received: ReceivedRecords,
  bytes: number,
  responseCursor = received.cursor,
): void {
  const { topic, cursor, caughtUp } = received
  const source = member?.membership.sourceOf(topic, responseCursor) ?? null
  const stamp = member?.membership.stamp ?? 0
  const badAt = received.records.findIndex(({ value }) => value instanceof UnreadableValue)
  if (badAt < 0) {
    const records = received.records.map((record) => toConsumedRecord(record, topic))
    return inbox.push({ kind: 'batch', batch: { topic, records, cursor, caughtUp }, bytes, stamp, source })
  }
  if (badAt > 0) {
    const records = received.records.slice(0, badAt).map((record) => toConsumedRecord(record, topic))
    // A batch that was cut short by a parse error has no cursor of its own. A group member commits explicit offsets for
    // it. A consumer without a group resumes from the cursor before the batch.
    const before = member === null ? (inbox.cursor ?? '') : ''
    inbox.push({ kind: 'batch', batch: { topic, records, cursor: before, caughtUp: false }, bytes, stamp, source })
  }
  inbox.end((received.records[badAt].value as UnreadableValue).error)
}

/**
 * Adds the records of an HTTP response to the prefetch buffer, one batch per topic. The response's cursor points past
 * all of its records, so only the last batch carries it. The other batches carry `earlierCursor`.
 */
export function bufferResponseRecords(
  context: ConsumerTransportContext,
  { records, cursor, caughtUp }: Fetched,
  responseBytes: number,
  earlierCursor: string,
): void {
  for (let start = 0; start < records.length;) {
    const topic = records[start].topic ?? context.topics[0]
    let end = start + 1
    while (end < records.length && (records[end].topic ?? topic) === topic) end++
    const isLast = end === records.length
    const part = {
      topic,
      records: records.slice(start, end),
      cursor: isLast ? cursor : earlierCursor,
      caughtUp: isLast && caughtUp,
    }
    bufferBatch(context, part, Math.ceil((responseBytes * part.records.length) / records.length), cursor)
    start = end
  }
}

/**
 * Adds a response's offset resets (ranges that the broker skipped) to the prefetch buffer. The consumer handles the
 * resets before the response's records, so each reset carries the cursor from before the response.
 */
export function bufferOffsetResets(
  { inbox }: ConsumerTransportContext,
  resets: Fetched['resets'] = [],
  cursor: string,
): void {
  for (const reset of resets) inbox.push({ kind: 'reset', reset: { ...reset, cursor } })
}

/** Returns the `cursor` or `from` parameter of a fetch or subscription that is about to read with `ticket`. */
export function resumePosition(
  context: ConsumerTransportContext,
  ticket: string | undefined,
): { cursor?: string; from?: string } {
  const { inbox, from } = context
  if (from === 'state') restartIfFilterChanged(context, ticket)
  // With `from=state` beside the cursor, the broker reports missed tombstones.
  return inbox.cursor === null ? { from } : { cursor: inbox.cursor, ...(from === 'state' && { from }) }
}

/** The state that was read with another filter has keys that are now hidden, and lacks those that are now visible. */
function restartIfFilterChanged(context: ConsumerTransportContext, ticket: string | undefined): void {
  const { inbox, topics, keys, tags, stateFilter: before } = context
  const allowed = ticket === undefined ? null : readTicket(ticket)
  const lists = [keys ?? allowed?.keys, tags ?? allowed?.tags]
  let hash = 0x81_1c_9d_c5
  for (const char of JSON.stringify(lists.map((list) => list && [...new Set(list)].sort())))
    hash = Math.imul(hash ^ char.codePointAt(0)!, 0x01_00_01_93)
  const stateFilter = (context.stateFilter = (hash >>> 0).toString(36))
  if (before === null || before === stateFilter) return
  const reset = { topic: topics[0], partition: null, from: null, to: null, reason: FILTER_CHANGED, cursor: '' }
  context.unseenFilterChanges++
  inbox.push({ kind: 'reset', reset })
  inbox.cursor = null
}

/** Returns the parameters that size a fetch or poll. */
export function pageSize({ inbox, pageBytes }: ConsumerTransportContext): { limit: number; maxBytes?: string } {
  const limit = Math.min(inbox.bounds.records, limits.FETCH_RECORDS_MAX)
  return pageBytes === undefined ? { limit } : { limit, maxBytes: `${Math.min(pageBytes, limits.FETCH_BYTES_MAX)}B` }
}

/** Returns the start position as the field of a group member's join. */
export function groupStartField(from: string): { from: string } | { startAt: string } {
  return from.startsWith('@') ? { startAt: from } : { from }
}
