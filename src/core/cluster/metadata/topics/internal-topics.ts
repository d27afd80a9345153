// Creates the internal topics that store the broker's own durable state. Each is created on first use with a fixed
// partition count, because a name is mapped to its coordinator by hashing over the partitions. Clients can read these
// topics, but cannot write or delete them.

import { assert, type TopicId } from '../../../foundation/base/index.ts'
import type { StateMachineDecision } from '../../../foundation/machine/index.ts'
import type { TopicReply } from '../reply-schemas.ts'
import type { ClusterCommandOf } from '../command-schemas.ts'
import type { ClusterImage } from '../image.ts'
import type { ClusterRecord } from '../records.ts'
import type { TopicConfigPatch } from '../topic-config.ts'
import { SCHEDULES_TOPIC } from '../internal-names.ts'
import { topicCreationDecision } from './topics.ts'

const PARTITIONS = 16
const REPLICATION_FACTOR = 3
const MIB = 1024 * 1024

/**
 * The settings of internal topics, which override the broker's defaults. Segments are small because only closed
 * segments are compacted, and a coordinator must read the entire log when it loads.
 */
const CONFIG: TopicConfigPatch = {
  cleanup: 'compact',
  retentionMs: -1,
  retentionBytes: -1,
  segmentBytes: MIB,
  segmentMs: 24 * 60 * 60_000,
  flush: 'group',
}

/** `__schedules` needs larger segments, because it contains the scheduled records themselves, possibly millions. */
const SCHEDULES_SEGMENT_BYTES = 32 * MIB

/** Creates an internal topic unless it exists. */
export function decideCreateInternalTopic(
  image: ClusterImage,
  { name }: ClusterCommandOf<'create-internal-topic'>,
  now: number,
  newTopicId: () => TopicId,
): StateMachineDecision<ClusterRecord, TopicReply> {
  const existing = image.topicNamed(name)
  if (existing !== null) return { records: [], reply: { kind: 'exists', topic: existing } }
  const id = newTopicId()
  assert(image.topicById(id) === null && !image.isDeleted(id), 'a topic id is new')
  return topicCreationDecision(image, {
    kind: 'topic-created',
    id,
    name,
    partitionCount: PARTITIONS,
    replicationFactor: REPLICATION_FACTOR,
    config: name === SCHEDULES_TOPIC ? { ...CONFIG, segmentBytes: SCHEDULES_SEGMENT_BYTES } : CONFIG,
    createdAt: now,
  })
}
