// Configures fast-check with the fixed test seed, so that every run checks the same cases.

import * as fc from 'fast-check'
import { TEST_SEED } from './sim/seeds.ts'

fc.configureGlobal({ seed: TEST_SEED })

/** Number of runs for fuzz tests of input from clients and peers. scripts/nightly sets a much higher value. */
export const FUZZ_RUNS = Number(process.env['NARU_FUZZ_RUNS'] ?? 1_000)

export { fc }
