// Whether a caller may do what a row of the route table is for. Decided from the address and the query alone, before the body is read and
// before anything is looked up: so what is missing and what is forbidden are refused alike.

import type { Caller, Gate } from '../../auth/index.ts'
import { Problem } from '../../wire/index.ts'
import { type Address, type Need, PASSED_ON, Query, type Connection, type HeaderBag } from '../../http/index.ts'
import type { Found } from '../route.ts'

export interface Admission {
  readonly caller: Caller
  /** Null: the caller may do this. */
  readonly denied: Problem | null
}

/** A request, as far as it says who makes it and what for. */
export interface Shown {
  readonly method: string
  readonly path: string
  /** Without a ticket. */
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
  // Nobody in particular, who was granted nothing, is not told either what there is.
  if (caller.isAnonymous && grants.length === 0) return { caller, denied: caller.refusal('describe', CLUSTER) }
  // An address that cannot be read names nothing, which its route says.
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
 * As `authorise`, for whom that has refused: proves a token, and refuses nobody by metadata that are behind. `isAlone`: no other broker
 * could know more.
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

/** The ticket of a query; null: there is none. */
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

/** As the header Authorization gives it. */
export function keyIn(headers: HeaderBag): string | undefined | Problem {
  return headers['sec-websocket-protocol'] === undefined ? headers['authorization'] : shownBySocket(headers)
}

/** A browser can send no header with a socket, so the key may stand among the subprotocols: `bearer.` and the key in base64url. */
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
