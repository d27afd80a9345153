// The terms in which a queue explains how a job has ended.

import type { JobState } from './machine/commands.ts'
import { EXACT_CAUSES, VAGUE_CAUSES } from './machine/stored/ending-ranges.ts'

export const ENDING_CAUSES = ['completed', 'cancelled', ...EXACT_CAUSES, 'filtered', 'unknown'] as const
export const UNKNOWN_ENDING_REASONS = [...VAGUE_CAUSES, 'tags-changed', 'unavailable'] as const

export interface JobEnding {
  readonly cause: (typeof ENDING_CAUSES)[number]
  /** Present if and only if the cause is `unknown`. */
  readonly why?: (typeof UNKNOWN_ENDING_REASONS)[number]
  readonly at?: number | undefined
  readonly waitMs?: number | undefined
  readonly runMs?: number | undefined
  readonly receiver?: string | undefined
}

/** A job is `finished` if the queue no longer tracks it. Only then does it have an ending. */
export interface JobFate {
  readonly state: JobState | 'finished'
  readonly ending?: JobEnding
  /** The broad class of the ending. It can be known although the ending is not. */
  readonly outcome?: 'completed' | 'cancelled' | 'expired' | undefined
}
