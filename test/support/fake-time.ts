// Runs processes with a shifted clock by preloading libfaketime, from the Debian package `faketime` that `scripts/test`
// installs. With `fakeClockEnvironment`, the wall clock starts at a given time and timers still use the real clock.

import { Glob } from 'bun'
import { renameSync, writeFileSync } from 'node:fs'

const FAKETIME_LIBRARY_PATH = [...new Glob('/usr/lib/*/faketime/libfaketime.so.1').scanSync('/')][0]

/** True if libfaketime is installed on this host. */
export const CAN_SET_CLOCK = FAKETIME_LIBRARY_PATH !== undefined

/**
 * Returns the environment variables that make the wall clock of a process start at `ms`, in milliseconds since the Unix
 * epoch.
 */
export function fakeClockEnvironment(ms: number): Record<string, string> {
  if (FAKETIME_LIBRARY_PATH === undefined) throw new Error('the package faketime is not installed')
  const utc = new Date(ms).toISOString().slice(0, 19).replace('T', ' ')
  return { LD_PRELOAD: FAKETIME_LIBRARY_PATH, FAKETIME: `@${utc}`, FAKETIME_DONT_FAKE_MONOTONIC: '1', TZ: 'UTC' }
}

/**
 * Advances the wall clock and the monotonic clock of running processes, so that they behave as if that time had passed.
 */
export class AdvanceableProcessClock {
  readonly #file: string
  #aheadS = 0

  /** Stores the clock offset in `file`, which the processes read once per second. */
  constructor(file: string) {
    this.#file = file
    this.leap(0)
  }

  get environment(): Record<string, string> {
    if (FAKETIME_LIBRARY_PATH === undefined) throw new Error('the package faketime is not installed')
    return { LD_PRELOAD: FAKETIME_LIBRARY_PATH, FAKETIME_TIMESTAMP_FILE: this.#file, FAKETIME_CACHE_DURATION: '1' }
  }

  leap(seconds: number): void {
    this.#aheadS += seconds
    writeFileSync(`${this.#file}.next`, `+${this.#aheadS}`)
    renameSync(`${this.#file}.next`, this.#file)
  }
}
