export { RemoteAppendStream, type RemoteAppendStreamContext, type UnusedKeyCondition } from './remote-append-stream.ts'
export { AppendSendWindows } from './append-windows.ts'
export { LeaderLocator } from './locator.ts'
export { isBoundedPeerString, isWorkHolder } from './message-fields.ts'
export type {
  PeerResponseItem,
  PeerAppendRequest,
  PeerRequestItem,
  PeerIdempotencyKeyLookupRequest,
  PeerRecordKeyLookupRequest,
  PeerCoordinatorCommandRequest,
  CoordinatorCommandReply,
  ReportedPartitionOffsets,
  WireIdempotencyKeyRecords,
  PeerIdempotencyKeyLockRequest,
  PeerOpenFetchRequest,
  PeerKeyRequest,
  PeerTrimRequest,
} from './message.ts'
export { PeerDataTransport, type PeerRequestServer } from './peer-data-transport.ts'
export {
  type IdempotencyKeyLock,
  type IdempotencyKeyRequest,
  RemoteIdempotencyKeys,
} from './remote-idempotency-keys.ts'
export { RemoteFetch } from './remote-fetch.ts'
export { RemoteFetchManager } from './remote-fetch-manager.ts'
export { RemotePartitionAdmin } from './remote-partition-admin.ts'
