// Turns a `subscribe` operation that names a group into the join command of that group.

import type { Asker, Join, StartFrom } from '../../../core/groups/index.ts'
import type { SubscribeOp } from '../schemas/push-ops.ts'

/** `asker`: whose the member is to be. */
export function joinOf(op: SubscribeOp, group: string, member: string, asker: Asker): Omit<Join, 'kind'> {
  const { topics, from, tags, delivery, assignor, sessionMs, pollMs, rebalanceMs, static: place } = op
  return {
    group,
    member,
    ...asker,
    topics,
    // The operation's shape was checked, so this is one of the three a group knows.
    ...(from === undefined ? null : { from: from as StartFrom }),
    ...(tags === undefined ? null : { tags: [...new Set(tags)].sort() }),
    ...(delivery === undefined ? null : { delivery }),
    ...(assignor === undefined ? null : { assignor }),
    ...(sessionMs === undefined ? null : { sessionMs }),
    ...(pollMs === undefined ? null : { pollMs }),
    ...(rebalanceMs === undefined ? null : { rebalanceMs }),
    ...(place === undefined ? null : { static: place }),
  }
}
