// What the actors of a client history are told, and what they record.

export type Role = 'producer' | 'member' | 'worker'

export interface ActorSetup {
  readonly role: Role
  /** The number of this process in the history. A restarted actor gets a new number. */
  readonly id: number
  readonly seed: number
  readonly brokers: string[]
  readonly key: string
  readonly topic: string
  /** The name of the group and of the queue. */
  readonly group: string
}

export interface HistoryEvent {
  readonly kind:
    | 'ready'
    /** A producer passed a value to `send`, or a handler was called with it. */
    | 'started'
    /** `send` resolved, or the handler returned. */
    | 'finished'
    /** The handler threw, or hung beyond the job's time limit. */
    | 'threw'
    /** The client confirmed that a job was acknowledged. */
    | 'acknowledged'
    /** The client reported a failure of one record. */
    | 'failed'
    /** The client aborted the signal of a job. */
    | 'aborted'
    /** The client reported that a member lost its partitions or a commit. */
    | 'lost'
    | 'warning'
  readonly at: number
  readonly value?: number
  readonly attempt?: number
  readonly partition?: number
  readonly offset?: number
  /** How long the handler of a member sleeps. */
  readonly workMs?: number
  readonly detail?: string
}

export const CONCURRENCY = 4
export const ATTEMPTS_MAX = 12
export const CRASH_EXIT_CODE = 70

/** Returns true for the jobs whose handler always throws. No other job may become dead. */
export function isDoomed(value: number): boolean {
  return value % 97 === 13
}
