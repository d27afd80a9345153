// Tests that a broker keeps its guarantees to clients if it crashes or loses power at any disk call.
//
//   NARU_BROKER_SEEDS=1..5000 bun test test/sim/broker     runs this range of seeds instead of the default sample
//   NARU_BROKER_SEEDS=17 …                                 runs one seed and prints its trace

import { describe, expect, test } from 'bun:test'
import { keepAllUnsynced, loseAllUnsynced, randomPowerLossPolicy } from '../disk.ts'
import { SimRandom } from '../random.ts'
import { sampledCrashPoints, testSeeds } from '../seeds.ts'
import { runCrashRecoverySim } from './crash-recovery.ts'
import { repetitions } from '../../support/repetitions.ts'

const SEEDS =
  process.env.NARU_BROKER_SEEDS === undefined
    ? repetitions(testSeeds(40), 15)
    : parseSeedRange(process.env.NARU_BROKER_SEEDS)
const TIMEOUT_MS = 60_000 + SEEDS.length * 500
const SHORT_RUN_OPTIONS = { lives: 3, steps: 8 }

function parseSeedRange(text: string): number[] {
  const match = /^(\d+)(?:\.\.(\d+))?$/.exec(text)
  if (match === null) throw new Error('NARU_BROKER_SEEDS must be a seed or a range such as 1..500')
  const first = Number(match[1])
  return Array.from({ length: Number(match[2] ?? first) - first + 1 }, (_, i) => first + i)
}

test(
  'a broker that crashes repeatedly at random disk calls keeps all acknowledged records and topic changes',
  () => {
    const print = SEEDS.length === 1 ? { print: (line: string) => console.log(line) } : {}
    const failures: string[] = []
    let acknowledged = 0
    for (const seed of SEEDS) {
      const report = runCrashRecoverySim(seed, { ...SHORT_RUN_OPTIONS, ...print })
      if (report.failure !== null) failures.push(`${seed}: ${report.failure}`)
      acknowledged += report.acknowledged
    }
    expect(failures).toEqual([])
    expect(acknowledged).toBeGreaterThan((SEEDS.length - 1) * 20)
  },
  TIMEOUT_MS,
)

describe.each([
  ['without a journal', false],
  ['with the shared journal', true],
])('broker crash at each disk call of a short workload (disk: %s)', (_, isJournaled) => {
  /** With this seed every client runs, and topics are created, altered, expanded, trimmed and deleted. */
  const seed = 31
  const short = { lives: 1, senders: 4, steps: 5, isJournaled }
  const { calls } = runCrashRecoverySim(seed, { ...short, dieAt: Infinity })

  test.each([
    ['unsynced writes are lost', () => loseAllUnsynced],
    [
      'unsynced writes are kept, torn, or survive a process crash',
      (dieAt: number) =>
        [keepAllUnsynced, randomPowerLossPolicy(new SimRandom(dieAt, 'power')), 'killed' as const][dieAt % 3],
    ],
  ])(
    'recovers all acknowledged state for the crash outcome: %s',
    (_name, ending) => {
      expect(calls).toBeGreaterThan(200)
      for (const dieAt of sampledCrashPoints(calls)) {
        const { failure } = runCrashRecoverySim(seed, { ...short, dieAt, ending: ending(dieAt) })
        expect(failure === null ? null : `at disk call ${dieAt}: ${failure}`).toBeNull()
      }
    },
    TIMEOUT_MS,
  )
})

describe('crash-recovery checker with an injected disk bug', () => {
  test.each([
    ['sync', false],
    ['sync', true],
    ['sync-folder', false],
    ['sync-folder', true],
  ] as const)(
    'the crash simulation detects lost acknowledged data if the disk call %s does nothing (write-ahead journal enabled: %p)',
    (lies, isJournaled) => {
      const seeds = [1, 2, 3, 4, 5, 6, 7, 8]
      const found = seeds.filter(
        (seed) => runCrashRecoverySim(seed, { ...SHORT_RUN_OPTIONS, lies, isJournaled }).failure !== null,
      )
      expect(found.length).toBeGreaterThanOrEqual(4)
    },
    TIMEOUT_MS,
  )
})

test('the broker simulation produces the same trace for the same seed and different traces for different seeds', () => {
  const seeds = [1, 2, 3, 4]
  const prints = seeds.map((seed) => runCrashRecoverySim(seed, SHORT_RUN_OPTIONS).fingerprint)
  expect(seeds.map((seed) => runCrashRecoverySim(seed, SHORT_RUN_OPTIONS).fingerprint)).toEqual(prints)
  expect(new Set(prints).size).toBe(4)
})
