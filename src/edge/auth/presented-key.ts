// Finds the id of the API key in a rejected credential, so that the audit log shows which client still uses an old key.

import { isKeyId } from '../../core/cluster/metadata/index.ts'
import type { AuditEntry } from './audit.ts'
import { parseCredential } from './authenticator.ts'
import { parseApiKey } from './key-text.ts'
import { parseUnverifiedTicket } from './ticket.ts'

const SQS_KEY_ID_PATTERN = /^AWS4-HMAC-SHA256 +Credential=([^/]+)\//

/**
 * `credential` is an Authorization header, an API key or a ticket. The id is unverified. Text that does not have the form
 * of an id is never returned, because it could be a misplaced secret.
 */
export function describePresentedKey(credential: string): Pick<AuditEntry, 'presentedKey'> {
  const token = parseCredential(credential) ?? credential
  const id =
    parseApiKey(token)?.id ??
    parseUnverifiedTicket(token)?.identity.replace(/^key:/, '') ??
    SQS_KEY_ID_PATTERN.exec(credential)?.[1]
  return id !== undefined && isKeyId(id) ? { presentedKey: id } : {}
}
