// Strict validation of the JSON values that state machines store. A record with unknown fields is rejected, because a
// newer version wrote it and ignoring the fields could produce wrong state.

import { UnreadableRecordError } from './machine.ts'

/** Returns true if a field of a stored record has a value that this version supports. */
type FieldValidator = (value: unknown) => boolean

const isWhole: FieldValidator = (value) => Number.isSafeInteger(value) && Number(value) >= 0
const isFlag: FieldValidator = (value) => typeof value === 'boolean'
const isText: FieldValidator = (value) => typeof value === 'string'
const orNull =
  (check: FieldValidator): FieldValidator =>
  (value) =>
    value === null || check(value)
const oneOf =
  (...words: readonly string[]): FieldValidator =>
  (value) =>
    typeof value === 'string' && words.includes(value)
/** Allows a field to be absent. */
const optional =
  (check: FieldValidator): FieldValidator =>
  (value) =>
    value === undefined || check(value)
const listOf =
  (check: FieldValidator): FieldValidator =>
  (value) =>
    Array.isArray(value) && value.every(check)
const objectOf =
  (members: StoredFieldValidators): FieldValidator =>
  (value) =>
    validateFields(value, members) === null

/** Validators for the fields of stored JSON values. */
export const storedFieldValidators = { isWhole, isFlag, isText, orNull, optional, oneOf, listOf, objectOf }

/** Maps each field name to its validator. */
export type StoredFieldValidators = Readonly<Record<string, FieldValidator>>

const decoder = new TextDecoder('utf-8', { fatal: true })

/**
 * Parses a stored JSON object that must have exactly the given fields. Throws `UnreadableRecordError` otherwise, naming
 * the record's `kind`.
 */
export function parseStoredJson(kind: string, bytes: Uint8Array, members: StoredFieldValidators): object {
  let value: unknown
  try {
    value = JSON.parse(decoder.decode(bytes))
  } catch {
    throw new UnreadableRecordError('invalid JSON')
  }
  const fault = validateFields(value, members)
  if (fault !== null) throw new UnreadableRecordError(`${kind}: ${fault}`)
  return value as object
}

/** Returns an error message if `value` has an invalid or unknown field, and null otherwise. */
function validateFields(value: unknown, members: StoredFieldValidators): string | null {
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
