// What brokers say to each other about requests: the length of a head (u32, little-endian), the head as JSON, and bytes of a body.

import { z } from 'zod'
import { PeerMessageRefused } from '../../../core/ports/index.ts'

const Id = z.int().min(0)
const Headers = z.array(z.tuple([z.string(), z.string()])).max(256)
const METHODS = ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE'] as const

/** `more`: pieces of the body follow, each when the other side has asked for it. */
const HeadShape = z.discriminatedUnion('kind', [
  // Of the broker that asks: the request, a piece of its body, the next piece of the answer is wanted, nobody waits any more.
  z.strictObject({
    kind: z.literal('ask'),
    id: Id,
    method: z.enum(METHODS),
    target: z.string().regex(/^\/[!-~]*$/),
    headers: Headers,
    more: z.boolean(),
  }),
  z.strictObject({ kind: z.literal('body'), id: Id, more: z.boolean() }),
  z.strictObject({ kind: z.literal('next'), id: Id }),
  z.strictObject({ kind: z.literal('gone'), id: Id }),
  // Of the broker that answers: the next piece of the body is wanted, the answer, a piece of it, there will be no more of it.
  z.strictObject({ kind: z.literal('took'), id: Id }),
  z.strictObject({
    kind: z.literal('answer'),
    id: Id,
    status: z.int().min(200).max(599),
    headers: Headers,
    more: z.boolean(),
  }),
  z.strictObject({ kind: z.literal('piece'), id: Id, more: z.boolean() }),
  z.strictObject({ kind: z.literal('broke'), id: Id }),
])

export type Head = z.output<typeof HeadShape>
export type HeadOf<Kind extends Head['kind']> = Extract<Head, { kind: Kind }>
export type AskedMethod = (typeof METHODS)[number]

/** The lanes, as far as requests need them. */
export interface RequestSender {
  isUp(nodeId: number): boolean
  /** Waits while the lane is full. Rejects when it breaks. */
  send(to: number, head: Head, bytes: Uint8Array): Promise<void>
  /** Something short. */
  tell(to: number, head: Head): void
}

const LENGTH_BYTES = 4

export function headBytes(head: Head): Uint8Array {
  const json = Buffer.from(JSON.stringify(head))
  const bytes = Buffer.allocUnsafe(LENGTH_BYTES + json.length)
  bytes.writeUInt32LE(json.length)
  bytes.set(json, LENGTH_BYTES)
  return bytes
}

/** Throws `PeerMessageRefused`. */
export function readRequestMessage(message: Uint8Array): { readonly head: Head; readonly bytes: Uint8Array } {
  const all = Buffer.from(message.buffer, message.byteOffset, message.length)
  const end = all.length < LENGTH_BYTES ? Infinity : LENGTH_BYTES + all.readUInt32LE()
  if (end > all.length) throw new PeerMessageRefused('a forwarded request has no header')
  const head = HeadShape.safeParse(jsonOf(all.subarray(LENGTH_BYTES, end).toString()))
  if (!head.success) throw new PeerMessageRefused('the header of a forwarded request is malformed')
  return { head: head.data, bytes: message.subarray(end) }
}

function jsonOf(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return null
  }
}
