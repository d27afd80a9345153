// Converts input lines into producer records with the parsers that the broker uses for request bodies. Each record is
// copied, because a parser's buffer is valid only until its next call and the producer may queue the record.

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

/** The options of `naru produce` that control how lines are parsed. */
export interface LineOptions {
  readonly format: string
  readonly keyPointer?: string
  readonly tagPointer?: string
}

const decoder = new TextDecoder('utf-8', { ignoreBOM: true })

/** Feeds chunks of any size to the parser for the input format and passes a copy of each record to a callback. */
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

  /**
   * Parses a chunk. Returns the error for the first invalid line, or null. Lines before the invalid one have been
   * emitted, and later lines are not.
   */
  push(bytes: Uint8Array): BodyFault | null {
    return this.#body.push(bytes) ?? this.#fault
  }

  /** Signals the end of the input and parses a final line that has no line break. */
  end(): BodyFault | null {
    return this.#body.end() ?? this.#fault
  }

  /** Receives each record from the line parser and checks its size. */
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

/** Decodes headers from the stored format: alternating names and values, each prefixed by its varint length. */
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
