// Builds the bytes of a signed HTTP/1.1 push request from a stored record.

import { Buffer } from 'node:buffer'
import type { Codec, PushRequest } from '../../core/foundation/ports/index.ts'
import { RecordAttribute, type RecordFieldSpans, RecordReader } from '../../core/storage/record/index.ts'
import {
  ByteWriter,
  CLOUD_EVENT_MEDIA_TYPE,
  decodeRecordHeaders,
  encodeKeyHeader,
  RecordsJsonWriter,
  type InflatedBatch,
  waitForParseTurn,
} from '../wire/index.ts'
import { signWebhook, signLargeWebhook } from './signature.ts'

/** Headers that control the connection or the framing of the request, or that the broker sets itself. */
const RESERVED_HEADER =
  /^(?:host|connection|keep-alive|upgrade|expect|te|trailer|transfer-encoding|content-length|webhook-.*|naru-.*)$/i
/** Record headers that are copied to the request. `content-type` applies only to the `value` format. */
const COPIED_HEADERS: ReadonlySet<string> = new Set(['content-type', 'traceparent', 'tracestate'])
/** A record header is copied only if it is short and printable, because producers control its value. */
const COPIED_VALUE = /^[\x20-\x7e]{1,512}$/
/** Longer keys are omitted from the headers, because many servers reject large headers. */
const KEY_HEADER_BYTES_MAX = 1_024
const USER_AGENT = 'Naru'
const JSON_MEDIA_TYPE = /^[^;]*[/+]json\s*(?:;|$)/i
const QUOTE = 0x22
const decoder = new TextDecoder()

/** Whether a header name cannot be used in `push.headers`. */
export function isReservedPushHeader(name: string): boolean {
  return RESERVED_HEADER.test(name)
}

export class PushRequestEncoder {
  readonly #codec: Codec
  readonly #reader = new RecordReader()
  readonly #json: RecordsJsonWriter
  readonly #body = new ByteWriter()

  constructor(codec: Codec) {
    this.#codec = codec
    this.#json = new RecordsJsonWriter(codec)
  }

  /** Returns the request line, headers and body. `nowMs` becomes the signed timestamp. */
  encode(request: PushRequest, url: URL, nowMs: number): Uint8Array {
    const { head, body, timestampS } = this.#encodeUnsigned(request, url, nowMs)
    return joinRequest(head, signWebhook(request.secrets, request.messageId, timestampS, body), body)
  }

  /** Like `encode`, but in several steps of the event loop. */
  async encodeLarge(request: PushRequest, url: URL, nowMs: number): Promise<Uint8Array> {
    const prepared = request.format === 'value' ? undefined : await this.#json.inflate(request.batch)
    // Other requests reuse the buffer of this encoder in the meantime.
    const { head, body, timestampS } = new PushRequestEncoder(this.#codec).#encodeUnsigned(
      request,
      url,
      nowMs,
      prepared,
    )
    const bytes = joinRequest(head, await signLargeWebhook(request.secrets, request.messageId, timestampS, body), body)
    await waitForParseTurn()
    return bytes
  }

