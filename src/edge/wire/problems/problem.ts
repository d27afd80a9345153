// An error response for clients: a problem document (RFC 9457) with a code from a closed set, the request's `outcome`,
// whether it is retryable, and the values needed to recover. The `*-refusal.ts` files and refusal.ts convert the core's
// refusals to problems.

import { type ProblemCode, problemCodes } from './problem-code.ts'

/**
 * The effect of a failed request. `none`: nothing was applied. `partial`: the problem reports the applied part.
 * `unknown`: it may have been applied.
 */
export type RequestOutcome = 'none' | 'partial' | 'unknown'

export const PROBLEM_FIELD_ERRORS_MAX = 20

export interface FieldValidationError {
  /** A JSON Pointer to the invalid value in the body. */
  pointer: string
  message: string
}

/** The extension fields of a problem, such as offsets, limits, epochs and names. */
export type ProblemExtensions = Readonly<Record<string, unknown>>

const RETRY_AFTER_S = '1'

export class Problem {
  readonly code: ProblemCode
  readonly detail: string
  readonly outcome: RequestOutcome
  readonly numbers: ProblemExtensions
  readonly headers: Readonly<Record<string, string>>

  constructor(
    code: ProblemCode,
    detail: string,
    numbers: ProblemExtensions = {},
    outcome: RequestOutcome = code === 'outcome-unknown' ? 'unknown' : 'none',
    headers: Readonly<Record<string, string>> = {},
  ) {
    this.code = code
    this.detail = detail
    this.numbers = numbers
    this.outcome = outcome
    this.headers = headers
  }

  /** Creates a validation problem for one location in the body. */
  static at(pointer: string, message: string): Problem {
    return Problem.ofErrors([{ pointer, message }])
  }

  /**
   * Creates a problem for a body that fails validation. `detail` has the first error, and `errors` has up to
   * `PROBLEM_FIELD_ERRORS_MAX`.
   */
  static ofErrors(errors: readonly FieldValidationError[], code: 'invalid' | 'unsupported' = 'invalid'): Problem {
    const first = errors[0]
    const where = first.pointer === '' ? '' : `${first.pointer}: `
    const more =
      errors.length > 1
        ? ` (and ${errors.length >= PROBLEM_FIELD_ERRORS_MAX ? 'at least ' : ''}${errors.length - 1} more)`
        : ''
    return new Problem(code, `${where}${first.message}${more}`, { errors: errors.slice(0, PROBLEM_FIELD_ERRORS_MAX) })
  }

  get status(): number {
    return problemCodes[this.code].status
  }

  /** Returns a copy with additional extension fields, and optionally a different outcome. */
  with(numbers: ProblemExtensions, outcome: RequestOutcome = this.outcome): Problem {
    const detail =
      outcome === 'none'
        ? this.detail
        : this.detail.replace(' The request had no effect.', '').replace('had no effect', 'failed')
    return new Problem(this.code, detail, { ...this.numbers, ...numbers }, outcome, this.headers)
  }

  body(): Record<string, unknown> {
    const { status, title, retryable } = problemCodes[this.code]
    const { code, detail, outcome } = this
    return { type: `urn:naru:problem:${code}`, title, status, detail, code, outcome, retryable, ...this.numbers }
  }

  /** Creates the HTTP response. Statuses 429 and 503 include a Retry-After header. */
  response(): Response {
    const { status } = this
    const headers = new Headers({ ...this.headers, 'content-type': 'application/problem+json' })
    if ((status === 429 || status === 503) && !headers.has('retry-after')) headers.set('retry-after', RETRY_AFTER_S)
    return new Response(JSON.stringify(this.body()), { status, headers })
  }
}
