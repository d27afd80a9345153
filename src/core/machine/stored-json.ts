// Values that machines store as JSON: which members a record has, checked strictly. What a newer version wrote is refused, because going on
// without a member that is not known here would be guessing.

import { UnreadableRecord } from './machine.ts'

/** Whether a member of a stored record is as this version writes it. */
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
/** A member that need not be there. */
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

/** What the members of a stored value may be. */
export const storedChecks = { isWhole, isFlag, isText, orNull, optional, oneOf, listOf, objectOf }

/** By member. */
export type Checks = Readonly<Record<string, Check>>

const decoder = new TextDecoder('utf-8', { fatal: true })

/** The value with these members and no other. Throws `UnreadableRecord`; `kind` says of what. */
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

/** What is wrong with a stored value; null: its members are those that are known, each as it should be. */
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
