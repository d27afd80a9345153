// Bounds a retry loop of a fixture, so that a stuck operation fails with its name before the test times out.

const RETRY_TIMEOUT_MS = 150_000

/** Returns a function to await between two attempts. It sleeps, or throws once the retries have taken too long. */
export function startRetries(operation: string): (delayMs: number) => Promise<void> {
  const deadline = performance.now() + RETRY_TIMEOUT_MS
  return async (delayMs) => {
    if (performance.now() > deadline) throw new Error(`${operation} did not succeed within ${RETRY_TIMEOUT_MS} ms`)
    await Bun.sleep(delayMs)
  }
}
