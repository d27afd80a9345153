// Tries mutants against test files. Each file runs once without a mutant, and then once for each mutant that it reaches
// and that no earlier file has caught. A run that is stopped early has therefore tried every mutant on the first files.

import { usesVirtualHost } from '../test-tiers.ts'
import type { Baseline, RunResult, Sandbox } from './sandbox.ts'
import type { Mutant } from './stryker.ts'

export const VERDICTS = ['caught', 'survived', 'not covered', 'timed out', 'undecided'] as const
export type Verdict = (typeof VERDICTS)[number]

export interface Trial {
  readonly mutant: Mutant
  /** The test files that have yet to run. */
  readonly pending: Set<string>
  /** The result of each file that has run and reaches the mutant. */
  readonly results: RunResult[]
}

type Runner = Pick<Sandbox, 'measure' | 'tryMutant'>

interface TrialOptions {
  /** The test files, in the order in which they run. */
  readonly files: readonly string[]
  readonly runner: Runner
  readonly jobs: number
  readonly stop: AbortSignal
  readonly log: (line: string) => void
}

export function verdictOf({ pending, results }: Trial): Verdict {
  if (results.includes('failed') || results.includes('endless')) return 'caught'
  if (results.includes('timeout')) return 'timed out'
  if (pending.size > 0) return 'undecided'
  return results.length > 0 ? 'survived' : 'not covered'
}

export async function runTrials(trials: readonly Trial[], options: TrialOptions): Promise<void> {
  const { files, runner, jobs, stop, log } = options
  for (const file of files) {
    const open = trials.filter((trial) => trial.pending.has(file) && verdictOf(trial) !== 'caught')
    if (open.length === 0 || stop.aborted) continue
    const baseline = await runner.measure(file)
    if (stop.aborted) return
    if (baseline instanceof Error) {
      log(`${file} is skipped, because it fails without a mutant:\n${baseline.message.slice(-2_000)}`)
      continue
    }
    const isReached = ({ mutant }: Trial): boolean => mutant.id in baseline.hits
    for (const trial of open) if (!isReached(trial)) trial.pending.delete(file)
    const reached = open.filter(isReached)
    if (reached.length === 0) continue
    log(
      `${file} takes ${(baseline.elapsedMs / 1000).toFixed(1)} s and reaches ${reached.length} of the remaining mutants`,
    )
    const waiting = reached.values()
    const work = async (): Promise<void> => {
      for (const trial of waiting) {
        const result = await tryAndConfirm(runner, trial.mutant, baseline)
        if (stop.aborted) return
        trial.results.push(result)
        trial.pending.delete(file)
      }
    }
    await Promise.all(Array.from({ length: jobs }, work))
    const caught = reached.filter((trial) => verdictOf(trial) === 'caught')
    log(`  ${caught.length} caught`)
  }
}

/**
 * A test that uses the real clock can miss a deadline of its own on a busy machine. Its failure counts only if the file
 * then passes without the mutant, and fails with it again.
 */
async function tryAndConfirm(runner: Runner, { id }: Mutant, baseline: Baseline): Promise<RunResult> {
  const result = await runner.tryMutant(id, baseline)
  if (result !== 'failed' || usesVirtualHost(baseline.file)) return result
  const control = await runner.measure(baseline.file)
  return control instanceof Error ? 'timeout' : runner.tryMutant(id, control)
}
