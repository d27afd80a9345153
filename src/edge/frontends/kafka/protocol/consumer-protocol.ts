// The subscriptions and assignments that consumers embed in group requests. The coordinator relays them unchanged. They
// are decoded only to describe the group, and to retain the records that it has not read.

import type { Draft } from './field.ts'
import { MessageReader, ProtocolError } from './message-reader.ts'
import { MessageWriter } from './message-writer.ts'
import { EMBEDDED_FIELDS, type EmbeddedMessages } from './messages.gen.ts'

export const CONSUMER_PROTOCOL_TYPE = 'consumer'

/** Returns null if the bytes are not such a message, which Kafka allows. */
export function decodeEmbedded<Name extends keyof EmbeddedMessages>(
  name: Name,
  bytes: Uint8Array,
): EmbeddedMessages[Name] | null {
  try {
    const reader = new MessageReader(bytes)
    reader.version = Math.max(0, reader.int16())
    return reader.struct(EMBEDDED_FIELDS[name]) as EmbeddedMessages[Name]
  } catch (error) {
    if (error instanceof ProtocolError) return null
    throw error
  }
}

export function encodeEmbedded<Name extends keyof EmbeddedMessages>(
  name: Name,
  message: Draft<EmbeddedMessages[Name]>,
): Uint8Array[] {
  const writer = new MessageWriter()
  writer.int16(0)
  writer.struct(EMBEDDED_FIELDS[name], message)
  return writer.finish()
}
