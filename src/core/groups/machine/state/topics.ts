// What group machines know of topics. It is asked only while a command is decided, never while a record is applied, so that every replay
// of the log makes the same groups.

import type { TopicId } from '../../../base/index.ts'

/** A topic that can be consumed. */
export interface GroupTopic {
  readonly id: TopicId
  /** Those to be consumed, ascending: active ones, and retiring ones while they can be read. */
  readonly partitions: readonly number[]
  /** Whether the topic has partitions beyond these that this broker leads and has not opened yet. */
  readonly isOpening?: boolean
}

/** Topics as the broker of a machine knows them. */
export interface GroupTopics {
  topicNamed(name: string): GroupTopic | null
  /** Whether the deletion of the topic is committed. A topic that this broker has not heard of yet is not deleted. */
  isDeleted(topicId: TopicId): boolean
  hasPartition(topicId: TopicId, partition: number): boolean
  /** Behind the last record that consumers can read; null where this broker does not know it, because the partition is not open here. */
  endOffset(topicId: TopicId, partition: number): number | null
  /** No position is above: a reader may stand behind records that it does not see. Null as `endOffset`. */
  highWatermark(topicId: TopicId, partition: number): number | null
  /** The leader epoch of the record before `nextOffset`; null where there is none, or the partition is not open here. */
  leaderEpochBefore(topicId: TopicId, partition: number, nextOffset: number): number | null
}
