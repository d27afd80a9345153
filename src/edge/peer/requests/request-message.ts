// The wire format of forwarded requests and responses: the header length (u32, little-endian), a JSON header, and body
// bytes.

import { z } from 'zod'
import { PeerMessageRefused } from '../../../core/ports/index.ts'

const Id = z.int().min(0)
const Headers = z.array(z.tuple([z.string(), z.string()])).max(256)
const METHODS = ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE'] as const

/** Schema of the JSON header. If `more` is true, further body chunks follow, each after the receiver requests it. */
const HeadShape = z.discriminatedUnion('kind', [
  // Sent by the forwarding broker: `ask` starts a request, `body` carries a request chunk, `next` requests the next
  // response chunk, and `gone` cancels the request.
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
  // Sent by the serving broker: `took` requests the next request chunk, `answer` starts the response, `piece` carries a
  // response chunk, and `broke` aborts the response.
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

/** The part of the peer link that request forwarding needs. */
export interface RequestSender {
  isUp(nodeId: number): boolean
  /** Sends a message, waiting while the channel's buffer is full. Rejects if the link is lost. */
  send(to: number, head: Head, bytes: Uint8Array): Promise<void>
  /** Sends a header without a body and ignores failures. */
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

/**
 * Decodes a message into its header and body bytes. Throws `PeerMessageRefused` if the header is missing or malformed.
 */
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
