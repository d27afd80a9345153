// Ownership proofs, derived from the hash of a principal's secret, which show that a resource was issued to that
// principal (see wire/holder.ts). They can be short, because each guess costs a rejected request.

import { createHmac } from 'node:crypto'
import { letters } from '../../core/base/index.ts'

const LETTERS = 8

export function proofBy(secret: string, thing: string): string {
  return letters(madeOf(secret, thing).subarray(0, LETTERS))
}

/** Derives the 32-bit epoch that proves ownership of a producer id. Callers without a secret use epoch 0. */
export function epochBy(secret: string, producerId: number): number {
  return madeOf(secret, `producer ${producerId}`).readUInt32LE()
}

function madeOf(secret: string, thing: string): Buffer {
  return createHmac('sha256', secret).update(thing).digest()
}
