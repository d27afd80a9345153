// Decides when the tombstones of erasures leave their topics. They contain the keys, and are too small to start a
// compaction by their size, so one is due some time after each erasure. That needs only the receipt, which stays.

import {
  type ClusterImage,
  type Erasure,
  isCompacted,
  listTombstoneTopics,
  retentionPeriodMs,
  type TopicConfigPatch,
} from '../../cluster/metadata/index.ts'
import { resolveReplicaConfig } from '../../data/replicas/index.ts'
import type { TopicId } from '../../foundation/base/index.ts'

const DAY_MS = 24 * 60 * 60_000
/** The erasures within this time share the compaction, because each one makes the next backup copy the topic again. */
const COMPACTION_DELAY_MS = 7 * DAY_MS
/** Allows for the compactions themselves. */
const MARGIN_MS = DAY_MS
/** The latest time that a receipt can print. */
const DATE_MS_MAX = 8.64e15

/** When the tombstones of an erasure leave one topic. */
export interface TombstoneExpiry {
  readonly topic: string
  readonly isSource: boolean
  /** Null if time alone does not remove them. */
  readonly goneBy: number | null
  /** Whether a reader that is behind delays the removal. */
  readonly isHeldByReaders: boolean
  /** Whether a tombstone stays for as long as it is the last record of its partition. */
  readonly keepsFinalTombstone: boolean
}

export function toReceiptDate(atMs: number): number | null {
  return atMs <= DATE_MS_MAX ? Math.ceil(atMs) : null
}

/** Returns the age from which the records of a topic are overdue for compaction, or null if none are. */
export function findOverdueAgeMs({ erasures }: ClusterImage, topicId: TopicId, nowMs: number): number | null {
  const completedAt = erasures.tombstoneTimesOf(topicId).findLast((at) => at + COMPACTION_DELAY_MS <= nowMs)
  return completedAt === undefined ? null : nowMs - completedAt
}

/** Applies the current settings of the topics. A pending erasure has no dates yet. */
export function listTombstoneExpiries(
  image: ClusterImage,
  erasure: Erasure,
  defaults: TopicConfigPatch,
): TombstoneExpiry[] {
  return listTombstoneTopics(erasure).flatMap((topicId) => {
    const topic = image.topicById(topicId)
    if (topic === null) return []
    const config = resolveReplicaConfig(topic, defaults)
    const byRetentionMs =
      config.segmentMs < 0 ? Infinity : config.segmentMs + retentionPeriodMs({ ...config, keep: 'recent' })
    const byCompactionMs = isCompacted(config)
      ? COMPACTION_DELAY_MS + config.compactionLagMs + config.deleteRetentionMs
      : Infinity
    return {
      topic: topic.name,
      isSource: topicId === erasure.topicId,
      goneBy: toReceiptDate((erasure.completion?.at ?? Infinity) + Math.min(byRetentionMs, byCompactionMs) + MARGIN_MS),
      isHeldByReaders: config.keep !== 'recent',
      keepsFinalTombstone: isCompacted(config) && config.keepsFinalTombstone === true,
    }
  })
}
