// The leader's view of a partition's replicas: how far each has synced, when it was last caught up, and which are in
// sync. It performs no I/O. The partition uses it to compute the high watermark, and the broker uses it to propose ISR
// changes to the controller.
//
// Commits use the maximal ISR: the committed ISR plus the replicas that an in-flight proposal would add. A replica that
// a proposal would remove counts until the controller commits the removal. The high watermark therefore never passes a
// record that is missing on a replica that a controller might consider in sync.

import { isBugInjected } from '../../foundation/base/index.ts'

/** Multiplies the allowed lag while large batches congest the link to a follower, because each takes seconds. */
const CONGESTED_LAG_FACTOR = 4

/** The partition metadata that its leader needs. */
export interface LeaderAssignment {
  readonly leaderEpoch: number
  readonly partitionEpoch: number
  /** Node ids of all replicas, including the leader. */
  readonly replicas: readonly number[]
  /** The ISR as committed by the controller, including the leader. */
  readonly isr: readonly number[]
  /** The high watermark does not advance while the ISR is smaller than this. */
  readonly minInSync: number
}

/** The lag limits beyond which a follower is removed from the ISR. */
export interface ReplicaLagLimits {
  readonly lagMsMax: number
  /**
   * A follower that lags by at most this many records always stays in the ISR. If this is -1, only `lagMsMax` applies.
   */
  readonly lagMessagesMax: number
}

/** An ISR change that the leader requests from the controller. */
export interface IsrChangeProposal {
  readonly leaderEpoch: number
  readonly partitionEpoch: number
  readonly isr: readonly number[]
}

/** The outcome of an ISR proposal. `told-later` means that a later metadata update will contain the result. */
export type IsrProposalOutcome = 'told-later' | 'refused' | 'unknown'

/** The log offsets that a follower reports to its leader. */
export interface FollowerLogOffsets {
  readonly syncedEnd: number
  readonly startOffset: number
  /**
   * Set only if the follower's log has diverged from the leader's. The value is the leader epoch of the follower's last
   * record, or -1 if its log is empty. The offsets of a diverged follower are used only to choose a leader, and never
   * advance the high watermark.
   */
  readonly divergentEpoch?: number | undefined
}

/**
 * The end offset and last leader epoch of a replica's log, used to compare replicas. `lastEpoch` is -1 for an empty
 * log.
 */
export interface ReplicaLogEnd {
  readonly lastEpoch: number
  readonly endOffset: number
}

interface Follower {
  /**
   * The follower has synced all offsets below this one. The value is -1 until the follower has fetched from this
   * leader.
   */
  syncedEnd: number
  /** See `FollowerLogOffsets`. */
  divergentEpoch: number | undefined
  /** The follower's log start offset. */
  startOffset: number
  /** The broker epoch of the follower's latest fetch, or 0 if it has not fetched. */
  brokerEpoch: number
  /** The last time at which the follower is known to have had the leader's entire log. */
  caughtUpMs: number
  /** The last time at which the follower reported newly synced records. */
  advancedMs: number
  /** The time of the follower's latest fetch. `leaderEnd` is the leader's log end offset at that time. */
  fetchedMs: number
  leaderEnd: number
  /**
   * The leader's log end at `targetMs`. Unlike `leaderEnd`, it stays until the follower has reached it, which credits a
   * follower that is always several responses behind a steady writer.
   */
  targetEnd: number
  targetMs: number
}

/** Builds the assignment of a partition whose only replica is its leader. */
export function singleReplicaAssignment(nodeId: number, leaderEpoch: number): LeaderAssignment {
  return { leaderEpoch, partitionEpoch: leaderEpoch, replicas: [nodeId], isr: [nodeId], minInSync: 1 }
}

export class InSyncReplicaTracker {
  readonly #nodeId: number
  #assignment: LeaderAssignment
  /** The log end offset when this broker became leader. A replica must reach it before it can join the ISR. */
  readonly #epochStart: number
  readonly #followers = new Map<number, Follower>()
  #proposed: IsrChangeProposal | null = null
  /** Whether the current proposal must be sent again because its outcome is unknown. */
  #mustRepeat = false

  constructor(nodeId: number, assignment: LeaderAssignment, epochStart: number, nowMs: number) {
    this.#nodeId = nodeId
    this.#epochStart = epochStart
    this.#assignment = assignment
    this.assign(assignment, nowMs)
  }

  get assignment(): LeaderAssignment {
    return this.#assignment
  }

  get hasFollowers(): boolean {
    return this.#followers.size > 0
  }

  /** The ISR as committed by the controller. */
  get isr(): readonly number[] {
    return this.#assignment.isr
  }

  get isBelowMin(): boolean {
    return this.#assignment.isr.length < this.#assignment.minInSync
  }

