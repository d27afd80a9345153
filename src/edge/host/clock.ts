// The `Clock` implementation that uses the operating system's time and timers.

import type { Clock } from '../../core/foundation/ports/index.ts'

/** Longer delays overflow the 32-bit timer and would fire immediately, so they are split into steps. */
const DELAY_MS_MAX = 0x7fff_ffff

export const systemClock: Clock = {
  now: () => Date.now(),
  monotonic: () => performance.now(),
  wakeAt(monotonicMs, wake) {
    let timer: ReturnType<typeof setTimeout>
    const arm = () => {
      const left = monotonicMs - performance.now()
      timer = setTimeout(fire, Math.min(Math.max(Math.ceil(left), 0), DELAY_MS_MAX))
    }
    // Timers have millisecond resolution on their own clock and may fire slightly early, so re-arm if necessary.
    const fire = () => (performance.now() >= monotonicMs ? wake() : arm())
    arm()
    return () => clearTimeout(timer)
  },
  yieldToEventLoop: (run) => void setImmediate(run),
}
