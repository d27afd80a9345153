// What a broker hands to a client for later use: a producer id, a transaction, the receipt of a record. Another client that has come to
// know it must not use it. So a proof goes with it that is made of the secret of whom it was handed to: every broker can check that one,
// also after a failover, and none keeps anything for it.

import { Problem } from './problems/problem.ts'

/** Whoever makes a request, as far as proofs go. */
export interface Holder {
  readonly principal: string
  /** Empty where nobody is told apart. */
  proofOf(thing: string): string
  /** Whether this proof was handed to this one with the thing, or access is open. */
  holds(thing: string, proof: string): boolean
}

/** What a proof looks like. */
export const PROOF = '[a-z2-7]{8}'

export function notHeld({ principal }: Holder, what: string): Problem {
  return new Problem('not-allowed', `This ${what} was issued to another principal and cannot be used by ${principal}`, {
    principal,
  })
}
