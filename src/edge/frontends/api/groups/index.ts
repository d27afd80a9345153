export { groupListOperations } from './group-list.ts'
export { parseOffsetCommits, groupOffsetOperations } from './group-offsets.ts'
export { handleGroupMemberPoll } from './group-poll.ts'
export { groupRefusalToProblem, memberRefusalToProblem } from './group-problems.ts'
export { groupOperations } from './groups.ts'
export {
  OffsetCommitResponseSchema,
  type GroupListView,
  GroupNameSchema,
  GroupPollResponseSchema,
  type OffsetResetView,
  type GroupDetailsView,
  memberTimeoutFields,
  type OffsetsDeletedView,
  TransactionOffsetsRequestSchema,
  TransactionOffsetsOpenApiSchema,
} from './schemas.ts'
export { POLL_QUERY } from './group-poll.ts'
