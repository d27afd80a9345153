// Checks for the replies to the commands in `peer-commands.ts`.

import { limits } from '../base/index.ts'
import type { ReplySchemasByKind } from '../coordinator/index.ts'
import { messageChecks } from '../remote/index.ts'
import type { StoreScheduledRecordsResult, SchedulesRefusal } from './requests.ts'

const {
  isBoolean,
  isNonNegativeSafeInteger: isCount,
  isValidTopicIdField: isId,
  isPartitionNumber: isPartition,
  isText,
  isTimestampMs: isTime,
  listOf,
  nullable,
  oneOf,
  objectMatchingSchema: shaped,
} = messageChecks

const isEnded = shaped({
  kind: oneOf('ended'),
  place: isCount,
  topicId: isId,
  id: nullable(isText),
  endedAt: isTime,
  isCancelled: isBoolean,
  partition: nullable(isPartition),
  offset: nullable(isCount),
})

export const SCHEDULE_REPLY_SCHEMAS: ReplySchemasByKind<StoreScheduledRecordsResult | SchedulesRefusal> = {
  'kept-scheduled': { places: listOf(isCount, limits.SCHEDULED_PER_REQUEST_MAX) },
  'scheduled-ended': { id: nullable(isText), ended: nullable(isEnded) },
  'too-many-scheduled': { scheduledMax: isCount },
}
