// Refuses the input to `send`, `add` and `schedule` that would not be stored, and warns of a priority that has no effect.

import { JOB_OPTION_NAMES, validateJobOption } from '../../core/foundation/base/index.ts'
import { CONSUMED_FIELDS } from '../consumed-fields.ts'
import { NaruError } from '../naru-error.ts'
import { type Advice, describeUnknownField, withoutCallbackArguments } from '../unknown-fields.ts'
import { invalidRecordError } from '../value-encoder.ts'
import type { ClientWarnings } from '../warnings.ts'
import { jobOptionsOf, RECORD_FIELDS } from './record-encoder.ts'

/** Limits the warnings, because a producer can write to any number of topics. */
const WARNINGS_MAX = 20
const KNOWN_FIELDS: ReadonlySet<string> = /* @__PURE__ */ new Set(RECORD_FIELDS)
/** The further fields of a listed job, and of the entry of a key. */
const LISTED_FIELDS = ['state', 'attempts', 'reason', 'until', 'failedAt', 'leasedAt', 'receiver', 'etag']

const BULLMQ_EQUIVALENTS: Advice = {
  delay: 'Use schedule() with "delayMs"',
  attempts: 'Use "attemptsMax"',
  backoff: 'Use "backoffMs"',
  jobId: 'Name the job in the header "job-id". To run duplicates once, give them a "key" and set "merge" on the queue',
}

export class IgnoredInputCheck {
  readonly #warnings: ClientWarnings
  readonly #reported = new Set<string>()

  constructor(warnings: ClientWarnings) {
    this.#warnings = warnings
  }

  /**
   * Checks the fields of a record, and the argument that follows it in `args`.
   *
   * @throws {NaruError} `invalid-record`.
   */
  check(record: unknown, args?: IArguments): void {
    if (args !== undefined && args.length > 2) refuseThirdArgument(withoutCallbackArguments(args)[2])
    if (typeof record !== 'object' || record === null || ArrayBuffer.isView(record)) return
    for (const field in record) {
      if (field === 'value' || field === 'key') continue
      if (KNOWN_FIELDS.has(field)) checkJobOption(record, field)
      else if (
        !(isConsumed(record) && (CONSUMED_FIELDS.has(field) || LISTED_FIELDS.includes(field))) &&
        record[field as never] !== undefined
      )
        throw invalidRecordError(describeUnknownField('field', field, RECORD_FIELDS, BULLMQ_EQUIVALENTS))
    }
  }

  /** Like `check`, for a delayed or transactional record. */
  checkWithoutKey(record: unknown, args?: IArguments): void {
    this.check(record, args)
    if ((record as { idempotencyKey?: unknown } | null)?.idempotencyKey)
      throw invalidRecordError(
        'a transaction, a batch and schedule() do not support "idempotencyKey". ' +
          'Use send(), the "id" of the batch, or "scheduleId".',
      )
  }

  /** Like `check`, for a delayed record. */
  checkDelayed(record: unknown, args?: IArguments): void {
    this.checkWithoutKey(record, args)
    if ((record as { partition?: unknown } | null)?.partition !== undefined && !isConsumed(record as object))
      throw invalidRecordError('schedule() does not support "partition". Use "key" to keep records together.')
  }

  warnOfMissingLevels(topic: string, levels: number): void {
    const message =
      levels === 1
        ? `"priority" has no effect, because topic "${topic}" has no levels. Set its "priorities".`
        : `A "priority" above ${levels} counts as ${levels}, which is the last level of topic "${topic}".`
    if (this.#reported.size >= WARNINGS_MAX || this.#reported.has(message)) return
    this.#reported.add(message)
    this.#warnings.warn(new NaruError('ignored-option', message, { outcome: 'none', retryable: false }))
  }
}

function refuseThirdArgument(given: unknown): void {
  const name =
    typeof given === 'number' || typeof given === 'string' || given instanceof Date
      ? String(given)
      : Object.entries(given ?? {}).find(([, value]) => value !== undefined)?.[0]
  if (name !== undefined)
    throw invalidRecordError(
      `"${name}" is in a third argument. Set options on the record, and use schedule() for a delay.`,
    )
}

/** A consumed record or a job can be sent on as it is. */
function isConsumed(record: object): boolean {
  return 'appendedAt' in record || 'offset' in record
}

function checkJobOption(record: object, field: string): void {
  const option = JOB_OPTION_NAMES.find((name) => name === field)
  const value = option && jobOptionsOf(record)[option]
  const fault = value === undefined || value === null ? null : validateJobOption(option!, value)
  if (fault !== null) throw invalidRecordError(`"${field}" ${fault}`)
}
