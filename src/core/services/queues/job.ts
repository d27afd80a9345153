// The one answer about a job, which every operation that takes an id returns.

import { JOB_STATES } from './machine/commands.ts'

const FINISHED_STATES = ['completed', 'cancelled', 'removed'] as const
export const ALL_JOB_STATES = ['delayed', ...JOB_STATES, ...FINISHED_STATES] as const

export interface Job {
  readonly id: string
  readonly state: (typeof ALL_JOB_STATES)[number]
  /** Absent if the job has left no result, and nothing else shows whether it has run. */
  readonly attempts?: number | undefined
  /** Why the last attempt has failed, or how the job was removed. */
  readonly reason?: string | undefined
  readonly deliverAt?: number | undefined
  /** Present for a cancelled job, if it is known. */
  readonly wasRunning?: boolean | undefined
}

export function isFinished({ state }: Pick<Job, 'state'>): boolean {
  return (FINISHED_STATES as readonly string[]).includes(state)
}
