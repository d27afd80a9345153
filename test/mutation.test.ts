// Tests how scripts/mutate selects lines and judges mutants. test/nightly/mutation.test.ts tests its sandbox.

import { afterAll, expect, test } from 'bun:test'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { RunResult } from '../scripts/checks/mutation/sandbox.ts'
import { findChangedLines, findNamedLines } from '../scripts/checks/mutation/targets.ts'
import { runTrials, type Trial, type Verdict, verdictOf } from '../scripts/checks/mutation/trials.ts'

const root = mkdtempSync(join(tmpdir(), 'naru-mutation-'))
afterAll(() => rmSync(root, { recursive: true }))

await Bun.write(join(root, 'src/old.ts'), 'a\nb\nc\nd\ne\nf\n')
const identity = ['-c', 'user.name=test', '-c', 'user.email=test@example.com', '-c', 'commit.gpgsign=false']
await Bun.$`git init && git add . && git ${identity} commit -m first`.cwd(root).quiet()
await Bun.write(join(root, 'src/old.ts'), 'A\nb\nd\nE\nF\n')
await Bun.write(join(root, 'src/new.ts'), 'a\n')

test('selects uncommitted lines and untracked files, and nothing for a deleted line', () => {
  expect([...findChangedLines(root, 'HEAD')].flat(3)).toEqual(['src/old.ts', 1, 1, 4, 5, 'src/new.ts', 1, Infinity])
})

test('selects the named lines and folders', () => {
  expect([...findNamedLines(root, ['src/old.ts:1-2,4', './src/old.ts:5'])].flat(3)).toEqual([
    'src/old.ts',
    1,
    2,
    4,
    4,
    5,
    5,
  ])
  expect([...findNamedLines(root, ['src/']).keys()]).toEqual(['src/new.ts', 'src/old.ts'])
})

test.each(['src/none.ts', 'src:1', 'src/old.ts:', 'src/old.ts:0', 'src/old.ts:3-2', '..'])(
  'rejects the path %s',
  (path) => {
    expect(() => findNamedLines(root, [path])).toThrow()
  },
)

/** Each case lists the results of all runs in order. `reached`, `missed` and `broken` are runs without the mutant. */
test.each<[folder: string, runs: string, Verdict]>([
  ['core', 'reached failed', 'caught'],
  ['core', 'reached passed reached endless', 'caught'],
  ['core', 'reached passed missed', 'survived'],
  ['core', 'missed missed', 'not covered'],
  ['core', 'reached timeout reached passed', 'timed out'],
  ['core', 'reached timeout reached failed', 'caught'],
  ['core', 'broken reached passed', 'undecided'],
  ['core', 'reached stopped', 'undecided'],
  ['edge', 'reached failed reached failed', 'caught'],
  ['edge', 'reached failed reached passed missed', 'survived'],
  ['edge', 'reached failed broken missed', 'timed out'],
])('with two files in test/%s, the runs "%s" give the verdict "%s"', async (folder, runs, verdict) => {
  const left = runs.split(' ')
  const files = [`test/${folder}/a.test.ts`, `test/${folder}/b.test.ts`]
  const mutant = { id: '7', file: 'src/a.ts', line: 1, original: 'a', replacement: 'true' }
  const trial: Trial = { mutant, pending: new Set(files), results: [] }
  const stop = new AbortController()
  const runner = {
    async measure(file: string) {
      const run = left.shift()
      expect(run).toBeOneOf(['reached', 'missed', 'broken'])
      return run === 'broken' ? new Error() : { file, hits: run === 'reached' ? { 7: 1 } : {}, cpuS: 1, elapsedMs: 1 }
    },
    async tryMutant(): Promise<RunResult> {
      const run = left.shift()
      if (run !== 'stopped') return run as RunResult
      stop.abort()
      return 'failed'
    },
  }
  await runTrials([trial], { files, runner, jobs: 2, stop: stop.signal, log() {} })
  expect([verdictOf(trial), left]).toEqual([verdict, []])
})
