// The partitions that a member holds: how far each was sent and committed, and which of them are revoked. Commits of the client are
// compared with them here; whether a commit is valid is decided by the group.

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
  /** The offset behind what was sent or skipped. */
  sentOffset: number
  /** The offset behind the last record that was sent. While less is committed, the client has work in hand. */
  workOffset: number
  committedOffset: number
  isRevoked: boolean
}

export class MemberHolds {
  #holds = new Map<string, Hold>()
  /** The last commits of released partitions: a commit that repeats one of them changes nothing. */
  readonly #left = new Map<string, number>()

  /** Whether a record was sent and not yet committed. */
  get hasWork(): boolean {
    for (const hold of this.#holds.values()) if (isWork(hold)) return true
    return false
  }

  /** Whether everything that was sent of the revoked partitions is committed. */
  get isRevokedDone(): boolean {
    for (const hold of this.#holds.values()) if (hold.isRevoked && isWork(hold)) return false
    return true
  }

  /** The partitions that the client may work on. */
  get owned(): Assignment {
    return [...this.#holds.values()].map(({ topicId, partition }) => ({ topicId, partitions: [partition] }))
  }

  /** Takes over a new session on the held partitions, moved behind what was sent. Returns what came and what went. */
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
      // The client was told of the jump when this member read past it.
      if (known !== undefined && position.offset <= hold.sentOffset) position.jump = null
      position.offset = Math.max(position.offset, hold.sentOffset)
      this.#holds.set(key, hold)
      this.#left.delete(key)
    }
    for (const hold of before.values()) this.#left.set(hold.key, hold.committedOffset)
    return { assigned, gone: [...before.values()].map(placeOf) }
  }

  /** Marks the partitions as revoked: nothing more of them is sent. */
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

  /** The client has released the revoked partitions, and works on none of them. */
  letGo(): void {
    for (const hold of this.#holds.values()) {
      if (!hold.isRevoked) continue
      this.#holds.delete(hold.key)
      this.#left.set(hold.key, hold.committedOffset)
    }
  }

  /** Called when everything before the session's positions has been sent. */
  sent(): void {
    for (const hold of this.#holds.values()) hold.workOffset = hold.sentOffset = hold.position.offset
  }

  /** Called when the session moved on without a record to send. */
  passed(): void {
    for (const hold of this.#holds.values()) hold.sentOffset = hold.position.offset
  }

  /** Called when everything before the positions is committed already, so that the client owes no commit. */
  settled(): void {
    for (const hold of this.#holds.values()) hold.committedOffset = hold.sentOffset = hold.position.offset
  }

  /** Moves the session back to what was read but not sent. */
  rewind(): void {
    for (const hold of this.#holds.values()) hold.position.offset = hold.sentOffset
  }

  /** Returns those of the client's offsets that are not committed yet. */
  fresh(entries: readonly CursorEntry[]): OffsetCommit[] {
    const offsets: OffsetCommit[] = []
    for (const { topicId, partition, offset, epoch } of entries) {
      const hold = topicId === null ? this.#only(partition) : this.#holds.get(keyOf(topicId, partition))
      const id = hold?.topicId ?? topicId
      // The topic is deleted: there is nothing left to commit.
      if (id === null || hold?.position.place.isRemoved === true) continue
      const known = hold?.committedOffset ?? this.#left.get(keyOf(id, partition)) ?? -1
      if (offset > known) offsets.push({ topicId: id, partition, nextOffset: offset, leaderEpoch: epoch })
    }
    return offsets
  }

  /** Returns true when more was committed than was sent, so that reading has to move forward. */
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

  /** A cursor written by hand names no topic; it means the only one there is. */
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
