// The seeds of the test suites. They are fixed, so every run tests the same cases. scripts/nightly sets `NARU_SEED` to
// a random number and prints it; set the same value to repeat that run.

export const TEST_SEED = Number(process.env['NARU_SEED'] ?? 0)

/** Returns `count` consecutive seeds. */
export function testSeeds(count: number): number[] {
  const first = 1 + (TEST_SEED % 1_000_000)
  return Array.from({ length: count }, (_, i) => first + i)
}

/** Returns every `stride`th number from 1 to `last`. The seed selects the first number. */
export function everyNth(stride: number, last: number): number[] {
  const first = 1 + (TEST_SEED % stride)
  return Array.from({ length: Math.max(0, Math.ceil((last - first + 1) / stride)) }, (_, i) => first + i * stride)
}

const CALL_STRIDE = Number(process.env['NARU_CALL_STRIDE'] ?? 6)

/** Returns the disk call numbers, up to `last`, at which a test simulates a crash. */
export function sampledCrashPoints(last: number): number[] {
  return everyNth(CALL_STRIDE, last)
}
