export { RemoteAppendStream, type RemoteAppendStreamContext } from './append-pipe.ts'
export { AppendSendWindows } from './append-windows.ts'
export { LeaderLocator } from './locator.ts'
export { isPeerText } from './message-fields.ts'
export type {
  PeerResponseItem,
  AppendItem,
  PeerRequestItem,
  KeyLookupRequestItem,
  CoordinatorCommandItem,
  CommandReply,
  ReportedPartitionOffsets,
  WireIdempotencyKeyRecords,
  LockIdempotencyKeyItem,
  OpenFetchItem,
  TrimRequestItem,
} from './message.ts'
export { PeerDataTransport, type PeerRequestServer } from './peer-data-transport.ts'
export { type IdempotencyKeyRequest, RemoteIdempotencyKeys } from './remote-idempotency-keys.ts'
export { RemoteFetch } from './remote-fetch.ts'
export { RemoteFetchManager } from './remote-fetches.ts'
export { RemotePartitionAdmin } from './remote-partition-admin.ts'
