// The headers of requests and responses. On the wire, each is preceded by its size as a 32-bit integer.

import type { TimeSlicer } from '../../../../core/foundation/base/index.ts'
import type { Draft } from './field.ts'
import { MessageReader, ProtocolError } from './message-reader.ts'
import { MessageWriter, totalBytes } from './message-writer.ts'
import { type ApiMessages, APIS } from './messages.gen.ts'

export type ApiName = keyof ApiMessages
export type KafkaRequest<Api extends ApiName> = ApiMessages[Api]['request']
export type KafkaResponse<Api extends ApiName> = Draft<ApiMessages[Api]['response']>

export interface RequestHeader {
  readonly api: ApiName
  readonly version: number
  readonly correlationId: number
  readonly clientId: string
}

const ONE_STEP_BYTES_MAX = 4_096
const API_NAMES = new Map(Object.entries(APIS).map(([name, { key }]) => [key, name as ApiName]))

/**
 * Decodes a frame without its size. The body is null for an unsupported version of ApiVersions, whose response has
 * version 0. Throws `ProtocolError` for any other unsupported request.
 */
export async function decodeRequest(
  frame: Uint8Array,
  slices: TimeSlicer,
): Promise<{ header: RequestHeader; body: unknown }> {
  const reader = new MessageReader(frame)
  const key = reader.int16()
  const version = reader.int16()
  const api = API_NAMES.get(key)
  if (api === undefined) throw new ProtocolError(`requests with the API key ${key} are not supported`)
  const header = { api, version, correlationId: reader.int32(), clientId: reader.string() ?? '' }
  const { versionMin, versionMax, flexibleSince, request } = APIS[api]
  if (version < versionMin || version > versionMax) {
    if (api === 'ApiVersions') return { header: { ...header, version: 0 }, body: null }
    throw new ProtocolError(`${api} has version ${version}, but only ${versionMin} to ${versionMax} are supported`)
  }
  reader.version = version
  reader.isFlexible = version >= flexibleSince
  reader.skipTaggedFields()
  if (frame.length <= ONE_STEP_BYTES_MAX) return { header, body: reader.struct(request) }
  for (const steps = reader.structInSteps(request); ;) {
    const { done, value } = steps.next()
    if (done) return { header, body: value }
    const pause = slices.pause()
    if (pause !== undefined) await pause
  }
}

/** Encodes a response with its size. */
export async function encodeResponse(header: RequestHeader, body: object, slices: TimeSlicer): Promise<Uint8Array[]> {
  const { flexibleSince, response, taggedResponse } = APIS[header.api]
  const writer = new MessageWriter()
  writer.version = header.version
  writer.isFlexible = header.version >= flexibleSince
  writer.int32(0)
  writer.int32(header.correlationId)
  // A client must be able to read this header before it knows the broker's versions.
  if (header.api !== 'ApiVersions') writer.emptyTaggedFields()
  for (const _ of writer.structInSteps(response, body, taggedResponse)) {
    const pause = slices.pause()
    if (pause !== undefined) await pause
  }
  const chunks = writer.finish()
  Buffer.prototype.writeInt32BE.call(chunks[0], totalBytes(chunks) - 4, 0)
  return chunks
}
