// Remembers why members were removed and which members keep reading from the same offsets, to explain a group that makes
// no progress. The history is kept only in the coordinator's memory, and no decision depends on it.

import type { UnreadOffsetWithAppendTime } from '../../data/fetch/index.ts'
import type { AssignedPosition, MemberExpiry } from './machine/commands.ts'

/** Maximum number of members that one coordinator remembers. The least recently active one is forgotten first. */
const MEMBERS_MAX = 2_000
/** The number of polls from the same offsets that shows that a group is repeating records. */
const REPEATED_POLLS_MIN = 3

interface MemberEntry {
  readonly group: string
  expiry: MemberExpiry | null
  /** The positions of the member's last poll. */
  positions: readonly AssignedPosition[]
  /** The times of the latest polls from `positions`. */
  polledAt: number[]
}

/** How often the members of a group have read a partition from the same offset. */
export interface RepeatedReads {
  /** Whether there were enough polls to show that the group is repeating records. */
  readonly isRepeating: boolean
  /** The time of the earliest poll. */
  readonly firstAt: number
  /** Why one of those members was removed, if one was. */
  readonly expiry: MemberExpiry | null
}

export class MemberHistory {
  readonly #entries = new Map<string, MemberEntry>()
  /** The same entries, by group. */
  readonly #groups = new Map<string, Set<MemberEntry>>()

  recordExpiry(group: string, member: string, expiry: MemberExpiry): void {
    this.#touch(group, member).expiry = expiry
  }

  /** Called when a member leaves, so that an earlier removal is not given as the reason for its absence. */
  recordLeave(group: string, member: string): void {
    const entry = this.#entries.get(`${group}/${member}`)
    if (entry !== undefined) entry.expiry = null
  }

  recordPoll(group: string, member: string, positions: readonly AssignedPosition[], now: number): void {
    const entry = this.#touch(group, member)
    if (!isSamePositions(entry.positions, positions)) {
      entry.polledAt.length = 0
      entry.expiry = null
    }
    entry.positions = positions
    if (entry.polledAt.push(now) > REPEATED_POLLS_MIN) entry.polledAt.shift()
  }

  /** Returns why a member that is no longer in the group was removed, or null if it did not time out. */
  expiryOf(group: string, member: string): MemberExpiry | null {
    return this.#entries.get(`${group}/${member}`)?.expiry ?? null
  }

  /**
   * Counts the recent polls that read the first unread record of a partition. A poll from another offset counts only if
   * it came after `committedAt`, which a join also resets if the partition has no committed offset.
   */
  repeatedReads(unread: UnreadOffsetWithAppendTime): RepeatedReads {
    const { group, topicId, partition, nextOffset, appendedAt, committedAt } = unread
    const times: number[] = []
    let lastExpiry: MemberExpiry | null = null
    for (const { positions, polledAt, expiry } of this.#groups.get(group) ?? []) {
      const position = positions.find((one) => one.partition === partition && one.topicId === topicId)
      if (position === undefined) continue
      const since = (position.nextOffset ?? 0) === nextOffset ? appendedAt : Math.max(appendedAt, committedAt)
      const counted = polledAt.filter((at) => at > since)
      times.push(...counted)
      if (counted.length > 0) lastExpiry = expiry ?? lastExpiry
    }
    return { isRepeating: times.length >= REPEATED_POLLS_MIN, firstAt: Math.min(...times), expiry: lastExpiry }
  }

  #touch(group: string, member: string): MemberEntry {
    const key = `${group}/${member}`
    let entry = this.#entries.get(key)
    if (entry === undefined) {
      entry = { group, expiry: null, positions: [], polledAt: [] }
      this.#groups.set(group, (this.#groups.get(group) ?? new Set<MemberEntry>()).add(entry))
    }
    this.#entries.delete(key)
    this.#entries.set(key, entry)
    if (this.#entries.size > MEMBERS_MAX) this.#forgetOldest()
    return entry
  }

  #forgetOldest(): void {
    const [key, entry] = this.#entries.entries().next().value!
    this.#entries.delete(key)
    const members = this.#groups.get(entry.group)!
    members.delete(entry)
    if (members.size === 0) this.#groups.delete(entry.group)
  }
}

function isSamePositions(before: readonly AssignedPosition[], now: readonly AssignedPosition[]): boolean {
  return (
    before.length === now.length &&
    before.every((one, i) => {
      const { topicId, partition, nextOffset } = now[i]
      return one.nextOffset === nextOffset && one.partition === partition && one.topicId === topicId
    })
  )
}
