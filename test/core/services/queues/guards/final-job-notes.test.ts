// What the coordinator remembers about final jobs, and when it forgets them.

import { expect, test } from 'bun:test'
import type { QueueState } from '../../../../../src/core/services/queues/machine/state/queue.ts'
import { redrivenAtOf } from '../../../../../src/core/services/queues/machine/state/redrives.ts'
import { FinalJobs } from '../../../../../src/core/services/queues/scheduling/final-jobs.ts'

/** Offsets without a state are finished. */
function create(states: (string | undefined)[]): FinalJobs {
  const at = (offset: number) => states[offset] && { state: states[offset] }
  return new FinalJobs({ partitions: new Map([[0, { at }]]) } as unknown as QueueState)
}

const overdueAt = (finals: FinalJobs, nowMs: number): number[] => finals.listOverdue(nowMs).map(({ offset }) => offset)
const jobAt = (offset: number) => ({ partition: 0, offset })

test('lists each job from its deadline on, while it is ready', () => {
  const states = ['ready', 'ready', 'waiting', 'dead']
  const finals = create(states)
  for (const [offset, deadlineMs] of [20, 10, 10, 10, 10].entries()) finals.note(0, offset, deadlineMs)
  expect(finals.listUnfinished()).toEqual(['0/0', '0/1', '0/2'])
  expect([9, 10, 19, 20].map((nowMs) => overdueAt(finals, nowMs))).toEqual([[], [1], [1], [1, 0]])
  states.splice(1, 2, 'dead', 'ready')
  expect(overdueAt(finals, 21)).toEqual([2, 0])
  // A redrive gives a dead job a new deadline.
  states[1] = 'ready'
  expect(overdueAt(finals, 22)).toEqual([2, 0])
})

test('the next delivery replaces a note', () => {
  const finals = create(['ready', 'ready'])
  for (const offset of [0, 1]) finals.note(0, offset, 1)
  expect(overdueAt(finals, 1)).toEqual([0, 1])
  finals.note(0, 0, Infinity)
  finals.note(0, 1, null)
  expect([overdueAt(finals, 2), finals.has(jobAt(0)), finals.has(jobAt(1))]).toEqual([[], true, false])
})

test('forgets finished jobs, and the oldest beyond its limit', () => {
  const count = 100_002
  const finals = create(Array(count - 1).fill('waiting'))
  for (let offset = 0; offset < count; offset++) finals.note(0, offset, Infinity)
  finals.listOverdue(0)
  expect([0, 2, count - 2, count - 1].map((offset) => finals.has(jobAt(offset)))).toEqual([false, true, true, false])
})

test('a deadline counts from the latest redrive that includes the job', () => {
  const span = { partition: 0, from: 1, until: 4, at: 10 }
  const redrivenFinals = [span, { ...span, from: 2, until: 3, at: 20 }, { ...span, partition: 1, at: 30 }]
  const queue = { totals: { redrivenFinals } } as unknown as QueueState
  expect([0, 1, 2, 3, 4].map((offset) => redrivenAtOf(queue, jobAt(offset)))).toEqual([
    undefined,
    10,
    20,
    10,
    undefined,
  ])
})
