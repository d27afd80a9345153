// Access control operations: /v1/keys, /v1/access and /v1/whoami. This broker generates the secret of an API key and
// returns it once. Only the hash of the secret is sent to the controller and stored.

import { randomFillSync } from 'node:crypto'
import { z } from '@hono/zod-openapi'
import {
  type Action,
  CLUSTER_ACTIONS,
  type Grant,
  grantFaults,
  GROUP_ACTIONS,
  isOneOf,
  TOPIC_ACTIONS,
} from '../../../core/access/index.ts'
import { type AccessCommand, type KeyImage, SESSION_MS } from '../../../core/cluster/index.ts'
import { type Caller, keyPartsOf, newKeyText } from '../../auth/index.ts'
import {
  AccessAskShape,
  AccessPutShape,
  AccessShape,
  AccessToldShape,
  type AccessView,
  KeyAlterShape,
  KeyCreateShape,
  KeyListShape,
  KeyRemovedShape,
  KeyRotateShape,
  KeyShape,
  type KeyView,
  NewKeyShape,
  Problem,
  problemOf,
  problemOfAccess,
  readShape,
  TicketAskShape,
  TicketShape,
  WhoAmIShape,
  type WhoAmIView,
} from '../../wire/index.ts'
import {
  jsonAnswer,
  problemAnswer,
  defined,
  type ControlCall,
  type ControlPath,
  type Operation,
} from '../../http/index.ts'

const PAGE_DEFAULT = 100
const PAGE_MAX = 1_000
const NEEDS = [['access', 'cluster']] as const
/**
 * How long to wait for the other brokers to confirm an access change. A broker that takes longer has lost its lease or
 * is about to.
 */
const EVERYWHERE_MS = 3_000
const LEASE_S = SESSION_MS / 1_000
const OF_CHANGES = ['malformed', 'invalid', 'operation-conflict', 'access-would-lock-out', 'outcome-unknown'] as const

