// Ownership proofs show that a resource, such as a producer id or queue receipt, was issued to a given principal (see
// wire/holder.ts). They are derived from a per-principal secret that only the brokers have. A proof can be short,
// because an attacker must send a request to test each guess.

import { createHmac } from 'node:crypto'
import { toBase32Letters } from '../../core/foundation/base/index.ts'

const PROOF_LENGTH = 8

export function deriveOwnershipProof(secret: string, subject: string): string {
  return toBase32Letters(hmacSha256(secret, subject).subarray(0, PROOF_LENGTH))
}

/** Derives the 32-bit epoch that proves ownership of a producer id. Callers without a secret use epoch 0. */
export function deriveProducerEpoch(secret: string, producerId: number): number {
  return hmacSha256(secret, `producer ${producerId}`).readUInt32LE()
}

/** Derives the proof secret of one principal from a key that several principals share. */
export function derivePrincipalSecret(sharedKey: string, principal: string): string {
  return hmacSha256(sharedKey, `principal ${principal}`).toString('hex')
}

function hmacSha256(secret: string, subject: string): Buffer {
  return createHmac('sha256', secret).update(subject).digest()
}
