// Cron expressions by croner. A time that a zone leaves out in spring is that at which its clocks go on; one that it has twice in autumn is
// due once, and what is due every so often (with a * or a step in its minutes or hours) goes on as time does: as in Vixie cron.

import { Cron } from 'croner'
import type { CronTimes } from '../../../core/ports/index.ts'

/** Parsed ones: a schedule asks for the same again and again. */
const KNOWN_MAX = 1_000
const known = new Map<string, Cron>()

export const hostCronTimes: CronTimes = {
  next(expression, timeZone, afterMs) {
    return parsed(expression, timeZone).nextRun(new Date(afterMs))?.getTime() ?? null
  },

  faultOf(expression, timeZone) {
    try {
      new Intl.DateTimeFormat('en', { timeZone })
    } catch {
      return { of: 'timeZone', message: 'must be an IANA time zone name, such as Europe/Berlin' }
    }
    try {
      // One that was due once, long ago, is no mistake.
      if (parsed(expression, timeZone).nextRun(new Date(0)) !== null) return null
      return { of: 'cron', message: 'the expression never matches any date' }
    } catch (error) {
      const why = error instanceof Error ? error.message.replace(/^\w+: /, '') : String(error)
      return { of: 'cron', message: `must be a cron expression such as 0 9 * * MON-FRI: ${why}` }
    }
  },
}

function parsed(expression: string, timezone: string): Cron {
  const key = `${timezone} ${expression}`
  let cron = known.get(key)
  if (cron !== undefined) return cron
  cron = new Cron(expression, { timezone, paused: true, mode: '5-or-6-parts', fixedTimeRule: 'no-wildcard' })
  if (known.size >= KNOWN_MAX) known.clear()
  known.set(key, cron)
  return cron
}
