// The options that a sender can give a job. They are stored as record headers, so they survive delays, copies and
// restores without a format of their own. A field with an invalid value is refused, and such a header is ignored.

import * as limits from './limits.ts'

export interface JobOptions {
  /** The level of the job in a topic with `priorities`. 1 is the most urgent. Default: the middle level. */
  priority?: number | undefined
  /** The number of attempts after which the job is dead. Default: the queue's `attemptsMax`. */
  attemptsMax?: number | undefined
  /** The delays after the first failed attempt, the second and so on. The last one repeats. Default: the queue's. */
  backoffMs?: readonly number[] | undefined
}

export const JOB_OPTION_HEADERS = {
  priority: 'naru-priority',
  attemptsMax: 'naru-attempts-max',
  backoffMs: 'naru-backoff-ms',
} as const

export const JOB_OPTION_NAMES: readonly (keyof JobOptions)[] = ['priority', 'attemptsMax', 'backoffMs']

function isBetween(value: unknown, min: number, max: number): boolean {
  return Number.isInteger(value) && Number(value) >= min && Number(value) <= max
}

/** Returns what is wrong with the value of an option, or null if it is valid. */
export function validateJobOption(name: keyof JobOptions, value: unknown): string | null {
  if (name !== 'backoffMs') {
    const max = name === 'priority' ? limits.PRIORITY_LEVELS_MAX : limits.QUEUE_ATTEMPTS_MAX
    return isBetween(value, 1, max) ? null : `must be an integer from 1 to ${max}`
  }
  const isValid =
    Array.isArray(value) &&
    isBetween(value.length, 1, limits.QUEUE_BACKOFFS_MAX) &&
    value.every((ms) => isBetween(ms, 0, limits.QUEUE_DELAY_MS_MAX))
  return isValid
    ? null
    : `must be a list of 1 to ${limits.QUEUE_BACKOFFS_MAX} delays from 0 to ${limits.QUEUE_DELAY_MS_MAX} milliseconds`
}

/** Parses an option from a header or a query parameter. Returns undefined if it is absent or invalid. */
export function parseJobOption<Name extends keyof JobOptions>(name: Name, text: string | null): JobOptions[Name] {
  if (text === null || !/^\d+(?:,\d+)*$/.test(text)) return undefined
  const value = name === 'backoffMs' ? text.split(',').map(Number) : Number(text)
  return validateJobOption(name, value) === null ? (value as JobOptions[Name]) : undefined
}

/** Returns the headers of the valid options. */
export function jobOptionHeaders(options: JobOptions): [name: string, value: string][] {
  return JOB_OPTION_NAMES.filter((name) => validateJobOption(name, options[name]) === null).map((name) => [
    JOB_OPTION_HEADERS[name],
    String(options[name]),
  ])
}

/** Returns the level of the records without a priority. It is in partition 0, so that a topic can gain levels later. */
function defaultPriorityOf(levels: number): number {
  return Math.floor(levels / 2) + 1
}

/** A priority beyond the last level counts as that level. */
export function partitionOfPriority(levels: number, priority = defaultPriorityOf(levels)): number {
  const [level, middle] = [Math.min(priority, levels), defaultPriorityOf(levels)]
  return level === middle ? 0 : level < middle ? level : level - 1
}

export function priorityOfPartition(levels: number, partition: number): number {
  const middle = defaultPriorityOf(levels)
  return partition === 0 ? middle : partition < middle ? partition : partition + 1
}
