// Runs a request with an `AbortSignal` that fires on a timeout, when the broker hangs, or when the client stops. A
// request times out when it is silent, and not while its response arrives.

import { limits } from '../core/foundation/base/index.ts'
import type { StopSignal } from './stop.ts'
import { BrokerHangDetector } from './hang-detector.ts'
import { type Fetch, sendRequest } from './host-fetch.ts'

/** A response of at most this size arrives in a moment, so its progress is not worth watching. */
const UNWATCHED_BYTES_MAX = 64 * 1024

/** The time that a default timeout adds for a request body, whose progress `fetch` does not report. */
export function uploadTimeMs(bytes: number): number {
  return 1_000 * Math.floor(bytes / limits.TRANSFER_BYTES_PER_S_MIN)
}

/**
 * Calls `run` with a signal that aborts after `ms`. If `watchedUrl` is not null, the signal also aborts as soon as that
 * broker is found to be hung. Each piece of a response from `fetch` restarts the timeout, up to the time `deadlineMs`.
 */
export async function withRequestTimeout<Result>(
  ms: number,
  stopping: StopSignal,
  run: (signal: AbortSignal, fetch: Fetch) => Promise<Result>,
  watchedUrl: string | null = null,
  deadlineMs = Infinity,
): Promise<Result> {
  const controller = new AbortController()
  const stop = (): void => controller.abort(stopping.reason)
  const expire = (): void => controller.abort(new Error(`request timed out after ${ms} ms`))
  let timer = setTimeout(expire, ms)
  let isRunning = true
  const hang = (): void => controller.abort(new Error('the broker stopped responding to health checks'))
  const watch = watchedUrl === null ? null : new BrokerHangDetector(watchedUrl, hang)
  const onProgress = (): void => {
    if (!isRunning) return
    watch?.recordActivity()
    clearTimeout(timer)
    timer = setTimeout(expire, Math.max(0, Math.min(ms, deadlineMs - Date.now())))
  }
  stopping.addEventListener('abort', stop)
  if (stopping.aborted) stop()
  try {
    return await run(controller.signal, async (request) => watchProgress(await sendRequest(request), onProgress))
  } finally {
    isRunning = false
    clearTimeout(timer)
    watch?.end()
    stopping.removeEventListener('abort', stop)
  }
}

function watchProgress(response: Response, onProgress: () => void): Response {
  const { headers, status } = response
  if (status !== 200 || Number(headers.get('content-length') ?? Infinity) <= UNWATCHED_BYTES_MAX) return response
  const reader = response.body?.getReader()
  if (reader === undefined) return response
  const watched = new ReadableStream<Uint8Array>({
    async pull(controller) {
      const { done, value } = await reader.read()
      onProgress()
      if (done) controller.close()
      else controller.enqueue(value)
    },
    cancel: (reason) => reader.cancel(reason),
  })
  return new Response(watched, response)
}
