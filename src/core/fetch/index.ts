export { isBatchExpired } from './expiry.ts'
export { FetchPath } from './fetch-path.ts'
export { resolveReplicaPosition } from './positions.ts'
export {
  applyTimeBound,
  type FetchHost,
  FetchSession,
  type FetchSlice,
  toFetchRefusal,
  type FetchReadOutcome,
} from './session.ts'
export { type TimedUnreadPosition, type GroupUnreadPosition, UnreadTimeCache } from './unread-times.ts'
