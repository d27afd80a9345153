// Tells `Consumer.close` about its caller. If the code that processes the current record awaits `close`, then waiting
// for that record is a deadlock. An async context would identify that code exactly, but it slows down every record.

import { tryProcess } from '../host.ts'

/** Must be called in an earlier task than `isCalledFromEventLoop`, because Bun runs its first tick callback early. */
export function prepareCallerCheck(): void {
  tryProcess((host) => host.nextTick(() => {}))
}

/**
 * Resolves to true if the caller runs directly in a signal listener, timer or I/O callback. The body of a consumer loop
 * never does, because it runs in a promise job. Node.js and Bun run tick callbacks before promise jobs, unless they are
 * already running promise jobs. In browsers, the result is always false.
 */
export function isCalledFromEventLoop(): Promise<boolean> {
  let hasTicked = false
  const result = Promise.resolve().then(() => hasTicked)
  tryProcess((host) => host.nextTick(() => (hasTicked = true)))
  return result
}

/** A promise that starts its work when it is first awaited. */
export class LazyPromise extends Promise<void> {
  readonly #start: () => Promise<void>
  #started: Promise<void> | null = null

  constructor(start: () => Promise<void>) {
    super((resolve) => resolve())
    this.#start = start
  }

  static override get [Symbol.species](): PromiseConstructor {
    return Promise
  }

  override then<Fulfilled = void, Rejected = never>(
    onFulfilled?: ((value: void) => Fulfilled | PromiseLike<Fulfilled>) | null,
    onRejected?: ((reason: unknown) => Rejected | PromiseLike<Rejected>) | null,
  ): Promise<Fulfilled | Rejected> {
    return (this.#started ??= this.#start()).then(onFulfilled, onRejected)
  }
}
