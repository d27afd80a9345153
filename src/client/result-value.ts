// The stored form of the result or progress of a job. It is JSON, so a value that JSON lacks gets a wrapper.

import { RESULT_WRAPPERS, unwrapResult } from '../core/foundation/base/index.ts'
import { decodeBase64, encodeBase64 } from './base64.ts'
import { NaruError } from './naru-error.ts'
import { bytesOf, jsonOf } from './value-encoder.ts'

const WRAPPER_START = /^\{"naru:(bytes|not-stored|value)":/
const REASON_CHARS_MAX = 300

/** Returns the JSON to store, or undefined if there is no value. Throws if JSON cannot hold the value. */
export function encodeResultValue(value: unknown): string | undefined {
  const bytes = bytesOf(value)
  if (bytes !== null) return `{"${RESULT_WRAPPERS.bytes}":"${encodeBase64(bytes)}"}`
  const json = jsonOf(value)
  if (json === undefined && value !== undefined) throw new TypeError(`a ${typeof value} cannot be serialized as JSON`)
  const isLookalike = json !== undefined && WRAPPER_START.test(json) && unwrapResult(JSON.parse(json)) !== null
  return isLookalike ? `{"${RESULT_WRAPPERS.literal}":${json}}` : json
}

export function encodeMissingResult(reason: string): string {
  return JSON.stringify({
    [RESULT_WRAPPERS.notStored]: reason.slice(0, REASON_CHARS_MAX).replace(/\p{Surrogate}/gu, ''),
  })
}

/** Returns the value, or the reason why it was not stored. */
export function decodeResultValue(stored: unknown): { value?: unknown; resultError?: string } {
  const [kind, content] = unwrapResult(stored) ?? ['literal', stored]
  if (kind === 'notStored') return { resultError: String(content) }
  try {
    return { value: kind === 'bytes' ? decodeBase64(content as string) : content }
  } catch {
    return { value: stored }
  }
}

/** @throws {NaruError} `result-not-stored` if the job has completed without its result. */
export function requireResultValue(stored: unknown): unknown {
  const { value, resultError } = decodeResultValue(stored)
  if (resultError === undefined) return value
  const message = `The job has completed, but its result could not be stored: ${resultError}`
  throw new NaruError('result-not-stored', message, { outcome: 'none', retryable: false })
}

/** Adapts an application's parser to stored results. Its output is still in the stored form. */
export function parserOfResults(parse: (json: string) => unknown): (json: string) => unknown {
  return (json) => {
    const kind = WRAPPER_START.test(json) ? unwrapResult(JSON.parse(json))?.[0] : undefined
    if (kind === undefined) return { [RESULT_WRAPPERS.literal]: parse(json) ?? null }
    return kind === 'literal'
      ? { [RESULT_WRAPPERS.literal]: parse(json.slice(json.indexOf('":') + 2, -1)) }
      : JSON.parse(json)
  }
}
