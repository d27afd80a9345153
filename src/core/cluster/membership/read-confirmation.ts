// Lets the controller respond to a voter's metadata read without a round of heartbeats.
//
// A read is linearizable if a majority was still in the controller's term after the read began. A request that states its
// sender's term proves that for the sender, as a heartbeat reply would. With the controller, that is two of three voters.

import type { RaftDriver, ReplicaId } from '../raft/index.ts'

type RaftStatus = Pick<
  NonNullable<RaftDriver['raft']>,
  'term' | 'abstaining' | 'established' | 'leader' | 'voters' | 'commitIndex' | 'lastIndex'
>

/** Returns the term that a request may state. A replica that may have forgotten a vote states none. */
export function termForRead(raft: RaftStatus | null): number | undefined {
  return raft === null || raft.abstaining ? undefined : raft.term
}

/** Returns the offset that the sender's image must reach, or null if the read needs a round of heartbeats. */
export function confirmedReadEnd(raft: RaftStatus | null, sender: ReplicaId, term: number): number | null {
  // An uncommitted entry may be a change of the voters.
  if (raft === null || !raft.established || raft.term !== term || raft.commitIndex < raft.lastIndex) return null
  const confirming = raft.voters.filter((voter) => voter === sender || voter === raft.leader)
  return 2 * confirming.length > raft.voters.length ? raft.commitIndex + 1 : null
}
