// A broker whose wall clock begins at a given time and runs on from there: libfaketime stands before the C library, of Debian's package
// `faketime`, which scripts/test installs. Timers keep to the real clock.

import { Glob } from 'bun'
import { renameSync, writeFileSync } from 'node:fs'

const LIBRARY = [...new Glob('/usr/lib/*/faketime/libfaketime.so.1').scanSync('/')][0]

/** Whether clocks can be set here. */
export const CAN_SET_CLOCK = LIBRARY !== undefined

/** What a process is given in its environment so that its wall clock begins at `ms`, in milliseconds since 1970. */
export function clockAt(ms: number): Record<string, string> {
  if (LIBRARY === undefined) throw new Error('the package faketime is not installed')
  const utc = new Date(ms).toISOString().slice(0, 19).replace('T', ' ')
  return { LD_PRELOAD: LIBRARY, FAKETIME: `@${utc}`, FAKETIME_DONT_FAKE_MONOTONIC: '1', TZ: 'UTC' }
}

/** The clocks of some processes, the one of their timers too, which are put forward while they run: for them that time has passed. */
export class LeapingClock {
  readonly #file: string
  #aheadS = 0

  /** How far they are ahead is kept in `file`, at which they look once a second. */
  constructor(file: string) {
    this.#file = file
    this.leap(0)
  }

  get environment(): Record<string, string> {
    if (LIBRARY === undefined) throw new Error('the package faketime is not installed')
    return { LD_PRELOAD: LIBRARY, FAKETIME_TIMESTAMP_FILE: this.#file, FAKETIME_CACHE_DURATION: '1' }
  }

  leap(seconds: number): void {
    this.#aheadS += seconds
    writeFileSync(`${this.#file}.next`, `+${this.#aheadS}`)
    renameSync(`${this.#file}.next`, this.#file)
  }
}
