// Parses the schedule list response, preserving the raw JSON value of each schedule's record.

import type { Schedule } from '../../../../../openapi/client/types.gen.ts'
import { scanArrayElements, scanObjectFields } from '../api/json-source.ts'
import { parseConsoleRecord, type ConsoleRecord } from '../api/record.ts'

export interface ConsoleSchedule extends Omit<Schedule, 'record'> {
  readonly record: ConsoleRecord
}

export function parseSchedulesResponse(text: string): { schedules: readonly ConsoleSchedule[]; after: string | null } {
  const fields = [...scanObjectFields(text)]
  const after = fields.find(({ name }) => name === 'after')
  const list = fields.find(({ name }) => name === 'schedules')!
  const schedules = Array.from(scanArrayElements(text, list.from), ({ from }) => {
    const members = Array.from(scanObjectFields(text, from), (member) => [
      member.name,
      member.name === 'record'
        ? parseConsoleRecord(text, member.from, member.to)
        : JSON.parse(text.slice(member.from, member.to)),
    ])
    return Object.fromEntries(members) as ConsoleSchedule
  })
  return {
    schedules,
    after: after === undefined ? null : (JSON.parse(text.slice(after.from, after.to)) as string | null),
  }
}
