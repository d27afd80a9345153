// Negotiates the subprotocol of GET /v1/ws before the upgrade. By default, Bun would accept the first one offered.

import { BATCHES_SUBPROTOCOL } from '../../../../core/storage/record/index.ts'
import { Problem } from '../../../wire/index.ts'

const JSON_PROTOCOL = 'naru.v1.json'

/**
 * Returns the subprotocol for the response, or an error if none of the offered ones is supported. Returns an empty
 * string, which means JSON, if the client offered none.
 */
export function negotiateSubprotocol(offered: string | undefined): string | Problem {
  if (offered === undefined) return ''
  // A `bearer.` entry is a credential and has already been checked during authentication.
  const names = offered
    .split(',')
    .map((name) => name.trim())
    .filter((name) => !name.startsWith('bearer.'))
  if (names.includes(BATCHES_SUBPROTOCOL)) return BATCHES_SUBPROTOCOL
  if (names.includes(JSON_PROTOCOL)) return JSON_PROTOCOL
  if (names.some((name) => name.startsWith('naru.'))) {
    return new Problem('unsupported', `The requested subprotocol is not supported. Use ${JSON_PROTOCOL}.`)
  }
  return new Problem('malformed', `The WebSocket subprotocol must be ${JSON_PROTOCOL}`)
}
