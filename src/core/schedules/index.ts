export type { DuePlace, FoundScheduled, KeepAsk, KeptScheduled, ScheduledName, SchedulesRefusal } from './asks.ts'
export type { CronsRefusal, ShownCron } from './cron-schedules.ts'
export type { ScheduleCommand, ScheduleReply } from './machine/commands.ts'
export { NewScheduled, ScheduledPart } from './machine/new-scheduled.ts'
export {
  type CronRule,
  isScheduledText,
  type MissedTimes,
  type ScheduleRecord,
  scheduleRecords,
} from './machine/records.ts'
export { ScheduleMachine } from './machine/schedule-machine.ts'
export { readScheduled, scheduledFields, ScheduledWriter } from './machine/scheduled-record.ts'
export { ScheduleSession } from './schedule-session.ts'
export { Schedules } from './schedules.ts'
