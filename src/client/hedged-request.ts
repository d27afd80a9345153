// Repeats a silent request on another connection. While a function is frozen, its pooled connections can die without
// notice, and `fetch` then waits on one of them for ever. The first request is not aborted, because it may just be slow.

import { sleep } from './backoff.ts'
import { probeBroker } from './host-fetch.ts'
import { StopController, type StopSignal } from './stop.ts'

/** How long a small request may be silent before it is repeated. */
export const HEDGE_AFTER_MS = 2_000
const PROBE_INTERVAL_MS = 400
/** The number of health checks in each round. Each one that gets no response occupies another dead connection. */
const PROBE_ROUNDS = [1, 4, 16]
const PROMPT_RESPONSE_MS = 1_000
/** How long a broker gets only single health checks after it has answered one slowly. */
const SLOW_BROKER_MS = 30_000

/** The brokers that a request is probing. Other requests wait for their turn, which bounds the number of probes. */
const searchedUrls = new Set<string>()
const slowAtMs = new Map<string, number>()

export interface Hedge<Result> {
  readonly url: string
  readonly afterMs: number
  readonly stopping: StopSignal
  /** Sends the request. Once one copy has succeeded, the other must be harmless, even after later requests. */
  attempt(stopping: StopSignal, isRepeat: boolean): Promise<Result>
  /** Whether the first request may be waiting on a dead connection. */
  isSuspect(): boolean
  /** Whether a result makes it pointless to wait for the other request. */
  isFinal(result: Result): boolean
}

/** Returns a final result, or else the result of each request that was sent. */
export async function sendHedged<Result>(hedge: Hedge<Result>): Promise<Result[]> {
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
        if (!hedge.isFinal(result) && results.includes(null)) return
        resolve(hedge.isFinal(result) ? [result] : (results as Result[]))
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
  await sleep(Math.min(timeoutMs, HEDGE_AFTER_MS), stopping, (wake) => {
    // The calls of a burst need a connection each, and would otherwise wait for each other's turns.
    if (searchedUrls.has(url)) isPrompt(url, ended).then(wake, wake)
    void findLiveConnection(url, ended, wake).then(wake)
  })
  ended.abort(null)
}

/**
 * Resolves when a health check has a prompt response, or `ended` aborts. A broker that hangs or is overloaded therefore
 * gets no repeat.
 */
async function findLiveConnection(url: string, ended: StopSignal, onFailure = (): void => {}): Promise<void> {
  while (searchedUrls.has(url) && !ended.aborted) await sleep(PROBE_INTERVAL_MS / 4, ended)
  if (ended.aborted) return
  searchedUrls.add(url)
  const found = new StopController()
  ended.addEventListener('abort', () => found.abort(null))
  for (let round = 0; !found.aborted; round++) {
    const isSlow = Date.now() - (slowAtMs.get(url) ?? -Infinity) < SLOW_BROKER_MS
    const isEager = !isSlow && round < PROBE_ROUNDS.length
    for (let i = 0; i < (isEager ? PROBE_ROUNDS[round] : 1); i++)
      isPrompt(url, ended).then((prompt) => prompt && found.abort(null), onFailure)
    await sleep(isEager ? PROBE_INTERVAL_MS : HEDGE_AFTER_MS, found)
  }
  searchedUrls.delete(url)
}

async function isPrompt(url: string, ended: StopSignal): Promise<boolean> {
  const probe = new AbortController()
  const startedMs = Date.now()
  ended.addEventListener('abort', () => probe.abort())
  await probeBroker(url, probe.signal)
  if (Date.now() - startedMs < PROMPT_RESPONSE_MS) return true
  slowAtMs.set(url, Date.now())
  return false
}
