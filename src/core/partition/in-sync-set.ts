// What a leader knows of the replicas of its partition: how far each has synced, when it was last caught up, and which of them are in
// sync. It is pure: the partition asks it for the high watermark, and the broker for changes of the set to propose to the controller.
//
// The set that counts is the maximal one: the set that the controller has committed, and the replicas that a proposal under way would
// add. A replica that a proposal would remove counts until the controller has committed that. So the high watermark never passes a
// record that a replica lacks which any controller may take for in sync.

import { isPlanted } from '../base/index.ts'

/** What the metadata says of a partition to the broker that leads it. */
export interface Assignment {
  readonly leaderEpoch: number
  readonly partitionEpoch: number
  /** Node ids, the leader among them. */
  readonly replicas: readonly number[]
  /** In sync as the controller has committed it; the leader is one of them. */
  readonly isr: readonly number[]
  /** With fewer in sync nothing more is committed. */
  readonly minInSync: number
}

/** How far behind a follower may be before it leaves the set. */
export interface LagBounds {
  readonly lagMsMax: number
  /** -1: any number. */
  readonly lagMessagesMax: number
}

/** What the leader asks of the controller. */
export interface InSyncProposal {
  readonly leaderEpoch: number
  readonly partitionEpoch: number
  readonly isr: readonly number[]
}

/** What became of a proposal: the metadata will tell, the controller refused it, or it is not known. */
export type ProposalFate = 'told-later' | 'refused' | 'unknown'

/** What a follower tells of its log. */
export interface FollowerEnds {
  readonly syncedEnd: number
  readonly startOffset: number
  /**
   * Set if its log is not a prefix of the leader's: the leader epoch of its last record, or -1 if it is empty. Such a
   * position is used to choose a leader, and commits nothing.
   */
  readonly divergentEpoch?: number | undefined
}

/** The end of a log, as it is compared with other replicas. `lastEpoch` is -1 if the log is empty. */
export interface DivergentEnd {
  readonly lastEpoch: number
  readonly endOffset: number
}

interface Follower {
  /** Everything below is on its disk; -1: it has not fetched from this leader yet. */
  syncedEnd: number
  /** See `FollowerEnds`. */
  divergentEpoch: number | undefined
  /** Where its log begins. */
  startOffset: number
  /** The registration that it fetched under; 0: it has not. */
  brokerEpoch: number
  /** The last time at which it is known to have had all that the leader had. */
  caughtUpMs: number
  /** Of its latest fetch, and where this log ended then. */
  fetchedMs: number
  leaderEnd: number
}

/** The assignment of a partition that one broker holds and leads by itself. */
export function aloneUnder(nodeId: number, leaderEpoch: number): Assignment {
  return { leaderEpoch, partitionEpoch: leaderEpoch, replicas: [nodeId], isr: [nodeId], minInSync: 1 }
}

export class InSyncSet {
  readonly #nodeId: number
  #assignment: Assignment
  /** Where the log ended when this broker came to lead: a replica that lacks something below has not joined this history yet. */
  readonly #epochStart: number
  readonly #followers = new Map<number, Follower>()
  #proposed: InSyncProposal | null = null
  /** A proposal whose fate is unknown, to be made again. */
  #mustRepeat = false

  constructor(nodeId: number, assignment: Assignment, epochStart: number, nowMs: number) {
    this.#nodeId = nodeId
    this.#epochStart = epochStart
    this.#assignment = assignment
    this.assign(assignment, nowMs)
  }

  get assignment(): Assignment {
    return this.#assignment
  }

  get hasFollowers(): boolean {
    return this.#followers.size > 0
  }

  /** Replicas in sync, as the controller has committed it. */
  get isr(): readonly number[] {
    return this.#assignment.isr
  }

  get isBelowMin(): boolean {
    return this.#assignment.isr.length < this.#assignment.minInSync
  }

  get epochStart(): number {
    return this.#epochStart
  }

