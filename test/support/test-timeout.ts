/**
 * The timeout of a test or hook that uses the executable. It detects hangs and does not limit speed: `scripts/test` runs
 * six test files at once, and on two cores a test can then take 15 times as long as on an idle machine.
 */
export const TEST_TIMEOUT_MS = 300_000
