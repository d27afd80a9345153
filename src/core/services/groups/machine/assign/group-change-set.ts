// A working copy of a group's records during one decision. `computeTargets` gives every member a target assignment, and
// `reconcile` moves each member toward it. The changed records become the result of the decision.
//
// A partition is never assigned to two members at once. The next owner receives it only after the previous owner has
// released it or left the group. A member with a pending revocation receives no new partitions.
//
// A decision must fit in one batch. If changes do not fit, the group record sets `isCut` and a later refresh applies
// the rest.

import { isBugInjected, limits, type TopicId, partitionSetOf } from '../../../../foundation/base/index.ts'
import type { Assignment } from '../view.ts'
import type { ConsumerGroupState } from '../state/group.ts'
import { OwnedPartitions } from '../state/owned-partitions.ts'
import type { GroupStateRecord, GroupRecord, AssignedPartitions, MemberStateRecord } from '../state/records.ts'
import type { ConsumableTopic, GroupTopicLookup } from '../state/topics.ts'
import { isSameAssignment, PartitionSet } from '../partition-set.ts'
import { rangeAssignment } from './range.ts'
import { type AssignorMember, stickyAssignment } from './sticky.ts'
import { assignableTopics, readsAllSets } from './current-set.ts'

/**
 * Maximum total size of the member records that one decision changes. A decision of this size takes about 10 ms to
 * compute. A decision that changes only one member may exceed the limit.
 */
export const GROUP_CHANGE_SET_BYTES_MAX = limits.BATCH_BYTES_MAX / 16

/** Options shared by all drafts of a state machine. */
export interface GroupChangeSetOptions {
  topics: GroupTopicLookup
  /** Size limit of the records that one decision changes. Further changes are left for a later `refresh` command. */
  draftBytesMax: number
}

/** Collects the changes of one decision to a group and is discarded afterwards. */
export class GroupChangeSet {
  group: GroupStateRecord
  /** The record of every member, with the draft's changes applied. */
  readonly members = new Map<string, MemberStateRecord>()
  readonly #before: ConsumerGroupState
  readonly #options: GroupChangeSetOptions
  /** The changed members, each with an upper bound on the size of its record. */
  readonly #changed = new Map<string, number>()
  readonly #removed = new Set<string>()
  /** Members that received a new generation in this decision. A generation changes at most once per decision. */
  readonly #fresh = new Set<string>()
  /** Upper bound on the total size of the changed member records. */
  #bytes = 0
  #areTargetsIncomplete = false

  constructor(before: ConsumerGroupState, record: GroupStateRecord, options: GroupChangeSetOptions) {
    this.#before = before
    this.group = record
    this.#options = options
    for (const [name, { record: member }] of before.members) this.members.set(name, member)
  }

