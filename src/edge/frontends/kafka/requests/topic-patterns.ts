// Finds the topics that match the patterns of consumers. Kafka specifies RE2, whose matches take linear time.

import { RE2JS, RE2JSException } from 're2js'
import { limits, type TimeSlicer } from '../../../../core/foundation/base/index.ts'
import { Failure } from '../protocol/errors.ts'

const CACHED_PATTERNS_MAX = 256
const TOO_LONG = new Failure(
  'INVALID_REGULAR_EXPRESSION',
  `A pattern can have at most ${limits.KAFKA_PATTERN_CHARS_MAX} characters, including its repetitions`,
)

export class TopicPatterns {
  /** For each list of topic names, the matches of the patterns, oldest first. */
  readonly #cache = new WeakMap<readonly string[], Map<string, readonly string[]>>()

  async match(pattern: string, names: readonly string[], slices: TimeSlicer): Promise<readonly string[] | Failure> {
    const known = this.#cache.getOrInsertComputed(names, () => new Map())
    const cached = pattern === '' ? [] : known.get(pattern)
    if (cached !== undefined) return cached
    const compiled = compile(pattern)
    if (compiled instanceof Failure) return compiled
    const matches: string[] = []
    for (const name of names) {
      await slices.pause()
      if (compiled.matches(name)) matches.push(name)
    }
    known.set(pattern, matches)
    if (known.size > CACHED_PATTERNS_MAX) known.delete(known.keys().next().value!)
    return matches
  }
}

function compile(pattern: string): RE2JS | Failure {
  if (expandedLength(pattern) > limits.KAFKA_PATTERN_CHARS_MAX) return TOO_LONG
  try {
    return RE2JS.compile(pattern)
  } catch (error) {
    if (error instanceof RE2JSException) return new Failure('INVALID_REGULAR_EXPRESSION', error.message)
    throw error
  }
}

/** Returns an upper bound on the length that the compiler works on. A repeated group counts as all that precedes it. */
function expandedLength(pattern: string): number {
  let added = 0
  for (const { index, 1: min, 2: max } of pattern.matchAll(/\{(\d{1,4})(?:,(\d{0,4}))?\}/g)) {
    const mayRepeatGroup = pattern[index - 1] === ')' || pattern.startsWith('\\E', index - 2)
    added += Number(max || min) * (mayRepeatGroup ? Math.min(index + added, limits.KAFKA_PATTERN_CHARS_MAX) : 1)
  }
  return pattern.length + added
}
