// Waits for a key to exist. A broker ends a long poll early when it stops, so one request is not enough.

import { BrokerResponseError } from '../api-client.ts'
import { CommandError, EXIT_CODES } from '../output.ts'

const POLL_MS = 25_000
const RETRY_INTERVAL_MS = 250

/**
 * Repeats `read`, which gets the `wait` parameter for its request, while the key is absent or the error is temporary.
 * After `waitMs`, it throws the last error.
 */
export async function pollKey<Result>(waitMs: number, read: (wait: string) => Promise<Result>): Promise<Result> {
  for (const endMs = performance.now() + waitMs; ; await Bun.sleep(RETRY_INTERVAL_MS)) {
    try {
      return await read(`${Math.max(0, Math.min(Math.ceil(endMs - performance.now()), POLL_MS))}ms`)
    } catch (error) {
      const isTemporary = error instanceof CommandError && error.exitCode === EXIT_CODES.tryAgain
      if (!(isTemporary || isKeyAbsent(error)) || performance.now() >= endMs) throw error
    }
  }
}

export function isKeyAbsent(error: unknown): boolean {
  return error instanceof BrokerResponseError && error.code === 'key-not-found'
}
