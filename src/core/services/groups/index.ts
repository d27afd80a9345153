export type {
  DescribedGroup,
  GroupPartitionPosition,
  GroupServiceRefusal,
  PartitionResetResult,
  GroupMemberRequest,
  OffsetResetRequest,
  MembershipResult,
} from './requests.ts'
export { fetchOffsetBounds } from './end-offsets.ts'
export { GroupCoordinator } from './group-coordinator.ts'
export { GroupService, type LongPollOptions } from './groups.ts'
export type {
  CallerIdentity,
  GroupCommand,
  GroupReply,
  GroupTransaction,
  AssignedPosition,
  JoinCommand,
  Membership,
  OffsetCommit,
  PendingOffset,
  AssignmentPlanError,
  LeaderAssignmentPlanRequest,
  PollCommand,
} from './machine/commands.ts'
export { firstUnreadOffset } from './machine/commands/rewinding.ts'
export { GroupMachine, type GroupMachineOptions } from './machine/group-machine.ts'
export { type GroupRecord, groupRecordCodec } from './machine/state/records.ts'
export type { GroupTopicLookup } from './machine/state/topics.ts'
export type { Assignment, Assignor, GroupsView, GroupView, MemberView, GroupStartPolicy } from './machine/view.ts'
export { MemberPoll, type MemberPollDependencies } from './member-poll.ts'
export { GROUP_PROTOCOL } from './peer-commands.ts'
export type { ClassicServiceRefusal } from './classic-members.ts'
export type { ClassicOffset, ClassicRefusal, ClassicSender } from './machine/classic-commands.ts'
export type { ClassicGroupView, ClassicMember } from './machine/view.ts'
export { MemberEpoch } from './machine/classic-commands.ts'
