// Validators for the items of a peer message. `message-codec.ts` builds the item checks from them, and each feature
// builds its reply checks. Unknown fields are ignored, so that a newer broker can add one.

import { isTopicId, limits } from '../base/index.ts'

export type Check = (value: unknown) => boolean
/** One check for each field of an object. */
export type Shape = Readonly<Record<string, Check>>
/** One schema for each value of the `kind` field. */
export type Kinds = Readonly<Record<string, Shape>>

const TEXT_CHARS_MAX = 1_024
export const PARTITION_MAX = 65_535

export const whole =
  (min: number, max: number): Check =>
  (value) =>
    Number.isSafeInteger(value) && Number(value) >= min && Number(value) <= max
/** Accepts a missing field, which brokers of an earlier version omit. */
export const optional =
  (check: Check): Check =>
  (value) =>
    value === undefined || check(value)
export const nullable =
  (check: Check): Check =>
  (value) =>
    value === null || check(value)
export const listOf =
  (check: Check, max: number): Check =>
  (value) =>
    Array.isArray(value) && value.length <= max && value.every(check)
export const oneOf =
  (...values: readonly unknown[]): Check =>
  (value) =>
    values.includes(value)
export const shaped =
  (shape: Shape): Check =>
  (value) =>
    isObject(value) && fits(value, shape)
export const kindOf =
  (kinds: Kinds): Check =>
  (value) =>
    isObject(value) && shapeOf(value, kinds) !== null

export const isCount = whole(0, Number.MAX_SAFE_INTEGER)
export const isTime = whole(limits.TIMESTAMP_MS_MIN, limits.TIMESTAMP_MS_MAX)
export const isPartition = whole(0, PARTITION_MAX)
export const isBoolean: Check = (value) => typeof value === 'boolean'
export const isText: Check = (value) => typeof value === 'string' && value.length <= TEXT_CHARS_MAX
export const isId: Check = (value) => typeof value === 'string' && isTopicId(value)
export const isNumber: Check = (value) => typeof value === 'number'

function shapeOf(value: Record<string, unknown>, kinds: Kinds): Shape | null {
  return faultOf(value, kinds) === null ? kinds[String(value['kind'])] : null
}

/** Returns a description of the first invalid field, or null if all fields are valid. */
export function faultOf(value: Record<string, unknown>, kinds: Kinds): string | null {
  const { kind } = value
  if (typeof kind !== 'string' || !Object.hasOwn(kinds, kind)) return 'kind'
  const shape = kinds[kind]
  for (const member in shape) {
    if (!shape[member](value[member])) return `${member} of ${kind}`
  }
  return null
}

function fits(value: Record<string, unknown>, shape: Shape): boolean {
  for (const member in shape) if (!shape[member](value[member])) return false
  return true
}

export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}
