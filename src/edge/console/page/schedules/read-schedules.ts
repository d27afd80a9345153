// Parses the schedule list response, preserving the raw JSON value of each schedule's record.

import type { Schedule } from '../../../../../openapi/client/types.gen.ts'
import { scanArrayElements, scanObjectFields } from '../api/json-source.ts'
import { parseConsoleRecord, type ConsoleRecord } from '../api/record.ts'

export interface ConsoleSchedule extends Omit<Schedule, 'record'> {
  readonly record: ConsoleRecord
}

export function parseSchedulesResponse(text: string): readonly ConsoleSchedule[] {
  const list = [...scanObjectFields(text)].find(({ name }) => name === 'schedules')!
  return Array.from(scanArrayElements(text, list.from), ({ from }) => {
    const members = Array.from(scanObjectFields(text, from), (member) => [
      member.name,
      member.name === 'record'
        ? parseConsoleRecord(text, member.from, member.to)
        : JSON.parse(text.slice(member.from, member.to)),
    ])
    return Object.fromEntries(members) as ConsoleSchedule
  })
}
