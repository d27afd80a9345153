// Lets a command that needs a broker to be down wait until the controller has noticed. A broker that was killed counts
// as live, and keeps leading its partitions, until its session expires.

import { BrokerResponseError } from '../api-client.ts'
import { warn } from '../output.ts'

/** Covers the election of a new controller, followed by a whole broker session, with time to spare. */
const FAILURE_DETECTION_TIMEOUT_MS = 10_000
const RETRY_INTERVAL_MS = 250

/**
 * Repeats a request while the controller rejects it for the reason `why`, and throws the last rejection if the wait
 * times out. Repeating is safe, because a rejected request changes nothing.
 */
export async function retryUntilFailureDetected<Result>(
  why: 'broker-is-live' | 'has-leader',
  request: () => Promise<Result>,
): Promise<Result> {
  let deadlineMs: number | null = null
  for (; ; await Bun.sleep(RETRY_INTERVAL_MS)) {
    try {
      return await request()
    } catch (error) {
      if (!(error instanceof BrokerResponseError) || error.why !== why) throw error
      if (deadlineMs === null) {
        deadlineMs = performance.now() + FAILURE_DETECTION_TIMEOUT_MS
        const subject = why === 'has-leader' ? "the partition's leader" : 'the broker'
        const seconds = FAILURE_DETECTION_TIMEOUT_MS / 1000
        warn(`${subject} still counts as live; waiting up to ${seconds} s in case it has just stopped`)
      }
      if (performance.now() >= deadlineMs) throw error
    }
  }
}
