// Validators for parsed JSON: stored records and messages between brokers. A schema is a plain object with one
// validator for each field, and `Infer` derives its TypeScript type.
//
// Validators check a value in place and never copy it, so unknown fields and the field order are preserved. Each format
// chooses between `objectWith`, which ignores unknown fields, and `strictObject`, which rejects them.

import { isTopicId, isValidGroupName, isValidResourceName, type TopicId } from './ids.ts'
import { TIMESTAMP_MS_MAX, TIMESTAMP_MS_MIN } from './limits.ts'

/** Returns true if a parsed JSON value is a valid `T`. An absent field is passed as undefined. */
export type Validator<T = unknown> = (value: unknown) => value is T

/** Maps each field of an object to its validator. */
export type Schema = Readonly<Record<string, Validator>>

/** Maps each value of the `kind` field to the schema of the other fields. */
export type SchemasByKind = Readonly<Record<string, Schema>>

type Validated<V> = V extends Validator<infer T> ? T : never
type Flatten<T> = { [Field in keyof T]: T[Field] }

/** The type of the objects that match schema `S`. A field is optional if its validator accepts undefined. */
export type Infer<S> = Flatten<
  { readonly [F in keyof S as undefined extends Validated<S[F]> ? never : F]: Validated<S[F]> } & {
    readonly [F in keyof S as undefined extends Validated<S[F]> ? F : never]?: Validated<S[F]>
  }
>

/** The union of the objects that `Schemas` describes, each with its `kind` field. `Kind` selects some of them. */
export type InferByKind<Schemas, Kind extends keyof Schemas = keyof Schemas> = Kind extends unknown
  ? Flatten<{ readonly kind: Kind } & Infer<Schemas[Kind]>>
  : never

/** Highest partition number that a message may contain. Partition numbers have 16 bits. */
export const PARTITION_NUMBER_MAX = 65_535

/** Accepts a safe integer from `min` to `max`, inclusive. */
export function integerBetween(min: number, max: number): Validator<number> {
  return (value): value is number => Number.isSafeInteger(value) && Number(value) >= min && Number(value) <= max
}

/** Accepts a string for which `isValid` returns true. */
export function stringWhere(isValid: (text: string) => boolean): Validator<string> {
  return (value): value is string => typeof value === 'string' && isValid(value)
}

/** Accepts a string of at most `lengthMax` characters. It counts code points, as the schemas of requests do. */
export function stringUpTo(lengthMax: number): Validator<string> {
  return stringWhere(
    (text) => text.length <= lengthMax || (text.length <= 2 * lengthMax && Array.from(text).length <= lengthMax),
  )
}

/** Accepts a string that matches `pattern`. */
export function stringMatching(pattern: RegExp): Validator<string> {
  return stringWhere((text) => pattern.test(text))
}

/** Accepts any of the given constants. */
export function oneOf<const Values extends readonly unknown[]>(...values: Values): Validator<Values[number]> {
  return (value): value is Values[number] => values.includes(value)
}

/** Also accepts an absent field, such as one that an earlier version does not write. */
export function optional<T>(isValid: Validator<T>): Validator<T | undefined> {
  return (value): value is T | undefined => value === undefined || isValid(value)
}

/** Also accepts null. */
export function nullable<T>(isValid: Validator<T>): Validator<T | null> {
  return (value): value is T | null => value === null || isValid(value)
}

/** Accepts an array of at most `lengthMax` valid elements. */
export function listOf<T>(isValid: Validator<T>, lengthMax = Infinity): Validator<readonly T[]> {
  return (value): value is readonly T[] => Array.isArray(value) && value.length <= lengthMax && value.every(isValid)
}

/** Accepts an array of one to `lengthMax` valid elements. */
export function nonEmptyListOf<T>(isValid: Validator<T>, lengthMax = Infinity): Validator<readonly T[]> {
  const isList = listOf(isValid, lengthMax)
  return (value): value is readonly T[] => isList(value) && value.length > 0
}

/** Accepts an object that matches `schema`. Unknown fields are ignored, so that a newer version can add one. */
export function objectWith<S extends Schema>(schema: S): Validator<Infer<S>> {
  return (value): value is Infer<S> => isObject(value) && findInvalidField(value, schema) === null
}

/** Accepts an object that matches `schema` and has no other fields. */
export function strictObject<S extends Schema>(schema: S): Validator<Infer<S>> {
  return (value): value is Infer<S> =>
    isObject(value) && findInvalidField(value, schema) === null && findUnknownField(value, schema) === null
}

/** Accepts an object that matches the schema selected by its `kind` field. Unknown fields are ignored. */
export function unionByKind<Schemas extends SchemasByKind>(schemas: Schemas): Validator<InferByKind<Schemas>> {
  return (value): value is InferByKind<Schemas> => isObject(value) && findInvalidFieldByKind(value, schemas) === null
}

/** Accepts a non-negative safe integer. */
export const isCount = integerBetween(0, Number.MAX_SAFE_INTEGER)
export const isPositiveInteger = integerBetween(1, Number.MAX_SAFE_INTEGER)
/** Accepts a leader epoch, or -1 for no epoch. */
export const isEpochOrNone = integerBetween(-1, Number.MAX_SAFE_INTEGER)
export const isPartitionNumber = integerBetween(0, PARTITION_NUMBER_MAX)
export const isTimestampMs = integerBetween(TIMESTAMP_MS_MIN, TIMESTAMP_MS_MAX)
export const isResourceName = stringWhere(isValidResourceName)
export const isGroupName = stringWhere(isValidGroupName)
export const isBoolean = (value: unknown): value is boolean => typeof value === 'boolean'
export const isNumber = (value: unknown): value is number => typeof value === 'number'
export const isString = (value: unknown): value is string => typeof value === 'string'
export const isTopicIdField = (value: unknown): value is TopicId => typeof value === 'string' && isTopicId(value)

/** Returns true for a JSON object, and false for null, arrays and primitives. */
export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

/** Returns the name of the first field that fails its validator, or null if all are valid. */
export function findInvalidField(value: Readonly<Record<string, unknown>>, schema: Schema): string | null {
  for (const field in schema) if (!schema[field](value[field])) return field
  return null
}

/** Returns the name of the first field that `schema` does not list, or null if there is none. */
export function findUnknownField(value: Readonly<Record<string, unknown>>, schema: Schema): string | null {
  for (const field in value) if (!Object.hasOwn(schema, field)) return field
  return null
}

/**
 * Validates `value` against the schema selected by its `kind` field. Returns `kind` if that field is missing or
 * unknown, `<field> of <kind>` if another field is invalid, and null if the value is valid.
 */
export function findInvalidFieldByKind(
  value: Readonly<Record<string, unknown>>,
  schemas: SchemasByKind,
): string | null {
  const { kind } = value
  if (typeof kind !== 'string' || !Object.hasOwn(schemas, kind)) return 'kind'
  const field = findInvalidField(value, schemas[kind])
  return field === null ? null : `${field} of ${kind}`
}

const decoder = new TextDecoder('utf-8', { fatal: true })

/** Parses UTF-8 bytes as JSON. Returns undefined if they are not valid UTF-8 or not valid JSON. */
export function parseJson(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(decoder.decode(bytes))
  } catch {
    return undefined
  }
}
