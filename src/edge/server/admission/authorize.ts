// Decides whether a caller may use a route. The decision uses only the path and query, and is made before the body is
// read or any resource is looked up. An unauthorized caller therefore cannot distinguish a missing resource from a
// forbidden one.

import {
  type AuthenticatedCaller,
  findBearerTicket,
  isScopedTicket,
  type RequestAuthenticator,
} from '../../auth/index.ts'
import { Problem } from '../../wire/index.ts'
import {
  FORWARDED_HEADER,
  QueryParams,
  type ServerConnectionControls,
  type RequestHeaderMap,
  type RouteParams,
} from '../../http/index.ts'
import { authorize, confirmMetadata, type Target } from '../../operations/index.ts'
import type { RouteMatch } from '../route.ts'

export interface AdmissionResult {
  readonly caller: AuthenticatedCaller
  /** The authorization error, or null if the request is allowed. */
  readonly denied: Problem | null
}

/** The parts of a request that identify the caller and the target. */
export interface AuthRequestInfo {
  readonly method: string
  readonly path: string
  /** The query string without the `ticket` parameter. */
  readonly queryText: string
  readonly headers: RequestHeaderMap
  readonly ticket: string | null
  readonly request: Request
  readonly connection: ServerConnectionControls | null
}

export function authorizeRequest(
  gate: RequestAuthenticator,
  found: RouteMatch | null,
  requestInfo: AuthRequestInfo,
): AdmissionResult {
  const needs = found?.route.needs ?? 'admitted'
  if (needs === 'open') return { caller: gate.unauthorizedCaller, denied: null }
  const caller = authenticate(gate, requestInfo)
  if (caller instanceof Problem) return { caller: gate.unauthorizedCaller, denied: caller }
  if (caller.ticket !== null && found !== null && found.route.tickets !== 'all')
    return { caller, denied: scopedTicketProblem() }
  const { isFree, grants, allowed } = caller.permissions
  if (isFree || (found !== null && requestInfo.queryText === '' && allowed.has(found))) return { caller, denied: null }
  // Do not reveal which routes exist to an anonymous caller that has no grants.
  if (caller.isAnonymous && grants.length === 0) return { caller, denied: caller.refusal('describe', CLUSTER) }
  if (found !== null && found.route.tickets === undefined && caller.isTicket) {
    const isRead = needs === 'admitted' || needs.every(([action, on]) => action === 'read' || on === 'schedule-topic')
    return { caller, denied: isRead ? plainTicketProblem() : readOnlyTicketProblem() }
  }
  // An unparsable path identifies no resource. The routing step reports that error.
  if (needs === 'admitted' || found === null || found.address instanceof Problem) return { caller, denied: null }
  const denied = authorize(caller, found.route, targetOf(found.address, requestInfo.queryText))
  if (denied !== null) return { caller, denied }
  if (requestInfo.queryText === '') allowed.add(found)
  return { caller, denied: null }
}

/** A route names its topics in the query only if its path has none. */
export function targetOf(address: RouteParams, queryText: string): Target {
  return address.topic === '' ? { ...address, topics: QueryParams.valueIn(queryText, 'topics')?.split(',') } : address
}

/**
 * Repeats `authorizeRequest` for a rejected request. Verifies a token that is not yet cached and refreshes the
 * metadata, so that stale metadata never causes a rejection. A standalone broker skips the refresh.
 */
export async function authorizeAfterRefresh(
  gate: RequestAuthenticator,
  found: RouteMatch | null,
  requestInfo: AuthRequestInfo,
  isStandalone: boolean,
): Promise<AdmissionResult> {
  const key = extractCredential(requestInfo.headers)
  const unproven = typeof key === 'string' ? await gate.verifyJwt(key) : null
  if (unproven !== null) return { caller: gate.unauthorizedCaller, denied: unproven }
  await confirmMetadata({ isStandalone }, gate, () => authorizeRequest(gate, found, requestInfo).denied === null)
  return authorizeRequest(gate, found, requestInfo)
}

/** Returns the `ticket` query parameter, or null if it is absent. */
export function extractTicketParam(queryText: string): string | null {
  return queryText.includes(TICKET) ? QueryParams.valueIn(queryText, TICKET) : null
}

export function removeTicketParam(queryText: string): string {
  return QueryParams.without(queryText, TICKET)
}

function authenticate(
  gate: RequestAuthenticator,
  { method, path, queryText, headers, ticket: ticketParam }: AuthRequestInfo,
): AuthenticatedCaller | Problem {
  const signature = headers[FORWARDED_HEADER]
  if (signature !== undefined) {
    return gate.authenticateForwarded(signature, { method, target: queryText === '' ? path : `${path}?${queryText}` })
  }
  const { authorization } = headers
  const isIgnored = authorization !== undefined && gate.ignores(authorization)
  const key = extractCredential(isIgnored ? { ...headers, authorization: undefined } : headers)
  if (key instanceof Problem) return key
  if (key !== undefined && ticketParam !== null) return multipleCredentialsProblem()
  const ticket = key === undefined ? ticketParam : findBearerTicket(key)
  if (ticket === null) return gate.authenticate(key)
  return method === 'GET' || isScopedTicket(ticket) ? gate.authenticateTicket(ticket) : readOnlyTicketProblem()
}

/** Returns the request's credential in the format of an Authorization header. */
export function extractCredential(headers: RequestHeaderMap): string | undefined | Problem {
  return headers['sec-websocket-protocol'] === undefined
    ? headers['authorization']
    : extractWebSocketCredential(headers)
}

/**
 * Reads the credential of a WebSocket request. Browsers cannot set headers on a WebSocket, so the key can be sent as a
 * subprotocol: `bearer.` followed by the key in base64url.
 */
function extractWebSocketCredential(headers: RequestHeaderMap): string | undefined | Problem {
  const names = headers['sec-websocket-protocol']!.split(',').map((name) => name.trim())
  const tokens = names.filter((name) => name.startsWith(BEARER))
  const { authorization } = headers
  if (tokens.length === 0) return authorization
  if (tokens.length > 1 || authorization !== undefined) return multipleCredentialsProblem()
  return `Bearer ${Buffer.from(tokens[0].slice(BEARER.length), 'base64url').toString('latin1')}`
}

function readOnlyTicketProblem(): Problem {
  return new Problem(
    'malformed',
    'This ticket can be used only to read records with GET. To produce, create a ticket with the write action.',
  )
}

function plainTicketProblem(): Problem {
  return new Problem(
    'not-allowed',
    'This ticket can be used only to read the records and keys of its topics. Use an API key for this request.',
  )
}

function scopedTicketProblem(): Problem {
  return new Problem(
    'not-allowed',
    'This ticket can be used only to fetch, stream or produce records on the …/records routes, to read or ' +
      'write a key, or to open a WebSocket',
  )
}

function multipleCredentialsProblem(): Problem {
  return new Problem('malformed', 'The request has more than one credential. Send only one API key, token or ticket.')
}

const TICKET = 'ticket'
const BEARER = 'bearer.'
const CLUSTER = { cluster: true } as const
