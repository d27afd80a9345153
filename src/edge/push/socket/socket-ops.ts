// What operations of a socket ask for, read out of them, and the problems that they are answered with.

import { limits } from '../../../core/base/index.ts'
import type { FetchStart } from '../../../core/contracts/index.ts'
import { Problem, readCursor, readStart } from '../../wire/index.ts'
import type { ReceiveOp, SubscribeOp } from '../schemas/push-ops.ts'
import { Credit } from '../feed/credit.ts'
import type { PushRequest } from '../opening.ts'
import type { Unit } from '../feed/unit.ts'

const EARLIEST: FetchStart = { kind: 'earliest' }

/** Null: the subscription has no credit, and the connection alone decides when units are sent. */
export function creditOf({ credit }: SubscribeOp): Credit | null {
  return credit === undefined ? null : new Credit(credit.records, credit.bytes)
}

/** What is wrong with something new on a socket that has these open; null: nothing. */
export function subscribeFault(op: SubscribeOp | ReceiveOp, open: ReadonlyMap<string, unknown>): Problem | null {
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

/** What a subscribe that is no join asks to read. */
export function requestOf(op: SubscribeOp, nowMs: number): PushRequest | Problem {
  const { topics, partition = null } = op
  if (partition !== null && topics.length > 1) return Problem.at('/partition', 'can only be used with a single topic')
  const start = startOf(op, nowMs)
  if (start instanceof Problem) return start
  const tags = op.tags === undefined ? null : new Set(op.tags)
  const mode = { isNearest: op.replica === 'nearest', isUncommitted: op.isolation === 'uncommitted' }
  return { topics, partition, start, tags, ...mode }
}

/** Where a subscription begins; a problem where it does not say that in one way. */
function startOf({ topics, partition, cursor, from }: SubscribeOp, nowMs: number): FetchStart | Problem {
  if (cursor === undefined) return from === undefined ? EARLIEST : readStart(from, nowMs, partition !== undefined)
  if (from !== undefined) return Problem.at('/from', 'cursor and from cannot be used together')
  const entries = readCursor(cursor)
  if (entries instanceof Problem) return entries
  if (topics.length > 1 && entries.some(({ topicId }) => topicId === null)) {
    return Problem.at(
      '/cursor',
      'a cursor of the form partition.offset applies to a single topic; use a cursor that the broker sent',
    )
  }
  return { kind: 'cursor', entries }
}

export function noSuchMember(sub: string): Problem {
  return Problem.at('/sub', `this connection has no group subscription with id ${JSON.stringify(sub)}`)
}

export function noSuchSubscription(sub: string): Problem {
  return Problem.at('/sub', `this connection has no subscription with id ${JSON.stringify(sub)}`)
}

/** It names the cursor behind the record, so that the client can go on there. */
export function tooLargeForFrame(unit: Unit, bytes: number): Problem {
  const { partition, offset } = unit.firstPlace
  const frameBytesMax = limits.SOCKET_FRAME_BYTES_MAX
  return new Problem(
    'record-too-large',
    `The record at offset ${offset} of partition ${partition} needs a frame of ${bytes} bytes, which exceeds the ` +
      'frame limit. Fetch it over HTTP, then subscribe again from nextCursor.',
    { topic: unit.topic, partition, offset, bytes, frameBytesMax, nextCursor: unit.cursor },
  )
}
