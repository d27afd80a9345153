// A group while one decision changes it: copies of its records. `divide` gives every member a target, and `reconcile` brings each member
// nearer to its target. The records that differ in the end become the decision.
//
// No member gets a partition that another one holds. A member is asked to drop what it is to lose, and only when it has dropped it, or is
// no member any more, the next one gets it. While a member has something to drop, nothing else changes for it.
//
// A decision fits one batch. What does not fit is left out; the record of the group then says `isCut`, and a refresh goes on with the
// rest.

import { limits } from '../../../base/index.ts'
import type { Assignment } from '../view.ts'
import type { PlantedFault } from '../planted.ts'
import type { Group } from '../state/group.ts'
import { Holding } from '../state/holding.ts'
import type { GroupChanged, GroupRecord, HeldPartitions, MemberChanged } from '../state/records.ts'
import type { GroupTopic, GroupTopics } from '../state/topics.ts'
import { isSameAssignment, PartitionSet } from '../partition-set.ts'
import { rangeAssignment } from './range.ts'
import { type AssignorMember, stickyAssignment } from './sticky.ts'

/** A draft of this size takes some ten milliseconds. A single member may be larger. */
export const DRAFT_BYTES_MAX = limits.BATCH_BYTES_MAX / 16

/** What drafts of a machine share. */
export interface DraftOptions {
  topics: GroupTopics
  /** A draft that would grow beyond this is cut. */
  draftBytesMax: number
  mistake: PlantedFault | null
}

/** Made for one decision, and thrown away after it. */
export class GroupDraft {
  group: GroupChanged
  /** Every member as it is to be. */
  readonly members = new Map<string, MemberChanged>()
  readonly #before: Group
  readonly #options: DraftOptions
  /** The members that differ, each with an upper bound of the bytes of its record. */
  readonly #changed = new Map<string, number>()
  readonly #removed = new Set<string>()
  /** Members that got a new generation in this decision. A generation changes at most once in a decision. */
  readonly #fresh = new Set<string>()
  /** An upper bound of the bytes of all members that differ. */
  #bytes = 0
  #isDivisionCut = false

  constructor(before: Group, record: GroupChanged, options: DraftOptions) {
    this.#before = before
    this.group = record
    this.#options = options
    for (const [name, { record: member }] of before.members) this.members.set(name, member)
  }

  /** Changes a member, however large the draft becomes. */
  put(member: MemberChanged): void {
    this.members.set(member.member, member)
    this.#removed.delete(member.member)
    const bytes = bytesBound(member)
    this.#bytes += bytes - (this.#changed.get(member.member) ?? 0)
    this.#changed.set(member.member, bytes)
  }

  /** Removes a member. What it held is free, and the work has to be divided anew. */
  remove(name: string, now: number): void {
    this.replace(name)
    this.group = { ...this.group, epoch: this.group.epoch + 1, emptySince: this.members.size === 0 ? now : null }
  }

