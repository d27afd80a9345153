// A short version of scripts/soak: after kill -9 under load, every acknowledged record is stored exactly once and in
// order.

import { expect, test } from 'bun:test'
import { TEST_SEED } from '../../sim/seeds.ts'
import { runCrashSoak } from '../soak/crash-run.ts'
import { repetitionCount } from '../../support/repetitions.ts'

test('a broker that is killed at random times under load neither loses nor duplicates an acknowledged record', async () => {
  const rounds = repetitionCount(5, 2)
  const seed = TEST_SEED + 1
  const lines = [`seed ${seed}`]
  const figures = await runCrashSoak({ rounds, seed, upMsMax: 1_000, report: (line) => lines.push(line) }).catch(
    (error: unknown) => {
      console.error(lines.join('\n'))
      throw error
    },
  )
  expect(figures.kills).toBeGreaterThanOrEqual(rounds)
  expect(figures.acked).toBeGreaterThan(100)
})
