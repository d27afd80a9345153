// Ownership proofs for resources that a broker issues to a client: producer ids, transactions and queue receipts. Other
// clients must not use such a resource even if they learn its id, so it carries a proof derived from the owner's
// secret. Any broker can verify the proof without storing state, even after a failover.

import { Problem } from './problems/problem.ts'

/** A caller for which ownership proofs can be created and verified. */
export interface ResourceOwner {
  readonly principal: string
  /**
   * Returns this caller's ownership proof for a resource. The proof is empty if the cluster does not distinguish
   * between callers.
   */
  proofOf(subject: string): string
  /**
   * Whether the proof was issued to this caller for the resource. Always true if the cluster does not require
   * authentication.
   */
  verifyProof(subject: string, proof: string): boolean
}

/** The regular expression source that matches an ownership proof. */
export const OWNERSHIP_PROOF_PATTERN = '[a-z2-7]{8}'

export function notOwnerProblem({ principal }: ResourceOwner, what: string): Problem {
  return new Problem('not-allowed', `This ${what} was issued to another principal and cannot be used by ${principal}`, {
    principal,
  })
}
