// Encodes a Kafka message by interpreting its field table. The result is a list of chunks, so that records are not copied.

import { Buffer } from 'node:buffer'
import { varintBytes, writeVarint } from '../../../../core/foundation/base/index.ts'
import {
  defaultValueOf,
  type Field,
  isInVersion,
  isNullable,
  isOptionalStruct,
  zeroValueOf,
  STEP_ELEMENTS,
} from './field.ts'

const INLINE_STRUCTS_MAX = 32
const CHUNK_BYTES_MIN = 256
const CHUNK_BYTES_MAX = 64 * 1024
/** Bytes up to this size are copied, because a chunk of their own would cost a system call. */
const COPIED_BYTES_MAX = 16 * 1024

export class MessageWriter {
  version = 0
  isFlexible = false
  readonly #chunks: Uint8Array[] = []
  #chunk: Buffer = Buffer.allocUnsafe(CHUNK_BYTES_MIN)
  #at = 0

  int16(value: number): void {
    this.#at = this.#reserve(2).writeInt16BE(value, this.#at)
  }

  int32(value: number): void {
    this.#at = this.#reserve(4).writeInt32BE(value, this.#at)
  }

  string(text: string | null): void {
    const length = text === null ? -1 : Buffer.byteLength(text)
    if (this.isFlexible) this.#length(length)
    else this.int16(length)
    if (text === null) return
    this.#reserve(length).write(text, this.#at)
    this.#at += length
  }

  emptyTaggedFields(): void {
    if (this.isFlexible) this.#value('int8', 0)
  }

  struct(fields: readonly Field[], struct: object): void {
    for (const field of fields) if (isInVersion(field, this.version)) this.#field(field, this.#valueOf(field, struct))
    this.emptyTaggedFields()
  }

  /** Like `struct`, but yields within arrays, so that the caller can pause. */
  *structInSteps(fields: readonly Field[], struct: object, tagged: readonly Field[] = []): Generator<void> {
    for (const field of fields) {
      if (!isInVersion(field, this.version)) continue
      const value = this.#valueOf(field, struct)
      if (field.isArray && Array.isArray(value)) {
        this.#length(value.length)
        const { type } = field
        for (let i = 0; i < value.length; i++) {
          if (typeof type !== 'string' && hasNestedStructs(type, value[i])) yield* this.structInSteps(type, value[i])
          else this.#value(type, value[i])
          // An element can contain several kilobytes of records.
          if (typeof type !== 'string' || i % STEP_ELEMENTS === 0) yield
        }
      } else {
        this.#field(field, value)
      }
    }
    if (this.isFlexible) this.#taggedFields(tagged, struct)
  }

  #taggedFields(fields: readonly Field[], struct: object): void {
    const given = fields.filter(({ name }) => name in struct)
    this.#varint(given.length)
    for (const field of given) {
      const inner = new MessageWriter()
      inner.version = this.version
      inner.isFlexible = true
      inner.#field(field, this.#valueOf(field, struct))
      const bytes = Buffer.concat(inner.finish())
      this.#varint(fields.indexOf(field))
      this.#varint(bytes.length)
      this.#append(bytes)
    }
  }

  finish(): Uint8Array[] {
    this.#endChunk()
    return this.#chunks
  }

  #valueOf(field: Field, struct: object): unknown {
    const given = (struct as Record<string, unknown>)[field.name]
    const value = given === undefined ? defaultValueOf(field) : given
    return value === null && !isNullable(field, this.version) ? zeroValueOf(field) : value
  }

  #field(field: Field, value: unknown): void {
    const { type, isArray } = field
    if (isOptionalStruct(field, this.version)) {
      this.#value('int8', value === null ? -1 : 1)
      if (value === null) return
    }
    if (value === null && (isArray || type === 'bytes')) return this.#length(-1)
    if (!isArray) return this.#value(type, value)
    this.#length((value as unknown[]).length)
    for (const element of value as unknown[]) this.#value(type, element)
  }

  #value(type: Field['type'], value: unknown): void {
    switch (type) {
      case 'bool':
      case 'int8':
        this.#at = this.#reserve(1).writeInt8(Number(value), this.#at)
        return
      case 'int16':
        return this.int16(value as number)
      case 'int32':
        return this.int32(value as number)
      case 'int64':
        this.int32(Math.floor((value as number) / 2 ** 32))
        return this.int32((value as number) | 0)
      case 'string':
        return this.string(value as string | null)
      case 'uuid':
        return this.#append(Buffer.from(value as string, 'hex'))
      case 'bytes': {
        const pieces = value instanceof Uint8Array ? [value] : (value as Uint8Array[])
        this.#length(totalBytes(pieces))
        for (const piece of pieces) this.#append(piece)
        return
      }
      default:
        return this.struct(type, value as object)
    }
  }

  #length(length: number): void {
    if (!this.isFlexible) return this.int32(length)
    this.#varint(length + 1)
  }

  #varint(value: number): void {
    this.#at = writeVarint(this.#reserve(varintBytes(value)), this.#at, value)
  }

  #append(bytes: Uint8Array): void {
    if (bytes.length > COPIED_BYTES_MAX) {
      this.#endChunk()
      this.#chunks.push(bytes)
    } else {
      this.#reserve(bytes.length).set(bytes, this.#at)
      this.#at += bytes.length
    }
  }

  /** Returns a chunk with room for `bytes` at `#at`, which this method may change. */
  #reserve(bytes: number): Buffer {
    if (this.#at + bytes <= this.#chunk.length) return this.#chunk
    if (this.#at >= CHUNK_BYTES_MAX) this.#endChunk()
    const wider = Buffer.allocUnsafe(2 * this.#at + bytes + CHUNK_BYTES_MIN)
    this.#chunk.copy(wider, 0, 0, this.#at)
    this.#chunk = wider
    return wider
  }

  #endChunk(): void {
    if (this.#at === 0) return
    this.#chunks.push(this.#chunk.subarray(0, this.#at))
    this.#chunk = this.#chunk.subarray(this.#at)
    this.#at = 0
  }
}

/** Whether a struct has enough structs in it to need steps of its own. */
function hasNestedStructs(fields: readonly Field[], struct: Record<string, unknown[] | undefined>): boolean {
  return fields.some(({ name, type, isArray }) => {
    const elements = isArray ? struct[name] : undefined
    if (!elements || typeof type === 'string') return false
    return (
      elements.length > INLINE_STRUCTS_MAX ||
      elements.some((element) => hasNestedStructs(type, element as typeof struct))
    )
  })
}

export function totalBytes(chunks: readonly Uint8Array[]): number {
  return chunks.reduce((sum, { length }) => sum + length, 0)
}
