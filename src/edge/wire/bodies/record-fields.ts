// The members that a record may have when it is produced, and what to say about any other.

import { bodyFault, type BodyFault, pointerStep } from '../problems/body-fault.ts'
import { nearestName } from '../problems/nearest-name.ts'

/** Numbers of the fields: as bits they say which of them a reader has seen. */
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
  /** Of records that are delivered later. */
  delayMs: 9,
  deliverAt: 10,
  scheduleId: 11,
  /** Only in bodies for several topics. */
  topic: 12,
  partition: 13,
} as const

export type FieldNumber = (typeof Field)[keyof typeof Field]

export const FIELD_NAMES = Object.keys(Field) as readonly (keyof typeof Field)[]

/** Fields of a fetched record. People send such a record back as it came, so they are told what to leave out. */
const SET_BY_BROKER = new Set(['topic', 'partition', 'offset', 'appendedAt'])

const OF_ANY_BODY = FIELD_NAMES.slice(0, Field.topic)

/** -1: not a field. `namesTopic`: each record says its topic, since the address does not. */
export function fieldNamed(name: string, namesTopic: boolean): number {
  return (namesTopic ? FIELD_NAMES : OF_ANY_BODY).indexOf(name as keyof typeof Field)
}

/** Refuses a field that is none, with the nearest known name. */
export function unknownFieldFault(name: string): BodyFault {
  const pointer = pointerStep(name)
  if (SET_BY_BROKER.has(name)) {
    return bodyFault('invalid', pointer, `${name} is set by the broker and must be omitted`)
  }
  const near = nearestName(name, OF_ANY_BODY)
  const hint = near === null ? `the fields of a record are ${OF_ANY_BODY.join(', ')}` : `did you mean ${near}?`
  return bodyFault('invalid', pointer, `unknown field: ${hint}`)
}
