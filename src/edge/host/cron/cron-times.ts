// Evaluates cron expressions with croner. Daylight saving time is handled as in Vixie cron. A skipped time fires when
// the clocks jump forward, and a repeated time fires once. Expressions with `*` or a step in the minute or hour field
// follow elapsed time.

import { Cron } from 'croner'
import type { CronEvaluator } from '../../../core/foundation/ports/index.ts'

/** Maximum number of cached parsed expressions. Schedules evaluate the same expression repeatedly. */
const CACHE_ENTRIES_MAX = 1_000
const parsedCache = new Map<string, Cron>()
/** Recent results. An evaluation in a time zone is slow, and many schedules ask the same question in the same second. */
const resultCache = new Map<string, number | null>()
const CACHED_RESULTS_MAX = 10_000
let lastValidZone = 'UTC'

export const cachingCronEvaluator: CronEvaluator = {
  next(expression, timeZone, afterMs) {
    if (resultCache.size >= CACHED_RESULTS_MAX) resultCache.clear()
    // Occurrences fall on whole seconds, except that of an expression that is a date.
    const after = expression.includes(':') ? afterMs : Math.floor(afterMs / 1_000)
    return resultCache.getOrInsertComputed(
      `${after} ${timeZone} ${expression}`,
      () => parseCached(expression, timeZone).nextRun(new Date(afterMs))?.getTime() ?? null,
    )
  },

  validate(expression, timeZone) {
    try {
      if (timeZone !== lastValidZone) new Intl.DateTimeFormat('en', { timeZone })
      lastValidZone = timeZone
    } catch {
      return { of: 'timeZone', message: 'must be an IANA time zone name, such as Europe/Berlin' }
    }
    const mistake = findDialectMistake(expression)
    if (mistake !== null)
      return { of: 'cron', message: `must be a cron expression such as 0 9 * * MON-FRI: ${mistake}` }
    try {
      // An expression that matches only past dates is still valid.
      if (cachingCronEvaluator.next(expression, timeZone, 0) !== null) return null
      return { of: 'cron', message: 'the cron expression never matches any date' }
    } catch (error) {
      const why = error instanceof Error ? error.message.replace(/^\w+: /, '') : String(error)
      return { of: 'cron', message: `must be a cron expression such as 0 9 * * MON-FRI: ${why}` }
    }
  },
}

/**
 * Checks for syntax that croner would accept but interpret differently than the user intended. Returns a description of
 * the mistake, or null if there is none.
 */
function findDialectMistake(expression: string): string | null {
  // croner reads any text with a colon as the date and time of a single occurrence.
  if (expression.includes(':') && !/^\s*\d{4}-\d\d-\d\d/.test(expression)) {
    return 'a field cannot contain ":". The minute comes before the hour, so 9:30 every day is "30 9 * * *"'
  }
  // In Amazon EventBridge, the sixth field is the year, and the third or fifth field is always "?".
  const fields = expression.trim().split(/\s+/)
  if (fields.length === 6 && (fields[2] === '?' || fields[4] === '?')) {
    return (
      'in a six-field expression, the first field is seconds and there is no year field. ' +
      'For this EventBridge expression, use ' +
      `"${fields.slice(0, 5).join(' ')}". Write days of the week as names, because EventBridge numbers Sunday as 1 and Naru as 0`
    )
  }
  return null
}

function parseCached(expression: string, timezone: string): Cron {
  const key = `${timezone} ${expression}`
  let cron = parsedCache.get(key)
  if (cron !== undefined) return cron
  cron = new Cron(expression, {
    timezone,
    paused: true,
    mode: '5-or-6-parts',
    fixedTimeRule: 'no-wildcard',
    sloppyRanges: true,
  })
  if (parsedCache.size >= CACHE_ENTRIES_MAX) parsedCache.clear()
  parsedCache.set(key, cron)
  return cron
}
