export type { DescribedGroup, GroupPlace, GroupsRefusal, MemberAsk, ResetAsk, Standing } from './asks.ts'
export { endOf } from './ends.ts'
export { GroupCoordinator } from './group-coordinator.ts'
export { Groups, type Parking } from './groups.ts'
export type {
  Asker,
  GroupCommand,
  GroupReply,
  GroupTransaction,
  HeldPosition,
  Join,
  Membership,
  OffsetCommit,
  PendingOffset,
  PlanFault,
  PlanRequest,
  Poll,
} from './machine/commands.ts'
export { GroupMachine, type GroupMachineOptions } from './machine/group-machine.ts'
export type { PlantedFault } from './machine/planted.ts'
export { type GroupRecord, groupRecords } from './machine/state/records.ts'
export type { GroupTopics } from './machine/state/topics.ts'
export type { Assignment, Assignor, GroupsView, GroupView, MemberView, StartFrom } from './machine/view.ts'
export { MemberPoll } from './member-poll.ts'
export { GROUP_PROTOCOL } from './peer-commands.ts'
