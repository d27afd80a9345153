// Tracks the partitions assigned to a group member, with the sent and committed offset of each and whether it is
// revoked. It filters out client commits that make no progress. The group coordinator decides whether a commit is
// valid.

import type { TopicId } from '../../../core/base/index.ts'
import type { CursorEntry, FetchPosition } from '../../../core/contracts/index.ts'
import type { Assignment, OffsetCommit } from '../../../core/groups/index.ts'

export interface MemberPlace {
  readonly topic: string
  readonly partition: number
}

export interface AssignedPlace extends MemberPlace {
  readonly nextOffset: number
}

interface Hold {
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
  workOffset: number
  committedOffset: number
  isRevoked: boolean
}

export class MemberHolds {
  #holds = new Map<string, Hold>()
  /** Last committed offset of each released partition, so that a repeated commit can be ignored. */
  readonly #left = new Map<string, number>()

  /** True if any record has been sent but not committed. */
  get hasWork(): boolean {
    for (const hold of this.#holds.values()) if (isWork(hold)) return true
    return false
  }

  /** True if all records sent from the revoked partitions have been committed. */
  get isRevokedDone(): boolean {
    for (const hold of this.#holds.values()) if (hold.isRevoked && isWork(hold)) return false
    return true
  }

  /** The partitions that the client still owns, including revoked ones that it has not released. */
  get owned(): Assignment {
    return [...this.#holds.values()].map(({ topicId, partition }) => ({ topicId, partitions: [partition] }))
  }

  /**
   * Adopts the positions of a new fetch session and advances them past the records already sent. Returns the partitions
   * that were added and removed.
   */
  adopt(positions: readonly FetchPosition[]): { assigned: AssignedPlace[]; gone: MemberPlace[] } {
    const before = this.#holds
    const assigned: AssignedPlace[] = []
    this.#holds = new Map()
    for (const position of positions) {
      const { topic, place, offset } = position
      const key = keyOf(topic.id, place.partition)
      const known = before.get(key)
      before.delete(key)
      if (known === undefined) assigned.push({ topic: topic.name, partition: place.partition, nextOffset: offset })
      const hold = known ?? holdOf(key, position)
      hold.position = position
      // The client was already notified of this reset when the member first read past it.
      if (known !== undefined && position.offset <= hold.sentOffset) position.jump = null
      position.offset = Math.max(position.offset, hold.sentOffset)
      this.#holds.set(key, hold)
      this.#left.delete(key)
    }
    for (const hold of before.values()) this.#left.set(hold.key, hold.committedOffset)
    return { assigned, gone: [...before.values()].map(placeOf) }
  }

  /** Marks partitions as revoked, and returns those that were not already marked. */
  revoke(assignment: Assignment): MemberPlace[] {
    const places: MemberPlace[] = []
    for (const { topicId, partitions } of assignment) {
      for (const partition of partitions) {
        const hold = this.#holds.get(keyOf(topicId, partition))
        if (hold === undefined || hold.isRevoked) continue
        hold.isRevoked = true
        places.push(placeOf(hold))
      }
    }
    return places
  }

  /** Removes the revoked partitions after the client has released them. */
  letGo(): void {
    for (const hold of this.#holds.values()) {
      if (!hold.isRevoked) continue
      this.#holds.delete(hold.key)
      this.#left.set(hold.key, hold.committedOffset)
    }
  }

  /** Marks all records before the session's positions as sent. */
  sent(): void {
    for (const hold of this.#holds.values()) hold.workOffset = hold.sentOffset = hold.position.offset
  }

  /** Records that the session advanced without any record to send. */
  passed(): void {
    for (const hold of this.#holds.values()) hold.sentOffset = hold.position.offset
  }

  /**
   * Marks all records before the session's positions as sent and committed, so that the client need not commit them.
   */
  settled(): void {
    for (const hold of this.#holds.values()) hold.committedOffset = hold.sentOffset = hold.position.offset
  }

  /** Moves the session back to the first record that was not sent. */
  rewind(): void {
    for (const hold of this.#holds.values()) hold.position.offset = hold.sentOffset
  }

  /** Returns the entries that are beyond the committed offset of their partition. */
  fresh(entries: readonly CursorEntry[]): OffsetCommit[] {
    const offsets: OffsetCommit[] = []
    for (const { topicId, partition, offset, epoch } of entries) {
      const hold = topicId === null ? this.#only(partition) : this.#holds.get(keyOf(topicId, partition))
      const id = hold?.topicId ?? topicId
      // Skip the entry if its topic is unknown or has been deleted.
      if (id === null || hold?.position.place.isRemoved === true) continue
      const known = hold?.committedOffset ?? this.#left.get(keyOf(id, partition)) ?? -1
      if (offset > known) offsets.push({ topicId: id, partition, nextOffset: offset, leaderEpoch: epoch })
    }
    return offsets
  }

  /**
   * Records a successful commit. Returns true if it is beyond the records sent, in which case the reader must seek
   * forward.
   */
  committed(offsets: readonly OffsetCommit[]): boolean {
    let isMoved = false
    for (const { topicId, partition, nextOffset } of offsets) {
      const hold = this.#holds.get(keyOf(topicId, partition))
      if (hold === undefined) continue
      hold.committedOffset = Math.max(hold.committedOffset, nextOffset)
      isMoved ||= nextOffset > hold.sentOffset
      hold.sentOffset = Math.max(hold.sentOffset, nextOffset)
    }
    return isMoved
  }

  /**
   * Finds a partition by number alone. A hand-written cursor has no topic id, and refers to the member's only topic.
   */
  #only(partition: number): Hold | undefined {
    for (const hold of this.#holds.values()) if (hold.partition === partition) return hold
    return undefined
  }
}

function isWork({ position, committedOffset, workOffset }: Hold): boolean {
  return committedOffset < workOffset && !position.place.isRemoved
}

function holdOf(key: string, position: FetchPosition): Hold {
  const { topic, place, offset } = position
  const places = { topicId: topic.id, topic: topic.name, partition: place.partition }
  return { key, ...places, position, sentOffset: offset, workOffset: offset, committedOffset: offset, isRevoked: false }
}

function placeOf({ topic, partition }: Hold): MemberPlace {
  return { topic, partition }
}

function keyOf(topicId: TopicId, partition: number): string {
  return `${topicId}/${partition}`
}
