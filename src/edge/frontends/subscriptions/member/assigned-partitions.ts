// Tracks the partitions that are assigned to a group member. For each partition, it stores the sent offset, the
// committed offset and whether the partition is revoked. It filters out client commits that make no progress. The group
// coordinator decides whether a commit is valid.

import {
  firstReusedOffset,
  isPartitionRemoved,
  lossEpochOf,
  type TopicId,
} from '../../../../core/foundation/base/index.ts'
import type { ClusterImage } from '../../../../core/cluster/metadata/index.ts'
import type { CursorEntry, FetchPosition } from '../../../../core/data/contracts/index.ts'
import type { Assignment, MemberPoll, OffsetCommit } from '../../../../core/services/groups/index.ts'

type MemberOffsetCommit = OffsetCommit & { readonly leaderEpoch: number | null }

export interface MemberPartition {
  readonly topic: string
  readonly partition: number
}

export interface AssignedPartitionOffset extends MemberPartition {
  readonly topicId: TopicId
  readonly nextOffset: number
}

interface PartitionProgress {
  readonly key: string
  readonly topicId: TopicId
  readonly topic: string
  readonly partition: number
  position: FetchPosition
  /** The offset after the last record that was sent or skipped. */
  sentOffset: number
  /**
   * The offset after the last record that was sent. The client has uncommitted records while `committedOffset` is
   * lower.
   */
  deliveredOffset: number
  committedOffset: number
  /** The offsets refer to the log after the accepted data loss of this epoch. */
  lossEpoch: number
  /** The offsets of the sent records that such losses have discarded. */
  lost: { readonly from: number; readonly until: number } | null
  isRevoked: boolean
}

export class AssignedPartitions {
  readonly #broker: { readonly image: ClusterImage }
  #partitions = new Map<string, PartitionProgress>()
  /** Last committed offset of each released partition, so that a repeated commit can be ignored. */
  readonly #releasedOffsets = new Map<string, number>()

  constructor(broker: { readonly image: ClusterImage }) {
    this.#broker = broker
  }

