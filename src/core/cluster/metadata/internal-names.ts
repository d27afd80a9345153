// The names of the broker's internal topics.

export const ARCHIVE_TOPIC = '__archive'
export const ATTEMPTS_TOPIC = '__attempts'
export const GROUPS_TOPIC = '__groups'
export const QUEUES_TOPIC = '__queues'
export const SCHEDULES_TOPIC = '__schedules'
export const TRANSACTIONS_TOPIC = '__transactions'
export type InternalTopic = (typeof INTERNAL_TOPICS)[number]

/** All internal topic names, in sorted order. */
export const INTERNAL_TOPICS = [
  ARCHIVE_TOPIC,
  ATTEMPTS_TOPIC,
  GROUPS_TOPIC,
  QUEUES_TOPIC,
  SCHEDULES_TOPIC,
  TRANSACTIONS_TOPIC,
] as const
