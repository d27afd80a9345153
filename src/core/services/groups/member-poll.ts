// One poll of a group member, from request to response. Its fetch session starts at the committed offsets of the
// assigned partitions. The session's `wait` also ends when the membership changes, so the caller must check `isChanged`
// after each wait. The caller ends the poll exactly once, with `prepareToSend` or `end`. Until then the member counts
// as alive, up to its requested wait time.

import { limits, type PartitionLoss } from '../../foundation/base/index.ts'
import type { ClaimOffsetsCommand, Membership, PolledOffsetRange } from './machine/commands.ts'
import type { FetchPosition } from '../../data/contracts/index.ts'
import type { FetchSession } from '../../data/fetch/index.ts'
import type { GroupServiceRefusal, MembershipResult, OffsetCommitRequest } from './requests.ts'
import type { MembershipWatcher } from './group-coordinator.ts'
import type { PollLossCheck } from './poll-loss-check.ts'
import { leaderEpochBeforeOffset, type GroupPollReply } from './fetch-positions.ts'

/** The group operations that a poll depends on. */
export interface MemberPollDependencies {
  refreshMembership(membership: Membership): Promise<MembershipResult>
  claim(command: ClaimOffsetsCommand): Promise<{ kind: 'claimed' } | GroupServiceRefusal>
  commit(request: OffsetCommitRequest): Promise<{ kind: 'committed' } | GroupServiceRefusal>
  touch(membership: Membership): void
  hasLease(): boolean
}

/** Notifies a poll when the group membership changes. */
export type PollWatcher = Pick<MembershipWatcher, 'waitList' | 'isChanged' | 'end'>

export class MemberPoll {
  /** The membership at the start of the poll. */
  readonly membership: Membership
  readonly session: FetchSession
  /**
   * Set if the session omits an assigned partition because a transaction has a pending offset for that partition. Null
   * if the session covers all assigned partitions.
   */
  readonly undecided: GroupServiceRefusal | null
  /** The tags to filter records by, or null to deliver all records. */
  readonly tags: ReadonlySet<string> | null
  readonly #host: MemberPollDependencies
  readonly #watcher: PollWatcher
  readonly #losses: PollLossCheck
  /** Whether the request may wait for records. If so, the member's session timer restarts when the response is sent. */
  readonly #isParked: boolean
  /** The offset at which the fetch session started in each partition. */
  readonly initialOffsets: readonly number[]

  constructor(
    host: MemberPollDependencies,
    polled: GroupPollReply,
    watcher: PollWatcher,
    session: FetchSession,
    isParked: boolean,
    losses: PollLossCheck,
  ) {
    this.#losses = losses
    this.#host = host
    this.membership = polled
    this.undecided = refusalOf(polled)
    this.session = session
    const { tags } = polled.settings
    this.tags = tags.length === 0 ? null : new Set(tags)
    this.#watcher = watcher
    this.#isParked = isParked
    this.initialOffsets = session.positions.map(({ offset }) => offset)
  }

  /**
   * Whether the response may include this partition. The number of partitions per response is limited, so that the
   * cursor stays small enough for the client to send back.
   */
  mayRead(position: FetchPosition): boolean {
    const { positions } = this.session
    if (positions.length <= limits.POLL_PARTITIONS_MAX) return true
    return this.#hasMoved(position, positions.indexOf(position)) || !this.isFull
  }

  /** The accepted data losses that a position takes into account. A later one makes the poll changed. */
  lossesOf({ topic, reader }: FetchPosition): readonly PartitionLoss[] {
    return this.#losses.before.losses(topic.id, reader.partition)
  }

  /** Whether the response has reached its partition limit. */
  get isFull(): boolean {
    const { positions } = this.session
    if (positions.length <= limits.POLL_PARTITIONS_MAX) return false
    return positions.filter((one, i) => this.#hasMoved(one, i)).length >= limits.POLL_PARTITIONS_MAX
  }

  #hasMoved({ offset }: FetchPosition, i: number): boolean {
    return offset !== this.initialOffsets[i]
  }

  /**
   * Whether the membership has changed since the poll started, or a partition has resumed after a data loss. If so, the
   * response must contain no records, only the new membership that `end` returns.
   */
  get isChanged(): boolean {
    const hasResumed = ({ topic, reader }: FetchPosition): boolean =>
      this.#losses.hasResumed(topic.id, reader.partition)
    return this.#watcher.isChanged || this.session.positions.some(hasResumed)
  }

  /**
   * Ends the poll and resolves to the current membership. Call it just before sending the records that were read. With
   * at-most-once delivery, it first commits the offsets after those records. If it returns an error, no records may be
   * sent.
   */
  async prepareToSend(): Promise<MembershipResult> {
    const isUnsafe = (one: FetchPosition, i: number): boolean =>
      this.#hasMoved(one, i) && this.#losses.isUnsafe(one.topic.id, one.reader.partition)
    if (this.session.positions.some(isUnsafe)) {
      await this.end()
      return { kind: 'unreadable', refusal: { kind: 'loading' } }
    }
    if (this.membership.settings.delivery !== 'at-most-once') return this.end()
    const refusal = await this.#claimSent()
    if (refusal !== null) return refusal
    // The records are committed, so they must be sent even if the coordinator has moved or is stopping.
    const status = await this.end()
    return 'kind' in status && (status.kind === 'not-coordinator' || status.kind === 'closing')
      ? this.membership
      : status
  }

  /** Ends the poll and resolves to the current membership. */
  async end(): Promise<MembershipResult> {
    this.#watcher.end()
    this.session.close()
    // The coordinator may have moved to another broker during the wait. A new request to the coordinator detects that.
    if (this.#watcher.isChanged || !this.#host.hasLease()) return this.#host.refreshMembership(this.membership)
    if (this.#isParked) this.#host.touch(this.membership)
    return this.membership
  }

  /**
   * Commits offsets past the records that are about to be sent. Fails if a concurrent retry of this poll has already
   * claimed the same records.
   */
  async #claimSent(): Promise<GroupServiceRefusal | null> {
    const claims: PolledOffsetRange[] = []
    for (const [i, { topic, reader, offset: nextOffset }] of this.session.positions.entries()) {
      const from = this.initialOffsets[i]
      if (nextOffset === from) continue
      const leaderEpoch = leaderEpochBeforeOffset(reader, nextOffset)
      claims.push({ topicId: topic.id, partition: reader.partition, from, nextOffset, leaderEpoch })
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

function refusalOf({ group, undecided: [first] }: GroupPollReply): GroupServiceRefusal | null {
  if (first === undefined) return null
  const { topicId, partition, transaction } = first
  return { kind: 'offsets-pending', group, topicId, partition, transaction }
}
