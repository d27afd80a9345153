// Timestamp components. Their tooltips show the date, the time zone and the elapsed time.

import { formatTimeAgo, formatTimeOfDay, formatDateTime, timeZoneLabel } from './format.ts'

/** Shows the time of day with millisecond precision, as used for records. */
export function TimeOfDay({ ms }: { ms: number }) {
  return (
    <time dateTime={new Date(ms).toISOString()} title={titleOf(ms)}>
      {formatTimeOfDay(ms)}
    </time>
  )
}

/** Shows how long ago an event happened. */
export function RelativeTime({ at }: { at: number | string }) {
  const ms = typeof at === 'number' ? at : Date.parse(at)
  return (
    <time dateTime={new Date(ms).toISOString()} title={titleOf(ms)}>
      {formatTimeAgo(ms)}
    </time>
  )
}

function titleOf(ms: number): string {
  return `${formatDateTime(ms)} ${timeZoneLabel()}, ${formatTimeAgo(ms)}`
}
