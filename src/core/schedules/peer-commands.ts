// The command that a broker sends to a schedule coordinator on another broker.

import { isTopicIdField, type RemoteCoordinatorCall, type PeerProtocol } from '../coordinator/index.ts'
import { storedFieldValidators } from '../machine/index.ts'
import type { StoreScheduledRecordsRequest, StoreScheduledRecordsResult, SchedulesRefusal } from './requests.ts'
import { isValidBase64ScheduledRecord } from './machine/records.ts'
import { SCHEDULE_REPLY_SCHEMAS } from './peer-replies.ts'

type SchedulePeerCommand = { readonly kind: 'keep-scheduled' } & StoreScheduledRecordsRequest

export type ScheduleCommandSender = RemoteCoordinatorCall<
  SchedulePeerCommand,
  { 'keep-scheduled': StoreScheduledRecordsResult | SchedulesRefusal }
>

const { isWhole, orNull, listOf, objectOf } = storedFieldValidators
const isScheduled = (value: unknown): boolean => typeof value === 'string' && isValidBase64ScheduledRecord(value)

export const SCHEDULE_PROTOCOL: PeerProtocol<SchedulePeerCommand> = {
  commands: {
    // Supported from feature level 5.
    'keep-scheduled': {
      topicId: isTopicIdField,
      records: listOf(objectOf({ record: isScheduled, delayMs: orNull(isWhole) })),
    },
  },
  replies: SCHEDULE_REPLY_SCHEMAS,
}
