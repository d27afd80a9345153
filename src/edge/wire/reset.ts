// An offset reset, in the form that all transports use: the requested records are unavailable, and reading continues at
// the nearest available offset. HTTP responses list resets next to the records, and push transports send them as
// separate messages.

import type { Jump } from '../../core/contracts/index.ts'
import type { ProblemCode } from './problems/problem-code.ts'
import { problemOf } from './refusal.ts'

export interface ResetView {
  readonly topic: string
  /** The affected partition, or null for all partitions. */
  readonly partition: number | null
  readonly from: number | null
  readonly to: number | null
  readonly reason: ProblemCode
}

export function resetView({ topic, partition, from, to, refusal }: Jump): ResetView {
  return { topic, partition, from, to, reason: problemOf(refusal).code }
}
