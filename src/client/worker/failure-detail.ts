// Builds the `detail` of a failed attempt, which the queue keeps in its attempt history.

import { limits } from '../../core/foundation/base/index.ts'
import { errorMessageOf } from '../brokers.ts'

const CAUSES_MAX = 5

/**
 * Returns the `attemptDetail` property of an error if it is a string. Otherwise returns the stacks of the error and of its
 * causes, or the whole text of any other value that is too long for a reason. An empty result means no detail.
 */
export function failureDetailOf(error: unknown): string {
  try {
    return describe(error)
      .slice(0, limits.QUEUE_DETAIL_BYTES_MAX + 1)
      .replace(/\p{Surrogate}/gu, '')
  } catch {
    return ''
  }
}

function describe(error: unknown): string {
  if (!(error instanceof Error)) {
    const text = errorMessageOf(error)
    return text.length > limits.QUEUE_REASON_CHARS_MAX ? text : ''
  }
  const { attemptDetail } = error as { attemptDetail?: unknown }
  if (typeof attemptDetail === 'string') return attemptDetail
  const stacks: string[] = []
  for (let link: unknown = error; link !== undefined && stacks.length <= CAUSES_MAX;) {
    stacks.push(link instanceof Error ? stackOf(link) : errorMessageOf(link))
    link = link instanceof Error ? (link as { cause?: unknown }).cause : undefined
  }
  return stacks.join('\nCaused by: ')
}

/** Firefox and Safari leave the name and the message out of a stack. */
function stackOf({ name, message, stack = '' }: Error): string {
  return stack !== '' && stack.includes(message) ? stack : `${name}: ${message}\n${stack}`.trimEnd()
}
