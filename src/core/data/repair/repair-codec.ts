// Encodes and decodes the repair messages between brokers. A message consists of the length of its
// JSON header (u32), the header and the batch bytes.

import { readU32, schema, type TopicId, writeU32 } from '../../foundation/base/index.ts'

const {
  isBoolean,
  isCount,
  isEpochOrNone,
  isObject,
  isTopicIdField,
  listOf,
  nullable,
  objectWith,
  optional,
  unionByKind,
} = schema

export interface RepairRequest {
  /** `read` fetches batches from `offset` on. `verify` verifies part of the log from `offset` on. */
  readonly kind: 'read' | 'verify'
  readonly topicId: TopicId
  readonly partition: number
  readonly offset: number
  /** Used by `read` requests. The response reports the leader epoch at this offset. */
  readonly anchorOffset?: number
}

export interface OffsetRange {
  readonly offset: number
  readonly endOffset: number
}

export interface ReplicaVerifyResponse {
  readonly kind: 'verified'
  readonly bytes: number
  /** The offset at which to continue, or null at the end of the log. */
  readonly nextOffset: number | null
  /** Number of corrupt ranges that were repaired during this request. */
  readonly repaired: number
  /** The ranges in the entire log that are still corrupt. If there are many, only the first ones are listed. */
  readonly corrupt: readonly OffsetRange[]
  /** Whether the replica is being copied from its leader, and so is incomplete. */
  readonly isRebuilding: boolean
}

export type RepairResponse =
  | { readonly kind: 'batches'; readonly anchorEpoch: number }
  | ReplicaVerifyResponse
  /** The replica has no intact batch at the offset. */
  | { readonly kind: 'missing' }
  /** The replica is not open or the broker is busy. A retry may succeed. */
  | { readonly kind: 'unavailable' }

export interface RepairMessage {
  /** Pairs a response with its request. */
  readonly id: number
  readonly body: RepairRequest | RepairResponse
  readonly payload: Uint8Array
}

const REQUEST_SCHEMA = {
  topicId: isTopicIdField,
  partition: isCount,
  offset: isCount,
  anchorOffset: optional(nullable(isCount)),
}

const isBody = unionByKind({
  read: REQUEST_SCHEMA,
  verify: REQUEST_SCHEMA,
  batches: { anchorEpoch: isEpochOrNone },
  verified: {
    bytes: isCount,
    nextOffset: nullable(isCount),
    repaired: isCount,
    corrupt: listOf(objectWith({ offset: isCount, endOffset: isCount })),
    isRebuilding: isBoolean,
  },
  missing: {},
  unavailable: {},
})

export const CORRUPT_RANGES_MAX = 20
const HEADER_BYTES_MAX = 4096
const encoder = new TextEncoder()
const decoder = new TextDecoder()

export function encodeRepairMessage({ id, body, payload }: RepairMessage): Uint8Array[] {
  const header = encoder.encode(JSON.stringify({ id, ...body }))
  const length = new Uint8Array(4)
  writeU32(length, 0, header.length)
  return [length, header, payload]
}

/** Decodes a repair message. Returns null if it is malformed. */
export function decodeRepairMessage(bytes: Uint8Array): RepairMessage | null {
  const length = bytes.length < 4 ? Infinity : readU32(bytes, 0)
  if (length > HEADER_BYTES_MAX || 4 + length > bytes.length) return null
  let header: unknown
  try {
    header = JSON.parse(decoder.decode(bytes.subarray(4, 4 + length)))
  } catch {
    return null
  }
  if (!isObject(header)) return null
  const { id, ...body } = header
  if (!isCount(id) || !isBody(body)) return null
  return { id, body: body as RepairMessage['body'], payload: bytes.subarray(4 + length) }
}
