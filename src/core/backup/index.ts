export { BackupService } from './backups.ts'
export {
  type ClusterBackupPoint,
  type PartitionBackupRange,
  TOPIC_DEFINITION_SCHEMA,
  type TopicDefinition,
} from './cut.ts'
export { GroupLogRepair } from './group-log-repair.ts'
export { BACKUP_PROTOCOL } from './peer-commands.ts'
export type { BackupRefusal } from './refusal.ts'
export type { RestoredTopic } from './restore-target.ts'
