// Reports problems that do not stop the client, such as a broker that stays unreachable while the client retries.

import { NaruError } from './naru-error.ts'

/** Receives a problem that does not stop the client. */
export type WarningCallback = (warning: NaruError) => unknown

/** The option that every client class has for warnings. */
export interface WarningOptions {
  /**
   * Called for a problem that does not stop the client, such as a broker that stays unreachable. It is called once per
   * problem, not once per retry. Default: logs the warning to the console.
   */
  onWarning?: WarningCallback | undefined
}

/** How long requests must keep failing before a warning. A broker restart or failover usually takes less time. */
const OUTAGE_WARNING_MS = 2_000

export class ClientWarnings {
  readonly #onWarning: WarningCallback
  /** When the first failure since the last success occurred. Null if the last request succeeded. */
  #failingSinceMs: number | null = null
  #isOutageReported = false

  constructor(options?: WarningOptions) {
    this.#onWarning = typeof options?.onWarning === 'function' ? options.onWarning.bind(options) : logWarning
  }

  /** Reports a warning. If the callback fails, logs the warning instead. */
  warn(warning: NaruError): void {
    try {
      Promise.resolve(this.#onWarning(warning)).catch(() => logWarning(warning))
    } catch {
      logWarning(warning)
    }
  }

  /** Reports an option that has no effect. */
  ignoredOption(name: string, reason: string): void {
    const message = `The "${name}" option ${reason}, so it is ignored`
    this.warn(new NaruError('ignored-option', message, { outcome: 'none', retryable: false }))
  }

  /** Records a failure that the client will retry. Warns once if the failures continue. */
  failed(error: NaruError): void {
    this.#failingSinceMs ??= Date.now()
    if (Date.now() - this.#failingSinceMs >= OUTAGE_WARNING_MS) this.reportFailure(error)
  }

  /** Warns of a failure at once, unless the current series of failures has been reported. */
  reportFailure(error: NaruError): void {
    if (this.#isOutageReported) return
    this.#isOutageReported = true
    this.warn(error)
  }

  /** Records a success, which ends the current series of failures. */
  recovered(): void {
    this.#failingSinceMs = null
    this.#isOutageReported = false
  }
}

function logWarning({ message }: NaruError): void {
  console.warn(`naru-client: ${message}`)
}
