export { type RaftDriverListener, RaftDriver } from './driver.ts'
export { isReplicaId, nodeIdOf, type ReplicaId, replicaIdOf } from './replica-id.ts'
export {
  VOTE_STATE_COPY_BYTES,
  VOTE_STATE_COPY_POSITIONS,
  decodeVoteStateFile,
  encodeVoteState,
  type PersistedVoteState,
  VOTE_STATE_FILE_BYTES,
  type VoteStateFileContents,
} from './driver/state-file.ts'
export {
  isPositionBefore,
  type RaftLogPosition,
  type RaftStorage,
  type RaftSnapshotMetadata,
  type VoteState,
} from './driver/storage.ts'
export type { RaftStore, RaftStoreListener, RollbackEvidenceStore, SnapshotChunk } from './driver/store.ts'
export {
  encodeRaftEntry,
  encodeControlBatch,
  parseControlBatch,
  decodeRaftEntry,
  parseVoters,
} from './log/entry-batch.ts'
export { RaftEntryIndex } from './log/entry-index.ts'
export { type RaftEntry, entryBytes, lastIndexOf } from './log/entry.ts'
export { decodeRaftMessage, encodeRaftMessage } from './messages/message-codec.ts'
export type { RaftMessage, RaftMessageBody, RaftMessageOf } from './messages/message.ts'
export { voterSetDistance, type RaftMembership } from './membership.ts'
export { defaultRaftOptions, type RaftOptions } from './replica/options.ts'
export { majorityQuorumSize } from './replica/vote-tracker.ts'
export { Raft } from './replica/raft.ts'
export type { RaftReady, RaftSoftState, RaftWrite } from './ready.ts'
