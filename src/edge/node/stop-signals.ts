// Handles SIGTERM and SIGINT from the start of the process. The kernel applies no default action to PID 1, so a broker
// in a container would otherwise ignore these signals while it recovers its logs or waits to join a cluster.

/** The exit code after a second signal interrupts a graceful shutdown. */
const INTERRUPTED_EXIT_CODE = 130

export class StopSignals {
  #onSignal: (signal: string) => void

  /** `onSignalWhileStarting` is called for a signal that arrives before the first call of `next`. */
  constructor(onSignalWhileStarting: (signal: string) => void) {
    this.#onSignal = onSignalWhileStarting
    for (const signal of ['SIGTERM', 'SIGINT'] as const) process.on(signal, () => this.#onSignal(signal))
  }

  /** Resolves to the name of the next signal. A further signal exits the process immediately. */
  next(): Promise<string> {
    return new Promise((resolve) => {
      this.#onSignal = (signal) => {
        this.#onSignal = () => process.exit(INTERRUPTED_EXIT_CODE)
        resolve(signal)
      }
    })
  }
}
