// The AbortSignal of one request, which aborts when the request takes too long, its broker hangs, or its owner stops.

import type { StopSignal } from './stop.ts'
import { Watch } from './watch.ts'

/** `watchedUrl`: the broker that is not waited for any longer when it hangs. Null: it is waited for as long as `ms` says. */
export async function withinMs<Answer>(
  ms: number,
  stopping: StopSignal,
  run: (signal: AbortSignal) => Promise<Answer>,
  watchedUrl: string | null = null,
): Promise<Answer> {
  const controller = new AbortController()
  const stop = (): void => controller.abort(stopping.reason)
  const timer = setTimeout(() => controller.abort(new Error(`request timed out after ${ms} ms`)), ms)
  const hang = (): void => controller.abort(new Error('the broker stopped responding to health checks'))
  const watch = watchedUrl === null ? null : new Watch(watchedUrl, hang)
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
