// Words the broker's errors for a person at a form, who has written no request and knows no JSON Pointers.

/** The fields of a problem document (RFC 9457) that the console uses. */
export interface ProblemDocument {
  readonly title: string
  readonly code: string
  readonly status?: number
  readonly detail?: string
  readonly retryable?: boolean
  /** The query parameter that is invalid. */
  readonly parameter?: string
  /** The API key that an earlier attempt of the request has created. */
  readonly keyId?: string
  readonly errors?: readonly { readonly pointer: string; readonly message: string }[]
}

const PLAIN_WORDS: readonly (readonly [RegExp, string])[] = [
  [/^Too small: expected \w+ to (be|have) >=/, 'Must $1 at least '],
  [/^Too small: expected \w+ to (be|have) >/, 'Must $1 more than '],
  [/^Too big: expected \w+ to (be|have) <=/, 'Must $1 at most '],
  [/^Too big: expected \w+ to (be|have) </, 'Must $1 less than '],
  [/^Invalid input: expected int\b.*/, 'Must be a whole number'],
  [/^Invalid input: expected number\b.*/, 'Must be a number'],
  [/^Invalid string: must match pattern.*/, 'Has characters or a format that are not allowed'],
]

const HTTP_REQUEST = /\b(?:GET|PUT|POST|PATCH|DELETE) (?:\/v1|…)\//

/** Returns the first error of each field, by the field's name in the request. */
export function fieldErrorsOf({ errors = [], parameter, detail }: ProblemDocument): Map<string, string> {
  const found = new Map<string, string>(parameter === undefined || detail === undefined ? [] : [[parameter, detail]])
  for (const { pointer, message } of errors) {
    const name = pointer.split('/').findLast((step) => /\D/.test(step)) ?? ''
    const plain = PLAIN_WORDS.reduce((text, [pattern, words]) => text.replace(pattern, words), message)
    if (!found.has(name)) found.set(name, withoutRequests(plain))
  }
  return found
}

/** States a problem once. The detail of a problem with field errors only repeats them. */
export function formatProblem(problem: ProblemDocument): string {
  if (!problem.errors?.length) return withoutRequests(problem.detail ?? problem.title)
  return Array.from(fieldErrorsOf(problem), ([name, text]) =>
    name === '' || text.includes(name) ? text : `${name}: ${text}`,
  ).join('. ')
}

/** Words the error of a request that only reads, for which the broker's assurance that nothing was changed is noise. */
export function withoutOutcome(problem: ProblemDocument): ProblemDocument {
  if (problem.code === 'not-coordinator') return { ...problem, detail: 'No broker can serve this data at the moment.' }
  const detail = problem.detail?.replace(
    /, so nothing was changed| Nothing was changed\.| The request had no effect\./,
    '',
  )
  return detail === undefined ? problem : { ...problem, detail }
}

/** Drops the sentences after the first that advise an HTTP request. */
function withoutRequests(text: string): string {
  return text
    .split(/(?<=\.) (?=[A-Z])/)
    .filter((sentence, at) => at === 0 || !HTTP_REQUEST.test(sentence))
    .join(' ')
}