  get epochStart(): number {
    return this.#epochStart
  }

  /** Applies a new assignment that the controller has committed for the same leader. */
  assign(assignment: LeaderAssignment, nowMs: number): void {
    if (assignment.partitionEpoch > this.#assignment.partitionEpoch) {
      this.#proposed = null
      this.#mustRepeat = false
    }
    this.#assignment = assignment
    for (const nodeId of this.#followers.keys())
      if (!assignment.replicas.includes(nodeId)) this.#followers.delete(nodeId)
    for (const nodeId of assignment.replicas) {
      if (nodeId === this.#nodeId || this.#followers.has(nodeId)) continue
      this.#followers.set(nodeId, {
        syncedEnd: -1,
        divergentEpoch: undefined,
        startOffset: -1,
        brokerEpoch: 0,
        caughtUpMs: nowMs,
        advancedMs: -Infinity,
        fetchedMs: nowMs,
        leaderEnd: Infinity,
        targetEnd: 0,
        targetMs: nowMs,
      })
    }
  }

  has(nodeId: number): boolean {
    return this.#followers.has(nodeId)
  }

  /** Returns a follower's synced end offset, or -1 if it is unknown. */
  syncedEndOf(nodeId: number): number {
    return this.#followers.get(nodeId)?.syncedEnd ?? -1
  }

  /** Returns the end of a follower's log if it is not a prefix of the leader's, and null otherwise. */
  divergentEndOf(nodeId: number): ReplicaLogEnd | null {
    const follower = this.#followers.get(nodeId)
    if (follower?.divergentEpoch === undefined) return null
    return { lastEpoch: follower.divergentEpoch, endOffset: follower.syncedEnd }
  }

  /**
   * Yields each follower's synced end offset and the time since it was last caught up. That time is 0 if the follower
   * is caught up now.
   */
  *lags(leaderEnd: number, nowMs: number): Iterable<{ nodeId: number; syncedEnd: number; ms: number }> {
    for (const [nodeId, { syncedEnd, caughtUpMs }] of this.#followers) {
      yield { nodeId, syncedEnd, ms: syncedEnd >= leaderEnd ? 0 : nowMs - caughtUpMs }
    }
  }

  /**
   * Returns the broker epoch of a follower's latest fetch. Returns null if `nodeId` is the leader or the follower has
   * not fetched yet.
   */
  brokerEpochOf(nodeId: number): number | null {
    return this.#followers.get(nodeId)?.brokerEpoch || null
  }

  /** Records a follower's fetch. Fetching from `syncedEnd` confirms that all lower offsets are synced. */
  recordFetch(
    nodeId: number,
    brokerEpoch: number,
    { syncedEnd, startOffset, divergentEpoch }: FollowerLogOffsets,
    leaderEnd: number,
    nowMs: number,
  ): void {
    const follower = this.#followers.get(nodeId)
    if (follower === undefined) return
    if (syncedEnd >= leaderEnd) follower.caughtUpMs = nowMs
    else if (syncedEnd >= follower.leaderEnd) follower.caughtUpMs = Math.max(follower.caughtUpMs, follower.fetchedMs)
    if (syncedEnd >= follower.targetEnd) {
      follower.caughtUpMs = Math.max(follower.caughtUpMs, follower.targetMs)
      follower.targetEnd = leaderEnd
      follower.targetMs = nowMs
    }
    if (follower.syncedEnd >= 0 && syncedEnd > follower.syncedEnd) follower.advancedMs = nowMs
    follower.syncedEnd = syncedEnd
    follower.divergentEpoch = divergentEpoch
    follower.startOffset = startOffset
    follower.brokerEpoch = brokerEpoch
    follower.fetchedMs = nowMs
    follower.leaderEnd = leaderEnd
  }

  /**
   * Discards the recorded progress of followers that have diverged or are ahead of `endOffset`, the leader's log end.
   * They have records that the leader lacks, so their progress does not count until they truncate and fetch again.
   */
  resetProgressBeyond(endOffset: number): void {
    for (const follower of this.#followers.values()) {
      if (follower.syncedEnd > endOffset || follower.divergentEpoch !== undefined) follower.syncedEnd = -1
      follower.divergentEpoch = undefined
    }
  }

