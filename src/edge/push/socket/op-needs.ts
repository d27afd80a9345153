// What each operation of a socket needs to be allowed, as the route table says it for requests. An operation without a row does not
// compile.

import type { Caller } from '../../auth/index.ts'
import type { ClientOp } from '../schemas/push-ops.ts'
import type { Problem } from '../../wire/index.ts'

type Row<Name extends ClientOp['op']> = (caller: Caller, op: Extract<ClientOp, { op: Name }>) => Problem | null

const nothing = (): null => null

/**
 * Commits, releases and acknowledgements go to a subscription of this socket, which was allowed when it was made. A commit may name topics
 * beside, and its answer tells which there are.
 */
const rows: { readonly [Name in ClientOp['op']]: Row<Name> } = {
  hello: nothing,
  ping: nothing,
  credit: nothing,
  commit: (caller, { offsets = [] }) =>
    caller.topicsRefusal(
      'describe',
      offsets.map(({ topic }) => topic),
    ),
  release: nothing,
  unsubscribe: nothing,
  subscribe: (caller, { topics, group }) =>
    (group === undefined ? null : caller.groupRefusal('consume', group)) ?? caller.topicsRefusal('read', topics),
  receive: (caller, { topic, queue }) => caller.topicsRefusal('read', [topic]) ?? caller.groupRefusal('consume', queue),
  ack: nothing,
  nack: nothing,
  extend: nothing,
  produce: (caller, { topic }) => caller.topicsRefusal('write', [topic]),
}

export function refusalOfOp(caller: Caller, op: ClientOp): Problem | null {
  return caller.standing.isFree ? null : (rows[op.op] as Row<ClientOp['op']>)(caller, op)
}
