export { groupListOperations } from './group-list.ts'
export { givenOffsets, groupOffsetOperations } from './group-offsets.ts'
export { pollMember } from './group-poll.ts'
export { problemOfGroup, problemOfMember } from './group-refusal.ts'
export { groupOperations } from './groups.ts'
export {
  GroupCommittedShape,
  type GroupListView,
  GroupName,
  GroupPolledShape,
  type GroupResetView,
  type GroupShownView,
  memberTimes,
  type OffsetsDeletedView,
  TransactionOffsets,
  TransactionOffsetsShape,
} from './schemas.ts'