  /** Returns the lowest synced end in the maximal ISR, or -1 if nothing more may be committed. */
  committedEnd(ownSyncedEnd: number): number {
    if (this.isBelowMin && !(NARU_INJECT_BUGS && isBugInjected('commit-below-minimum'))) return -1
    let end = ownSyncedEnd
    if (NARU_INJECT_BUGS && isBugInjected('commit-alone')) return end
    const isShrunk = NARU_INJECT_BUGS && isBugInjected('shrink-at-once') && this.#proposed !== null
    if (!isShrunk) for (const nodeId of this.#assignment.isr) end = Math.min(end, this.#endOf(nodeId, ownSyncedEnd))
    for (const nodeId of this.#proposed?.isr ?? []) end = Math.min(end, this.#endOf(nodeId, ownSyncedEnd))
    return end
  }

  /** Returns the lowest synced end among all assigned replicas, in sync or not. */
  stableEnd(ownSyncedEnd: number): number {
    let end = ownSyncedEnd
    for (const { syncedEnd, divergentEpoch } of this.#followers.values())
      end = Math.min(end, divergentEpoch === undefined ? Math.max(syncedEnd, 0) : 0)
    return end
  }

  /**
   * Returns the lowest log start offset in the ISR. Returns -1 if the ISR is below its minimum size, because a replica
   * outside the ISR may then be elected.
   */
  lowestStart(ownStart: number): number {
    if (this.isBelowMin) return -1
    let start = ownStart
    for (const nodeId of this.#assignment.isr) {
      start = Math.min(start, this.#followers.get(nodeId)?.startOffset ?? ownStart)
    }
    return start
  }

  /**
   * The highest log start offset among the followers. The leader can safely adopt it, because a follower trims its log
   * only after this leader or an earlier one has received a trim request.
   */
  get highestStart(): number {
    let start = 0
    for (const { startOffset } of this.#followers.values()) start = Math.max(start, startOffset)
    return start
  }

  #endOf(nodeId: number, ownSyncedEnd: number): number {
    if (nodeId === this.#nodeId) return ownSyncedEnd
    return this.#followers.get(nodeId)?.divergentEpoch === undefined ? this.syncedEndOf(nodeId) : -1
  }

  /**
   * Returns the ISR change to propose now, or null if there is none. It removes lagging followers. It adds followers
   * that have all committed records and have reached the first offset of this leader's epoch. Only one proposal is in
   * flight at a time. `mayJoin` returns whether the controller would accept a broker with the given broker epoch.
   * `mustLeave` returns whether a member is to be removed regardless of its lag.
   */
  propose(
    log: { readonly endOffset: number; readonly highWatermark: number },
    { lagMsMax, lagMessagesMax }: ReplicaLagLimits,
    nowMs: number,
    mayJoin: (nodeId: number, brokerEpoch: number) => boolean,
    mustLeave: (nodeId: number) => boolean = () => false,
    isCongested: (nodeId: number) => boolean = () => false,
  ): IsrChangeProposal | null {
    if (this.#proposed !== null) {
      if (!this.#mustRepeat) return null
      this.#mustRepeat = false
      return this.#proposed
    }
    const { isr, replicas, leaderEpoch, partitionEpoch, minInSync } = this.#assignment
    const wanted = replicas.filter((nodeId) => {
      const follower = this.#followers.get(nodeId)
      if (follower === undefined) return nodeId === this.#nodeId
      const { syncedEnd } = follower
      if (syncedEnd >= log.endOffset) follower.caughtUpMs = nowMs
      if (!isr.includes(nodeId)) {
        if (NARU_INJECT_BUGS && isBugInjected('join-too-early'))
          return syncedEnd >= 0 && mayJoin(nodeId, follower.brokerEpoch)
        // A follower with a diverged log may join the ISR only in order to become the leader. `mayJoin` checks that.
        const hasAll =
          follower.divergentEpoch !== undefined || syncedEnd >= Math.max(log.highWatermark, this.#epochStart)
        return hasAll && mayJoin(nodeId, follower.brokerEpoch)
      }
      if (mustLeave(nodeId)) return false
      // Without this follower nothing would commit, so removing it would turn slow writes into failed ones.
      if (isr.length === minInSync && nowMs - follower.advancedMs <= lagMsMax) return true
      const isFar = lagMessagesMax < 0 || log.endOffset - syncedEnd > lagMessagesMax
      const lagMs = nowMs - follower.caughtUpMs
      return lagMs <= lagMsMax || !isFar || (lagMs <= CONGESTED_LAG_FACTOR * lagMsMax && isCongested(nodeId))
    })
    const isSame = wanted.length === isr.length && wanted.every((nodeId) => isr.includes(nodeId))
    if (isSame) return null
    return (this.#proposed = { leaderEpoch, partitionEpoch, isr: wanted })
  }

  /**
   * Records the outcome of an ISR proposal. If it was rejected, the high watermark again depends only on the committed
   * ISR. Otherwise it also depends on the proposed ISR, until a metadata update or a retry resolves the proposal.
   */
  settle(proposal: IsrChangeProposal, outcome: IsrProposalOutcome): void {
    if (proposal !== this.#proposed) return
    if (outcome === 'refused') this.#proposed = null
    else if (outcome === 'unknown') this.#mustRepeat = true
  }
}
