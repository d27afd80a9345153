// The fields that a produced record may have, and the errors for unknown fields.

import { bodyFault, type BodyFault, pointerStep } from '../problems/body-fault.ts'
import { nearestName } from '../problems/nearest-name.ts'

/** Field numbers, which are also the bit positions in a parser's mask of seen fields. */
export const Field = {
  key: 0,
  keyBase64: 1,
  value: 2,
  valueBase64: 3,
  tombstone: 4,
  headers: 5,
  tags: 6,
  timestamp: 7,
  ttlMs: 8,
  /** Fields of delayed records. */
  delayMs: 9,
  deliverAt: 10,
  scheduleId: 11,
  /** Fields that are allowed only in multi-topic bodies. */
  topic: 12,
  partition: 13,
} as const

export type FieldNumber = (typeof Field)[keyof typeof Field]

export const FIELD_NAMES = Object.keys(Field) as readonly (keyof typeof Field)[]

/**
 * Fields that only fetched records have. Users often resend a fetched record unchanged, so these get a specific error
 * message.
 */
const SET_BY_BROKER = new Set(['topic', 'partition', 'offset', 'appendedAt'])

const OF_ANY_BODY = FIELD_NAMES.slice(0, Field.topic)

/**
 * Returns the number of a field, or -1 if it is unknown. `topic` and `partition` are accepted only if `namesTopic` is
 * set.
 */
export function fieldNamed(name: string, namesTopic: boolean): number {
  return (namesTopic ? FIELD_NAMES : OF_ANY_BODY).indexOf(name as keyof typeof Field)
}

/** Returns the error for an unknown field, with the closest known name as a suggestion. */
export function unknownFieldFault(name: string): BodyFault {
  const pointer = pointerStep(name)
  if (SET_BY_BROKER.has(name)) {
    return bodyFault('invalid', pointer, `${name} is set by the broker and must be omitted`)
  }
  const near = nearestName(name, OF_ANY_BODY)
  const hint = near === null ? `the fields of a record are ${OF_ANY_BODY.join(', ')}` : `did you mean ${near}?`
  return bodyFault('invalid', pointer, `unknown field: ${hint}`)
}
