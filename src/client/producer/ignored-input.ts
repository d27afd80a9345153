// Warns about input to `send`, `add` and `schedule` that has no effect.

import { NaruError } from '../naru-error.ts'
import type { ClientWarnings } from '../warnings.ts'
import { jobOptionsOf, RECORD_FIELDS } from './record-encoder.ts'
import { JOB_OPTION_NAMES, validateJobOption } from '../../core/foundation/base/index.ts'

/** Limits the warnings, because the field names may come from the application's data. */
const WARNINGS_MAX = 20
const KNOWN_FIELDS: ReadonlySet<string> = /* @__PURE__ */ new Set(RECORD_FIELDS)

const BULLMQ_EQUIVALENTS: ReadonlyMap<string, string> = /* @__PURE__ */ new Map([
  ['delay', 'Use schedule() with "delayMs".'],
  ['attempts', 'Use "attemptsMax".'],
  ['backoff', 'Use "backoffMs".'],
  [
    'jobId',
    'Name the job in the header "job-id". To run duplicates once, give them a "key" and set "merge" on the queue.',
  ],
])

export class IgnoredInputCheck {
  readonly #warnings: ClientWarnings
  readonly #reported = new Set<string>()

  constructor(warnings: ClientWarnings) {
    this.#warnings = warnings
  }

  /** Checks the fields of a record, and the argument that follows it. */
  check(record: unknown, extraArgument?: unknown): void {
    if (typeof extraArgument === 'object' && extraArgument !== null)
      this.#warn('The third argument is ignored. Set options on the record, and use schedule() for a delay.')
    if (typeof record !== 'object' || record === null || ArrayBuffer.isView(record)) return
    for (const field in record) {
      // A consumed record can be sent on as it is.
      if (field === 'value' || field === 'key' || 'appendedAt' in record) continue
      const option = JOB_OPTION_NAMES.find((name) => name === field)
      const value = option && jobOptionsOf(record)[option]
      const fault = value === undefined ? null : validateJobOption(option!, value)
      if (fault !== null) this.#warn(`The record field "${field}" is ignored, because it ${fault}.`)
      if (KNOWN_FIELDS.has(field)) continue
      const advice = BULLMQ_EQUIVALENTS.get(field) ?? 'Put your data in the "value" field.'
      this.#warn(`The record field "${field}" is unknown, so it is not stored. ${advice}`)
    }
  }

  /** Like `check`, for a delayed or transactional record. */
  checkWithoutKey(record: unknown, extraArgument?: unknown): void {
    this.check(record, extraArgument)
    if ((record as { idempotencyKey?: unknown } | null)?.idempotencyKey)
      this.#warn('"idempotencyKey" is ignored in a transaction and by schedule(). Use send(), or set "scheduleId".')
  }

  warnOfMissingLevels(topic: string, levels: number): void {
    this.#warn(
      levels === 1
        ? `"priority" has no effect, because topic "${topic}" has no levels. Set its "priorities".`
        : `A "priority" above ${levels} counts as ${levels}, which is the last level of topic "${topic}".`,
    )
  }

  #warn(message: string): void {
    if (this.#reported.size >= WARNINGS_MAX || this.#reported.has(message)) return
    this.#reported.add(message)
    this.#warnings.warn(new NaruError('ignored-option', message, { outcome: 'none', retryable: false }))
  }
}
