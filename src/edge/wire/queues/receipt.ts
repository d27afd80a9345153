// Text encoding of queue receipts. A receipt contains the partition, the offset, the lease id and a proof that binds it
// to the receiver. It can be used in a URL path without escaping.

import type { DeliveryReceipt } from '../../../core/services/queues/index.ts'
import { type ResourceOwner, notOwnerProblem, OWNERSHIP_PROOF_PATTERN } from '../holder.ts'
import { Problem } from '../problems/problem.ts'

const OFFSET_DIGITS_MAX = 15
const ZERO = 0x30

/** Matches a receipt: `<partition>.<offset>.<lease>`, optionally followed by `.<proof>`. */
export const RECEIPT_PATTERN = new RegExp(
  `^(0|[1-9][0-9]{0,8})\\.(0|[1-9][0-9]{0,${OFFSET_DIGITS_MAX - 1}})\\.([a-z2-7]{1,64})(?:\\.(${OWNERSHIP_PROOF_PATTERN}))?$`,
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

/** Parses receipts and verifies that they were issued to `holder`. If some were not, the error lists them in `foreign`. */
export function parseReceipts(texts: readonly string[], holder: ResourceOwner): DeliveryReceipt[] | Problem {
  const receipts: DeliveryReceipt[] = []
  const foreign: string[] = []
  // Most receipts differ from the previous one only in their offset, so their lease is parsed and verified only once.
  let previous = null as ParsedLease | null
  for (const text of texts) {
    let offset = previous === null ? null : offsetUnderLease(text, previous)
    if (previous === null || offset === null) {
      const parts = RECEIPT_PATTERN.exec(text)
      if (parts === null) return Problem.at(`/receipts/${receipts.length}`, 'is not a valid receipt')
      const [, partition, digits, lease, proof = ''] = parts
      const prefix = `${partition}.`
      const suffix = text.slice(prefix.length + digits.length)
      const isOwn: boolean =
        suffix === previous?.suffix ? previous.isOwn : holder.verifyProof(leaseProofSubject(lease), proof)
      previous = { partition: Number(partition), lease, prefix, suffix, isOwn }
      offset = Number(digits)
    }
    if (!previous.isOwn) foreign.push(text)
    receipts.push({ partition: previous.partition, offset, lease: previous.lease })
  }
  return foreign.length === 0 ? receipts : notOwnerProblem(holder, 'receipt').with({ foreign })
}

/** A lease, with the text before and after the offset in its receipts. */
interface ParsedLease extends Omit<DeliveryReceipt, 'offset'> {
  /** Whether its proof is valid for the caller. */
  readonly isOwn: boolean
  readonly prefix: string
  readonly suffix: string
}

/** Returns the offset of a valid receipt of the given lease, or null for any other text. */
function offsetUnderLease(text: string, { prefix, suffix }: ParsedLease): number | null {
  const end = text.length - suffix.length
  const digitCount = end - prefix.length
  if (digitCount < 1 || digitCount > OFFSET_DIGITS_MAX || !text.startsWith(prefix) || !text.endsWith(suffix))
    return null
  if (digitCount > 1 && text.charCodeAt(prefix.length) === ZERO) return null
  let offset = 0
  for (let at = prefix.length; at < end; at++) {
    const digit = text.charCodeAt(at) - ZERO
    if (digit < 0 || digit > 9) return null
    offset = offset * 10 + digit
  }
  return offset
}

function leaseProofSubject(lease: string): string {
  return `lease ${lease}`
}
