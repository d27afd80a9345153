// Runs a request with an `AbortSignal` that fires on a timeout, when the broker hangs, or when the client stops.

import type { StopSignal } from './stop.ts'
import { BrokerHangDetector } from './hang-detector.ts'

/**
 * Calls `run` with a signal that aborts after `ms`. If `watchedUrl` is not null, the signal also aborts as soon as that
 * broker is found to be hung.
 */
export async function withRequestTimeout<Result>(
  ms: number,
  stopping: StopSignal,
  run: (signal: AbortSignal) => Promise<Result>,
  watchedUrl: string | null = null,
): Promise<Result> {
  const controller = new AbortController()
  const stop = (): void => controller.abort(stopping.reason)
  const timer = setTimeout(() => controller.abort(new Error(`request timed out after ${ms} ms`)), ms)
  const hang = (): void => controller.abort(new Error('the broker stopped responding to health checks'))
  const watch = watchedUrl === null ? null : new BrokerHangDetector(watchedUrl, hang)
  stopping.addEventListener('abort', stop)
  if (stopping.aborted) stop()
  try {
    return await run(controller.signal)
  } finally {
    clearTimeout(timer)
    watch?.end()
    stopping.removeEventListener('abort', stop)
  }
}
