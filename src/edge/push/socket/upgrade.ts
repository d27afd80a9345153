// The subprotocol of GET /v1/ws, chosen before the request becomes a socket. Left to itself, Bun would accept whichever is offered first.

import { Problem } from '../../wire/index.ts'

const JSON_PROTOCOL = 'naru.v1.json'

/** Returns the subprotocol to answer with. It is empty when none was offered, which means JSON. */
export function subprotocolOf(offered: string | undefined): string | Problem {
  if (offered === undefined) return ''
  // A key that is offered among them has been looked at.
  const names = offered
    .split(',')
    .map((name) => name.trim())
    .filter((name) => !name.startsWith('bearer.'))
  if (names.includes(JSON_PROTOCOL)) return JSON_PROTOCOL
  if (names.some((name) => name.startsWith('naru.'))) {
    return new Problem('unsupported', `The requested subprotocol is not supported. Use ${JSON_PROTOCOL}.`)
  }
  return new Problem('malformed', `The WebSocket subprotocol must be ${JSON_PROTOCOL}`)
}
