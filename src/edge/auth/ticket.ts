// Tickets are short-lived credentials for reading specific topics, for clients that cannot send headers, such as
// EventSource. A ticket appears in a URL, where it may be exposed, so it is read-only and expires quickly.
//
// Tickets are not stored. They are signed with the hash of the issuer's key, which all brokers have in their metadata
// and clients do not receive. Revoking or rotating the key therefore invalidates its tickets too.

import { createHmac, timingSafeEqual } from 'node:crypto'

export interface ReadTicket {
  /** The serialized identity of the issuer. See identity.ts. */
  readonly identity: string
  readonly topics: readonly string[]
  readonly expiresAt: number
}

const VERSION = 'nt1'

export function encodeTicket({ identity, topics, expiresAt }: ReadTicket, hash: string): string {
  const payload = Buffer.from(JSON.stringify([identity, expiresAt, ...topics])).toString('base64url')
  return `${VERSION}.${payload}.${signature(payload, hash)}`
}

/** Parses a ticket without verifying its signature. Returns null if the text is not a ticket. */
export function parseUnverifiedTicket(text: string): ReadTicket | null {
  const [version, payload = ''] = text.split('.')
  if (version !== VERSION) return null
  try {
    const [identity, expiresAt, ...topics] = JSON.parse(Buffer.from(payload, 'base64url').toString()) as unknown[]
    if (typeof identity !== 'string' || !Number.isSafeInteger(expiresAt)) return null
    return { identity, expiresAt: Number(expiresAt), topics: topics.map(String) }
  } catch {
    return null
  }
}

/** Whether the ticket was signed with `hash`, the hash of one of the issuer's valid secrets. */
export function isTicketSignatureValid(text: string, hash: string): boolean {
  const [, payload = '', given = ''] = text.split('.')
  const expected = Buffer.from(signature(payload, hash))
  const presented = Buffer.from(given)
  return presented.length === expected.length && timingSafeEqual(presented, expected)
}

function signature(payload: string, hash: string): string {
  return createHmac('sha256', hash).update(`${VERSION}.${payload}`).digest('base64url')
}
