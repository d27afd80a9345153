// One partition that is open on this broker, whatever its role: the files stay open while the role changes. While this broker leads, the
// data paths hold it through a `Replica`, which ends with the lead; another lead makes another one.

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

/** Told of what happens to a partition that has other replicas. Replication is the only one. */
export interface ReplicationListener {
  /** Its role, its leader or its assignment is another, or it is not open any more. */
  onRole(held: HeldPartition): void
  /** As leader it has more for its followers. */
  onAppended(held: HeldPartition): void
  /** As leader it has committed more. */
  onCommitted(held: HeldPartition): void
  /** As follower it has synced more. */
  onSynced(held: HeldPartition): void
  /** Its log was cut, and it can fetch on from where that ends. */
  onCut(held: HeldPartition): void
  /** Its disk had no room for what it was given. */
  onRefused(held: HeldPartition): void
}

/** How the metadata assigns the partition to this broker. */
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
  /** As the metadata has it, since the last change that this broker followed; null before its first role. */
  image: PartitionImage | null = null
  /** Null: this broker does not lead it. */
  replica: Replica | null = null
  /** For clients that read the nearest replica. Null: this broker leads, or has fallen behind a leader there is. */
  followed: FollowedReplica | null = null
  isClosed = false
  /** How often, under this leader epoch, it was looked whether the others have told; see `isAsking`. */
  looks = 0
  /** How far its followers may be behind. */
  lagBounds: LagBounds = { lagMsMax: Infinity, lagMessagesMax: -1 }
  readonly live: Partition
  topic: TopicImage
  /** The role that was taken last; null before the first. */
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
   * It has taken the place of a damaged replica, and has not had all that its leader has committed since. What its leader asks of the
   * controller may still rest on the replica before it, so the metadata may call it in sync: it leads nothing all the same.
   */
  get isHollow(): boolean {
    if (this.#isHollow && this.live.following?.isWhole === true) this.#isHollow = false
    return this.#isHollow
  }

  /** Null if the replica is intact, has no other replica, or the cluster is below feature level 6. */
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

  /** No other replica has what this one has: what is damaged here is whole nowhere. */
  get isLastCopy(): boolean {
    return this.image !== null && isLastCountedOn(this.image, this.#context.nodeId)
  }

  /**
   * Whether this replica is the leader but may lack acknowledged records. It serves no requests until it has compared its log
   * with the other replicas (see `compareLogs`).
   */
  get isAsking(): boolean {
    return (this.#mayLack || this.isUnverified) && (this.live.inSync?.hasFollowers ?? false)
  }

  /** Whether a power loss or recovery may have removed the end of the log, and the replica has not been in sync since. */
  get mayLackTail(): boolean {
    return this.#mayLack
  }

  /** Whether the data folder may be an older copy, and this log has not been checked against another replica since. */
  get isUnverified(): boolean {
    return this.#folderState !== 'current'
  }

  /** As `isUnverified`, if the folder is known to be an older copy. */
  get isRolledBack(): boolean {
    return this.#folderState === 'rolled-back'
  }

  /** No replica that is there has more than this one. */
  trust(): void {
    this.#isWholeAgain()
    this.live.inSync?.distrustBeyond(this.live.endOffset)
    if (this.#as?.kind === 'leader' && !this.isClosed) this.#beginLead()
  }

  /** The broker to fetch from; null: there is none, or this one leads. */
  get leader(): number | null {
    return this.live.following === null || this.isClosed ? null : (this.image?.leader ?? null)
  }

  /** Whether nothing has changed that its role depends on, as when the topic changes in another partition. */
  keepsRole(topic: TopicImage, image: PartitionImage, replicates: boolean): boolean {
    if (this.#as === null || this.image !== image) return false
    return this.topic.config === topic.config && this.#replicates === replicates
  }

  /** Gives the partition the role that the metadata says; nothing else changes. `replicates`: see `isHeldBy`. */
  async take(topic: TopicImage, image: PartitionImage, replicates: boolean): Promise<void> {
    const as = heldAs(topic, image, this.#context.nodeId, replicates)
    this.topic = topic
    this.#replicates = replicates
    // Nobody has more than the only replica.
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
   * Its data cannot be used, and another broker leads without it. As long as the metadata counts on this replica, nobody else may have
   * what it has.
   */
  mayBeRenewed(nodeId: number): boolean {
    const { image, live } = this
    if (image === null || live.damage === null || live.isOfOtherHistory || live.following === null) return false
    return image.leader !== null && !isCountedOn(image, nodeId) && (this.#repair?.allowsRebuild ?? true)
  }

  /** It has, on disk, all that its leader has committed, and others rely on that; or they rely on it as their leader. */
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

  /** Nothing more is taken: `end` says why. */
  endTaking(end: ReplicaRefusal['kind']): void {
    this.isClosed = true
    this.#endLead(end)
    this.#endFollowed(end)
    this.#listener.onRole(this)
  }

  close(): Promise<void> {
    return this.live.close()
  }

  /** Readers that stand before damaged records wait for another replica to lead, as long as there is one. */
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

  /** It has all that any leader has committed. One that may lack records itself tells nothing to who has more. */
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

/** Whether the metadata gives the broker a replica. `replicates`: the feature level is one at which all assigned brokers hold one. */
export function isHeldBy(nodeId: number, { leader, replicas }: PartitionImage, replicates: boolean): boolean {
  return leader === nodeId || (replicates && replicas.includes(nodeId))
}

/** For a broker that holds a replica. */
function heldAs(topic: TopicImage, image: PartitionImage, nodeId: number, replicates: boolean): HeldAs {
  const { leader, leaderEpoch, partitionEpoch, replicas, isr } = image
  if (leader !== nodeId) return { kind: 'follower', leaderEpoch }
  const assignment: Assignment = replicates
    ? { leaderEpoch, partitionEpoch, replicas, isr, minInSync: minInSyncReplicas(topic, image) }
    : { leaderEpoch, partitionEpoch, replicas: [nodeId], isr: [nodeId], minInSync: 1 }
  return { kind: 'leader', assignment }
}
