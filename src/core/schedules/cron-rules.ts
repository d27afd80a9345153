// The times of a schedule that repeats, from its rule.

import { limits } from '../base/index.ts'
import type { CronTimes } from '../ports/index.ts'
import type { CronChanged, CronRule, MissedTimes } from './machine/records.ts'

/** A time that nobody has dealt with for longer has been missed. */
const LATE_MS = 60_000
/** Of the stretches in which the latest time is looked for. */
const WIDER = 8

/** The first time behind `afterMs`; null: never. */
export function nextTime(times: CronTimes, rule: CronRule, afterMs: number): number | null {
  const { cron, everyMs, timeZone, from, until } = rule
  const after = from === null ? afterMs : Math.max(afterMs, from - 1)
  const next = everyMs === null ? times.next(cron!, timeZone, after) : (Math.floor(after / everyMs) + 1) * everyMs
  return next === null || (until !== null && next >= until) ? null : next
}

export function nextTimes(times: CronTimes, rule: CronRule, afterMs: number, count: number): number[] {
  const found: number[] = []
  for (let at = nextTime(times, rule, afterMs); at !== null && found.length < count; at = nextTime(times, rule, at)) {
    found.push(at)
  }
  return found
}

/**
 * Whether the next time of a schedule was worked out by a clock that was ahead, so that it leaves out times that are still to come. Less
 * than a minute does not count: a time that has given its record would give another after each small correction of the clock.
 */
export function isBeyondNext(times: CronTimes, { rule, nextAt }: CronChanged, nowMs: number): boolean {
  const next = nextTime(times, rule, nowMs + LATE_MS)
  return next !== null && (nextAt === null || next < nextAt)
}

/**
 * Which times from `dueAt` to `nowMs` give a record, and what comes next. The latest of them does, unless it is long past and missed times
 * are skipped; those before it only where all are wanted.
 */
export function dueTimes(
  times: CronTimes,
  rule: CronRule,
  missed: MissedTimes,
  dueAt: number | null,
  nowMs: number,
): { readonly due: readonly number[]; readonly nextAt: number | null } {
  if (dueAt === null || dueAt > nowMs) return { due: [], nextAt: nextTime(times, rule, nowMs) }
  if (missed === 'all') {
    const due = [dueAt]
    let nextAt = nextTime(times, rule, dueAt)
    while (nextAt !== null && nextAt <= nowMs && due.length < limits.CRON_TIMES_MAX) {
      due.push(nextAt)
      nextAt = nextTime(times, rule, nextAt)
    }
    return { due, nextAt }
  }
  const latest = latestTime(times, rule, dueAt, nowMs)
  const isMissed = missed === 'skip' && nowMs - latest > LATE_MS
  return { due: isMissed ? [] : [latest], nextAt: nextTime(times, rule, nowMs) }
}

/** There may be millions since `dueAt`: it is looked for from the end. */
function latestTime(times: CronTimes, rule: CronRule, dueAt: number, nowMs: number): number {
  for (let span = LATE_MS; ; span *= WIDER) {
    const from = Math.max(dueAt - 1, nowMs - span)
    let latest = dueAt
    let isFound = from < dueAt
    for (let at = nextTime(times, rule, from); at !== null && at <= nowMs; at = nextTime(times, rule, at)) {
      latest = at
      isFound = true
    }
    if (isFound) return latest
  }
}
