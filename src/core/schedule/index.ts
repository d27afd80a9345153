export type { CronReply, ScheduleCommand, ScheduleRefusal, ScheduleReply } from './commands.ts'
export {
  type CronChanged,
  type CronRule,
  type Ended,
  type MissedTimes,
  isScheduledText,
  type ScheduleRecord,
  scheduleRecords,
  type TargetChanged,
  type TargetName,
} from './records.ts'
export { NewScheduled, NO_DELAY, type ScheduledPart, SpareParts } from './new-scheduled.ts'
export { ScheduleMachine } from './schedule-machine.ts'
export {
  addStored,
  isScheduled,
  scheduledBatch,
  readScheduled,
  type ScheduledFields,
  scheduledFields,
  scheduledTags,
  scheduledTtlMs,
  type ScheduledWith,
  ScheduledWriter,
} from './scheduled-record.ts'
export type { TopicSchedule } from './topic-schedule.ts'
