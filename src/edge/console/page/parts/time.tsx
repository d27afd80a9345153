// Timestamp components. Their tooltips show the date, the time zone and the elapsed time.

import { ago, clock, dateTime, zoneName } from './format.ts'

/** Shows the time of day with millisecond precision, as used for records. */
export function Clock({ ms }: { ms: number }) {
  return (
    <time dateTime={new Date(ms).toISOString()} title={titleOf(ms)}>
      {clock(ms)}
    </time>
  )
}

/** Shows how long ago an event happened. */
export function Ago({ at }: { at: number | string }) {
  const ms = typeof at === 'number' ? at : Date.parse(at)
  return (
    <time dateTime={new Date(ms).toISOString()} title={titleOf(ms)}>
      {ago(ms)}
    </time>
  )
}

function titleOf(ms: number): string {
  return `${dateTime(ms)} ${zoneName()}, ${ago(ms)}`
}
