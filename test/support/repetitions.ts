// CI runs one case of each kind. `scripts/nightly` sets NARU_REPETITIONS, and also runs the cases that repeat a kind
// with another seed, release or variant.

const RUNS_REPETITIONS = process.env['NARU_REPETITIONS'] === '1'

/** Returns all cases in the nightly run, and otherwise the first `kept` of them. */
export function repetitions<Case>(cases: readonly Case[], kept = 1): Case[] {
  return cases.slice(0, RUNS_REPETITIONS ? cases.length : kept)
}
