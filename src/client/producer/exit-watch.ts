// Lets producers report their unsent records if `process.exit` or an uncaught error ends the process.
//
// Signals stay with the application. A listener would disable their default action, so a process that is busy in
// synchronous code could no longer be stopped.

import { tryProcess } from '../host.ts'

const reporters = new Set<() => void>()
let isListening = false

/** Calls `report` when the process exits, unless it has been passed to `unwatchExit`. */
export function watchExit(report: () => void): void {
  reporters.add(report)
  if (isListening) return
  isListening = true
  tryProcess((host) => host.on('exit', () => reporters.forEach((one) => one())))
}

export function unwatchExit(report: () => void): void {
  reporters.delete(report)
}
