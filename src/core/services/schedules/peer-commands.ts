// The commands that a broker sends to a remote schedule coordinator.

import { limits, schema } from '../../foundation/base/index.ts'
import type { RemoteCoordinatorCall, PeerProtocol } from '../coordinator/index.ts'
import type {
  EstimatePendingRequest,
  PendingEstimates,
  PendingRecordsRequest,
  ScheduledRecordCount,
  StoreScheduledRecordsRequest,
  StoreScheduledRecordsResult,
  ScheduleServiceRefusal,
} from './requests.ts'
import { isValidBase64ScheduledRecord } from './machine/records.ts'
import { SCHEDULE_REPLY_SCHEMAS } from './peer-replies.ts'

const { isCount, isTopicIdField, listOf, nullable, strictObject, stringWhere } = schema

type SchedulePeerCommand =
  ({ readonly kind: 'keep-scheduled' } & StoreScheduledRecordsRequest) | PendingRecordsRequest | EstimatePendingRequest

export type ScheduleCommandSender = RemoteCoordinatorCall<
  SchedulePeerCommand,
  {
    'keep-scheduled': StoreScheduledRecordsResult | ScheduleServiceRefusal
    'estimate-scheduled': PendingEstimates | ScheduleServiceRefusal
  } & Record<PendingRecordsRequest['kind'], ScheduledRecordCount | ScheduleServiceRefusal>
>

const isScheduled = stringWhere(isValidBase64ScheduledRecord)

export const SCHEDULE_PROTOCOL: PeerProtocol<SchedulePeerCommand> = {
  commands: {
    // Supported from feature level 5.
    'keep-scheduled': {
      topicId: isTopicIdField,
      records: listOf(strictObject({ record: isScheduled, delayMs: nullable(isCount) })),
    },
    // Supported from feature level 7.
    'count-scheduled': { topicId: isTopicIdField },
    'cancel-all-scheduled': { topicId: isTopicIdField },
    'estimate-scheduled': { topicIds: listOf(isTopicIdField, limits.QUEUES_MAX) },
  },
  replies: SCHEDULE_REPLY_SCHEMAS,
}
