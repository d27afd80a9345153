// Strict validation of the JSON values that state machines store. A record with unknown fields is rejected, because a
// newer version wrote it and ignoring the fields could produce wrong state.

import { UnreadableRecord } from './machine.ts'

/** Returns true if a field of a stored record has a value that this version supports. */
type Check = (value: unknown) => boolean

const isWhole: Check = (value) => Number.isSafeInteger(value) && Number(value) >= 0
const isFlag: Check = (value) => typeof value === 'boolean'
const isText: Check = (value) => typeof value === 'string'
const orNull =
  (check: Check): Check =>
  (value) =>
    value === null || check(value)
const oneOf =
  (...words: readonly string[]): Check =>
  (value) =>
    typeof value === 'string' && words.includes(value)
/** Allows a field to be absent. */
const optional =
  (check: Check): Check =>
  (value) =>
    value === undefined || check(value)
const listOf =
  (check: Check): Check =>
  (value) =>
    Array.isArray(value) && value.every(check)
const objectOf =
  (members: Checks): Check =>
  (value) =>
    faultIn(value, members) === null

/** Validators for the fields of stored JSON values. */
export const storedChecks = { isWhole, isFlag, isText, orNull, optional, oneOf, listOf, objectOf }

/** Maps each field name to its validator. */
export type Checks = Readonly<Record<string, Check>>

const decoder = new TextDecoder('utf-8', { fatal: true })

/**
 * Parses a stored JSON object that must have exactly the given fields. Throws `UnreadableRecordError` otherwise, naming
 * the record's `kind`.
 */
export function storedValue(kind: string, bytes: Uint8Array, members: Checks): object {
  let value: unknown
  try {
    value = JSON.parse(decoder.decode(bytes))
  } catch {
    throw new UnreadableRecord('invalid JSON')
  }
  const fault = faultIn(value, members)
  if (fault !== null) throw new UnreadableRecord(`${kind}: ${fault}`)
  return value as object
}

/** Returns an error message if `value` has an invalid or unknown field, and null otherwise. */
function faultIn(value: unknown, members: Checks): string | null {
  if (typeof value !== 'object' || value === null) return 'the value is not an object'
  const given = value as Readonly<Record<string, unknown>>
  for (const member in members) {
    if (!members[member](given[member])) return `field ${member} is invalid or unsupported by this version`
  }
  for (const member in given) {
    if (!Object.hasOwn(members, member)) return `field ${JSON.stringify(member)} is not known to this version`
  }
  return null
}
