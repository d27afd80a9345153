// Tests the due times of recurring schedules across time zones, daylight saving changes and downtime.

import { expect, test } from 'bun:test'
import { dueCronOccurrences, nextCronOccurrences } from '../../../src/core/services/schedules/cron-rules.ts'
import type { CronRule } from '../../../src/core/services/schedules/index.ts'
import { cachingCronEvaluator } from '../../../src/edge/host/index.ts'

const buildRule = (rule: Partial<CronRule>): CronRule => ({
  cron: null,
  everyMs: null,
  timeZone: 'UTC',
  from: null,
  until: null,
  ...rule,
})
const parseTime = (text: string): number => Date.parse(text)
const formatNextTimes = (rule: Partial<CronRule>, after: string, count: number): string[] =>
  nextCronOccurrences(cachingCronEvaluator, buildRule(rule), parseTime(after), count).map((ms) =>
    new Date(ms).toISOString().slice(5, 16),
  )

test('if daylight saving skips the time of a cron schedule, it fires at the clock change, and if the time occurs twice, it fires once', () => {
  const berlin = { timeZone: 'Europe/Berlin' }
  const daily = { ...berlin, cron: '30 2 * * *' }
  expect(formatNextTimes(daily, '2026-03-27T12:00:00Z', 3)).toEqual(['03-28T01:30', '03-29T01:00', '03-30T00:30'])
  expect(formatNextTimes(daily, '2026-10-23T12:00:00Z', 3)).toEqual(['10-24T00:30', '10-25T00:30', '10-26T01:30'])
  const listed = { ...berlin, cron: '0,30 2,14 * * *' }
  expect(formatNextTimes(listed, '2026-03-28T14:00:00Z', 3)).toEqual(['03-29T01:00', '03-29T12:00', '03-29T12:30'])
  expect(formatNextTimes(listed, '2026-10-24T14:00:00Z', 3)).toEqual(['10-25T00:00', '10-25T00:30', '10-25T13:00'])
  expect(formatNextTimes({ ...berlin, cron: '*/30 2 * * *' }, '2026-03-28T14:00:00Z', 1)).toEqual(['03-30T00:00'])
  const hourly = { ...berlin, cron: '0 * * * *' }
  expect(formatNextTimes(hourly, '2026-10-24T23:30:00Z', 3)).toEqual(['10-25T00:00', '10-25T01:00', '10-25T02:00'])
  expect(formatNextTimes({ cron: '0 9 * * MON-FRI', timeZone: 'Asia/Seoul' }, '2026-12-25T12:00:00Z', 1)).toEqual([
    '12-28T00:00',
  ])
  expect(formatNextTimes({ cron: '0 0 30 2 *' }, '2026-01-01T00:00:00Z', 1)).toEqual([])
})

test('interval schedules are aligned to the Unix epoch and fire only between from and until', () => {
  const rule = { everyMs: 900_000, from: parseTime('2026-05-01T10:00:00Z'), until: parseTime('2026-05-01T10:30:00Z') }
  expect(formatNextTimes(rule, '2026-05-01T08:07:00Z', 5)).toEqual(['05-01T10:00', '05-01T10:15'])
})

test('after downtime, the policy "skip" runs no missed occurrence of a schedule, "once" runs the latest and "all" runs up to 100', () => {
  const day = parseTime('2026-05-01T00:00:00Z')
  for (const rule of [buildRule({ everyMs: 60_000 }), buildRule({ cron: '* * * * *' })]) {
    const due = (missed: 'skip' | 'once' | 'all', lateMs: number): unknown => {
      const { due: times, nextAt } = dueCronOccurrences(cachingCronEvaluator, rule, missed, day, day + lateMs)
      return [times.map((ms) => (ms - day) / 60_000), (nextAt! - day) / 60_000]
    }
    for (const missed of ['skip', 'once', 'all'] as const) expect(due(missed, 5)).toEqual([[0], 1])
    expect(due('all', 180_005)).toEqual([[0, 1, 2, 3], 4])
    expect(due('once', 180_005)).toEqual([[3], 4])
    // A year of missed minutes must be handled without iterating over each one.
    expect(due('once', 525_600 * 60_000)).toEqual([[525_600], 525_601])
    expect((due('all', 525_600 * 60_000) as number[][])[0]).toHaveLength(100)
  }
  const daily = buildRule({ cron: '0 0 * * *' })
  expect(dueCronOccurrences(cachingCronEvaluator, daily, 'skip', day, day + 120_000).due).toEqual([])
  expect(dueCronOccurrences(cachingCronEvaluator, daily, 'once', day, day + 120_000).due).toEqual([day])
})

test('cron validation distinguishes an invalid expression from an unknown time zone', () => {
  expect(cachingCronEvaluator.validate('0 9 * * *', 'Europe/Berlin')).toBeNull()
  expect(cachingCronEvaluator.validate('0 25 * * *', 'UTC')).toMatchObject({ of: 'cron' })
  expect(cachingCronEvaluator.validate('0 9 * *', 'UTC')).toMatchObject({ of: 'cron' })
  expect(cachingCronEvaluator.validate('0 9 * * *', 'Mars/Base')).toMatchObject({ of: 'timeZone' })
})

test.each([
  ['0 9:30 * * *', 'cannot contain ":"'],
  ['0 12 * * ? *', 'use "0 12 * * ?"'],
  ['0 12 ? * MON *', 'use "0 12 ? * MON"'],
])('cron validation rejects %s with the reason', (expression, reason) => {
  expect(cachingCronEvaluator.validate(expression, 'UTC')?.message).toContain(reason)
})

test.each(['0 0 12 * * ?', '0 0 12 ? * MON', '0 12 * * ?', '5/15 * * * *', '@daily', '2027-01-01T09:00:00'])(
  'cron validation accepts %s',
  (expression) => expect(cachingCronEvaluator.validate(expression, 'UTC')).toBeNull(),
)

test('a stored six-field cron expression still fires at the same times, although validation now rejects that syntax', () => {
  expect(formatNextTimes({ cron: '0 12 * * ? *' }, '2026-05-01T00:00:00Z', 2)).toEqual(['05-01T00:12', '05-01T01:12'])
})
