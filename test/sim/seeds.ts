// Selects the seeds that the test suites run. The selection derives from the Git tree hash, so every change is tested
// with new seeds and each version is reproducible. NARU_TURN=N uses the selection of another version; a failed test run
// prints the number.

import { join } from 'node:path'

const ROOT = join(import.meta.dir, '../..')

/**
 * Returns a number derived from the tree hash of HEAD, independent of the commit id. Returns 0 outside a Git checkout.
 */
function gitTreeHashNumber(): number {
  const tree = Bun.spawnSync(['git', 'rev-parse', '--short=7', 'HEAD^{tree}'], { cwd: ROOT, stderr: 'ignore' })
  return tree.success ? Number.parseInt(tree.stdout.toString(), 16) : 0
}

export const ROTATION_SEED = Number(process.env['NARU_TURN'] ?? gitTreeHashNumber())

/** Returns `count` consecutive seeds for this source version. */
export function rotatingSeeds(count: number): number[] {
  const first = 1 + (ROTATION_SEED % 1_000_000)
  return Array.from({ length: count }, (_, i) => first + i)
}

/**
 * Returns every `stride`th number from 1 to `last`. The first number depends on the source version, so that all numbers
 * are covered over time.
 */
export function rotatingSample(stride: number, last: number): number[] {
  const first = 1 + (ROTATION_SEED % stride)
  return Array.from({ length: Math.max(0, Math.ceil((last - first + 1) / stride)) }, (_, i) => first + i * stride)
}

const CALL_STRIDE = Number(process.env['NARU_CALL_STRIDE'] ?? 6)

/** Returns the disk call numbers, up to `last`, at which this source version tests a crash. */
export function rotatingCrashPoints(last: number): number[] {
  return rotatingSample(CALL_STRIDE, last)
}
