// Replaces a broker that lost its data folder, so that an empty folder can join under the same node id. Every step is
// idempotent: if one fails, the operator runs the command again.

import { type ClusterImage, decideUnregisterBroker, type OperatorReply } from '../metadata/index.ts'
import type { QuorumReply } from './commands.ts'
import type { ClusterMember } from './member.ts'
import type { MetadataRefusal } from './metadata.ts'

export type ReplaceBrokerReply = OperatorReply | Extract<QuorumReply, { kind: 'voters-refused' }> | MetadataRefusal

/** Removes the broker from the voters and then frees its node id. Resolves to `forgotten` on success. */
export async function replaceBroker(
  member: Pick<ClusterMember, 'catchUp' | 'changeVoters' | 'operate'>,
  image: () => ClusterImage,
  nodeId: number,
  acceptDataLoss: boolean,
): Promise<ReplaceBrokerReply> {
  const behind = await member.catchUp()
  if (behind !== null) return behind
  const command = { kind: 'forget-broker', nodeId, isLost: true, isReplaced: true, acceptDataLoss } as const
  // Check with a dry run first, so that the broker is not removed from the voters if the replacement would be rejected.
  const dryRun = decideUnregisterBroker(image(), command).reply
  if (dryRun.kind !== 'forgotten') return dryRun
  const vote = await member.changeVoters({ kind: 'remove-voter', nodeId })
  const hasNoVote = vote.kind === 'voters' || (vote.kind === 'voters-refused' && vote.why === 'not-a-voter')
  if (!hasNoVote) return vote
  for (;;) {
    const reply = await member.operate(command)
    if (reply.kind !== 'forgotten' || reply.left === 0) return reply
  }
}
