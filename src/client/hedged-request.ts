// Repeats a silent request on another connection. While a function is frozen, its pooled connections can die without
// notice, and `fetch` then waits on one of them for ever. The first request is not aborted, because it may just be slow.

import { sleep } from './backoff.ts'
import { probeBroker } from './host-fetch.ts'
import { StopController, type StopSignal } from './stop.ts'

/** How long a small request may be silent before it is repeated. */
export const HEDGE_AFTER_MS = 2_000
const PROBE_INTERVAL_MS = 400
/** The number of health checks in each round. Each one that gets no response occupies another dead connection. */
const PROBE_ROUNDS = [1, 4, 16, 32]

/** The brokers that a request is probing. Other requests wait for their turn, which bounds the number of probes. */
const searchedUrls = new Set<string>()

export interface Hedge<Result> {
  readonly url: string
  readonly afterMs: number
  readonly stopping: StopSignal
  /** Sends the request. It must be harmless for the broker to receive it twice, even after later requests. */
  attempt(stopping: StopSignal, isRepeat: boolean): Promise<Result>
  /** Whether the first request may be waiting on a dead connection. */
  isSuspect(): boolean
  /** Whether a result makes it pointless to wait for the other request. */
  isFinal(result: Result, isRepeat: boolean): boolean
}

/** Returns one entry for each request that was sent. It is null if the request was abandoned. */
export async function sendHedged<Result>(hedge: Hedge<Result>): Promise<(Result | null)[]> {
  const ended = new StopController()
  const end = (): void => ended.abort(hedge.stopping.reason)
  const results: (Result | null)[] = []
  let timer: ReturnType<typeof setTimeout> | undefined
  hedge.stopping.addEventListener('abort', end)
  if (hedge.stopping.aborted) end()
  try {
    return await new Promise((resolve, reject) => {
      const send = async (): Promise<void> => {
        const index = results.push(null) - 1
        const result = (results[index] = await hedge.attempt(ended, index > 0))
        if (!hedge.isFinal(result, index > 0) && results.includes(null)) return
        resolve([...results])
        end()
      }
      const repeat = async (): Promise<void> => {
        if (!hedge.isSuspect()) return
        await findLiveConnection(hedge.url, ended)
        if (!ended.aborted) await send()
      }
      timer = setTimeout(() => void repeat().catch(reject), hedge.afterMs)
      send().catch(reject)
    })
  } finally {
    clearTimeout(timer)
    hedge.stopping.removeEventListener('abort', end)
  }
}

/** Looks for a live connection for up to `timeoutMs`, and closes the dead ones that it has tried. */
export async function checkConnection(url: string, stopping: StopSignal, timeoutMs: number): Promise<void> {
  const ended = new StopController()
  await sleep(
    Math.min(timeoutMs, HEDGE_AFTER_MS),
    stopping,
    (wake) => void findLiveConnection(url, ended, wake).then(wake),
  )
  ended.abort(null)
}

/** Resolves when a health check has a response, or `ended` aborts. A broker that hangs therefore gets no repeat. */
async function findLiveConnection(url: string, ended: StopSignal, onFailure = (): void => {}): Promise<void> {
  const found = new StopController()
  const stop = (): void => found.abort(null)
  ended.addEventListener('abort', stop)
  while (searchedUrls.has(url) && !ended.aborted) await sleep(PROBE_INTERVAL_MS / 4, ended)
  if (ended.aborted) return
  searchedUrls.add(url)
  for (const count of PROBE_ROUNDS) {
    for (let i = 0; i < count && !found.aborted; i++) {
      const probe = new AbortController()
      ended.addEventListener('abort', () => probe.abort())
      probeBroker(url, probe.signal).then(stop, onFailure)
    }
    await sleep(PROBE_INTERVAL_MS, found)
  }
  await sleep(Infinity, found)
  searchedUrls.delete(url)
}
