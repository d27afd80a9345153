// A refusal as clients see it: a problem document (RFC 9457) with a code of a closed set, what happened (`outcome`), whether trying again
// can help, and the numbers that a client needs to recover. Refusals of the core become problems in refusal.ts and group-refusal.ts only.

import { type ProblemCode, problemCodes } from './problem-code.ts'

/** none: nothing was done. partial: a part was, and the problem says which. unknown: it may have been. */
export type Outcome = 'none' | 'partial' | 'unknown'

export const LISTED_ERRORS_MAX = 20

export interface PointedError {
  /** JSON Pointer into the body. */
  pointer: string
  message: string
}

/** Members beside the standard ones: offsets, limits, epochs, names. */
export type ProblemNumbers = Readonly<Record<string, unknown>>

const RETRY_AFTER_S = '1'

export class Problem {
  readonly code: ProblemCode
  readonly detail: string
  readonly outcome: Outcome
  readonly numbers: ProblemNumbers
  readonly headers: Readonly<Record<string, string>>

  constructor(
    code: ProblemCode,
    detail: string,
    numbers: ProblemNumbers = {},
    outcome: Outcome = code === 'outcome-unknown' ? 'unknown' : 'none',
    headers: Readonly<Record<string, string>> = {},
  ) {
    this.code = code
    this.detail = detail
    this.numbers = numbers
    this.outcome = outcome
    this.headers = headers
  }

  /** What is wrong at one place of the body. */
  static at(pointer: string, message: string): Problem {
    return Problem.ofErrors([{ pointer, message }])
  }

  /** A body that fails validation. The detail has the first error, and `errors` has up to `LISTED_ERRORS_MAX`. */
  static ofErrors(errors: readonly PointedError[], code: 'invalid' | 'unsupported' = 'invalid'): Problem {
    const first = errors[0]
    const where = first.pointer === '' ? '' : `${first.pointer}: `
    const more =
      errors.length > 1
        ? ` (and ${errors.length >= LISTED_ERRORS_MAX ? 'at least ' : ''}${errors.length - 1} more)`
        : ''
    return new Problem(code, `${where}${first.message}${more}`, { errors: errors.slice(0, LISTED_ERRORS_MAX) })
  }

  get status(): number {
    return problemCodes[this.code].status
  }

  /** The same refusal with more numbers, and another outcome where that is known only later. */
  with(numbers: ProblemNumbers, outcome: Outcome = this.outcome): Problem {
    return new Problem(this.code, this.detail, { ...this.numbers, ...numbers }, outcome, this.headers)
  }

  body(): Record<string, unknown> {
    const { status, title, retryable } = problemCodes[this.code]
    const { code, detail, outcome } = this
    return { type: `urn:naru:problem:${code}`, title, status, detail, code, outcome, retryable, ...this.numbers }
  }

  /** As an answer over HTTP. A refusal that passes soon says when to come back. */
  response(): Response {
    const { status } = this
    const headers = new Headers({ ...this.headers, 'content-type': 'application/problem+json' })
    if ((status === 429 || status === 503) && !headers.has('retry-after')) headers.set('retry-after', RETRY_AFTER_S)
    return new Response(JSON.stringify(this.body()), { status, headers })
  }
}
