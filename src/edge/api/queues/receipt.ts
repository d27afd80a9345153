// Text encoding of queue receipts. A receipt contains the partition, the offset, the lease id and a proof that binds it
// to the receiver. It can be used in a URL path without escaping.

import type { Receipt } from '../../../core/queues/index.ts'
import { type Holder, notHeld, PROOF, Problem } from '../../wire/index.ts'

/** Matches a receipt: `<partition>.<offset>.<lease>`, optionally followed by `.<proof>`. */
export const RECEIPT = new RegExp(`^(0|[1-9][0-9]{0,8})\\.(0|[1-9][0-9]{0,14})\\.([a-z2-7]{1,64})(?:\\.(${PROOF}))?$`)

/** Returns the suffix shared by all receipts of a lease: the lease id and, if there is one, the holder's proof. */
export function leaseText(lease: string, holder: Holder): string {
  const proof = holder.proofOf(thingOf(lease))
  return proof === '' ? lease : `${lease}.${proof}`
}

/** Formats a receipt. `lease` must be the result of `formatLeaseToken`. */
export function receiptText({ partition, offset, lease }: Receipt): string {
  return `${partition}.${offset}.${lease}`
}

/** Parses receipts and verifies that they were issued to `holder`. */
export function readReceipts(texts: readonly string[], holder: Holder): Receipt[] | Problem {
  const receipts: Receipt[] = []
  // Most receipts in a request share one lease, so verify its proof only once.
  let proven = ''
  for (const [i, text] of texts.entries()) {
    const parts = RECEIPT.exec(text)
    if (parts === null) return Problem.at(`/receipts/${i}`, 'is not a valid receipt')
    const [, partition, offset, lease, proof = ''] = parts
    const shown = `${lease}.${proof}`
    if (shown !== proven && !holder.holds(thingOf(lease), proof)) return notHeld(holder, 'receipt')
    proven = shown
    receipts.push({ partition: Number(partition), offset: Number(offset), lease })
  }
  return receipts
}

function thingOf(lease: string): string {
  return `lease ${lease}`
}
