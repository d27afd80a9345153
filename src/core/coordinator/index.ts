export {
  type AskOther,
  isTopicField,
  PeerCommands,
  type PeerProtocol,
  type ReplyChecks,
} from './coordinator-commands.ts'
export { ServedCommands, type ServedCommandsContext } from './coordinator-peers.ts'
export { Coordinator, type CoordinatorRefusal, type NotCoordinator } from './coordinator.ts'
export { Coordinators, type CoordinatorsContext, type InternalRoute } from './coordinators.ts'
export { FollowedSnapshots } from './followed-snapshots.ts'
export { JournalPen } from './journal-pen.ts'
export { LowestOffsets, type Needed, type NeededAsk, neededAt } from './needed.ts'
