// An offset reset, in the form that all transports use: the requested records are unavailable, and reading continues at
// the nearest available offset. HTTP responses list resets next to the records, and push transports send them as
// separate messages.

import type { OutOfRangeOffsetReset } from '../../core/data/contracts/index.ts'
import type { ProblemCode } from './problems/problem-code.ts'
import { refusalToProblem } from './refusal.ts'

export interface OffsetResetView {
  readonly topic: string
  /** The affected partition, or null for all partitions. */
  readonly partition: number | null
  readonly from: number | null
  readonly to: number | null
  readonly reason: ProblemCode
}

export function toOffsetResetView({ topic, partition, from, to, refusal }: OutOfRangeOffsetReset): OffsetResetView {
  return { topic, partition, from, to, reason: refusalToProblem(refusal).code }
}
