// Decides whether a caller may use a route. The decision uses only the path and query, and is made before the body is
// read or any resource is looked up. An unauthorized caller therefore cannot distinguish a missing resource from a
// forbidden one.

import type { Caller, Gate } from '../../auth/index.ts'
import { Problem } from '../../wire/index.ts'
import { type Address, type Need, PASSED_ON, Query, type Connection, type HeaderBag } from '../../http/index.ts'
import type { Found } from '../route.ts'

export interface Admission {
  readonly caller: Caller
  /** The authorization error, or null if the request is allowed. */
  readonly denied: Problem | null
}

/** The parts of a request that identify the caller and the target. */
export interface Shown {
  readonly method: string
  readonly path: string
  /** The query string without the `ticket` parameter. */
  readonly queryText: string
  readonly headers: HeaderBag
  readonly ticket: string | null
  readonly request: Request
  readonly connection: Connection | null
}

export function authorise(gate: Gate, found: Found | null, shown: Shown): Admission {
  const needs = found?.route.needs ?? 'admitted'
  if (needs === 'open') return { caller: gate.nobody, denied: null }
  const caller = admitted(gate, shown)
  if (caller instanceof Problem) return { caller: gate.nobody, denied: caller }
  const { isFree, grants, allowed } = caller.standing
  if (isFree || (found !== null && shown.queryText === '' && allowed.has(found))) return { caller, denied: null }
  // An anonymous caller without grants must not learn even which routes exist.
  if (caller.isAnonymous && grants.length === 0) return { caller, denied: caller.refusal('describe', CLUSTER) }
  // An unparsable path identifies no resource. The routing step reports that error.
  if (needs === 'admitted' || found === null || found.address instanceof Problem) return { caller, denied: null }
  if (shown.ticket !== null && needs.some(([action]) => action !== 'read')) return { caller, denied: onlyReads() }
  const { address } = found
  for (const need of needs) {
    const denied = refusalOf(caller, need, address, shown.queryText)
    if (denied !== null) return { caller, denied }
  }
  if (shown.queryText === '') allowed.add(found)
  return { caller, denied: null }
}

/**
 * Repeats `authorizeRequest` for a rejected request. Verifies a token that is not yet cached and refreshes the
 * metadata, so that stale metadata never causes a rejection. A standalone broker skips the refresh.
 */
export async function authoriseLate(
  gate: Gate,
  found: Found | null,
  shown: Shown,
  isAlone: boolean,
): Promise<Admission> {
  const key = keyIn(shown.headers)
  const unproven = typeof key === 'string' ? await gate.prove(key) : null
  if (unproven !== null) return { caller: gate.nobody, denied: unproven }
  const admission = authorise(gate, found, shown)
  if (admission.denied === null || isAlone) return admission
  await gate.latest()
  return authorise(gate, found, shown)
}

/** Returns the `ticket` query parameter, or null if it is absent. */
export function ticketIn(queryText: string): string | null {
  return queryText.includes(TICKET) ? Query.valueIn(queryText, TICKET) : null
}

export function withoutTicket(queryText: string): string {
  return Query.without(queryText, TICKET)
}

function admitted(gate: Gate, { method, path, queryText, headers, ticket }: Shown): Caller | Problem {
  const mark = headers[PASSED_ON]
  if (mark !== undefined) {
    return gate.admitPassedOn(mark, { method, target: queryText === '' ? path : `${path}?${queryText}` })
  }
  const { authorization } = headers
  const isIgnored = authorization !== undefined && gate.ignores(authorization)
  const key = keyIn(isIgnored ? { ...headers, authorization: undefined } : headers)
  if (key instanceof Problem || ticket === null) return key instanceof Problem ? key : gate.admit(key)
  if (key !== undefined) return twice()
  return method === 'GET' ? gate.admitTicket(ticket) : onlyReads()
}

/** Returns the request's credential in the format of an Authorization header. */
export function keyIn(headers: HeaderBag): string | undefined | Problem {
  return headers['sec-websocket-protocol'] === undefined ? headers['authorization'] : shownBySocket(headers)
}

/**
 * Reads the credential of a WebSocket request. Browsers cannot set headers on a WebSocket, so the key can be sent as a
 * subprotocol: `bearer.` followed by the key in base64url.
 */
function shownBySocket(headers: HeaderBag): string | undefined | Problem {
  const names = headers['sec-websocket-protocol']!.split(',').map((name) => name.trim())
  const tokens = names.filter((name) => name.startsWith(BEARER))
  const { authorization } = headers
  if (tokens.length === 0) return authorization
  if (tokens.length > 1 || authorization !== undefined) return twice()
  return `Bearer ${Buffer.from(tokens[0].slice(BEARER.length), 'base64url').toString('latin1')}`
}

function onlyReads(): Problem {
  return new Problem('malformed', 'A ticket can only be used to read records with GET')
}

function twice(): Problem {
  return new Problem('malformed', 'The request has more than one credential. Send only one key, token or ticket.')
}

const TICKET = 'ticket'
const BEARER = 'bearer.'
const CLUSTER = { cluster: true } as const

function refusalOf(caller: Caller, need: Need, { topic, group, queue }: Address, queryText: string): Problem | null {
  switch (need[1]) {
    case 'topic':
      return caller.topicsRefusal(need[0], [topic])
    case 'topics':
      return caller.topicsRefusal(need[0], Query.valueIn(queryText, 'topics')?.split(',') ?? [])
    case 'any-topic':
    case 'group-topics':
      return caller.mayOnSomeTopic(need[0]) ? null : caller.refusal(need[0], { topic: '*' })
    case 'group':
      return caller.groupRefusal(need[0], group)
    case 'queue':
      return caller.groupRefusal(need[0], queue)
    case 'cluster':
      return caller.clusterRefusal(need[0])
    case 'listed-topics':
    case 'listed-groups':
      return null
  }
}
