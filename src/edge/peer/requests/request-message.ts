// The wire format of forwarded requests and responses: the header length (u32, little-endian), a JSON header, and body
// bytes.

import { z } from 'zod'
import { InvalidPeerMessageError } from '../../../core/foundation/ports/index.ts'

export const FORWARDED_HEADERS_MAX = 256

const Id = z.int().min(0)
const Headers = z.array(z.tuple([z.string(), z.string()])).max(FORWARDED_HEADERS_MAX)
const CreditBytes = z
  .int()
  .min(1)
  .max(4 << 20)
/**
 * Lets the next response chunk grow to `bytes`, as long as all chunks together use at most `creditBytes` of the link's
 * credit.
 */
const WindowOffer = z.strictObject({ bytes: CreditBytes, creditBytes: CreditBytes }).optional()
/** Set if the chunk has used the link's credit. Only a chunk with a window does. */
const UsesCredit = z.literal(true).optional()
const METHODS = ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE'] as const

/**
 * Schema of the JSON header. If `more` is true, further body chunks follow. Each is sent only after the receiver
 * requests it.
 */
const ForwardingHeaderSchema = z.discriminatedUnion('kind', [
  // Sent by the forwarding broker: `ask` starts a request, `body` carries a request chunk, `next` requests the next
  // response chunk, and `gone` cancels the request. `end-wait` makes a long poll respond at once.
  z.strictObject({
    kind: z.literal('ask'),
    id: Id,
    method: z.enum(METHODS),
    target: z.string().regex(/^\/[!-~]*$/),
    headers: Headers,
    more: z.boolean(),
    window: WindowOffer,
  }),
  z.strictObject({ kind: z.literal('body'), id: Id, more: z.boolean() }),
  z.strictObject({ kind: z.literal('next'), id: Id, window: WindowOffer }),
  z.strictObject({ kind: z.literal('gone'), id: Id }),
  z.strictObject({ kind: z.literal('end-wait'), id: Id }),
  // `credit` returns the credit that a response chunk has used.
  z.strictObject({ kind: z.literal('credit'), id: Id, bytes: CreditBytes }),
  // Sent by the serving broker: `took` requests the next request chunk, `answer` starts the response, `piece` carries a
  // response chunk, and `broke` aborts the response.
  z.strictObject({ kind: z.literal('took'), id: Id }),
  z.strictObject({
    kind: z.literal('answer'),
    id: Id,
    status: z.int().min(200).max(599),
    headers: Headers,
    more: z.boolean(),
    usesCredit: UsesCredit,
  }),
  z.strictObject({ kind: z.literal('piece'), id: Id, more: z.boolean(), usesCredit: UsesCredit }),
  z.strictObject({ kind: z.literal('broke'), id: Id }),
])

export type ForwardingHeader = z.output<typeof ForwardingHeaderSchema>
export type ForwardingHeaderOfKind<Kind extends ForwardingHeader['kind']> = Extract<ForwardingHeader, { kind: Kind }>
export type ChunkWindow = z.output<typeof WindowOffer>
export type ForwardedMethod = (typeof METHODS)[number]

/** The part of the peer link that request forwarding needs. */
export interface ForwardingMessageSender {
  isUp(nodeId: number): boolean
  /** Sends a message. If the channel's buffer is full, waits for space first. Rejects if the link is lost. */
  send(to: number, head: ForwardingHeader, ...body: Uint8Array[]): Promise<void>
  /** Sends a header without a body and ignores failures. */
  sendHeader(to: number, head: ForwardingHeader): void
}

const LENGTH_BYTES = 4

export function encodeForwardingHeader(head: ForwardingHeader): Uint8Array {
  const json = Buffer.from(JSON.stringify(head))
  const bytes = Buffer.allocUnsafe(LENGTH_BYTES + json.length)
  bytes.writeUInt32LE(json.length)
  bytes.set(json, LENGTH_BYTES)
  return bytes
}

/**
 * Decodes a message into its header and body bytes. Throws `InvalidPeerMessageError` if the header is missing or malformed.
 */
export function decodeForwardingMessage(message: Uint8Array): {
  readonly head: ForwardingHeader
  readonly bytes: Uint8Array
} {
  const all = Buffer.from(message.buffer, message.byteOffset, message.length)
  const end = all.length < LENGTH_BYTES ? Infinity : LENGTH_BYTES + all.readUInt32LE()
  if (end > all.length) throw new InvalidPeerMessageError('a forwarded request has no header')
  const head = ForwardingHeaderSchema.safeParse(parseJsonOrNull(all.subarray(LENGTH_BYTES, end).toString()))
  if (!head.success) throw new InvalidPeerMessageError('the header of a forwarded request is malformed')
  return { head: head.data, bytes: message.subarray(end) }
}

function parseJsonOrNull(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return null
  }
}
