// Signs requests as the Standard Webhooks specification defines (https://www.standardwebhooks.com).

import { createHmac, type Hmac, randomBytes } from 'node:crypto'
import { waitForParseTurn } from '../wire/index.ts'

const SECRET_PREFIX = 'whsec_'
const SECRET_BYTES = 32
const STEP_BYTES = 512 * 1024

export function generateSigningSecret(): string {
  return SECRET_PREFIX + randomBytes(SECRET_BYTES).toString('base64')
}

/** Returns the value of the `webhook-signature` header, which has one signature for each secret. */
export function signWebhook(secrets: readonly string[], id: string, timestampS: number, body: Uint8Array): string {
  return formatSignatures(secrets.map((secret) => startSignature(secret, id, timestampS).update(body)))
}

/** Like `signWebhook`, but yields to the event loop. */
export async function signLargeWebhook(
  secrets: readonly string[],
  id: string,
  timestampS: number,
  body: Uint8Array,
): Promise<string> {
  const signatures = secrets.map((secret) => startSignature(secret, id, timestampS))
  for (let at = 0; at < body.length; at += STEP_BYTES) {
    await waitForParseTurn()
    for (const signature of signatures) signature.update(body.subarray(at, at + STEP_BYTES))
  }
  return formatSignatures(signatures)
}

function startSignature(secret: string, id: string, timestampS: number): Hmac {
  return createHmac('sha256', Uint8Array.fromBase64(secret.slice(SECRET_PREFIX.length))).update(`${id}.${timestampS}.`)
}

function formatSignatures(signatures: readonly Hmac[]): string {
  return signatures.map((signature) => `v1,${signature.digest('base64')}`).join(' ')
}
