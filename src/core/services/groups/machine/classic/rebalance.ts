// The phases of a group with classic members. The coordinator assigns nothing: it collects the members' metadata, hands it
// to a leader among them, and hands the leader's assignments back.
//
//            first join              timer                leader syncs
//   empty ──────────────▶ gathering ───────▶ syncing ──────────────────▶ stable
//     ▲                                       ▲   │ a member joins,         │
//     │ the last member goes   all have joined│   ▼ changes or goes         │
//     └──────────────────────────────────────joining ◀──────────────────────┘
//
// Every step is stored, so a new coordinator continues where the last one stopped. The generation rises on each entry to
// `syncing` or `empty`. It comes from the counter that native members use, so it never repeats.

import { assert } from '../../../../foundation/base/index.ts'
import type { GroupReply } from '../commands.ts'
import { type GroupDecision, newGroupRecord } from '../commands/decision.ts'
import type { ClassicMemberRecord } from '../state/classic-records.ts'
import type { ConsumerGroupState } from '../state/group.ts'
import type { GroupRecord, GroupStateRecord } from '../state/records.ts'
import { renewClassicSession } from '../state/timers.ts'
import type { ClassicGeneration, ClassicMember } from '../view.ts'

/** How long a group's first rebalance waits for more members, as in Kafka. */
const GATHERING_MS = 3_000
const NO_GENERATION: ClassicGeneration = {
  phase: 'empty',
  phaseMs: 0,
  generation: 0,
  protocolType: '',
  protocol: null,
  leader: null,
}

/** Collects the changes that one decision makes to the classic members of a group. */
export class ClassicChangeSet {
  readonly members: Map<string, ClassicMemberRecord>
  readonly #before: ConsumerGroupState
  readonly #now: number
  readonly #records: GroupRecord[] = []
  #group: GroupStateRecord

  constructor(group: ConsumerGroupState, now: number) {
    assert(group.members.size === 0, 'a group has classic or native members, never both')
    this.members = new Map(group.classicMembers)
    this.#before = group
    this.#now = now
    this.#group = group.record ?? { ...newGroupRecord(group.name, now), begunAt: now }
  }

  get state(): ClassicGeneration {
    return this.#group.classic ?? NO_GENERATION
  }

  get nextGeneration(): number {
    return this.#group.lastGeneration + 1
  }

  update(change: Partial<ClassicGeneration>): void {
    const classic = { ...this.state, ...change }
    this.#group = { ...this.#group, classic, emptySince: classic.phase === 'empty' ? this.#now : null }
  }

  put(member: ClassicMemberRecord): void {
    this.members.set(member.member, member)
    this.#records.push(member)
  }

  remove(member: string): void {
    this.members.delete(member)
    this.#records.push({ kind: 'classic-member-removed', group: this.#group.group, member })
  }

  /** Starts a rebalance unless one is running, and completes the joining if no member is missing. */
  rebalance(): void {
    const { phase } = this.state
    if (phase === 'empty') this.update({ phase: 'gathering', phaseMs: Math.min(GATHERING_MS, this.#rebalanceMs) })
    if (phase === 'syncing' || phase === 'stable') this.update({ phase: 'joining', phaseMs: this.#rebalanceMs })
    const isComplete = this.state.phase === 'joining' && this.#joined.length === this.members.size
    if (isComplete || this.members.size === 0) this.#startGeneration()
  }

  /** Goes on without the members that have not joined. A static one stays until its session expires. */
  stopWaiting(): void {
    for (const { member, instance, generation } of this.members.values())
      if (generation < this.nextGeneration && instance === null) this.remove(member)
    if (this.members.size === 0 || this.#joined.length > 0) this.#startGeneration()
    // Nobody could lead. Storing the phase again restarts its timer.
    else this.update({ phaseMs: Math.max(this.state.phaseMs, GATHERING_MS) })
  }

  /** Returns the decision, which also renews the session of `sender`. */
  decide(reply: GroupReply, sender?: ClassicMemberRecord): GroupDecision {
    assert((this.state.phase === 'empty') === (this.members.size === 0), 'only a group without members is empty')
    const records = this.#group === this.#before.record ? this.#records : [this.#group, ...this.#records]
    return { records, reply, timers: sender === undefined ? [] : [renewClassicSession(sender)] }
  }

  get #joined(): ClassicMemberRecord[] {
    return [...this.members.values()].filter(({ generation }) => generation === this.nextGeneration)
  }

  get #rebalanceMs(): number {
    return Math.max(0, ...this.members.values().map(({ rebalanceMs }) => rebalanceMs))
  }

  #startGeneration(): void {
    const joined = this.#joined
    const generation = this.nextGeneration
    const epoch = this.#group.epoch + 1
    this.#group = { ...this.#group, epoch, plannedEpoch: epoch, lastGeneration: generation }
    if (this.members.size === 0) {
      this.update({ ...NO_GENERATION, generation, protocolType: this.state.protocolType })
      if (this.#before.classicPlan !== null)
        this.#records.push({ kind: 'classic-plan-removed', group: this.#group.group })
      return
    }
    const { member: leader } = joined.find(({ member }) => member === this.state.leader) ?? joined[0]
    const protocol = selectProtocol([...this.members.values()])
    assert(protocol !== null, 'the members share a protocol')
    this.update({ phase: 'syncing', phaseMs: Math.max(this.#rebalanceMs, GATHERING_MS), generation, protocol, leader })
  }
}

/** Of the protocols that all members support, returns the one that most prefer. Returns null if there is none. */
export function selectProtocol(members: readonly Pick<ClassicMember, 'protocols'>[]): string | null {
  const isShared = (name: string): boolean =>
    members.every(({ protocols }) => protocols.some((one) => one.name === name))
  const shared = members[0].protocols.map(({ name }) => name).filter(isShared)
  const votes = members.map(({ protocols }) => protocols.find(({ name }) => shared.includes(name))?.name)
  const counts = shared.map((name) => votes.filter((vote) => vote === name).length)
  return shared[counts.indexOf(Math.max(...counts))] ?? null
}
