// Defines the permissions that each WebSocket operation requires, as the route table does for HTTP requests. An
// operation without an entry is a compile error.

import type { AuthenticatedCaller } from '../../../auth/index.ts'
import type { ClientOp } from '../schemas/push-ops.ts'
import { Problem } from '../../../wire/index.ts'
import { resolveSubscriptionFilter } from './socket-ops.ts'

type OpAuthorizer<Name extends ClientOp['op']> = (
  caller: AuthenticatedCaller,
  op: Extract<ClientOp, { op: Name }>,
) => Problem | null

const alwaysAllow = (): null => null

/**
 * The authorization check for each operation. Commits, releases and acknowledgements refer to an existing subscription,
 * which was authorized when it was created. A commit can also name topics. That requires the `describe` permission,
 * because the response reveals whether the topics exist.
 */
const authorizers: { readonly [Name in ClientOp['op']]: OpAuthorizer<Name> } = {
  hello: alwaysAllow,
  ping: alwaysAllow,
  credit: alwaysAllow,
  commit: (caller, { offsets = [] }) =>
    caller.topicsRefusal(
      'describe',
      offsets.map(({ topic }) => topic),
    ),
  release: alwaysAllow,
  unsubscribe: alwaysAllow,
  subscribe: (caller, op) => {
    const filter = resolveSubscriptionFilter(op, caller)
    return (
      (op.group === undefined ? null : caller.groupRefusal('consume', op.group)) ??
      caller.topicsRefusal('read', op.topics) ??
      (filter instanceof Problem ? filter : null)
    )
  },
  receive: (caller, { topic, queue }) => caller.topicsRefusal('read', [topic]) ?? caller.groupRefusal('work', queue),
  ack: alwaysAllow,
  nack: alwaysAllow,
  postpone: alwaysAllow,
  extend: alwaysAllow,
  visibility: alwaysAllow,
  produce: (caller, { topic }) => caller.topicsRefusal('write', [topic]),
}

export function authorizeClientOp(caller: AuthenticatedCaller, op: ClientOp): Problem | null {
  return caller.permissions.isFree ? null : (authorizers[op.op] as OpAuthorizer<ClientOp['op']>)(caller, op)
}
