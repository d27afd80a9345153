// A partition that is open on this broker in any role. Its files stay open across role changes. While this broker is
// the leader, the produce and fetch paths use it through a `Replica`, which is created for each period of leadership.

import type { TopicId } from '../base/index.ts'
import {
  isCountedOn,
  isLastCountedOn,
  minInSyncReplicas,
  type PartitionImage,
  type TopicConfig,
  type TopicImage,
} from '../cluster/index.ts'
import type { Assignment, LagBounds, Partition, PartitionChange } from '../partition/index.ts'
import type { ReplicaRefusal } from '../contracts/index.ts'
import { FollowedReplica } from './followed-replica.ts'
import { Replica, type ReplicaContext } from './replica.ts'
import type { FolderState } from './start-history.ts'

/** Receives the events of replicated partitions. The replication module is the only implementation. */
export interface ReplicationListener {
  /** Called when the partition's role, leader or assignment changes, or when it closes. */
  onRole(held: HeldPartition): void
  /** Called on the leader after an append. */
  onAppended(held: HeldPartition): void
  /** Called on the leader after the high watermark advances. */
  onCommitted(held: HeldPartition): void
  /** Called on a follower after it syncs records to disk. */
  onSynced(held: HeldPartition): void
  /** Called after the log is truncated, when fetching can resume from the new end offset. */
  onCut(held: HeldPartition): void
  /** Called when an append fails because the disk is full. */
  onRefused(held: HeldPartition): void
}

/** The role that the metadata assigns to this broker for a partition. */
type HeldAs =
  | { readonly kind: 'leader'; readonly assignment: Assignment }
  | { readonly kind: 'follower'; readonly leaderEpoch: number }

/** The reasons why a replica that was just opened may be incomplete. */
interface OpenedAs {
  readonly isRenewed?: boolean
  readonly mayLack?: boolean
  readonly folderState?: FolderState
}

/** The consequences of an unfinished repair for a corrupt replica. `Repairs` sets them. */
export interface RepairState {
  /** Whether another replica may still supply the corrupt batches. */
  readonly isPossible: boolean
  readonly staysInSync: boolean
  /** Whether readers wait for the repair even if this is the last eligible replica. */
  readonly holdsReaders: boolean
  /** Whether the leader is known to be intact, so that this replica may be replaced by a copy of it. */
  readonly allowsRebuild: boolean
}

const NEW_REPAIR: RepairState = { isPossible: true, staysInSync: true, holdsReaders: true, allowsRebuild: false }

export class HeldPartition {
  readonly topicId: TopicId
  readonly partition: number
  /** The partition's metadata as of the last applied change. Null until the first role is assigned. */
  image: PartitionImage | null = null
  /** The leader replica, or null if this broker is not the leader. */
  replica: Replica | null = null
  /** Serves nearest-replica reads. Null if this broker is the leader, or is out of sync while a leader exists. */
  followed: FollowedReplica | null = null
  isClosed = false
  /** Number of log comparison checks in this leader epoch. See `isComparingLogs`. */
  looks = 0
  /** The maximum lag of an in-sync follower. */
  lagBounds: LagBounds = { lagMsMax: Infinity, lagMessagesMax: -1 }
  readonly live: Partition
  topic: TopicImage
  /** The current role, or null if none has been assumed. */
  #as: HeldAs | null = null
  #replicates = false
  #isHollow: boolean
  #repair: RepairState | null = null
  #readersHeld: PromiseWithResolvers<void> | null = null
  #mayLack: boolean
  #folderState: FolderState
  readonly #context: ReplicaContext
  readonly #listener: ReplicationListener

  constructor(
    topic: TopicImage,
    partition: number,
    live: Partition,
    context: ReplicaContext,
    listener: ReplicationListener,
    { isRenewed = false, mayLack = false, folderState = 'current' }: OpenedAs = {},
  ) {
    this.#folderState = folderState
    this.#isHollow = isRenewed
    this.#mayLack = mayLack
    this.topic = topic
    this.topicId = topic.id
    this.partition = partition
    this.live = live
    this.#context = context
    this.#listener = listener
  }

