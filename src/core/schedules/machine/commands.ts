// What a schedule machine can be told, and what it replies. A scheduled record is known by its place: the number that its record has in
// the log of the machine, which no other ever has.

import type { TopicId } from '../../base/index.ts'
import type { ScheduledPart } from './new-scheduled.ts'
import type { CronChanged, Ended, TargetChanged, TargetName } from './records.ts'

/** All of them or none. One whose id waits already takes the place of that one. */
export interface Schedule {
  readonly kind: 'schedule'
  readonly topicId: TopicId
  readonly parts: readonly ScheduledPart[]
  /** Of all records of the request, where others come in commands of their own: none is kept where one of these ids has ended. */
  readonly requestIds?: readonly string[]
}

/** By the id that the sender has given, or by the place where it has none. Repeatable. */
export interface Cancel {
  readonly kind: 'cancel'
  readonly topicId: TopicId
  readonly id: string | null
  readonly place: number
}

/** Binds these records to a partition: from here on they are delivered there, and nothing calls them back. */
export interface HandOver extends TargetName {
  readonly kind: 'hand-over'
  /** In order. Those that were cancelled meanwhile are left out. */
  readonly places: readonly number[]
  /** Used where the machine has no producer id yet; null: `needs-producer-id` is answered then. */
  readonly freshProducerId: number | null
}

/** The records that were handed over last are in the partition. */
export interface HandedOver extends TargetName, Pick<TargetChanged, 'producerEpoch' | 'sequence'> {
  readonly kind: 'handed-over'
  /** In their order. */
  readonly ids: readonly (string | null)[]
  /** Of the first; null: they are there, and nobody knows any more where. */
  readonly baseOffset: number | null
}

/** A time of a schedule has come, or several have passed. */
export interface FireCron {
  readonly kind: 'fire-cron'
  readonly name: string
  /** The time that the schedule was to come to next, null: none. Another has been dealt with already. */
  readonly dueAt: number | null
  readonly topicId: TopicId
  readonly parts: readonly ScheduledPart[]
  readonly lastAt: number | null
  readonly nextAt: number | null
}

export type CronCommand =
  | {
      readonly kind: 'put-cron'
      readonly name: string
      readonly cron: CronChanged
      /** What was there when `cron` was made: where it is not any more, `nextAt` may be a time that has given its record. */
      readonly before: CronChanged | null
    }
  | { readonly kind: 'pause-cron'; readonly name: string; readonly isPaused: boolean; readonly nextAt: number | null }
  | { readonly kind: 'delete-cron'; readonly name: string }

export type CronReply =
  | { readonly kind: 'cron-put'; readonly isNew: boolean; readonly cron: CronChanged }
  /** By somebody else, or because its time has come: look again. */
  | { readonly kind: 'cron-changed' }
  | { readonly kind: 'cron-deleted' }
  | { readonly kind: 'unknown-cron'; readonly name: string }
  | { readonly kind: 'too-many-crons'; readonly cronsMax: number }

export type ScheduleCommand =
  | Schedule
  | Cancel
  | HandOver
  | HandedOver
  /** The partition has forgotten the machine as a producer, and does not have the records: they are numbered anew. */
  | ({ readonly kind: 'renumber' } & TargetName)
  /** The partition takes nothing new any more, and does not have the records: they are to be delivered elsewhere. */
  | ({ readonly kind: 'take-back' } & TargetName)
  /** Of a deleted topic. */
  | { readonly kind: 'drop'; readonly topicId: TopicId; readonly places: readonly number[] }
  | { readonly kind: 'drop-targets'; readonly topicId: TopicId }
  | FireCron
  | CronCommand
  /** Replied to once all that is applied is committed. */
  | { readonly kind: 'settle' }
  /** What ended long ago is not known any more. */
  | { readonly kind: 'forget' }

export type ScheduleRefusal =
  /** It was delivered, or is being delivered, or was cancelled. */
  | { readonly kind: 'scheduled-ended'; readonly id: string | null; readonly ended: Ended | null }
  | { readonly kind: 'unknown-scheduled' }
  | { readonly kind: 'too-many-scheduled'; readonly scheduledMax: number }

export type ScheduleReply =
  /** They have the places from `firstPlace` on, in order. `hasReplaced`: others that waited have made way for them. */
  | { readonly kind: 'scheduled'; readonly firstPlace: number; readonly hasReplaced: boolean }
  | { readonly kind: 'cancelled' }
  | { readonly kind: 'handing-over'; readonly target: TargetChanged }
  /** Nothing of it waits any more. */
  | { readonly kind: 'nothing' }
  | { readonly kind: 'needs-producer-id' }
  | { readonly kind: 'done' }
  | CronReply
  | ScheduleRefusal
