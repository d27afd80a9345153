/**
 * The timeout of a test or hook that uses the executable. It detects hangs and does not limit speed: `scripts/test` runs
 * several test files per core, and a test can then take many times as long as on an idle machine.
 */
export const TEST_TIMEOUT_MS = 300_000
