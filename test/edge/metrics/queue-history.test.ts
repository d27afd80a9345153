// Tests the time series of queues, and the file that keeps them across a restart.

import { expect, test } from 'bun:test'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { loadQueueHistory, saveQueueHistory } from '../../../src/edge/metrics/stats/queue-history-file.ts'
import { QueueHistory } from '../../../src/edge/metrics/stats/queue-history.ts'
import { createScratchFolder } from '../../support/broker-process.ts'

const START = 1_800_000_000_000
const DAY_MS = 86_400_000

/** Each queue completes two jobs a second, which wait for 100 ms and run for 7 ms. */
function run(history: QueueHistory, fromS: number, untilS: number, keys = ['q']): QueueHistory {
  for (let s = fromS; s <= untilS; s += 10)
    history.sample(
      START + 1_000 * s,
      keys.map((key) => [key, [2 * s, 0, 0, 200 * s, 2 * s, 14 * s, 2 * s], false]),
    )
  return history
}

test('keeps a day of a queue that has moved away, and then forgets it', () => {
  const history = run(run(new QueueHistory(), 0, 590), 600, 86_390, [])
  const { stepMs, series } = history.since('q', START, START + DAY_MS)
  expect([stepMs, series.completedPerS.length]).toEqual([300_000, 288])
  expect([series.completedPerS, series.waitMs, series.runMs].map((line) => line.slice(0, 3))).toEqual([
    [2, 2, 0],
    [100, 100, NaN],
    [7, 7, NaN],
  ])
  expect(run(history, 86_400, 90_000, []).sums.has('q')).toBe(false)
})

test('shows no earlier hour in the slots that a quiet queue has skipped', () => {
  const history = run(run(run(new QueueHistory(), 0, 100), 110, 3_690, []), 3_700, 3_710)
  expect(history.since('q', START + 3_680_000, START + 3_710_000).series.completedPerS).toEqual([0, 0, 0, 2])
})

test('shows no false zeros for a queue beyond the limit, and records it once it is requested', () => {
  const keys = Array.from({ length: 250 }, (_, i) => `q${i}`)
  const history = run(new QueueHistory(), 0, 20, keys)
  expect(history.since('q249', START, START + 20_000).series.completedPerS).toEqual([])
  expect(run(history, 30, 30, keys).since('q249', START, START + 30_000).series.completedPerS).toEqual([2])
  expect(history.sums.size).toBe(201)
})

test('continues after a restart with a gap, and ignores a corrupt file', async () => {
  const { folder, remove } = createScratchFolder('queue-history')
  using _ = { [Symbol.dispose]: remove }
  const path = join(folder, 'charts')
  await saveQueueHistory(path, run(new QueueHistory(), 0, 20).sums)
  const restarted = run(new QueueHistory(loadQueueHistory(path)), 40, 50)
  expect(restarted.since('q', START, START + 50_000).series.completedPerS).toEqual([2, 2, NaN, NaN, 2])
  writeFileSync(
    path,
    readFileSync(path).map((byte, i) => (i === 60 ? ~byte : byte)),
  )
  expect(loadQueueHistory(path).size).toBe(0)
})
