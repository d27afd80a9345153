// Receipts as clients hold them: partition, offset, the name of the lease, and the proof of whom the record was handed to, in one text that
// needs no escapes in a path.

import type { Receipt } from '../../../core/queues/index.ts'
import { type Holder, notHeld, PROOF, Problem } from '../../wire/index.ts'

/** What a receipt looks like. */
export const RECEIPT = new RegExp(`^(0|[1-9][0-9]{0,8})\\.(0|[1-9][0-9]{0,14})\\.([a-z2-7]{1,64})(?:\\.(${PROOF}))?$`)

/** What receipts under a lease end with. */
export function leaseText(lease: string, holder: Holder): string {
  const proof = holder.proofOf(thingOf(lease))
  return proof === '' ? lease : `${lease}.${proof}`
}

/** `lease`: as `leaseText` has it. */
export function receiptText({ partition, offset, lease }: Receipt): string {
  return `${partition}.${offset}.${lease}`
}

/** Of a client that has to be their holder. */
export function readReceipts(texts: readonly string[], holder: Holder): Receipt[] | Problem {
  const receipts: Receipt[] = []
  // Most receipts of a request are under one lease, which is proved once.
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
