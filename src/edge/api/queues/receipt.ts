// Text encoding of queue receipts. A receipt contains the partition, the offset, the lease id and a proof that binds it
// to the receiver. It can be used in a URL path without escaping.

import type { DeliveryReceipt } from '../../../core/queues/index.ts'
import { type ResourceOwner, notOwnerProblem, OWNERSHIP_PROOF_PATTERN, Problem } from '../../wire/index.ts'

/** Matches a receipt: `<partition>.<offset>.<lease>`, optionally followed by `.<proof>`. */
export const RECEIPT_PATTERN = new RegExp(
  `^(0|[1-9][0-9]{0,8})\\.(0|[1-9][0-9]{0,14})\\.([a-z2-7]{1,64})(?:\\.(${OWNERSHIP_PROOF_PATTERN}))?$`,
)

/**
 * Returns the suffix that all receipts of one lease share. It contains the lease id. If the lease has an ownership
 * proof, which binds it to its receiver, the suffix also contains that proof.
 */
export function formatLeaseToken(lease: string, holder: ResourceOwner): string {
  const proof = holder.proofOf(leaseProofSubject(lease))
  return proof === '' ? lease : `${lease}.${proof}`
}

/** Formats a receipt. `lease` must be the result of `formatLeaseToken`. */
export function formatReceipt({ partition, offset, lease }: DeliveryReceipt): string {
  return `${partition}.${offset}.${lease}`
}

/** Parses receipts and verifies that they were issued to `holder`. */
export function parseReceipts(texts: readonly string[], holder: ResourceOwner): DeliveryReceipt[] | Problem {
  const receipts: DeliveryReceipt[] = []
  // Most receipts in a request belong to the same lease, so verify that lease's ownership proof only once.
  let proven = ''
  for (const [i, text] of texts.entries()) {
    const parts = RECEIPT_PATTERN.exec(text)
    if (parts === null) return Problem.at(`/receipts/${i}`, 'is not a valid receipt')
    const [, partition, offset, lease, proof = ''] = parts
    const token = `${lease}.${proof}`
    if (token !== proven && !holder.verifyProof(leaseProofSubject(lease), proof))
      return notOwnerProblem(holder, 'receipt')
    proven = token
    receipts.push({ partition: Number(partition), offset: Number(offset), lease })
  }
  return receipts
}

function leaseProofSubject(lease: string): string {
  return `lease ${lease}`
}