export const accessOperations: readonly Operation[] = [
  {
    id: 'whoAmI',
    method: 'GET',
    path: '/v1/whoami',
    leader: 'any',
    needs: 'admitted',
    tag: 'access',
    summary: 'Get the identity and permissions of the caller',
    answers: { 200: { about: 'The principal of the caller and its grants.', shape: WhoAmIShape } },
    problems: [],
    run: ({ broker }, { caller }) => {
      const { principal } = caller
      const { grants, expiresAt, quota } = caller.standing
      const access = broker.image.access.mode ?? 'open'
      const view: WhoAmIView = { principal, access, grants: grantsView(grants), expiresAt, ...(quota && { quota }) }
      return jsonAnswer(view)
    },
  },
  {
    id: 'checkAccess',
    method: 'POST',
    path: '/v1/access/check',
    leader: 'any',
    needs: 'admitted',
    tag: 'access',
    summary: 'Check whether an action is allowed',
    body: { shape: AccessAskShape, isOptional: false },
    answers: { 200: { about: 'The decision and its reason.', shape: AccessToldShape } },
    problems: ['malformed', 'invalid'],
    run: checkAccess,
  },
  {
    id: 'createTicket',
    method: 'POST',
    path: '/v1/tickets',
    leader: 'any',
    needs: [['read', 'any-topic']],
    tag: 'access',
    summary: 'Create a short-lived read ticket for clients that cannot send headers',
    body: { shape: TicketAskShape, isOptional: false },
    answers: { 201: { about: 'The ticket was created.', shape: TicketShape } },
    problems: ['malformed', 'invalid'],
    run: createTicket,
  },
  {
    id: 'getAccess',
    method: 'GET',
    path: '/v1/access',
    leader: 'metadata',
    needs: NEEDS,
    tag: 'access',
    summary: 'Get the access mode and the anonymous grants',
    answers: { 200: { about: 'The current access settings.', shape: AccessShape } },
    problems: [],
    run: ({ broker }) => {
      const { mode, anonymous } = broker.image.access
      return jsonAnswer(accessView(mode ?? 'open', anonymous))
    },
  },
  {
    id: 'putAccess',
    method: 'PUT',
    path: '/v1/access',
    leader: 'any',
    needs: NEEDS,
    tag: 'access',
    summary: 'Change the access mode or the anonymous grants',
    body: { shape: AccessPutShape, isOptional: false },
    answers: { 200: { about: 'The updated access settings.', shape: AccessShape } },
    problems: OF_CHANGES,
    run: putAccess,
  },
  {
    id: 'listKeys',
    method: 'GET',
    path: '/v1/keys',
    leader: 'metadata',
    needs: NEEDS,
    tag: 'access',
    summary: 'List API keys',
    query: [
      { name: 'after', about: 'Pagination token: the `after` value of the previous page.', shape: z.string() },
      {
        name: 'limit',
        about: 'Maximum number of keys to return.',
        shape: z.int().min(1).max(PAGE_MAX).default(PAGE_DEFAULT),
      },
    ],
    answers: { 200: { about: 'One page of keys, without their secrets.', shape: KeyListShape } },
    problems: ['malformed', 'unknown-parameter'],
    run: listKeys,
  },
  {
    id: 'createKey',
    method: 'POST',
    path: '/v1/keys',
    leader: 'any',
    needs: NEEDS,
    tag: 'access',
    summary: 'Create an API key',
    body: { shape: KeyCreateShape, isOptional: false },
    answers: { 201: { about: 'The new key, including its secret.', shape: NewKeyShape } },
    problems: [...OF_CHANGES, 'limit-reached'],
    run: createKey,
  },
  {
    id: 'getKey',
    method: 'GET',
    path: '/v1/keys/{key}',
    leader: 'metadata',
    needs: NEEDS,
    tag: 'access',
    summary: 'Get an API key',
    answers: { 200: { about: 'The key, without its secret.', shape: KeyShape } },
    problems: ['unknown-key'],
    run: ({ broker }, { address }) => {
      const key = broker.image.access.keys.get(address.key)
      return key === undefined ? unknownKey() : jsonAnswer(keyView(key))
    },
  },
  {
    id: 'alterKey',
    method: 'PATCH',
    path: '/v1/keys/{key}',
    leader: 'any',
    needs: NEEDS,
    tag: 'access',
    summary: 'Update an API key',
    body: { shape: KeyAlterShape, isOptional: false },
    answers: { 200: { about: 'The updated key.', shape: KeyShape } },
    problems: [...OF_CHANGES, 'unknown-key'],
    run: alterKey,
  },
  {
    id: 'rotateKey',
    method: 'POST',
    path: '/v1/keys/{key}/rotate',
    leader: 'any',
    needs: NEEDS,
    tag: 'access',
    summary: 'Rotate the secret of an API key',
    body: { shape: KeyRotateShape, isOptional: true },
    answers: { 201: { about: 'The key, including its new secret.', shape: NewKeyShape } },
    problems: [...OF_CHANGES, 'unknown-key'],
    run: rotateKey,
  },
  {
    id: 'removeKey',
    method: 'DELETE',
    path: '/v1/keys/{key}',
    leader: 'any',
    needs: NEEDS,
    tag: 'access',
    summary: 'Revoke an API key',
    answers: { 200: { about: 'The key was revoked.', shape: KeyRemovedShape } },
    problems: [...OF_CHANGES, 'unknown-key'],
    run: (path, { address, caller }) =>
      keyChanged(path, caller, { kind: 'remove-key', id: address.key, by: caller.principal }),
  },
]

function checkAccess({ gate }: ControlPath, { caller, body }: ControlCall): Response {
  const given = readShape(AccessAskShape, body)
  if (given instanceof Problem) return problemAnswer(given)
  const { principal = caller.principal, action, topic, group } = given
  const denied = principal === caller.principal ? null : caller.clusterRefusal('access')
  if (denied !== null) return problemAnswer(denied)
  const asked = principal === caller.principal ? caller : gate.named(principal)
  const refusal = refusalTo(asked, action, topic, group)
  if (refusal instanceof Problem && refusal.code === 'invalid') return problemAnswer(refusal)
  const because = asked.standing.isFree
    ? 'authentication is not required on this cluster'
    : `${principal} has a grant that allows this action`
  return jsonAnswer({ allowed: refusal === null, because: refusal?.detail ?? because })
}

/**
 * Returns the error that `caller` would receive for `action` on the given resource, or null if the action is allowed.
 */
