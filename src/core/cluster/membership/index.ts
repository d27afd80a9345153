export { CleanShutdownMarker } from './clean-shutdown-marker.ts'
export type { MetadataBarrier } from './metadata-barrier.ts'
export type { QuorumReply, FeatureLevelUpgradeReply, VoterChangeRefusalReason } from './commands.ts'
export type { FeatureUpgradePolicy } from './feature-levels.ts'
export {
  discoverOrFormCluster,
  type ClusterFormationDecision,
  CLUSTER_DISCOVERY_WAIT_MS,
  type SeedBrokerProbeResult,
} from './formation.ts'
export { type BrokerClusterOptions, ClusterMember } from './member.ts'
export { MetadataService, type MetadataReply } from './metadata.ts'
export { type ProducerIdStatus, type ProducerIdResult, ProducerIdAllocator } from './producer-ids.ts'
export { type QuorumRecoveryReport, recoverQuorum } from './quorum-recovery.ts'
export { replaceBroker } from './replacement.ts'
export { targetVoterCount } from './voter-placement.ts'
export { ClusterTimeline } from './timeline.ts'
export { VitalsMeter } from './vitals.ts'
export { CLOCK_SKEW_MAX_MS, ClusterClock } from './cluster-clock.ts'
