// Strict validation of the JSON values that state machines store. A record with unknown fields is rejected, because a
// newer version wrote it and ignoring the fields could produce wrong state.

import { type Infer, type Schema, schema } from '../base/index.ts'
import { UnreadableRecordError } from './machine.ts'

/**
 * Parses a stored JSON object that must have exactly the given fields. Throws `UnreadableRecordError` otherwise, naming
 * the record's `kind`.
 */
export function parseStoredJson<S extends Schema>(kind: string, bytes: Uint8Array, fields: S): Infer<S> {
  const value = schema.parseJson(bytes)
  if (value === undefined) throw new UnreadableRecordError('invalid JSON')
  if (!schema.isObject(value)) throw new UnreadableRecordError(`${kind}: the value is not an object`)
  const invalid = schema.findInvalidField(value, fields)
  if (invalid !== null) {
    throw new UnreadableRecordError(`${kind}: field ${invalid} is invalid or unsupported by this version`)
  }
  const unknown = schema.findUnknownField(value, fields)
  if (unknown !== null) {
    throw new UnreadableRecordError(`${kind}: field ${JSON.stringify(unknown)} is not known to this version`)
  }
  return value as Infer<S>
}
