// Turns lines of input into records for the client's producer, with the parsers that the broker uses for request bodies. A parser's bytes
// are valid only until its next call, and a record may wait in the producer, so each record gets a copy.

import type { ProducerRecord } from '../../../client/index.ts'
import { readVarint, varintEnd } from '../../../core/base/index.ts'
import { NO_TIMESTAMP, RecordAttribute, type RecordSpans } from '../../../core/record/index.ts'
import { hostCodec } from '../../host/index.ts'
import {
  type BodyFault,
  type LinedBody,
  NdjsonRecords,
  NdjsonValues,
  type PointerPath,
  pointerSteps,
  RecordParameters,
  TextLines,
} from '../../wire/index.ts'
import { Misused } from '../output.ts'

/** How lines become records; the options of `naru produce` by the same names. */
export interface LineOptions {
  readonly format: string
  readonly keyPointer?: string
  readonly tagPointer?: string
}

const decoder = new TextDecoder('utf-8', { ignoreBOM: true })

/** Feeds bytes of any length to the parser of the format, and hands each record on with memory of its own. */
export class LineRecords {
  readonly #body: LinedBody
  readonly #recordBytesMax: number
  readonly #take: (record: ProducerRecord) => void
  #fault: BodyFault | null = null

  constructor(options: LineOptions, recordBytesMax: number, take: (record: ProducerRecord) => void) {
    this.#recordBytesMax = recordBytesMax
    this.#take = take
    this.#body = bodyOf(options, this)
  }

  /** Returns what is wrong with the first line that is no valid record. The lines before it have been taken, and none is taken after it. */
  push(bytes: Uint8Array): BodyFault | null {
    return this.#body.push(bytes) ?? this.#fault
  }

  /** The input is over: a last line without a line break is a line too. */
  end(): BodyFault | null {
    return this.#body.end() ?? this.#fault
  }

  /** The interface that the line parsers write records to. */
  add(spans: RecordSpans): void {
    if (this.#fault !== null) return
    const { payloadBytes } = spans
    if (payloadBytes <= this.#recordBytesMax) return this.#take(recordOf(spans))
    const message = `the record is ${payloadBytes} bytes, but the topic allows at most ${this.#recordBytesMax} (recordBytesMax)`
    const { lineCount: line, recordCount: record } = this.#body
    this.#fault = { code: 'too-large', pointer: '', message, record, line }
  }
}

function bodyOf({ format, keyPointer, tagPointer }: LineOptions, sink: LineRecords): LinedBody {
  if (format === 'record') return new NdjsonRecords(sink, hostCodec)
  const parameters = RecordParameters.of({}) as RecordParameters
  if (format === 'text') return new TextLines(sink, parameters)
  return new NdjsonValues(sink, hostCodec, parameters, {
    key: pathOf(keyPointer, '--key-pointer'),
    tag: pathOf(tagPointer, '--tag-pointer'),
  })
}

function pathOf(text: string | undefined, option: string): PointerPath | null {
  if (text === undefined) return null
  const steps = pointerSteps(text)
  if (steps === null) throw new Misused(`${option} must be a JSON Pointer, such as /user/id`)
  return { text, steps }
}

/** Copies the spans out of the parser's memory. */
function recordOf(spans: RecordSpans): ProducerRecord {
  const { attributes, value, valueStart, valueEnd, key, keyStart, keyEnd, timestamp, tags } = spans
  const record: ProducerRecord = {}
  if (keyStart >= 0) record.key = key.slice(keyStart, keyEnd)
  if ((attributes & RecordAttribute.tombstone) !== 0) record.tombstone = true
  else if ((attributes & RecordAttribute.json) !== 0) record.json = value.slice(valueStart, valueEnd)
  else record.value = value.slice(valueStart, valueEnd)
  if (timestamp !== NO_TIMESTAMP) record.timestamp = timestamp
  if (tags.length > 0) record.tags = [...tags]
  if (spans.ttlMs > 0) record.ttlMs = spans.ttlMs
  if (spans.headerCount > 0) record.headers = headersOf(spans)
  return record
}

/** Names and values in turn, each behind its length, as a stored record has them. */
function headersOf({ headers, headersStart, headersEnd, headerCount }: RecordSpans): Record<string, string> {
  const texts: string[] = []
  let at = headersStart
  while (texts.length < 2 * headerCount) {
    const bytes = readVarint(headers, at, headersEnd)
    at = varintEnd + bytes
    texts.push(decoder.decode(headers.subarray(at - bytes, at)))
  }
  return Object.fromEntries(Array.from({ length: headerCount }, (_, i) => [texts[2 * i], texts[2 * i + 1]]))
}
