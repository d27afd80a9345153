// Encodes the return values of handlers for a queue that stores results.

import { limits } from '../../core/foundation/base/index.ts'
import { errorMessageOf } from '../brokers.ts'
import { NonRetryableError } from './job-errors.ts'
import { jsonOf, type LossHandler } from '../value-encoder.ts'

/** Maximum size of the values in one request. The rest is left for a receipt. */
export const RESULT_BYTES_MAX = limits.CONTROL_REQUEST_BYTES_MAX - 1_024

export interface EncodedResult {
  readonly json: string
  readonly bytes: number
}

/** Returns undefined if the handler has returned nothing. */
export function encodeResult(value: unknown, onLoss: LossHandler): EncodedResult | undefined | NonRetryableError {
  try {
    const json = jsonOf(value, onLoss)
    if (json === undefined) return undefined
    const bytes = json.length > RESULT_BYTES_MAX ? json.length : new TextEncoder().encode(json).length
    if (bytes > RESULT_BYTES_MAX)
      throw new RangeError(
        `its JSON is larger than ${RESULT_BYTES_MAX} bytes. Store it elsewhere, and return a reference to it`,
      )
    return { json, bytes }
  } catch (error) {
    return unstorableResultError(error)
  }
}

/** The job is not retried, because it would repeat its effects and return the same result. */
export function unstorableResultError(cause: unknown): NonRetryableError {
  return new NonRetryableError(`the result cannot be stored: ${errorMessageOf(cause)}`, { cause })
}

/** Builds the body of an acknowledgement. It is JSON text if any job has a result. */
export function buildAckBody(
  receipts: string[],
  results: readonly (EncodedResult | undefined)[],
): string | { receipts: string[] } {
  if (results.every((result) => result === undefined)) return { receipts }
  return `{"receipts":${JSON.stringify(receipts)},"values":[${results.map((result) => result?.json ?? 'null').join()}]}`
}
