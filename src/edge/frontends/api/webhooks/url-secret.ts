// The secret in the URL of a webhook. It has 256 random bits, and the cluster stores only its hash.

import { createHash, randomBytes } from 'node:crypto'

export const WEBHOOK_PATH_PREFIX = '/hooks/'
/**
 * A prefix that makes the secret recognizable, even in a mistyped path. It also lets secret scanners detect the secret.
 */
const SECRET_PREFIX = 'naruhook_'
const SECRET_IN_PATH = new RegExp(`(?<=^${WEBHOOK_PATH_PREFIX}).+|${SECRET_PREFIX}.*`)

export function generateUrlSecret(): string {
  return SECRET_PREFIX + randomBytes(32).toString('base64url')
}

export function hashUrlSecret(secret: string): string {
  return createHash('sha256').update(secret).digest('hex')
}

/** Removes the secret of a webhook from a request path, even if the path matches no route. */
export function redactWebhookUrl(path: string): string {
  return path.replace(SECRET_IN_PATH, '{secret}')
}
