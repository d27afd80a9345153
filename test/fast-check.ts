// Configures fast-check with a seed that is fixed for each version of the sources, so that a test that passed once
// passes again. A failing test prints its seed. Set `NARU_TURN=N` to use the seed of another version.

import fc from 'fast-check'
import { ROTATION_SEED } from './sim/seeds.ts'

fc.configureGlobal({ seed: ROTATION_SEED })

/** Number of runs for fuzz tests of input from clients and peers. scripts/nightly sets a much higher value. */
export const FUZZ_RUNS = Number(process.env['NARU_FUZZ_RUNS'] ?? 1_000)

export { fc }
