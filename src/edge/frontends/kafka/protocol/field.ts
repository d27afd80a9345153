// The format of the generated table of Kafka's messages.

/** A `uuid` is represented by 32 hexadecimal digits, and an `int64` by the nearest number. */
export type PrimitiveType = 'bool' | 'int8' | 'int16' | 'int32' | 'int64' | 'string' | 'bytes' | 'uuid'

export interface Field {
  readonly name: string
  /** The type of the value, or of each element of an array. */
  readonly type: PrimitiveType | readonly Field[]
  readonly isArray?: true
  /** The first and the last version that have the field. By default, all have it. */
  readonly since?: number
  readonly until?: number
  readonly nullableSince?: number
  readonly default?: number | boolean | null
}

export interface ApiDefinition {
  readonly key: number
  readonly versionMin: number
  readonly versionMax: number
  /** The first version with varint lengths and tagged fields. */
  readonly flexibleSince: number
  readonly request: readonly Field[]
  readonly response: readonly Field[]
  /** The optional fields at the end of a flexible response, by tag. */
  readonly taggedResponse?: readonly Field[]
}

/** A message to encode. An omitted field has its default value. Bytes may be given in pieces. */
export type Draft<Message> = Message extends Uint8Array
  ? Uint8Array | readonly Uint8Array[]
  : Message extends (infer Element)[]
    ? readonly Draft<Element>[]
    : Message extends object
      ? { [Name in keyof Message]?: Draft<Message[Name]> | undefined }
      : Message

/** A long array is decoded and encoded in steps of this many elements. */
export const STEP_ELEMENTS = 256

export const NO_UUID = '0'.repeat(32)

const ZERO_VALUES: Readonly<Record<PrimitiveType, unknown>> = {
  bool: false,
  int8: 0,
  int16: 0,
  int32: 0,
  int64: 0,
  string: '',
  bytes: new Uint8Array(0),
  uuid: NO_UUID,
}

export function isInVersion({ since = 0, until = Infinity }: Field, version: number): boolean {
  return version >= since && version <= until
}

export function isNullable({ nullableSince = Infinity }: Field, version: number): boolean {
  return version >= nullableSince
}

export function defaultValueOf(field: Field): unknown {
  return field.default === undefined ? zeroValueOf(field) : field.default
}

export function zeroValueOf({ type, isArray }: Field): unknown {
  if (isArray) return []
  return typeof type === 'string' ? ZERO_VALUES[type] : {}
}

/** Whether the field is a single struct that can be null. A byte before it then says whether it is. */
export function isOptionalStruct(field: Field, version: number): boolean {
  return !field.isArray && typeof field.type !== 'string' && isNullable(field, version)
}