  /** The controller has committed another state of the partition, under the same leader. */
  assign(assignment: Assignment, nowMs: number): void {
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
        fetchedMs: nowMs,
        leaderEnd: Infinity,
      })
    }
  }

  has(nodeId: number): boolean {
    return this.#followers.has(nodeId)
  }

  /** -1: not known. */
  syncedEndOf(nodeId: number): number {
    return this.#followers.get(nodeId)?.syncedEnd ?? -1
  }

  /** Returns the end of a follower's log if it is not a prefix of the leader's, and null otherwise. */
  divergentEndOf(nodeId: number): DivergentEnd | null {
    const follower = this.#followers.get(nodeId)
    if (follower?.divergentEpoch === undefined) return null
    return { lastEpoch: follower.divergentEpoch, endOffset: follower.syncedEnd }
  }

  /** Every follower with what it has synced, and how long ago it had all; 0: it has all. */
  *lags(leaderEnd: number, nowMs: number): Iterable<{ nodeId: number; syncedEnd: number; ms: number }> {
    for (const [nodeId, { syncedEnd, caughtUpMs }] of this.#followers) {
      yield { nodeId, syncedEnd, ms: syncedEnd >= leaderEnd ? 0 : nowMs - caughtUpMs }
    }
  }

  /** The registration under which a follower has told how far it is; null: it has not, or it is the leader. */
  brokerEpochOf(nodeId: number): number | null {
    return this.#followers.get(nodeId)?.brokerEpoch || null
  }

  /** A follower has fetched from `syncedEnd` on, which tells that it has synced all below. */
  note(
    nodeId: number,
    brokerEpoch: number,
    { syncedEnd, startOffset, divergentEpoch }: FollowerEnds,
    leaderEnd: number,
    nowMs: number,
  ): void {
    const follower = this.#followers.get(nodeId)
    if (follower === undefined) return
    if (syncedEnd >= leaderEnd) follower.caughtUpMs = nowMs
    else if (syncedEnd >= follower.leaderEnd) follower.caughtUpMs = Math.max(follower.caughtUpMs, follower.fetchedMs)
    follower.syncedEnd = syncedEnd
    follower.divergentEpoch = divergentEpoch
    follower.startOffset = startOffset
    follower.brokerEpoch = brokerEpoch
    follower.fetchedMs = nowMs
    follower.leaderEnd = leaderEnd
  }

  /**
   * This leader goes on from where its log ends. What a follower has behind that is of another history: it counts for nothing until the
   * follower has been cut and fetches again.
   */
  distrustBeyond(endOffset: number): void {
    for (const follower of this.#followers.values()) {
      if (follower.syncedEnd > endOffset || follower.divergentEpoch !== undefined) follower.syncedEnd = -1
      follower.divergentEpoch = undefined
    }
  }

  /** Everything below is synced on each replica that counts; -1 where nothing more may be committed. */
  committedEnd(ownSyncedEnd: number): number {
    if (this.isBelowMin && !(NARU_PLANTS && isPlanted('commit-below-minimum'))) return -1
    let end = ownSyncedEnd
    if (NARU_PLANTS && isPlanted('commit-alone')) return end
    const isShrunk = NARU_PLANTS && isPlanted('shrink-at-once') && this.#proposed !== null
    if (!isShrunk) for (const nodeId of this.#assignment.isr) end = Math.min(end, this.#endOf(nodeId, ownSyncedEnd))
    for (const nodeId of this.#proposed?.isr ?? []) end = Math.min(end, this.#endOf(nodeId, ownSyncedEnd))
    return end
  }

  /** Every assigned replica, in sync or not, has synced all below. */
  stableEnd(ownSyncedEnd: number): number {
    let end = ownSyncedEnd
    for (const { syncedEnd, divergentEpoch } of this.#followers.values())
      end = Math.min(end, divergentEpoch === undefined ? Math.max(syncedEnd, 0) : 0)
    return end
  }

  /** Where the log begins on every replica in sync, or above; -1 where fewer are in sync than must be, as one outside may come to lead. */
  lowestStart(ownStart: number): number {
    if (this.isBelowMin) return -1
    let start = ownStart
    for (const nodeId of this.#assignment.isr) {
      start = Math.min(start, this.#followers.get(nodeId)?.startOffset ?? ownStart)
    }
    return start
  }

  /** A trim that any replica has stored was asked for, of an earlier leader if not of this one. */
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
   * The change that the controller should be asked for now, if any: followers that have fallen behind leave, and those that have all
   * committed records, of this leader's epoch too, join. One proposal is under way at a time. `mayJoin` tells whether the
   * controller would take a broker, of the registration under which it fetched.
   */
  propose(
    log: { readonly endOffset: number; readonly highWatermark: number },
    { lagMsMax, lagMessagesMax }: LagBounds,
    nowMs: number,
    mayJoin: (nodeId: number, brokerEpoch: number) => boolean,
  ): InSyncProposal | null {
    if (this.#proposed !== null) {
      if (!this.#mustRepeat) return null
      this.#mustRepeat = false
      return this.#proposed
    }
    const { isr, replicas, leaderEpoch, partitionEpoch } = this.#assignment
    const wanted = replicas.filter((nodeId) => {
      const follower = this.#followers.get(nodeId)
      if (follower === undefined) return nodeId === this.#nodeId
      const { syncedEnd } = follower
      if (syncedEnd >= log.endOffset) follower.caughtUpMs = nowMs
      if (!isr.includes(nodeId)) {
        if (NARU_PLANTS && isPlanted('join-too-early')) return syncedEnd >= 0 && mayJoin(nodeId, follower.brokerEpoch)
        // A divergent follower joins only to take over as the leader, which `mayJoin` decides.
        const hasAll =
          follower.divergentEpoch !== undefined || syncedEnd >= Math.max(log.highWatermark, this.#epochStart)
        return hasAll && mayJoin(nodeId, follower.brokerEpoch)
      }
      const isFar = lagMessagesMax < 0 || log.endOffset - syncedEnd > lagMessagesMax
      return nowMs - follower.caughtUpMs <= lagMsMax || !isFar
    })
    const isSame = wanted.length === isr.length && wanted.every((nodeId) => isr.includes(nodeId))
    if (isSame) return null
    return (this.#proposed = { leaderEpoch, partitionEpoch, isr: wanted })
  }

  /** `refused`: the committed set stands. Else the proposed one counts too, until the metadata or another try tells. */
  settle(proposal: InSyncProposal, fate: ProposalFate): void {
    if (proposal !== this.#proposed) return
    if (fate === 'refused') this.#proposed = null
    else if (fate === 'unknown') this.#mustRepeat = true
  }
}
