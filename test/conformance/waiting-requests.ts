// Waits for long polls to park or end. Over sockets, a later request could otherwise overtake them.

import { pollUntilTrue } from '../support/broker-process.ts'
import { sendGet } from './client.ts'
import type { ConformanceTarget } from './target.ts'

const METRICS_CACHE_MS = 1_000

/** Resolves once a broker reports some or no waiting requests. The in-process target keeps the order, and needs no wait. */
export async function untilWaiting(target: ConformanceTarget, count: 'some' | 'none'): Promise<void> {
  if (target.port === 0) return
  // A cached page could still show the requests of the previous test.
  await Bun.sleep(METRICS_CACHE_MS)
  const sample = count === 'some' ? /^naru_fetch_waiting [1-9]/m : /^naru_fetch_waiting 0$/m
  await pollUntilTrue(Date.now() + 10_000, async () => sample.test((await sendGet(target, '/metrics')).text))
}