  #encodeUnsigned(
    request: PushRequest,
    url: URL,
    nowMs: number,
    prepared?: InflatedBatch,
  ): { head: string; body: Uint8Array; timestampS: number } {
    const { messageId, topic, queue, partition, offset, attempt } = request
    const record = this.#read(request)
    const { body: stored, contentType } = this.#encodeBody(request, record, prepared)
    const headers = collectReplaceableHeaders(request, record, contentType)
    const isJsonValue = request.format === 'value' && (record.attributes & RecordAttribute.json) !== 0
    const body = headers !== null && isJsonValue ? convertJsonValue(stored, headers.get('content-type')!) : stored
    const timestampS = Math.floor(nowMs / 1_000)
    let head =
      `POST ${url.pathname}${url.search} HTTP/1.1\r\nhost: ${url.host}\r\ncontent-length: ${body.length}\r\n` +
      `webhook-id: ${messageId}\r\nwebhook-timestamp: ${timestampS}\r\n` +
      `naru-topic: ${topic}\r\nnaru-queue: ${queue}\r\nnaru-partition: ${partition}\r\nnaru-offset: ${offset}\r\n` +
      `naru-attempt: ${attempt}\r\n`
    if (request.trigger !== undefined) head += `naru-trigger: ${request.trigger}\r\n`
    if (record.keyStart >= 0 && record.keyEnd - record.keyStart <= KEY_HEADER_BYTES_MAX)
      head += `naru-key: ${encodeKeyHeader(record)}\r\n`
    if ((record.attributes & RecordAttribute.tombstone) !== 0) head += 'naru-tombstone: true\r\n'
    if (headers === null) head += `user-agent: ${USER_AGENT}\r\ncontent-type: ${contentType}\r\n`
    else for (const [name, value] of headers) head += `${name}: ${value}\r\n`
    return { head, body, timestampS }
  }

  #read({ batch, offset }: PushRequest): RecordFieldSpans {
    this.#reader.open(batch, 0, this.#codec)
    this.#reader.skipTo(offset)
    const record = this.#reader.next()
    if (record?.offset !== offset) throw new Error(`the batch does not contain offset ${offset}`)
    return record
  }

  /** The returned body is valid until the next call. */
  #encodeBody(
    request: PushRequest,
    record: RecordFieldSpans,
    inflated?: InflatedBatch,
  ): { body: Uint8Array; contentType: string } {
    const { format, batch, topic, partition, offset } = request
    if (format === 'value') {
      const body = record.value.subarray(record.valueStart, record.valueEnd)
      if ((record.attributes & RecordAttribute.json) !== 0) return { body, contentType: 'application/json' }
      return { body, contentType: this.#codec.isUtf8(body) ? 'text/plain; charset=utf-8' : 'application/octet-stream' }
    }
    this.#body.clear()
    const { recordCount } = this.#json.write(this.#body, batch, {
      form: format === 'record' ? 'records' : 'cloudevents',
      topic,
      partition,
      fromOffset: offset,
      untilOffset: offset + 1,
      recordsMax: 1,
      bytesMax: Infinity,
      recordsBefore: 0,
      wantedTags: null,
      inflatedBytesMax: Infinity,
      inflated,
    })
    if (recordCount !== 1) throw new Error(`the record at offset ${offset} is corrupt`)
    return { body: this.#body.view(), contentType: format === 'record' ? 'application/json' : CLOUD_EVENT_MEDIA_TYPE }
  }
}

function joinRequest(unsignedHead: string, signature: string, body: Uint8Array): Uint8Array {
  const head = `${unsignedHead}webhook-signature: ${signature}\r\n\r\n`
  const bytes = Buffer.allocUnsafe(head.length + body.length)
  bytes.set(body, bytes.write(head, 'latin1'))
  return bytes
}

/** Returns the text of a JSON string if it is sent as a media type other than JSON. Other values are unchanged. */
function convertJsonValue(value: Uint8Array, contentType: string): Uint8Array {
  const isString = value.find((byte) => byte > 0x20) === QUOTE
  return isString && !JSON_MEDIA_TYPE.test(contentType)
    ? Buffer.from(JSON.parse(decoder.decode(value)) as string)
    : value
}

/**
 * Returns the headers that can come from several sources. The queue's headers override the record's headers, and both
 * override the defaults. Returns null if only the defaults apply.
 */
function collectReplaceableHeaders(
  request: PushRequest,
  record: RecordFieldSpans,
  contentType: string,
): Map<string, string> | null {
  if (record.headerCount === 0 && request.headers.length === 0) return null
  const headers = new Map([
    ['user-agent', USER_AGENT],
    ['content-type', contentType],
  ])
  for (const [given, value] of decodeRecordHeaders(record)) {
    const name = given.toLowerCase()
    const isCopied = COPIED_HEADERS.has(name) && (name !== 'content-type' || request.format === 'value')
    if (isCopied && COPIED_VALUE.test(value)) headers.set(name, value)
  }
  for (const { name, value } of request.headers) headers.set(name.toLowerCase(), value)
  return headers
}
