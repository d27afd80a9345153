// Signs requests as the Standard Webhooks specification defines (https://www.standardwebhooks.com).

import { createHmac, randomBytes } from 'node:crypto'

const SECRET_PREFIX = 'whsec_'
const SECRET_BYTES = 32

export function generateSigningSecret(): string {
  return SECRET_PREFIX + randomBytes(SECRET_BYTES).toString('base64')
}

/** Returns the value of the `webhook-signature` header, which has one signature for each secret. */
export function signWebhook(secrets: readonly string[], id: string, timestampS: number, body: Uint8Array): string {
  const signatures = secrets.map((secret) => {
    const key = Uint8Array.fromBase64(secret.slice(SECRET_PREFIX.length))
    return `v1,${createHmac('sha256', key).update(`${id}.${timestampS}.`).update(body).digest('base64')}`
  })
  return signatures.join(' ')
}
