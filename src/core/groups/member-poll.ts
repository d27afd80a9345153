// One poll of a member, from its call to the answer. The session stands at the committed offsets of the partitions that the member holds,
// and its `wait` also ends when the member's standing changes, so the caller looks at `isChanged` after each wait. The caller ends the
// poll once, with `sending` or `end`. Until then the member counts as alive, for as long as it said that it would wait.

import { limits } from '../base/index.ts'
import type { ClaimOffsets, Membership, OffsetClaim } from './machine/commands.ts'
import type { FetchPosition } from '../contracts/index.ts'
import type { FetchSession } from '../fetch/index.ts'
import type { GroupsRefusal, Standing } from './asks.ts'
import type { Watcher } from './group-coordinator.ts'
import { epochBefore, type Polled } from './positions.ts'

/** What a poll needs of the groups around it. */
export interface PollHost {
  standingOf(told: Membership): Promise<Standing>
  claim(command: ClaimOffsets): Promise<{ kind: 'claimed' } | GroupsRefusal>
  touch(told: Membership): void
  hasLease(): boolean
}

export class MemberPoll {
  /** How the member stood at the time of the call. */
  readonly membership: Membership
  readonly session: FetchSession
  /** Why the session leaves out a partition of the member: a transaction decides where the group stands there. Null: it has all. */
  readonly undecided: GroupsRefusal | null
  /** Null: all records. */
  readonly tags: ReadonlySet<string> | null
  readonly #host: PollHost
  readonly #watcher: Watcher
  /** Whether the call may be held back, so that the session of the member begins with the answer. */
  readonly #isParked: boolean
  /** The offset at which each position of the session began. */
  readonly began: readonly number[]

  constructor(host: PollHost, polled: Polled, watcher: Watcher, session: FetchSession, isParked: boolean) {
    this.#host = host
    this.membership = polled
    this.undecided = refusalOf(polled)
    this.session = session
    const { tags } = polled.settings
    this.tags = tags.length === 0 ? null : new Set(tags)
    this.#watcher = watcher
    this.#isParked = isParked
    this.began = session.positions.map(({ offset }) => offset)
  }

  /** Whether the answer may have something of this partition. It tells only of so many that its cursor can be sent back. */
  mayRead(position: FetchPosition): boolean {
    const { positions } = this.session
    if (positions.length <= limits.POLL_PARTITIONS_MAX) return true
    return this.#hasMoved(position, positions.indexOf(position)) || !this.isFull
  }

  /** The answer can tell of no other partition. */
  get isFull(): boolean {
    const { positions } = this.session
    if (positions.length <= limits.POLL_PARTITIONS_MAX) return false
    return positions.filter((one, i) => this.#hasMoved(one, i)).length >= limits.POLL_PARTITIONS_MAX
  }

  #hasMoved({ offset }: FetchPosition, i: number): boolean {
    return offset !== this.began[i]
  }

  /** Whether the standing has changed since the call. The answer then has no records, and says what `end` resolves to. */
  get isChanged(): boolean {
    return this.#watcher.isChanged
  }

  /**
   * Records up to the positions of the session are about to be sent. Resolves to how the member stands; with at-most-once when
   * those positions are committed. On a refusal none may be sent.
   */
  async sending(): Promise<Standing> {
    const refusal = this.membership.settings.delivery === 'at-most-once' ? await this.#claimSent() : null
    return refusal ?? this.end()
  }

  /** Resolves to how the member stands now. */
  async end(): Promise<Standing> {
    this.#watcher.end()
    this.session.close()
    // After a wait another broker may coordinate: asking anew finds that out.
    if (this.#watcher.isChanged || !this.#host.hasLease()) return this.#host.standingOf(this.membership)
    if (this.#isParked) this.#host.touch(this.membership)
    return this.membership
  }

  /**
   * Commits the ends of what is sent. Refused when another poll of this member got the same records, because the member repeated its call
   * before this one was answered.
   */
  async #claimSent(): Promise<GroupsRefusal | null> {
    const claims: OffsetClaim[] = []
    for (const [i, { topic, place, offset: nextOffset }] of this.session.positions.entries()) {
      const from = this.began[i]
      if (nextOffset === from) continue
      const leaderEpoch = epochBefore(place, nextOffset)
      claims.push({ topicId: topic.id, partition: place.partition, from, nextOffset, leaderEpoch })
    }
    if (claims.length === 0) return null
    const { group, member } = this.membership
    const { member: name, generation } = member
    const reply = await this.#host.claim({ kind: 'claim-offsets', group, member: name, generation, claims })
    if (reply.kind === 'claimed') return null
    this.#watcher.end()
    this.session.close()
    return reply
  }
}

function refusalOf({ group, undecided: [first] }: Polled): GroupsRefusal | null {
  if (first === undefined) return null
  const { topicId, partition, transaction } = first
  return { kind: 'offsets-pending', group, topicId, partition, transaction }
}