  /** Removes a member whose static place another one takes over. */
  replace(name: string): void {
    this.members.delete(name)
    this.#bytes -= this.#changed.get(name) ?? 0
    this.#changed.delete(name)
    if (this.#before.members.has(name)) this.#removed.add(name)
  }

  /** Called for a change after which the work has to be divided anew. */
  nextEpoch(): void {
    this.group = { ...this.group, epoch: this.group.epoch + 1 }
  }

  /** The member with a new generation, unless it got one in this decision already. */
  renewed(member: MemberChanged): MemberChanged {
    if (this.#fresh.has(member.member)) return member
    this.#fresh.add(member.member)
    const generation = this.group.lastGeneration + 1
    this.group = { ...this.group, lastGeneration: generation }
    return { ...member, generation }
  }

  /** The member has dropped everything that it was asked to drop. */
  drop(member: MemberChanged): void {
    this.put(this.renewed({ ...member, revoking: [] }))
  }

  /** Gives every member a target by the assignor of the group. With `leader` they keep what they may until the plan is there. */
  divide(): void {
    if (this.group.settings.assignor === 'leader') this.#prune()
    else this.target(this.group.settings.assignor === 'range' ? rangeAssignment(this.#input()) : this.sticky())
  }

  /** The targets that the sticky assignor gives. */
  sticky(): Map<string, Assignment> {
    return stickyAssignment(this.#input())
  }

  /** Sets the targets of this epoch, as many as fit the draft. */
  target(targets: ReadonlyMap<string, Assignment>): void {
    const { epoch } = this.group
    let isWhole = true
    for (const [name, member] of this.members) {
      const target = targets.get(name) ?? []
      if (isSameAssignment(target, member.target)) continue
      if (!this.#putIfItFits({ ...member, target, targetEpoch: epoch })) isWhole = false
    }
    if (isWhole) this.group = { ...this.group, plannedEpoch: epoch }
    else this.#isDivisionCut = true
  }

  /** Asks members to drop what is not in their target, and gives them what is in it and free. */
  reconcile(): void {
    this.#setCut(this.#isDivisionCut)
    const held = new PartitionSet()
    for (const member of this.members.values()) {
      for (const list of [member.holding, member.revoking]) {
        for (const { topicId, partitions } of list) for (const partition of partitions) held.add(topicId, partition)
      }
    }
    const wanting: string[] = []
    for (const [name, member] of this.members) {
      if (member.revoking.length === 0 && hasItsPart(member)) continue
      if (!this.#revoke(member, held)) wanting.push(name)
    }
    for (const name of wanting) this.#gain(this.members.get(name)!, held)
  }

  /** The records of the decision: those that differ from what the group has. */
  records(): GroupRecord[] {
    this.#appointLeader()
    const { name: group, record } = this.#before
    const records: GroupRecord[] = []
    for (const member of this.#removed) records.push({ kind: 'member-removed', group, member })
    for (const name of this.#changed.keys()) records.push(this.members.get(name)!)
    // While the draft is cut the record is written again each time, because applying it sets the timer of the next refresh.
    if (record === null || this.group.isCut || !isSameRecord(record, this.group)) records.push(this.group)
    return records
  }

  // --- dividing --------------------------------------------------------------------------------------------------------

  /** Members as an assignor takes them. */
  #input(): AssignorMember[] {
    const known = new Map<string, GroupTopic | null>()
    const topicNamed = (name: string): GroupTopic | null => {
      let topic = known.get(name)
      if (topic === undefined) known.set(name, (topic = this.#options.topics.topicNamed(name)))
      return topic
    }
    // While a division was cut, two members may have the same partition in their targets. The one with the later target has it.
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
   * Until the plan of the leader is there, every member keeps the partitions of its target that still exist and that it still subscribes.
   */
  #prune(): void {
    if (this.members.size === 0) this.group = { ...this.group, plannedEpoch: this.group.epoch }
    const targets = new Map<string, Assignment>()
    for (const { member, topics, previous } of this.#input()) {
      const allowed = PartitionSet.of(topics.map(({ id, partitions }) => ({ topicId: id, partitions })))
      const kept = new PartitionSet()
      for (const { topicId, partitions } of previous) {
        for (const partition of partitions) if (allowed.has(topicId, partition)) kept.add(topicId, partition)
      }
      targets.set(member, kept.toAssignment())
    }
    const { plannedEpoch } = this.group
    this.target(targets)
    if (this.members.size > 0) this.group = { ...this.group, plannedEpoch }
  }

  // --- reconciling -----------------------------------------------------------------------------------------------------

  /** Takes from a member what is not in its target. Returns true when it has to drop something before it gets more. */
  #revoke(member: MemberChanged, held: PartitionSet): boolean {
    const target = PartitionSet.of(member.target)
    const [kept, lost] = parted(member.holding, target)
    if (lost.length === 0) return member.revoking.length > 0
    if (member.isAway) {
      // The static member is away and works on nothing, so it does not have to be asked.
      if (!this.#putIfItFits(this.renewed({ ...member, holding: kept }))) this.#setCut(true)
      else
        for (const { topicId, partitions } of lost) for (const partition of partitions) held.delete(topicId, partition)
      return true
    }
    const revoking = Holding.of(member.revoking, lost).toRecord()
    if (!this.#putIfItFits({ ...member, holding: kept, revoking })) this.#setCut(true)
    return true
  }

  /** Gives a member what is in its target and no other member holds. */
  #gain(member: MemberChanged, held: PartitionSet): void {
    if (member.isAway) return
    const own = Holding.of(member.holding)
    const gained: { topicId: HeldPartitions['topicId']; partition: number }[] = []
    for (const { topicId, partitions } of member.target) {
      for (const partition of partitions) {
        if (own.since(topicId, partition) !== null) continue
        if (held.add(topicId, partition) || (NARU_PLANTS && this.#options.mistake === 'assign-before-revoked'))
          gained.push({ topicId, partition })
      }
    }
    if (gained.length === 0) return
    const renewed = this.renewed(member)
    for (const { topicId, partition } of gained) own.put(topicId, partition, renewed.generation)
    if (this.#putIfItFits({ ...renewed, holding: own.toRecord() })) return
    this.#setCut(true)
    for (const { topicId, partition } of gained) held.delete(topicId, partition)
  }

  /** The leader is the member that joined first, for as long as it is a member. */
  #appointLeader(): void {
    const { leader } = this.group
    if (leader !== null && this.members.get(leader)?.isAway === false) return
    let eldest: MemberChanged | null = null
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

  #setCut(isCut: boolean): void {
    if (this.group.isCut !== isCut) this.group = { ...this.group, isCut }
  }

  /** False: the draft has no room for the change, which is left to a refresh. */
  #putIfItFits(member: MemberChanged): boolean {
    const before = this.#changed.get(member.member) ?? 0
    const isAlone = this.#bytes === before
    if (!isAlone && this.#bytes - before + bytesBound(member) > this.#options.draftBytesMax) return false
    this.put(member)
    return true
  }
}

/** Whether a member holds exactly its target. */
function hasItsPart({ holding, target }: MemberChanged): boolean {
  const topics = new Set(holding.map(({ topicId }) => topicId))
  const lists = topics.size === holding.length ? holding : PartitionSet.of(holding).toAssignment()
  return isSameAssignment(lists, target)
}

/** Held partitions that are in the set, and those that are not. */
function parted(held: readonly HeldPartitions[], set: PartitionSet): [HeldPartitions[], HeldPartitions[]] {
  const inside: HeldPartitions[] = []
  const outside: HeldPartitions[] = []
  for (const { topicId, since, partitions } of held) {
    const within = partitions.filter((partition) => set.has(topicId, partition))
    if (within.length > 0) inside.push({ topicId, since, partitions: within })
    if (within.length === partitions.length) continue
    outside.push({ topicId, since, partitions: partitions.filter((partition) => !set.has(topicId, partition)) })
  }
  return [inside, outside]
}

/** Whether writing the second record would change nothing. */
function isSameRecord(a: GroupChanged, b: GroupChanged): boolean {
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

/** An upper bound of the bytes of a member's record. */
function bytesBound({ group, member, topics, holding, revoking, target }: MemberChanged): number {
  let bytes = 600 + 2 * (group.length + member.length)
  for (const topic of topics) bytes += topic.length + 3
  for (const lists of [holding, revoking, target]) {
    for (const { partitions } of lists) bytes += 80 + 5 * partitions.length
  }
  return bytes
}
