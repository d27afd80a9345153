// Converts WebSocket operations to subscription requests, and builds their error responses.

import { limits } from '../../../../core/foundation/base/index.ts'
import type { FetchStart } from '../../../../core/data/contracts/index.ts'
import type { AuthenticatedCaller, RecordFilter } from '../../../auth/index.ts'
import { Problem, readStartCursor, parseFromOrState } from '../../../wire/index.ts'
import type { ReceiveOp, SubscribeOp } from '../schemas/client-ops.ts'
import { SubscriptionCredit } from '../feed/credit.ts'
import type { SubscriptionRequest } from '../open-subscription.ts'
import type { RecordChunk } from '../feed/chunk.ts'

const EARLIEST: FetchStart = { kind: 'earliest' }

/**
 * Returns the initial credit of a subscription, or null if it does not use credit and is limited only by backpressure.
 */
export function createInitialCredit({ credit }: SubscribeOp): SubscriptionCredit | null {
  return credit === undefined ? null : new SubscriptionCredit(credit.records, credit.bytes)
}

/**
 * Checks whether a socket can accept another subscription. `open` holds its current subscriptions. Returns null if it
 * can, and the error otherwise.
 */
export function validateNewSubscription(
  op: SubscribeOp | ReceiveOp,
  open: ReadonlyMap<string, unknown>,
): Problem | null {
  if (open.has(op.id)) return Problem.at('/id', 'a subscription with this id is already open on this connection')
  if (open.size >= limits.SOCKET_SUBSCRIPTIONS_MAX) {
    const subscriptionsMax = limits.SOCKET_SUBSCRIPTIONS_MAX
    return new Problem(
      'limit-reached',
      `A WebSocket connection can have at most ${subscriptionsMax} subscriptions. Close one, or open another ` +
        'connection.',
      {
        subscriptionsMax,
      },
    )
  }
  const isDoubled = op.op === 'subscribe' && new Set(op.topics).size < op.topics.length
  return isDoubled ? Problem.at('/topics', 'lists the same topic twice') : null
}

/** Returns the filter of a `subscribe` operation, or an error if the caller's ticket does not allow it. */
export function resolveSubscriptionFilter(
  { keys, tags }: SubscribeOp,
  caller: AuthenticatedCaller,
): RecordFilter | Problem {
  return caller.restrictFilter({
    keys: keys === undefined ? null : new Set(keys),
    tags: tags === undefined ? null : new Set(tags),
  })
}

/** Converts a `subscribe` operation without a group to a read request. Returns an error if its fields conflict. */
export function toSubscriptionRequest(
  op: SubscribeOp,
  caller: AuthenticatedCaller,
  nowMs: number,
): SubscriptionRequest | Problem {
  const { topics, partition = null } = op
  if (partition !== null && topics.length > 1) return Problem.at('/partition', 'can only be used with a single topic')
  const start = parseStartPosition(op, nowMs)
  if (start instanceof Problem) return start
  const filter = resolveSubscriptionFilter(op, caller)
  if (filter instanceof Problem) return filter
  const mode = { isNearest: op.replica === 'nearest', isUncommitted: op.isolation === 'uncommitted' }
  return { topics, partition, start, ...filter, ...mode }
}

/** Parses the start position of a subscription. Returns an error if it is invalid or ambiguous. */
function parseStartPosition({ topics, partition, cursor, from }: SubscribeOp, nowMs: number): FetchStart | Problem {
  if (cursor === undefined)
    return from === undefined ? EARLIEST : parseFromOrState(from, nowMs, partition !== undefined)
  if (from !== undefined && from !== 'state')
    return Problem.at('/from', 'the fields "cursor" and "from" cannot be used together')
  const start = readStartCursor(cursor, undefined, from)
  if (start instanceof Problem) return start
  if (topics.length > 1 && start.entries.some(({ topicId }) => topicId === null)) {
    return Problem.at(
      '/cursor',
      'a cursor of the form partition.offset applies to a single topic (0.42 means partition 0, offset 42). ' +
        'To read several topics, use the "cursor" field of a message that the broker sent',
    )
  }
  return start
}

export function unknownMemberSubscriptionError(sub: string): Problem {
  return Problem.at('/sub', `this connection has no group subscription with id ${JSON.stringify(sub)}`)
}

export function unknownSubscriptionError(sub: string): Problem {
  return Problem.at('/sub', `this connection has no subscription with id ${JSON.stringify(sub)}`)
}

/**
 * Builds the error for a record that does not fit in a frame. It includes the cursor after the record, so that the
 * client can resume there.
 */
export function recordTooLargeForFrameError(chunk: RecordChunk, bytes: number): Problem {
  const { partition, offset } = chunk.firstRecordPosition
  const frameBytesMax = limits.SOCKET_FRAME_BYTES_MAX
  return new Problem(
    'record-too-large',
    `The record at offset ${offset} of partition ${partition} needs a frame of ${bytes} bytes, which ` +
      'exceeds the WebSocket frame limit. Fetch the record over HTTP. To continue after it, subscribe again ' +
      'with "cursor" set to the "nextCursor" field of this error.',
    { topic: chunk.topic, partition, offset, bytes, frameBytesMax, nextCursor: chunk.cursor },
  )
}