function refusalTo(caller: Caller, action: Action, topic?: string, group?: string): Problem | null {
  if (topic !== undefined && group === undefined && isOneOf(TOPIC_ACTIONS, action)) {
    return caller.topicsRefusal(action, [topic])
  }
  if (group !== undefined && topic === undefined && isOneOf(GROUP_ACTIONS, action)) {
    return caller.groupRefusal(action, group)
  }
  if (topic === undefined && group === undefined && isOneOf(CLUSTER_ACTIONS, action))
    return caller.clusterRefusal(action)
  return Problem.at(
    '/action',
    'does not apply to this resource. Set topic for a topic action, group for a group action, and neither for a ' +
      'cluster action.',
  )
}

function createTicket({ broker, gate }: ControlPath, { caller, body }: ControlCall): Response {
  const given = readShape(TicketAskShape, body)
  if (given instanceof Problem) return problemAnswer(given)
  const { topics, ttlMs = 600_000 } = given
  const denied = caller.topicsRefusal('read', topics)
  if (denied !== null) return problemAnswer(denied)
  const expiresAt = broker.nowMs() + ttlMs
  const ticket = gate.ticketOf(caller, topics, expiresAt)
  return jsonAnswer({ ticket, expiresAt, url: `/v1/records/stream?topics=${topics.join()}&ticket=${ticket}` }, 201)
}

async function putAccess(path: ControlPath, { caller, body }: ControlCall): Promise<Response> {
  const { broker } = path
  const given = readShape(AccessPutShape, body)
  if (given instanceof Problem) return problemAnswer(given)
  const { mode, anonymous } = given
  const grants = anonymous && grantsOf(anonymous.grants, '/anonymous/grants')
  if (grants instanceof Problem) return problemAnswer(grants)
  const command = { kind: 'set-access', by: caller.principal, ...defined({ mode, anonymous: grants }) } as const
  const reply = await broker.member.changeAccess(command)
  if (reply.kind !== 'access') return refused(reply)
  return (await notEverywhere(path, caller)) ?? jsonAnswer(accessView(reply.mode, reply.anonymous))
}

function listKeys({ broker }: ControlPath, { query }: ControlCall): Response {
  const limit = query.integer('limit', PAGE_DEFAULT, 1, PAGE_MAX)
  if (limit instanceof Problem) return problemAnswer(limit)
  const after = query.get('after') ?? ''
  const behind = [...broker.image.access.keys.values()].filter(({ id }) => id > after)
  const keys = behind.sort((a, b) => (a.id < b.id ? -1 : 1)).slice(0, limit)
  return jsonAnswer({ keys: keys.map(keyView), after: behind.length > limit ? keys.at(-1)!.id : null })
}

async function createKey(path: ControlPath, { caller, body }: ControlCall): Promise<Response> {
  const given = readShape(KeyCreateShape, body)
  if (given instanceof Problem) return problemAnswer(given)
  const grants = grantsOf(given.grants, '/grants')
  if (grants instanceof Problem) return problemAnswer(grants)
  const text = newKeyText(randomFillSync)
  const { name, expiresAt = null, quota } = given
  const asked = { name, grants, expiresAt, ...(quota && { quota: defined(quota) }) }
  return keyChanged(path, caller, { kind: 'create-key', by: caller.principal, ...keyPartsOf(text)!, ...asked }, text)
}

async function alterKey(path: ControlPath, { address, caller, body }: ControlCall): Promise<Response> {
  const given = readShape(KeyAlterShape, body)
  if (given instanceof Problem) return problemAnswer(given)
  const grants = given.grants && grantsOf(given.grants, '/grants')
  if (grants instanceof Problem) return problemAnswer(grants)
  const changes = defined({
    name: given.name,
    expiresAt: given.expiresAt,
    grants,
    quota: given.quota && defined(given.quota),
  })
  return keyChanged(path, caller, { kind: 'alter-key', by: caller.principal, id: address.key, ...changes })
}

async function rotateKey(path: ControlPath, { address, caller, body }: ControlCall): Promise<Response> {
  const given = body.length === 0 ? {} : readShape(KeyRotateShape, body)
  if (given instanceof Problem) return problemAnswer(given)
  const id = address.key
  if (path.broker.image.access.keys.get(id) === undefined) return unknownKey()
  const text = newKeyText(randomFillSync, id)
  const { hash } = keyPartsOf(text)!
  const { overlapMs = 0 } = given
  return keyChanged(path, caller, { kind: 'rotate-key', by: caller.principal, id, hash, overlapMs }, text)
}

