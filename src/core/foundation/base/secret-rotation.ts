// Decides which replaced secrets stay valid after a rotation. API keys, webhook URLs and push secrets share this rule.

import { ROTATED_SECRETS_MAX } from './limits.ts'

/**
 * Returns the replaced secrets to keep, newest first. `replaced` is the secret that this rotation replaces, or null if
 * the rotation has no overlap and therefore revokes all old secrets. `earlier` are the unexpired secrets of earlier
 * rotations, which keep their expiry times.
 *
 * Beyond the limit, the second oldest secret is dropped. The oldest is still in use if the rotations were retries after
 * lost responses, and the newest are in use otherwise.
 */
export function retainRotatedSecrets<Secret>(replaced: Secret | null, earlier: readonly Secret[]): Secret[] {
  if (replaced === null) return []
  const secrets = [replaced, ...earlier]
  return secrets.length > ROTATED_SECRETS_MAX ? secrets.toSpliced(-2, 1) : secrets
}
