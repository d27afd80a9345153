// Validates the stored forms of a topic's resizes and final offsets. See base/partition-sets.ts.

import { limits, schema } from '../../foundation/base/index.ts'

const { isCount, isPartitionNumber, listOf, objectWith, optional } = schema

export const RESIZE_SCHEMA = { firstPartition: isPartitionNumber, resizedAt: isCount }
export const isPartitionEndList = listOf(
  objectWith({ partition: isPartitionNumber, finalOffset: isCount }),
  limits.LIFETIME_PARTITIONS_MAX,
)

/** The fields in which a backup stores the sets of a topic. */
export const PARTITION_SETS_SCHEMA = {
  resizes: optional(listOf(objectWith(RESIZE_SCHEMA), limits.LIFETIME_PARTITIONS_MAX)),
  ends: optional(isPartitionEndList),
}
