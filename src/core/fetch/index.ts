export { isBatchExpired } from './expiry.ts'
export { FetchService } from './fetch-path.ts'
export { resolveReplicaPosition } from './positions.ts'
export {
  applyTimeBound,
  type FetchSessionDependencies,
  FetchSession,
  type FetchSlice,
  toFetchRefusal,
  type FetchReadOutcome,
} from './session.ts'
export {
  type UnreadOffsetWithAppendTime,
  type GroupFirstUnreadOffset,
  OldestUnreadTimestampCache,
} from './unread-times.ts'
