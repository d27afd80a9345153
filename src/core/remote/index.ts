export { AppendPipe, type AppendPipeContext } from './append-pipe.ts'
export { AppendWindows } from './append-windows.ts'
export { LeaderLocator } from './locator.ts'
export * as messageChecks from './message-checks.ts'
export type { MessageSchema } from './message-checks.ts'
export type {
  PeerResponseItem,
  AppendItem,
  PeerRequestItem,
  KeyLookupRequestItem,
  CommandItem,
  CommandReply,
  ReportedOffsets,
  WireKeyPart,
  LockKeyItem,
  OpenFetchItem,
  TrimItem,
} from './message.ts'
export { PeerDataTransport, type PeerRequestServer } from './place-peers.ts'
export { type IdempotencyKeyRequest, RemoteIdempotencyKeys } from './there-keys.ts'
export { RemoteFetch } from './there-read.ts'
export { RemoteFetchManager } from './there-reads.ts'
export { RemotePartitionAdmin } from './there-trims.ts'