  /** True if any record has been sent but not committed. */
  get hasUncommittedRecords(): boolean {
    for (const progress of this.#partitions.values()) if (this.#hasUncommitted(progress)) return true
    return false
  }

  /** True if the client has committed all records that it received from the revoked partitions. */
  get isRevokedFullyCommitted(): boolean {
    for (const progress of this.#partitions.values())
      if (progress.isRevoked && this.#hasUncommitted(progress)) return false
    return true
  }

  /** The partitions that the client still owns, including revoked ones that it has not released. */
  get owned(): Assignment {
    return [...this.#partitions.values()].map(({ topicId, partition }) => ({ topicId, partitions: [partition] }))
  }

  /**
   * Takes over the positions of a new poll, and advances them past the records that were already sent. Returns
   * the partitions that were added and those that were removed.
   */
  adopt(poll: MemberPoll): { assigned: AssignedPartitionOffset[]; gone: MemberPartition[] } {
    const before = this.#partitions
    const assigned: AssignedPartitionOffset[] = []
    this.#partitions = new Map()
    for (const position of poll.session.positions) {
      const { topic, reader, offset } = position
      const key = partitionKey(topic.id, reader.partition)
      const known = before.get(key)
      before.delete(key)
      if (known === undefined)
        assigned.push({ topic: topic.name, topicId: topic.id, partition: reader.partition, nextOffset: offset })
      const losses = poll.lossesOf(position)
      const progress = known ?? createProgress(key, position, lossEpochOf(losses))
      progress.position = position
      const reusedOffset = firstReusedOffset(losses, progress.lossEpoch)
      progress.lossEpoch = lossEpochOf(losses)
      if (reusedOffset < progress.sentOffset) rewindProgress(progress, reusedOffset)
      // Do not report the skipped offsets twice. The client was notified when this member first read past them.
      else if (known !== undefined && position.offset <= progress.sentOffset) position.jump = null
      position.offset = Math.max(position.offset, progress.sentOffset)
      this.#partitions.set(key, progress)
      this.#releasedOffsets.delete(key)
    }
    for (const progress of before.values()) this.#releasedOffsets.set(progress.key, progress.committedOffset)
    return { assigned, gone: [...before.values()].map(toMemberPartition) }
  }

  /** Marks partitions as revoked, and returns those that were not already marked. */
  revoke(assignment: Assignment): MemberPartition[] {
    const memberPartitions: MemberPartition[] = []
    for (const { topicId, partitions } of assignment) {
      for (const partition of partitions) {
        const progress = this.#partitions.get(partitionKey(topicId, partition))
        if (progress === undefined || progress.isRevoked) continue
        progress.isRevoked = true
        memberPartitions.push(toMemberPartition(progress))
      }
    }
    return memberPartitions
  }

  /** Removes the revoked partitions after the client has released them. */
  releaseRevoked(): void {
    for (const progress of this.#partitions.values()) {
      if (!progress.isRevoked) continue
      this.#partitions.delete(progress.key)
      this.#releasedOffsets.set(progress.key, progress.committedOffset)
    }
  }

  /** Marks all records before the session's positions as sent. */
  markSent(): void {
    for (const progress of this.#partitions.values())
      progress.deliveredOffset = progress.sentOffset = progress.position.offset
  }

  /** Notes that the session has advanced although it found no records to send. */
  markSkipped(): void {
    for (const progress of this.#partitions.values()) progress.sentOffset = progress.position.offset
  }

  /**
   * Marks all records before the session's positions as sent and committed, so that the client need not commit them.
   */
  markSentAndCommitted(): void {
    for (const progress of this.#partitions.values())
      progress.committedOffset = progress.sentOffset = progress.position.offset
  }

  /** Moves the session back to the first record that was not sent. */
  rewind(): void {
    for (const progress of this.#partitions.values()) progress.position.offset = progress.sentOffset
  }

  /** Returns the entries that are beyond the committed offset of their partition. */
  filterUncommitted(entries: readonly CursorEntry[]): MemberOffsetCommit[] {
    const offsets: MemberOffsetCommit[] = []
    for (const { topicId, partition, offset, epoch } of entries) {
      const progress =
        topicId === null
          ? this.#findByPartitionNumber(partition)
          : this.#partitions.get(partitionKey(topicId, partition))
      const id = progress?.topicId ?? topicId
      // Skip the entry if its topic is unknown or has been deleted.
      if (id === null || (progress === undefined ? this.#broker.image.isDeleted(id) : this.#isDeleted(progress)))
        continue
      const known = progress?.committedOffset ?? this.#releasedOffsets.get(partitionKey(id, partition)) ?? -1
      const nextOffset = progress === undefined ? offset : this.#limitToKeptRecords(progress, offset, epoch)
      if (nextOffset > known) offsets.push({ topicId: id, partition, nextOffset, leaderEpoch: epoch })
    }
    return offsets
  }

  /**
   * Updates the committed offsets after a successful commit. Returns true if the commit goes beyond the records that
   * were sent. The reader must then seek forward.
   */
  recordCommit(offsets: readonly MemberOffsetCommit[]): boolean {
    let isMoved = false
    for (const { topicId, partition, nextOffset: offset, leaderEpoch } of offsets) {
      const progress = this.#partitions.get(partitionKey(topicId, partition))
      if (progress === undefined) continue
      // The member may have been rewound while the commit was in flight.
      const nextOffset = this.#limitToKeptRecords(progress, offset, leaderEpoch)
      progress.committedOffset = Math.max(progress.committedOffset, nextOffset)
      isMoved ||= nextOffset > progress.sentOffset
      progress.sentOffset = Math.max(progress.sentOffset, nextOffset)
    }
    return isMoved
  }

  /**
   * Finds a partition by its number, without a topic id. This is needed for a hand-written cursor, which has no topic
   * id and refers to the member's only topic.
   */
  #findByPartitionNumber(partition: number): PartitionProgress | undefined {
    for (const progress of this.#partitions.values()) if (progress.partition === partition) return progress
    return undefined
  }

  /** Lowers a commit of records that an accepted data loss has discarded, so that it skips no unsent new record. */
  #limitToKeptRecords(progress: PartitionProgress, offset: number, epoch: number | null): number {
    const { topicId, partition, sentOffset, lost } = progress
    if (offset <= sentOffset) return offset
    if (epoch === null) return lost !== null && offset <= lost.until ? lost.from : offset
    return Math.min(offset, firstReusedOffset(this.#broker.image.losses(topicId, partition), epoch))
  }

  #hasUncommitted(progress: PartitionProgress): boolean {
    return progress.committedOffset < progress.deliveredOffset && !this.#isDeleted(progress)
  }

  /** The reader cannot tell, because it also counts as removed after a change of leader. */
  #isDeleted({ topicId, partition }: PartitionProgress): boolean {
    const topic = this.#broker.image.topicById(topicId)
    return topic === null || isPartitionRemoved(topic, partition)
  }
}

function rewindProgress(progress: PartitionProgress, offset: number): void {
  progress.lost = { from: offset, until: Math.max(progress.sentOffset, progress.lost?.until ?? 0) }
  progress.sentOffset = offset
  progress.deliveredOffset = Math.min(progress.deliveredOffset, offset)
  progress.committedOffset = Math.min(progress.committedOffset, offset)
}

function createProgress(key: string, position: FetchPosition, lossEpoch: number): PartitionProgress {
  const { topic, reader, offset } = position
  const partitions = { topicId: topic.id, topic: topic.name, partition: reader.partition }
  return {
    key,
    ...partitions,
    position,
    sentOffset: offset,
    deliveredOffset: offset,
    committedOffset: offset,
    lossEpoch,
    lost: null,
    isRevoked: false,
  }
}

function toMemberPartition({ topic, partition }: PartitionProgress): MemberPartition {
  return { topic, partition }
}

function partitionKey(topicId: TopicId, partition: number): string {
  return `${topicId}/${partition}`
}
