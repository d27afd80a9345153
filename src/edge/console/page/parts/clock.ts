// The clock for everything that the console displays relative to the current time.

import { signal } from '@preact/signals'

const TICK_MS = 1_000

/** The time of the latest tick. The clock does not tick while the tab is hidden. */
export const lastTickAt = signal(Date.now())

setInterval(() => {
  if (document.visibilityState === 'visible') lastTickAt.value = Date.now()
}, TICK_MS)

/** Returns the current time, and makes the component that calls it render again at every tick. */
export function liveNow(): number {
  return Math.max(lastTickAt.value, Date.now())
}
