// A reset as every transport tells it: records that a reader was to get are gone, and it goes on at the nearest that are there. In an
// answer over HTTP resets stand beside the records, in a push they are messages of their own.

import type { Jump } from '../../core/contracts/index.ts'
import type { ProblemCode } from './problems/problem-code.ts'
import { problemOf } from './refusal.ts'

export interface ResetView {
  readonly topic: string
  /** Null means all partitions. */
  readonly partition: number | null
  readonly from: number | null
  readonly to: number | null
  readonly reason: ProblemCode
}

export function resetView({ topic, partition, from, to, refusal }: Jump): ResetView {
  return { topic, partition, from, to, reason: problemOf(refusal).code }
}
