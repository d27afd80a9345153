// Derives the shape of a queue workload from a seed. Uniformly random keys rarely produce the long runs and backlogs of
// real traffic.

import { SimRandom } from './random.ts'

export const WORKLOAD_SHAPE_NAMES = [
  'few-keys',
  'one-key',
  'key-runs',
  'flooding-key',
  'unique-keys',
  'idle-pollers',
  'failing-jobs',
] as const

export interface WorkloadShape {
  readonly name: (typeof WORKLOAD_SHAPE_NAMES)[number]
  /** Maximum number of jobs in one produce request. */
  readonly burstMax: number
  /** Number of additional receivers that mostly wait in long polls. */
  readonly idlePollers: number
  /** Returns the key of the next job, and whether every attempt to process it fails. */
  nextJob(): { key: string; alwaysFails: boolean }
}

/** Consecutive seeds take the shapes in turn, so that a short run covers all of them. */
export function drawWorkloadShape(seed: number): WorkloadShape {
  const random = new SimRandom(seed, 'workload shape')
  const name = WORKLOAD_SHAPE_NAMES[seed % WORKLOAD_SHAPE_NAMES.length]
  const keyCount = random.int(2, 8)
  const runLength = random.int(10, 50)
  const failingShare = name === 'failing-jobs' ? random.pick([0.1, 0.5, 1]) : 0
  let count = 0
  const nextKey = (): number => {
    if (name === 'one-key' || (name === 'flooding-key' && random.chance(0.9))) return 0
    if (name === 'key-runs') return Math.floor(count++ / runLength) % keyCount
    return name === 'unique-keys' ? count++ : random.int(1, keyCount)
  }
  return {
    name,
    burstMax: name === 'idle-pollers' ? 3 : random.pick([6, 40]),
    idlePollers: name === 'idle-pollers' ? random.pick([5, 100]) : 0,
    nextJob: () => ({ key: `k${nextKey()}`, alwaysFails: random.chance(failingShare) }),
  }
}
