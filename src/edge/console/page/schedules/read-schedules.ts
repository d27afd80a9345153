// Parses the schedule list response, preserving the raw JSON value of each schedule's record.

import type { Schedule } from '../../../../../openapi/client/types.gen.ts'
import { elementsOf, membersOf } from '../api/json-source.ts'
import { readRecord, type ShownRecord } from '../api/record.ts'

export interface ShownSchedule extends Omit<Schedule, 'record'> {
  readonly record: ShownRecord
}

export function readSchedules(text: string): readonly ShownSchedule[] {
  const list = [...membersOf(text)].find(({ name }) => name === 'schedules')!
  return Array.from(elementsOf(text, list.from), ({ from }) => {
    const members = Array.from(membersOf(text, from), (member) => [
      member.name,
      member.name === 'record'
        ? readRecord(text, member.from, member.to)
        : JSON.parse(text.slice(member.from, member.to)),
    ])
    return Object.fromEntries(members) as ShownSchedule
  })
}