/**
 * Submits a key command to the controller and builds the response. `text` is the new secret, if any. It is returned
 * only after the controller has accepted its hash.
 */
async function keyChanged(
  path: ControlPath,
  caller: Caller,
  command: AccessCommand,
  text: string | null = null,
): Promise<Response> {
  const reply = await path.broker.member.changeAccess(command)
  if (reply.kind !== 'key' && reply.kind !== 'key-gone') return refused(reply)
  // Always return a new secret, without waiting for the other brokers. They accept it immediately, because they refresh
  // their metadata before they reject a key.
  const late = text === null ? await notEverywhere(path, caller) : null
  if (late !== null) return late
  if (reply.kind === 'key-gone') return jsonAnswer({ id: reply.id })
  if (text === null) return jsonAnswer(keyView(reply.key))
  return jsonAnswer({ ...keyView(reply.key), key: text }, 201, { location: `/v1/keys/${reply.key.id}` })
}

/**
 * Waits until every live broker has applied the latest access change, so that a revocation is effective on all brokers
 * once it is acknowledged. Each broker receives a request that it serves only after applying all earlier changes.
 * Returns null if all brokers confirm in time, otherwise an error response.
 */
async function notEverywhere(path: ControlPath, caller: Caller): Promise<Response | null> {
  const { broker, nodeId } = path
  const others = [...broker.image.liveBrokers()].filter((other) => other.nodeId !== nodeId)
  const knows = async ({ address }: { readonly address: string }): Promise<boolean> => {
    const answer = await path.askOther(new Request('http://broker/v1/access'), caller, address)
    void answer.body?.cancel()
    return answer.status < 500
  }
  const late = new Set(others.map((other) => other.nodeId))
  const asked = others.map(async (other) => void ((await knows(other)) && late.delete(other.nodeId)))
  await Promise.race([Promise.all(asked), Bun.sleep(EVERYWHERE_MS)])
  if (late.size === 0) return null
  const brokers = [...late]
  const detail =
    `The change was committed, but these brokers have not confirmed it: ${brokers.join(', ')}. A disconnected ` +
    `broker starts rejecting all keys within ${LEASE_S} s and continues until it has caught up.`
  return problemAnswer(new Problem('outcome-unknown', detail, { brokers }, 'partial'))
}

type Reply = Awaited<ReturnType<ControlPath['broker']['member']['changeAccess']>>

function refused(reply: Reply): Response {
  switch (reply.kind) {
    case 'access-refused':
      return problemAnswer(problemOfAccess(reply))
    case 'key':
    case 'key-gone':
    case 'access':
      // The reply belongs to a different kind of command, so the outcome of this command is unknown.
      return problemAnswer(problemOf({ kind: 'unknown-outcome' }))
    default:
      return problemAnswer(problemOf(reply))
  }
}

function unknownKey(): Response {
  return problemAnswer(problemOfAccess({ kind: 'access-refused', why: 'unknown-key' }))
}

/**
 * Validates the grants of a request body and removes their undefined fields. `pointer` is their JSON pointer in the
 * body, for error messages.
 */
function grantsOf(given: z.infer<typeof KeyShape>['grants'], pointer: string): readonly Grant[] | Problem {
  const grants = given.map((grant) => defined(grant))
  const faults = grantFaults(grants)
  if (faults.length === 0) return grants
  return Problem.ofErrors(faults.map((fault) => ({ pointer: pointer + fault.pointer, message: fault.message })))
}

function keyView({ id, name, grants, expiresAt, createdAt, createdBy, quota }: KeyImage): KeyView {
  return { id, name, grants: grantsView(grants), expiresAt, createdAt, createdBy, ...(quota && { quota }) }
}

function accessView(mode: AccessView['mode'], anonymous: readonly Grant[]): AccessView {
  return { mode, anonymous: { grants: grantsView(anonymous) } }
}

function grantsView(grants: readonly Grant[]): KeyView['grants'] {
  return grants.map(({ actions, topics, groups, cluster }) => ({
    actions: [...actions],
    ...(topics && { topics: [...topics] }),
    ...(groups && { groups: [...groups] }),
    ...(cluster && { cluster }),
  }))
}
