export { type DriverListener, RaftDriver } from './driver.ts'
export { isReplicaId, nodeIdOf, type ReplicaId, replicaIdOf } from './replica-id.ts'
export {
  COPY_BYTES,
  COPY_POSITIONS,
  decodeStateFile,
  encodeState,
  type SavedState,
  STATE_FILE_BYTES,
  type StateFile,
} from './driver/state-file.ts'
export { isBefore, type Position, type RaftStorage, type SnapshotHead, type Vote } from './driver/storage.ts'
export type { RaftStore, RaftStoreListener, RollbackStore, SnapshotChunk } from './driver/store.ts'
export { batchOf, controlBatch, controlValue, entryOf, votersOf } from './log/entry-batch.ts'
export { EntryIndex } from './log/entry-index.ts'
export { type Entry, entryBytes, lastIndexOf } from './log/entry.ts'
export { decodeMessage, encodeMessage } from './messages/message-codec.ts'
export type { Message, MessageBody, MessageOf } from './messages/message.ts'
export { distance, type Membership } from './membership.ts'
export { defaultRaftOptions, type RaftOptions } from './replica/options.ts'
export type { PlantedFault } from './replica/planted.ts'
export { majorityOf } from './replica/quorum.ts'
export { Raft } from './replica/raft.ts'
export type { Ready, Standing, Write } from './ready.ts'
