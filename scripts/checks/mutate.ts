// Makes small changes (mutants) to source lines, and lists those that no test catches.

import { Command, InvalidArgumentError } from 'commander'
import { basename, join, relative } from 'node:path'
import { SimRandom } from '../../test/sim/random.ts'
import { isAvailable } from '../../test/support/host.ts'
import timings from '../../test/timings.json'
import { Sandbox } from './mutation/sandbox.ts'
import { instrument } from './mutation/stryker.ts'
import { findChangedLines, findNamedLines, listFiles, type Targets } from './mutation/targets.ts'
import { runTrials, type Trial, verdictOf, VERDICTS } from './mutation/trials.ts'
import { selectByPath } from './test-tiers.ts'

const ROOT = join(import.meta.dir, '../..')
const RECORDED_MS: Partial<Record<string, number>> = timings.files
const SHOWN_CHARS_MAX = 160

interface Options {
  readonly since?: string
  readonly tests?: string[]
  readonly sample: number
  readonly seed: number
  readonly minutes: number
  readonly jobs: number
  readonly minScore: number
  readonly list?: true
}

const program = new Command('scripts/mutate')
  .description('Makes small changes (mutants) to a copy of the source, and lists those that no test catches.')
  .argument('[paths...]', 'folders or files in src; FILE:10-20,35 selects lines')
  .option('--since <commit>', 'mutate the lines that changed since this commit, including uncommitted ones')
  .option('--tests <paths...>', "run these test files or folders instead of the tests of each file's module")
  .option('--sample <count>', 'try at most this many mutants', integerFrom(1), 200)
  .option('--seed <number>', 'selects the sample', integerFrom(0), 1)
  .option('--minutes <count>', 'stop and report after this time', integerFrom(1), 10)
  .option('--jobs <count>', 'run this many mutants at once', integerFrom(1), 1)
  .option('--min-score <percent>', 'exit with code 1 if the tests catch less of the sample', integerFrom(0), 0)
  .option('--list', 'list the mutants and test files instead of running them')
  .parse()

function integerFrom(min: number): (text: string) => number {
  return (text) => {
    if (!/^\d+$/.test(text) || Number(text) < min) throw new InvalidArgumentError(`Use an integer of at least ${min}.`)
    return Number(text)
  }
}

/** Returns the test files for each target file. */
function chooseTests(targets: Targets, paths: readonly string[] | undefined): Map<string, string[]> {
  const all = listFiles(ROOT).filter((file) => file.endsWith('.test.ts'))
  const named = paths?.flatMap((path) => {
    const files = selectByPath(all, relative(ROOT, path))
    if (files.length === 0) throw new Error(`${path} has no test files`)
    return files
  })
  return new Map([...targets.keys()].map((file) => [file, named ?? selectByPath(all, file)]))
}

/** Orders the test files by duration. A file that is named after a mutated file is likely to catch most, so it is first. */
function orderTests(trials: readonly Trial[]): string[] {
  const names = new Set(trials.map(({ mutant }) => basename(mutant.file, '.ts')))
  const costOf = (file: string): number => (names.has(basename(file, '.test.ts')) ? -1 : (RECORDED_MS[file] ?? 0))
  return [...new Set(trials.flatMap(({ pending }) => [...pending]))].sort((a, b) => costOf(a) - costOf(b))
}

function describeMutant({ mutant }: Trial, note = ''): string {
  const shorten = (code: string): string => code.replaceAll(/\s+/g, ' ').slice(0, SHOWN_CHARS_MAX)
  return `${mutant.file}:${mutant.line}${note}\n  - ${shorten(mutant.original)}\n  + ${shorten(mutant.replacement)}`
}

/** Prints the mutants that were not caught, and returns the percentage of those that were. */
function report(trials: readonly Trial[]): number {
  for (const trial of trials) {
    const verdict = verdictOf(trial)
    const progress =
      verdict === 'undecided' ? ` (files passed: ${trial.results.length}, not run: ${trial.pending.size})` : ''
    if (verdict !== 'caught') console.log(describeMutant(trial, `  ${verdict}${progress}`))
  }
  const groups = Map.groupBy(trials, verdictOf)
  const score = Math.floor((100 * (groups.get('caught')?.length ?? 0)) / trials.length)
  const counts = VERDICTS.map((verdict) => `${groups.get(verdict)?.length ?? 0} ${verdict}`)
  console.log(`score ${score}%: ${counts.join(', ')}`)
  return score
}

/** Returns a signal that aborts at the time limit, or when the user interrupts the run. */
function createStopSignal(minutes: number): AbortSignal {
  const controller = new AbortController()
  setTimeout(() => controller.abort('the time limit, which --minutes raises'), minutes * 60_000).unref()
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => controller.abort(signal))
  return controller.signal
}

async function mutate(paths: readonly string[], options: Options): Promise<void> {
  const { since, seed, jobs } = options
  if ((paths.length === 0) === (since === undefined)) throw new Error('pass either paths or --since')
  const targets = since === undefined ? findNamedLines(ROOT, paths) : findChangedLines(ROOT, since)
  const tests = chooseTests(targets, options.tests)
  if (!options.list && !isAvailable('bubblewrap')) {
    throw new Error('mutants run only in a sandbox. Install bubblewrap, on a Linux host that allows user namespaces')
  }
  const stop = createStopSignal(options.minutes)
  using sandbox = new Sandbox(ROOT, stop)
  const mutants = await instrument(sandbox.checkout, targets)
  const sample = new Set(new SimRandom(seed, 'mutants').shuffled(mutants).slice(0, options.sample))
  const trials = mutants
    .filter((mutant) => sample.has(mutant))
    .map((mutant): Trial => ({ mutant, pending: new Set(tests.get(mutant.file)), results: [] }))
  const files = orderTests(trials)
  console.log(`mutants: ${trials.length} of ${mutants.length}, seed: ${seed}, test files: ${files.length}`)
  if (trials.length === 0 && options.minScore > 0) throw new Error('the selected lines have no mutants to score')
  if (trials.length === 0) return
  if (options.list) return console.log([...trials.map((trial) => describeMutant(trial)), ...files].join('\n'))
  await runTrials(trials, { files, runner: sandbox, jobs, stop, log: console.log })
  if (stop.aborted) console.log(`stopped by ${stop.reason}`)
  if (report(trials) < options.minScore) process.exitCode = 1
}

await mutate(program.args, program.opts<Options>()).catch((error: Error) =>
  program.error(`error: ${error.message}`, { exitCode: 2 }),
)
