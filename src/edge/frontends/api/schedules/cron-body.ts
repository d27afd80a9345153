// Parses the body of PUT /v1/schedules/{name}. The `record` field is parsed from the original bytes, in the same way as
// the records of a produce request.

import { limits } from '../../../../core/foundation/base/index.ts'
import type { Codec } from '../../../../core/foundation/ports/index.ts'
import {
  createInt32ViewForJsonScan,
  skipJsonSpace,
  skipJsonString,
  skipJsonValue,
  validateRecordTimestamp,
} from '../../../../core/storage/record/index.ts'
import type { CronRule, MissedOccurrencePolicy } from '../../../../core/services/schedules/index.ts'
import {
  type RecordSink,
  readJsonBody,
  parseDurationMs,
  parseJsonStringSpan,
  Problem,
  bodyErrorToProblem,
  parseJsonWithSchema,
} from '../../../wire/index.ts'
import { CronPutRequestSchema } from './cron-schemas.ts'

export interface ParsedCronSchedule {
  readonly topic: string
  readonly rule: CronRule
  readonly missed: MissedOccurrencePolicy
  readonly skipsIfWaiting: boolean
  /** Parses the schedule's record and adds it to `sink`. Returns an error if the record is invalid. */
  readRecord(sink: RecordSink): Problem | null
}

export function parseCronBody(body: Uint8Array, codec: Codec): ParsedCronSchedule | Problem {
  const given = parseJsonWithSchema(CronPutRequestSchema, body)
  if (given instanceof Problem) return given
  const { cron = null, every, timeZone = 'UTC', topic, from = null, until = null, missed = 'once' } = given
  if ((cron === null) === (every === undefined))
    return Problem.at('/cron', 'exactly one of the fields "cron" and "every" is required')
  const everyMs = every === undefined ? null : parseDurationMs(every)
  if (every !== undefined && (everyMs === null || everyMs < limits.CRON_EVERY_MS_MIN)) {
    return Problem.at('/every', 'must be a duration of at least 1s, such as 15m')
  }
  for (const [name, ms] of Object.entries({ from, until })) {
    const error = ms === null ? null : validateRecordTimestamp(ms)
    if (error !== null) return Problem.at(`/${name}`, error)
  }
  if (from !== null && until !== null && until <= from)
    return Problem.at('/until', 'must be later than the time in "from"')
  const at = findRecordField(body)
  if (at === null || body[at.start] !== OPEN_OBJECT)
    return Problem.at('/record', 'must be a record object, such as {"value": 1}')
  return {
    topic,
    missed,
    skipsIfWaiting: given.ifWaiting === 'skip',
    rule: { cron, everyMs, timeZone, from, until },
    readRecord(sink) {
      let hasKey = false
      const add: RecordSink['add'] = (record, ...source) => {
        hasKey ||= record.idempotencyKey !== null
        sink.add(record, ...source)
      }
      const error = readJsonBody(body.slice(at.start, at.end), { add }, codec)
      if (hasKey) return Problem.at('/record/idempotencyKey', 'cannot be used in a recurring schedule')
      return error === null ? null : bodyErrorToProblem({ ...error, pointer: `/record${error.pointer}` })
    },
  }
}

const COMMA = 0x2c
const OPEN_OBJECT = 0x7b

/**
 * Returns the byte range of the value of the last `record` field, or null if there is none. `bytes` must be a valid
 * JSON object.
 */
function findRecordField(bytes: Uint8Array): { readonly start: number; readonly end: number } | null {
  const words = createInt32ViewForJsonScan(bytes)
  const { length } = bytes
  let found: { start: number; end: number } | null = null
  let at = skipJsonSpace(bytes, 0, length)
  do {
    const name = skipJsonSpace(bytes, at + 1, length)
    const nameEnd = skipJsonString(bytes, name, length, words)
    if (nameEnd < 0) return null
    // Skip the colon after the field name.
    const start = skipJsonSpace(bytes, skipJsonSpace(bytes, nameEnd, length) + 1, length)
    const end = skipJsonValue(bytes, start, length, words)
    if (parseJsonStringSpan(bytes, name, nameEnd) === 'record') found = { start, end }
    at = skipJsonSpace(bytes, end, length)
  } while (bytes[at] === COMMA)
  return found
}
