// Decodes a Kafka message by interpreting its field table. The input is untrusted: every length is checked against the
// remaining bytes, and the number of array elements in a message is limited.

import { Buffer, isUtf8 } from 'node:buffer'
import { limits } from '../../../../core/foundation/base/index.ts'
import { defaultValueOf, type Field, isInVersion, isNullable, isOptionalStruct, STEP_ELEMENTS } from './field.ts'

const STRING_BYTES_MAX = 0x7fff

/** Thrown if a request cannot be answered within the protocol. The listener then closes the connection. */
export class ProtocolError extends Error {}

export class MessageReader {
  version = 0
  isFlexible = false
  readonly #bytes: Buffer
  #at = 0
  #itemsLeft: number

  constructor(bytes: Uint8Array, itemsMax: number = limits.KAFKA_REQUEST_ITEMS_MAX) {
    this.#bytes = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
    this.#itemsLeft = itemsMax
  }

  int16(): number {
    return this.#bytes.readInt16BE(this.#take(2))
  }

  int32(): number {
    return this.#bytes.readInt32BE(this.#take(4))
  }

  string(): string | null {
    const length = this.isFlexible ? this.#varint() - 1 : this.int16()
    if (length < 0) return null
    if (length > STRING_BYTES_MAX) throw new ProtocolError(`a string has ${length} bytes`)
    const start = this.#take(length)
    const text = this.#bytes.toString('utf8', start, this.#at)
    if (text.includes('\uFFFD') && !isUtf8(this.#bytes.subarray(start, this.#at)))
      throw new ProtocolError('a string is not valid UTF-8')
    return text
  }

  skipTaggedFields(): void {
    if (!this.isFlexible) return
    for (let left = this.#countItems(this.#varint()); left > 0; left--) {
      this.#varint()
      this.#take(this.#varint())
    }
  }

  /** Decodes a struct. A field that this version lacks gets its default. Byte fields are views of the input. */
  struct(fields: readonly Field[]): unknown {
    const struct: Record<string, unknown> = {}
    for (const field of fields)
      struct[field.name] = isInVersion(field, this.version) ? this.#field(field) : defaultValueOf(field)
    this.skipTaggedFields()
    return struct
  }

  /** Like `struct`, but yields within arrays, so that the caller can pause. */
  *structInSteps(fields: readonly Field[]): Generator<void, unknown> {
    const struct: Record<string, unknown> = {}
    for (const field of fields) {
      if (!isInVersion(field, this.version)) struct[field.name] = defaultValueOf(field)
      else
        struct[field.name] = field.isArray
          ? this.#checkNull(field, yield* this.#arrayInSteps(field))
          : this.#field(field)
    }
    this.skipTaggedFields()
    return struct
  }

  *#arrayInSteps(field: Field): Generator<void, unknown[] | null> {
    const length = this.#length()
    if (length < 0) return null
    const elements: unknown[] = []
    const { type } = field
    const hasArrays = typeof type !== 'string' && type.some(({ isArray }) => isArray)
    for (let left = this.#countItems(length); left > 0; left--) {
      elements.push(hasArrays ? yield* this.structInSteps(type) : this.#element(field))
      if (left % STEP_ELEMENTS === 1) yield
    }
    return elements
  }

  #field(field: Field): unknown {
    if (isOptionalStruct(field, this.version) && this.#value('int8') === -1) return null
    return this.#checkNull(field, field.isArray ? this.#array(field) : this.#value(field.type))
  }

  #checkNull(field: Field, value: unknown): unknown {
    if (value === null && !isNullable(field, this.version)) throw new ProtocolError(`${field.name} is null`)
    return value
  }

  #array(field: Field): unknown[] | null {
    const length = this.#length()
    if (length < 0) return null
    const elements: unknown[] = []
    for (let left = this.#countItems(length); left > 0; left--) elements.push(this.#element(field))
    return elements
  }

  #element({ name, type }: Field): unknown {
    const element = this.#value(type)
    if (element === null) throw new ProtocolError(`an element of ${name} is null`)
    return element
  }

  #value(type: Field['type']): unknown {
    const bytes = this.#bytes
    switch (type) {
      case 'bool':
        return bytes[this.#take(1)] !== 0
      case 'int8':
        return bytes.readInt8(this.#take(1))
      case 'int16':
        return this.int16()
      case 'int32':
        return this.int32()
      case 'int64':
        return this.int32() * 2 ** 32 + (this.int32() >>> 0)
      case 'string':
        return this.string()
      case 'uuid':
        return bytes.toString('hex', this.#take(16), this.#at)
      case 'bytes': {
        const length = this.#length()
        return length < 0 ? null : new Uint8Array(bytes.buffer, bytes.byteOffset + this.#take(length), length)
      }
      default:
        return this.struct(type)
    }
  }

  #length(): number {
    return this.isFlexible ? this.#varint() - 1 : this.int32()
  }

  #varint(): number {
    for (let value = 0, scale = 1; scale < 2 ** 35; scale *= 0x80) {
      const byte = this.#bytes[this.#take(1)]
      value += (byte & 0x7f) * scale
      if (byte < 0x80) return value
    }
    throw new ProtocolError('a varint has more than five bytes')
  }

  #countItems(count: number): number {
    this.#itemsLeft -= count
    if (this.#itemsLeft < 0) throw new ProtocolError('the request lists more items than kafkaRequestItemsMax allows')
    return count
  }

  /** Consumes `length` bytes, and returns the position of the first. */
  #take(length: number): number {
    const start = this.#at
    if (start + length > this.#bytes.length) throw new ProtocolError('the request is truncated')
    this.#at += length
    return start
  }
}