  /**
   * Whether this replica replaces a corrupt one and has not yet caught up with the leader. The metadata may still list
   * it as in sync because of its predecessor, but it must not become the leader.
   */
  get isHollow(): boolean {
    if (this.#isHollow && this.live.following?.isWhole === true) this.#isHollow = false
    return this.#isHollow
  }

  /**
   * The state of the repair in progress. Null if the replica is intact, has no other replica, or the cluster is below
   * feature level 6.
   */
  get repair(): RepairState | null {
    return this.#repair
  }

  /** Starts or updates the repair state. Null ends it. */
  setRepair(change: Partial<RepairState> | null): void {
    this.#repair = change === null ? null : { ...(this.#repair ?? NEW_REPAIR), ...change }
    const released = this.#repair?.holdsReaders === true ? null : this.#readersHeld
    this.#readersHeld = this.#repair?.holdsReaders === true ? (this.#readersHeld ?? Promise.withResolvers()) : null
    this.#noteCopies()
    released?.resolve()
    if (this.isClosed) return
    if (released !== null || change === null) (this.replica ?? this.followed)?.moved()
    // A follower stops fetching while it is corrupt.
    if (change === null) this.#listener.onCut(this)
  }

  /** Whether this is the last eligible replica, so that no other is guaranteed to have its records. */
  get isLastCopy(): boolean {
    return this.image !== null && isLastCountedOn(this.image, this.#context.nodeId)
  }

  /**
   * Whether this replica is the leader but may lack acknowledged records. It serves no requests until it has compared
   * its log with the other replicas (see `compareLogs`).
   */
  get isAsking(): boolean {
    return (this.#mayLack || this.isUnverified) && (this.live.inSync?.hasFollowers ?? false)
  }

  /**
   * Whether a power loss or recovery may have removed the end of the log, and the replica has not been in sync since.
   */
  get mayLackTail(): boolean {
    return this.#mayLack
  }

  /** Whether the data folder may be an older copy, and this log has not been checked against another replica since. */
  get isUnverified(): boolean {
    return this.#folderState !== 'current'
  }

  /**
   * Whether the data folder is known to be an older copy, and this log has not been checked against another replica
   * since.
   */
  get isRolledBack(): boolean {
    return this.#folderState === 'rolled-back'
  }

  /**
   * Marks the log as complete after no reachable replica was found to have more records, and starts serving if this is
   * the leader.
   */
  trust(): void {
    this.#isWholeAgain()
    this.live.inSync?.distrustBeyond(this.live.endOffset)
    if (this.#as?.kind === 'leader' && !this.isClosed) this.#beginLead()
  }

  /** The broker to fetch from. Null if there is no leader or this broker is the leader. */
  get leader(): number | null {
    return this.live.following === null || this.isClosed ? null : (this.image?.leader ?? null)
  }

  /**
   * Whether a metadata change leaves the role unaffected, for example because it concerns another partition of the
   * topic.
   */
  keepsRole(topic: TopicImage, image: PartitionImage, replicates: boolean): boolean {
    if (this.#as === null || this.image !== image) return false
    return this.topic.config === topic.config && this.#replicates === replicates
  }

  /** Applies the role that the metadata assigns. See `isAssignedToBroker` for `replicates`. */
  async take(topic: TopicImage, image: PartitionImage, replicates: boolean): Promise<void> {
    const as = heldAs(topic, image, this.#context.nodeId, replicates)
    this.topic = topic
    this.#replicates = replicates
    // A sole replica is complete by definition.
    const isAlone = as.kind === 'leader' && as.assignment.replicas.length === 1
    if (isAlone || this.#isInSync) this.#isWholeAgain()
    // A leader adds a replica to the ISR only if it has every committed record.
    const { nodeId } = this.#context
    const hasJoined = as.kind === 'follower' && image.isr.includes(nodeId) && this.image?.isr.includes(nodeId) === false
    if (hasJoined) this.#folderState = 'current'
    const isSame = this.image?.leader === image.leader && this.#as !== null && isSameRole(this.#as, as)
    this.image = image
    if (this.live.leaderEpoch !== image.leaderEpoch) this.looks = 0
    if (isSame) return this.#putFollowed(topic)
    this.#as = null
    if (as.kind === 'follower') {
      this.#endLead('lead-ended')
      if (this.live.becomeFollower(as.leaderEpoch, image.lossAcceptedEpoch) === 'follows') this.#as = as
    } else if (this.isHollow) {
      this.#endLead('lead-ended')
    } else if ((await this.live.becomeLeader(as.assignment)) === 'leads') {
      this.#as = as
      if (!this.isAsking) this.#beginLead()
    }
    this.#putFollowed(topic)
    this.#listener.onRole(this)
  }

  /**
   * Whether this corrupt follower may be rebuilt from the leader. It may not while the metadata lists it as eligible,
   * because it could hold the only copy of some records.
   */
  mayBeRenewed(nodeId: number): boolean {
    const { image, live } = this
    if (image === null || live.damage === null || live.isOfOtherHistory || live.following === null) return false
    return image.leader !== null && !isCountedOn(image, nodeId) && (this.#repair?.allowsRebuild ?? true)
  }

  /** Whether this replica is intact, is in the ISR, and either leads or has synced all committed records. */
  isWhole(nodeId: number): boolean {
    const { image, live } = this
    if (image === null || live.damage !== null || !image.isr.includes(nodeId)) return false
    return live.isLeading || (live.following?.isWhole ?? false)
  }

  configure(config: TopicConfig): void {
    this.live.configure(config)
    this.lagBounds = { lagMsMax: config.replicaLagMsMax, lagMessagesMax: config.replicaLagMessagesMax }
  }

  onChange(change: Exclude<PartitionChange, 'damaged'>): void {
    switch (change) {
      case 'committed':
        this.followed?.moved()
        if (this.replica === null) return
        this.replica.moved()
        this.#listener.onCommitted(this)
        return
      case 'appended':
        this.#listener.onAppended(this)
        return
      case 'synced':
        this.#listener.onSynced(this)
        return
      case 'cut':
        this.#listener.onCut(this)
        return
      case 'refused':
        this.#listener.onRefused(this)
    }
  }

  /** Stops serving reads and writes. `end` is the reason reported to callers. */
  endTaking(end: ReplicaRefusal['kind']): void {
    this.isClosed = true
    this.#endLead(end)
    this.#endFollowed(end)
    this.#listener.onRole(this)
  }

  close(): Promise<void> {
    return this.live.close()
  }

  /**
   * Updates the repair and last-copy state of the readable replica. Readers at a corrupt batch wait for failover if
   * another replica exists.
   */
  #noteCopies(): void {
    const { isLastCopy } = this
    const read = this.replica ?? this.followed
    if (read !== null) read.repairing = this.#readersHeld?.promise ?? null
    if (read === null || read.isLastCopy === isLastCopy) return
    read.isLastCopy = isLastCopy
    if (this.live.damage !== null) read.moved()
  }

  #putFollowed(topic: TopicImage): void {
    const { image, live } = this
    const isNearEnough = image !== null && (image.leader === null || image.isr.includes(this.#context.nodeId))
    if (this.#as?.kind !== 'follower' || !isNearEnough) this.#endFollowed('lead-ended')
    else this.followed ??= new FollowedReplica(topic, this.partition, live, this.#context)
    this.#noteCopies()
  }

  #endFollowed(end: ReplicaRefusal['kind']): void {
    this.followed?.endReads(end)
    this.followed = null
  }

  /** Whether this follower is in the ISR and has all committed records. */
  get #isInSync(): boolean {
    return this.image?.isr.includes(this.#context.nodeId) === true && this.live.following?.isWhole === true
  }

  #isWholeAgain(): void {
    this.#mayLack = false
    this.#folderState = 'current'
    this.live.forgetCut()
  }

  #beginLead(): void {
    this.replica ??= new Replica(this.topic, this.partition, this.live, this.#context)
    this.#noteCopies()
  }

  #endLead(end: ReplicaRefusal['kind']): void {
    this.replica?.endTaking(end)
    this.replica = null
  }
}

function isSameRole(a: HeldAs, b: HeldAs): boolean {
  if (a.kind === 'follower') return b.kind === 'follower' && a.leaderEpoch === b.leaderEpoch
  if (b.kind === 'follower') return false
  const { leaderEpoch, partitionEpoch, replicas, isr, minInSync } = a.assignment
  return (
    leaderEpoch === b.assignment.leaderEpoch &&
    partitionEpoch === b.assignment.partitionEpoch &&
    minInSync === b.assignment.minInSync &&
    replicas.join() === b.assignment.replicas.join() &&
    isr.join() === b.assignment.isr.join()
  )
}

/**
 * Whether the metadata assigns a replica to the broker. `replicates` is true if the feature level supports replication.
 * Otherwise only the leader has a replica.
 */
export function isHeldBy(nodeId: number, { leader, replicas }: PartitionImage, replicates: boolean): boolean {
  return leader === nodeId || (replicates && replicas.includes(nodeId))
}

/** Derives the role of a broker that has a replica of the partition. */
function heldAs(topic: TopicImage, image: PartitionImage, nodeId: number, replicates: boolean): HeldAs {
  const { leader, leaderEpoch, partitionEpoch, replicas, isr } = image
  if (leader !== nodeId) return { kind: 'follower', leaderEpoch }
  const assignment: Assignment = replicates
    ? { leaderEpoch, partitionEpoch, replicas, isr, minInSync: minInSyncReplicas(topic, image) }
    : { leaderEpoch, partitionEpoch, replicas: [nodeId], isr: [nodeId], minInSync: 1 }
  return { kind: 'leader', assignment }
}
