// Record fields for a request body that contains only values. The query and the request headers supply the key, tags,
// timestamp and record headers. These fields are validated once and then copied into each record.

import { limits } from '../../../core/foundation/base/index.ts'
import {
  RecordAttribute,
  RecordFieldSpans,
  validateRecordTag,
  validateRecordTimestamp,
} from '../../../core/storage/record/index.ts'
import { ByteWriter } from '../json/byte-writer.ts'
import { createBodyError, type BodyValidationError } from '../problems/body-error.ts'
import { encodeHeader, encodeHeaders } from './record-headers.ts'

export interface UnvalidatedProduceRecordParams {
  readonly key?: string | undefined
  readonly tags?: readonly string[] | undefined
  readonly timestamp?: number | undefined
  readonly headers?: Iterable<readonly [string, string]> | undefined
  readonly isTombstone?: boolean | undefined
}

const encoder = new TextEncoder()

/** The encoded key and headers of a request whose records each add their own fields to them. */
export class SharedRecordFields {
  readonly key: Uint8Array | undefined
  /** Omits invalid headers, so that each template reports them. */
  readonly headers = new Map<string, Uint8Array>()
  /** Holds the headers of the latest template. */
  readonly writer = new ByteWriter()

  constructor({ key, headers }: UnvalidatedProduceRecordParams) {
    this.key = key === undefined ? undefined : encoder.encode(key)
    for (const [name, value] of new Map(headers)) {
      this.writer.clear()
      if (encodeHeader(name, value, this.writer) === null) this.headers.set(name, this.writer.view().slice())
    }
  }
}

/** Validated request parameters, stored as a template record without a value. */
export class ProduceRecordTemplate {
  readonly #template: RecordFieldSpans

  private constructor(template: RecordFieldSpans) {
    this.#template = template
  }

  /** `given` must include the fields of `shared`. The template is valid until the next call with the same `shared`. */
  static of(
    given: UnvalidatedProduceRecordParams,
    shared?: SharedRecordFields,
  ): ProduceRecordTemplate | BodyValidationError {
    const template = new RecordFieldSpans()
    if (given.key !== undefined) {
      template.key = shared?.key ?? encoder.encode(given.key)
      template.keyStart = 0
      template.keyEnd = template.key.length
      if (template.keyEnd > limits.KEY_BYTES_MAX) {
        return createBodyError('too-large', '/key', `the key exceeds the limit of ${limits.KEY_BYTES_MAX} bytes`)
      }
    }
    if (given.tags !== undefined) {
      if (given.tags.length > limits.BATCH_TAGS_MAX) {
        return createBodyError('too-large', '/tags', `a record can have at most ${limits.BATCH_TAGS_MAX} tags`)
      }
      for (const [i, tag] of given.tags.entries()) {
        const error = validateRecordTag(tag)
        if (error !== null) return createBodyError('invalid', `/tags/${i}`, error)
      }
      template.tags = given.tags
    }
    if (given.timestamp !== undefined) {
      const error = validateRecordTimestamp(given.timestamp)
      if (error !== null) return createBodyError('invalid', '/timestamp', error)
      template.timestamp = given.timestamp
    }
    if (given.headers !== undefined) {
      shared?.writer.clear()
      const error = encodeHeaders(given.headers, template, shared?.writer ?? new ByteWriter(), shared?.headers)
      if (error !== null) return error
    }
    if (given.isTombstone === true) {
      if (given.key === undefined) return createBodyError('invalid', '/tombstone', 'a tombstone requires a key')
      template.attributes = RecordAttribute.tombstone
    }
    return new ProduceRecordTemplate(template)
  }

  get isTombstone(): boolean {
    return this.#template.attributes === RecordAttribute.tombstone
  }

  /** Initializes `record` from the template. The caller must then set its value. */
  fill(record: RecordFieldSpans): void {
    const template = this.#template
    record.attributes = template.attributes
    record.timestamp = template.timestamp
    record.key = template.key
    record.keyStart = template.keyStart
    record.keyEnd = template.keyEnd
    record.valueStart = 0
    record.valueEnd = 0
    record.headers = template.headers
    record.headersStart = template.headersStart
    record.headersEnd = template.headersEnd
    record.headerCount = template.headerCount
    record.tags = template.tags
  }
}
