// Builds a join command from a `subscribe` operation that specifies a consumer group.

import type { CallerIdentity, JoinCommand, GroupStartPolicy } from '../../../../core/services/groups/index.ts'
import type { SubscribeOp } from '../schemas/client-ops.ts'

/** Builds the join command. `callerIdentity` identifies the principal that will own the member. */
export function buildJoinCommand(
  op: SubscribeOp,
  group: string,
  member: string,
  callerIdentity: CallerIdentity,
): Omit<JoinCommand, 'kind'> {
  const { topics, from, tags, delivery, assignor, sessionMs, pollMs, rebalanceMs, static: place } = op
  return {
    group,
    member,
    ...callerIdentity,
    topics,
    // The operation has been validated, so `from` is `earliest`, `latest` or `none`.
    ...(from === undefined ? null : { from: from as GroupStartPolicy }),
    ...(tags === undefined ? null : { tags: [...new Set(tags)].sort() }),
    ...(delivery === undefined ? null : { delivery }),
    ...(assignor === undefined ? null : { assignor }),
    ...(sessionMs === undefined ? null : { sessionMs }),
    ...(pollMs === undefined ? null : { pollMs }),
    ...(rebalanceMs === undefined ? null : { rebalanceMs }),
    ...(place === undefined ? null : { static: place }),
  }
}
