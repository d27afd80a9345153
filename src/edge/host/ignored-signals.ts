// Finds out whether this process was started with a signal ignored, as `nohup` does for SIGHUP.

import { readFileSync } from 'node:fs'
import { constants } from 'node:os'
import { isatty } from 'node:tty'

const STANDARD_ERROR = 2

/**
 * Returns true if the signal is ignored. Call it before you add a listener for the signal. Without `/proc`, assumes that
 * SIGHUP is ignored if standard error is not a terminal, because `nohup` redirects it.
 */
export function isSignalIgnored(signal: NodeJS.Signals): boolean {
  try {
    const mask = /^SigIgn:\s*(\w+)/m.exec(readFileSync('/proc/self/status', 'utf8'))![1]
    return ((BigInt(`0x${mask}`) >> BigInt(constants.signals[signal] - 1)) & 1n) === 1n
  } catch {
    return signal === 'SIGHUP' && !isatty(STANDARD_ERROR)
  }
}
