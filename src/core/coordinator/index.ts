export {
  type RemoteCoordinatorCall,
  isTopicIdField,
  PeerCommandRegistry,
  type PeerProtocol,
  type ReplyChecks,
} from './coordinator-commands.ts'
export { RemoteCommandHandler, type RemoteCommandHandlerContext } from './coordinator-peers.ts'
export { Coordinator, type CoordinatorRefusal, type NotCoordinatorRefusal } from './coordinator.ts'
export { CoordinatorRegistry, type CoordinatorRegistryContext, type InternalTopicRouteResult } from './coordinators.ts'
export { FollowerSnapshotter } from './followed-snapshots.ts'
export { StateBatchEncoder } from './journal-pen.ts'
export { LowestOffsets, type RequiredOffsets, type RequiredOffsetsRequest, queryRequiredOffsets } from './needed.ts'