  get assignableTopics(): Pick<GroupTopicLookup, 'topicNamed'> {
    return assignableTopics(this.#before, this.#options.topics, () => this.members.values())
  }

  /** Stores a member record, ignoring the size limit. */
  put(member: MemberStateRecord): void {
    this.members.set(member.member, member)
    this.#removed.delete(member.member)
    const bytes = bytesBound(member)
    this.#bytes += bytes - (this.#changed.get(member.member) ?? 0)
    this.#changed.set(member.member, bytes)
  }

  /** Removes a member, which frees its partitions and starts a new epoch. */
  remove(name: string, now: number): void {
    this.replace(name)
    this.group = { ...this.group, epoch: this.group.epoch + 1, emptySince: this.members.size === 0 ? now : null }
  }

  /** Removes a member without starting a new epoch, because another member takes over its static id. */
  replace(name: string): void {
    this.members.delete(name)
    this.#bytes -= this.#changed.get(name) ?? 0
    this.#changed.delete(name)
    if (this.#before.members.has(name)) this.#removed.add(name)
  }

  /** Starts a new epoch after a change that requires a rebalance. */
  nextEpoch(): void {
    this.group = { ...this.group, epoch: this.group.epoch + 1 }
  }

  /** Returns the member with a new generation, unless it already received one in this decision. */
  withNewGeneration(member: MemberStateRecord): MemberStateRecord {
    if (this.#fresh.has(member.member)) return member
    this.#fresh.add(member.member)
    const generation = this.group.lastGeneration + 1
    this.group = { ...this.group, lastGeneration: generation }
    return { ...member, generation }
  }

  /** Records that the member has released all of its revoked partitions. */
  completeRevocation(member: MemberStateRecord): void {
    this.put(this.withNewGeneration({ ...member, revoking: [] }))
  }

  /**
   * Computes every member's target assignment with the group's assignor. With the `leader` assignor, the group leader
   * computes the assignment instead. Until it submits its plan, members keep their current partitions, except those
   * that are no longer valid.
   */
  computeTargets(): void {
    if (this.group.settings.assignor === 'leader') this.#prune()
    else this.target(this.group.settings.assignor === 'range' ? rangeAssignment(this.#input()) : this.sticky())
  }

  /** Returns the target assignments that the sticky assignor computes. */
  sticky(): Map<string, Assignment> {
    return stickyAssignment(this.#input())
  }

  /**
   * Sets the target assignments for this epoch. If the changes exceed the size limit of one decision, only some of the
   * members are updated.
   */
  target(targets: ReadonlyMap<string, Assignment>): void {
    const { epoch } = this.group
    let isComplete = true
    for (const [name, member] of this.members) {
      const target = targets.get(name) ?? []
      if (isSameAssignment(target, member.target)) continue
      if (!this.#putIfItFits({ ...member, target, targetEpoch: epoch })) isComplete = false
    }
    if (isComplete) this.group = { ...this.group, plannedEpoch: epoch }
    else this.#areTargetsIncomplete = true
  }

  /**
   * Revokes partitions that are not in a member's target assignment. Assigns unowned partitions to the members whose
   * targets contain them. Of the running Kafka consumers, only `listening` changes.
   */
  reconcile(listening?: string): void {
    this.#setIncomplete(this.#areTargetsIncomplete)
    const owned = new PartitionSet()
    for (const member of this.members.values()) {
      for (const list of [member.holding, member.revoking]) {
        for (const { topicId, partitions } of list) for (const partition of partitions) owned.add(topicId, partition)
      }
    }
    const wanting: string[] = []
    for (const [name, member] of this.members) {
      if (member.kafka !== undefined && !member.isAway && name !== listening) continue
      if (member.revoking.length === 0 && ownsTarget(member)) continue
      if (!this.#revoke(member, owned)) wanting.push(name)
    }
    const ownedSets = new Map<TopicId, number>()
    for (const name of wanting) this.#assignFreePartitions(this.members.get(name)!, owned, ownedSets)
  }

  /**
   * Whether the group owns no partition of another set of the topic. A member may still be processing such a partition,
   * even if its offsets are committed. `ownedSets` caches the set that may be assigned for each topic.
   */
  #isSetFree(topicId: TopicId, partition: number, owned: PartitionSet, ownedSets: Map<TopicId, number>): boolean {
    const topic = this.#options.topics.imageOf?.(topicId)
    if (topic?.resizes === undefined || readsAllSets(this.members.values())) return true
    if (!ownedSets.has(topicId)) {
      const held = owned.toAssignment().find((list) => list.topicId === topicId)?.partitions[0]
      ownedSets.set(topicId, partitionSetOf(topic, held ?? partition))
    }
    return ownedSets.get(topicId) === partitionSetOf(topic, partition)
  }

  /** Returns the records that differ from the group's current state. */
  records(): GroupRecord[] {
    this.#appointLeader()
    const { name: group, record } = this.#before
    const records: GroupRecord[] = []
    for (const member of this.#removed) records.push({ kind: 'member-removed', group, member })
    for (const name of this.#changed.keys()) records.push(this.members.get(name)!)
    // If some changes were left for a later decision, write the group record even if it is unchanged. Applying it
    // schedules the refresh that makes those changes.
    if (record === null || this.group.isCut || !isSameRecord(record, this.group)) records.push(this.group)
    return records
  }

  // --- target assignment ---------------------------------------------------------------------------------------------

  /** Converts the members to assignor input. */
  #input(): AssignorMember[] {
    const known = new Map<string, ConsumableTopic | null>()
    const topicNamed = (name: string): ConsumableTopic | null => {
      let topic = known.get(name)
      if (topic === undefined) known.set(name, (topic = this.assignableTopics.topicNamed(name)))
      return topic
    }
    // After a partially applied assignment, two targets may contain the same partition. The target with the later epoch
    // wins.
    const members = [...this.members.values()].sort(
      (a, b) => b.targetEpoch - a.targetEpoch || (a.member < b.member ? -1 : 1),
    )
    return members.map(({ member, topics, target }) => ({
      member,
      topics: topics.map(topicNamed).filter((topic) => topic !== null),
      previous: target,
    }))
  }

  /**
   * Removes partitions from each member's target assignment if they no longer exist or the member no longer subscribes
   * to their topic. Used while waiting for the group leader's assignment plan.
   */
  #prune(): void {
    if (this.members.size === 0) this.group = { ...this.group, plannedEpoch: this.group.epoch }
    const targets = new Map<string, Assignment>()
    for (const { member, topics, previous } of this.#input()) {
      const allowed = PartitionSet.of(topics.map(({ id, partitions }) => ({ topicId: id, partitions })))
      const retained = new PartitionSet()
      for (const { topicId, partitions } of previous) {
        for (const partition of partitions) if (allowed.has(topicId, partition)) retained.add(topicId, partition)
      }
      targets.set(member, retained.toAssignment())
    }
    const { plannedEpoch } = this.group
    this.target(targets)
    if (this.members.size > 0) this.group = { ...this.group, plannedEpoch }
  }

  // --- reconciling ---------------------------------------------------------------------------------------------------

  /**
   * Revokes a member's partitions that are not in its target. Returns true if the member must not receive more
   * partitions yet.
   */
  #revoke(member: MemberStateRecord, owned: PartitionSet): boolean {
    const target = PartitionSet.of(member.target)
    const [retained, lost] = splitBySet(member.holding, target)
    if (lost.length === 0) return member.revoking.length > 0
    if (member.isAway) {
      // An absent static member is not processing anything, so its partitions are released immediately.
      if (!this.#putIfItFits(this.withNewGeneration({ ...member, holding: retained }))) this.#setIncomplete(true)
      else
        for (const { topicId, partitions } of lost) for (const partition of partitions) owned.delete(topicId, partition)
      return true
    }
    const revoking = OwnedPartitions.of(member.revoking, lost).toRecord()
    if (!this.#putIfItFits({ ...member, holding: retained, revoking })) this.#setIncomplete(true)
    return true
  }

  /** Assigns unowned partitions to a member if they are in its target assignment. */
  #assignFreePartitions(member: MemberStateRecord, owned: PartitionSet, ownedSets: Map<TopicId, number>): void {
    if (member.isAway) return
    const own = OwnedPartitions.of(member.holding)
    const gained: { topicId: AssignedPartitions['topicId']; partition: number }[] = []
    for (const { topicId, partitions } of member.target) {
      for (const partition of partitions) {
        if (own.since(topicId, partition) !== null || !this.#isSetFree(topicId, partition, owned, ownedSets)) continue
        if (owned.add(topicId, partition) || (NARU_INJECT_BUGS && isBugInjected('assign-before-revoked')))
          gained.push({ topicId, partition })
      }
    }
    if (gained.length === 0) return
    const withNewGeneration = this.withNewGeneration(member)
    for (const { topicId, partition } of gained) own.put(topicId, partition, withNewGeneration.generation)
    if (this.#putIfItFits({ ...withNewGeneration, holding: own.toRecord() })) return
    this.#setIncomplete(true)
    for (const { topicId, partition } of gained) owned.delete(topicId, partition)
  }

  /**
   * Chooses the group leader. The current leader stays unless it has left. Otherwise the active member that joined
   * first becomes the leader.
   */
  #appointLeader(): void {
    const { leader } = this.group
    if (leader !== null && this.members.get(leader)?.isAway === false) return
    let eldest: MemberStateRecord | null = null
    for (const member of this.members.values()) {
      if (member.isAway) continue
      const isElder =
        eldest === null ||
        member.joinedAt < eldest.joinedAt ||
        (member.joinedAt === eldest.joinedAt && member.joinedGeneration < eldest.joinedGeneration)
      if (isElder) eldest = member
    }
    const planMs = eldest?.rebalanceMs ?? this.group.planMs
    this.group = { ...this.group, leader: eldest?.member ?? null, planMs }
  }

  #setIncomplete(isIncomplete: boolean): void {
    if (this.group.isCut !== isIncomplete) this.group = { ...this.group, isCut: isIncomplete }
  }

  /**
   * Stores a member record if it fits within the size limit of this decision. Returns false if it does not fit, in
   * which case a later `refresh` command makes the change.
   */
  #putIfItFits(member: MemberStateRecord): boolean {
    const before = this.#changed.get(member.member) ?? 0
    const isAlone = this.#bytes === before
    if (!isAlone && this.#bytes - before + bytesBound(member) > this.#options.draftBytesMax) return false
    this.put(member)
    return true
  }
}

/** Whether a member owns exactly its target assignment. */
function ownsTarget({ holding, target }: MemberStateRecord): boolean {
  const topics = new Set(holding.map(({ topicId }) => topicId))
  const lists = topics.size === holding.length ? holding : PartitionSet.of(holding).toAssignment()
  return isSameAssignment(lists, target)
}

/** Splits owned partitions into those that are in `set` and those that are not. */
function splitBySet(
  owned: readonly AssignedPartitions[],
  set: PartitionSet,
): [AssignedPartitions[], AssignedPartitions[]] {
  const inside: AssignedPartitions[] = []
  const outside: AssignedPartitions[] = []
  for (const { topicId, since, partitions } of owned) {
    const within = partitions.filter((partition) => set.has(topicId, partition))
    if (within.length > 0) inside.push({ topicId, since, partitions: within })
    if (within.length === partitions.length) continue
    outside.push({ topicId, since, partitions: partitions.filter((partition) => !set.has(topicId, partition)) })
  }
  return [inside, outside]
}

/** Whether writing record `b` over record `a` would change nothing. */
function isSameRecord(a: GroupStateRecord, b: GroupStateRecord): boolean {
  return (
    a.epoch === b.epoch &&
    a.plannedEpoch === b.plannedEpoch &&
    a.isCut === b.isCut &&
    a.lastGeneration === b.lastGeneration &&
    a.settings === b.settings &&
    a.leader === b.leader &&
    a.planMs === b.planMs &&
    a.emptySince === b.emptySince
  )
}

/** Returns an upper bound on the encoded size of a member record. */
function bytesBound({ group, member, topics, holding, revoking, target, kafka }: MemberStateRecord): number {
  let bytes = 600 + 2 * (group.length + member.length) + (kafka === undefined ? 0 : JSON.stringify(kafka).length)
  for (const topic of topics) bytes += topic.length + 3
  for (const lists of [holding, revoking, target]) {
    for (const { partitions } of lists) bytes += 80 + 5 * partitions.length
  }
  return bytes
}
