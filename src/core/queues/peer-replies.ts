// Checks for the replies to the commands in `peer-commands.ts`.

import { limits } from '../base/index.ts'
import type { ReplySchemasByKind, RequiredOffsets } from '../coordinator/index.ts'
import { messageChecks } from '../remote/index.ts'

const {
  isBoolean,
  isNonNegativeSafeInteger: isCount,
  isPartitionNumber: isPartition,
  isText,
  listOf,
  objectMatchingSchema: shaped,
} = messageChecks

export const QUEUE_REPLY_SCHEMAS: ReplySchemasByKind<RequiredOffsets> = {
  needed: {
    offsets: listOf(shaped({ partition: isPartition, offset: isCount }), limits.PARTITIONS_PER_TOPIC_MAX),
    queues: listOf(shaped({ queue: isText, deletesDone: isBoolean }), limits.QUEUES_MAX),
  },
}
