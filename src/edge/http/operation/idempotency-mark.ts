// Turns the `Idempotency-Key` of a control request into the mark by which its operation recognizes a repeat.

import { requestMarkOf } from '../../operations/index.ts'
import type { ControlPathDeps, ControlRequestContext } from './table.ts'

/** Returns undefined without the header. Two callers never share a mark, and neither do two values of `subject`. */
export function idempotencyMarkOf(
  { broker }: ControlPathDeps,
  { caller, headers }: ControlRequestContext,
  subject: string,
): string | undefined {
  const key = headers['idempotency-key']
  return key ? requestMarkOf(broker, [caller.idempotencyScope, key, subject]) : undefined
}
