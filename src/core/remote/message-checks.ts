// Validators for the items of a peer message. `message-codec.ts` builds the item checks from them, and each feature
// builds its reply checks. Unknown fields are ignored, so that a newer broker can add one.

import { isTopicId, limits } from '../base/index.ts'

export type FieldValidator = (value: unknown) => boolean
/** One check for each field of an object. */
export type MessageSchema = Readonly<Record<string, FieldValidator>>
/** One schema for each value of the `kind` field. */
export type SchemasByKind = Readonly<Record<string, MessageSchema>>

const TEXT_CHARS_MAX = 1_024
export const PARTITION_MAX = 65_535

export const integerInRange =
  (min: number, max: number): FieldValidator =>
  (value) =>
    Number.isSafeInteger(value) && Number(value) >= min && Number(value) <= max
/** Accepts a missing field, which brokers of an earlier version omit. */
export const optional =
  (check: FieldValidator): FieldValidator =>
  (value) =>
    value === undefined || check(value)
export const nullable =
  (check: FieldValidator): FieldValidator =>
  (value) =>
    value === null || check(value)
export const listOf =
  (check: FieldValidator, max: number): FieldValidator =>
  (value) =>
    Array.isArray(value) && value.length <= max && value.every(check)
export const oneOf =
  (...values: readonly unknown[]): FieldValidator =>
  (value) =>
    values.includes(value)
export const objectMatchingSchema =
  (shape: MessageSchema): FieldValidator =>
  (value) =>
    isObject(value) && matchesSchema(value, shape)
export const objectMatchingKindSchema =
  (kinds: SchemasByKind): FieldValidator =>
  (value) =>
    isObject(value) && matchingSchema(value, kinds) !== null

export const isNonNegativeSafeInteger = integerInRange(0, Number.MAX_SAFE_INTEGER)
export const isTimestampMs = integerInRange(limits.TIMESTAMP_MS_MIN, limits.TIMESTAMP_MS_MAX)
export const isPartitionNumber = integerInRange(0, PARTITION_MAX)
export const isBoolean: FieldValidator = (value) => typeof value === 'boolean'
export const isText: FieldValidator = (value) => typeof value === 'string' && value.length <= TEXT_CHARS_MAX
export const isValidTopicIdField: FieldValidator = (value) => typeof value === 'string' && isTopicId(value)
export const isNumber: FieldValidator = (value) => typeof value === 'number'

function matchingSchema(value: Record<string, unknown>, kinds: SchemasByKind): MessageSchema | null {
  return findInvalidField(value, kinds) === null ? kinds[String(value['kind'])] : null
}

/** Returns a description of the first invalid field, or null if all fields are valid. */
export function findInvalidField(value: Record<string, unknown>, kinds: SchemasByKind): string | null {
  const { kind } = value
  if (typeof kind !== 'string' || !Object.hasOwn(kinds, kind)) return 'kind'
  const shape = kinds[kind]
  for (const member in shape) {
    if (!shape[member](value[member])) return `${member} of ${kind}`
  }
  return null
}

function matchesSchema(value: Record<string, unknown>, shape: MessageSchema): boolean {
  for (const member in shape) if (!shape[member](value[member])) return false
  return true
}

export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}
