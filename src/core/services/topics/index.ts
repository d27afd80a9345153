export { PartitionResumer } from './partition-resumer.ts'
export { PartitionSealer } from './partition-sealer.ts'
export { TopicCommandService } from './topic-commands.ts'
export { POWER_LOSS_PROTOCOL, PowerLossRecovery } from './power-loss-recovery.ts'
