// Runs the group state machine without a broker. Decided records pass through the codec and are stored and applied
// immediately, and timers fire when the test advances the time. `tell` records the group's state after a step as one
// line of a transcript.

import { expect } from 'bun:test'
import { limits, type TopicId } from '../../../../../src/core/foundation/base/index.ts'
import {
  type GroupCommand,
  GroupMachine,
  type GroupMachineOptions,
  type GroupRecord,
  groupRecordCodec,
  type GroupReply,
  type GroupTopicLookup,
  type GroupView,
  type JoinCommand,
  type MemberView,
  type OffsetCommit,
} from '../../../../../src/core/services/groups/index.ts'
import type { StoredRecord, TimerChange } from '../../../../../src/core/foundation/machine/index.ts'

export const topicIdFromLetter = (letter: string): TopicId => letter.repeat(20) as TopicId

class FakeGroupTopics implements GroupTopicLookup {
  readonly named = new Map<string, { id: TopicId; partitions: number[]; isOpening?: boolean }>()
  readonly deleted = new Set<TopicId>()
  end = 1_000

  create(name: string, partitions: number, id: TopicId = topicIdFromLetter(name[0])): TopicId {
    this.named.set(name, { id, partitions: Array.from({ length: partitions }, (_, i) => i) })
    return id
  }

  delete(name: string): void {
    this.deleted.add(this.named.get(name)!.id)
    this.named.delete(name)
  }

  topicNamed(name: string) {
    return this.named.get(name) ?? null
  }

  isDeleted(id: TopicId): boolean {
    return this.deleted.has(id)
  }

  hasPartition(id: TopicId, partition: number): boolean {
    return this.endOffset(id, partition) !== null
  }

  losses(): readonly never[] {
    return []
  }

  leaderEpochBefore(): null {
    return null
  }

  highWatermark(id: TopicId, partition: number): number | null {
    return this.endOffset(id, partition)
  }

  endOffset(id: TopicId, partition: number): number | null {
    const topic = [...this.named.values()].find((each) => each.id === id)
    return topic?.partitions.includes(partition) === true ? this.end : null
  }
}

interface PendingTimer {
  at: number
  order: number
  command: GroupCommand
}

export const START_TIME_MS = 1_790_000_000_000

export class GroupMachineRig {
  readonly topics = new FakeGroupTopics()
  readonly log: StoredRecord[] = []
  readonly lines: string[] = []
  machine: GroupMachine
  nowMs = 0
  readonly #options: Partial<GroupMachineOptions>
  readonly #timers = new Map<string, PendingTimer>()
  #order = 0

  constructor(options: Partial<GroupMachineOptions> = {}) {
    this.#options = options
    this.machine = this.#create()
  }

  // Commands.

  ask(command: GroupCommand): GroupReply {
    const { records, reply, timers = [] } = this.machine.decide(command, START_TIME_MS + this.nowMs)
    let bytes = 0
    for (const record of records) bytes += this.#keep(record)
    expect(bytes).toBeLessThanOrEqual(limits.BATCH_BYTES_MAX / 2)
    this.#set(timers)
    return reply
  }

  /** Submits a command and returns its reply. Fails the test if the reply is not of the given kind. */
  get<Kind extends GroupReply['kind']>(command: GroupCommand, kind: Kind): Extract<GroupReply, { kind: Kind }> {
    const reply = this.ask(command)
    expect(reply.kind).toBe(kind)
    return reply as Extract<GroupReply, { kind: Kind }>
  }

  join(member: string, more: Partial<JoinCommand> = {}) {
    return this.get({ kind: 'join', group: 'g', member, topics: ['orders'], ...more }, 'joined')
  }

  poll(member: string, commit: readonly OffsetCommit[] = [], generation: number | null = null) {
    return this.ask({ kind: 'poll', group: 'g', member, generation, commit, waitMs: 0 })
  }

  heartbeat(member: string, more: { generation?: number; owned?: MemberView['assignment'] } = {}) {
    return this.ask({ kind: 'heartbeat', group: 'g', member, generation: null, owned: null, waitMs: 0, ...more })
  }

  commit(member: string | null, offsets: readonly OffsetCommit[], generation: number | null = null) {
    return this.ask({ kind: 'commit', group: 'g', member, generation, offsets })
  }

  leave(member: string) {
    return this.ask({ kind: 'leave', group: 'g', member })
  }

  // Time and storage.

  pass(ms: number): void {
    const end = this.nowMs + ms
    for (;;) {
      let next: [string, PendingTimer] | null = null
      for (const entry of this.#timers) {
        const isNearer = next === null || entry[1].at < next[1].at
        if (isNearer || (entry[1].at === next![1].at && entry[1].order < next![1].order)) next = entry
      }
      if (next === null || next[1].at > end) break
      this.nowMs = Math.max(this.nowMs, next[1].at)
      this.#timers.delete(next[0])
      this.ask(next[1].command)
    }
    this.nowMs = end
  }

  /** Fires the timers that are already due. */
  settle(): void {
    this.pass(0)
  }

  get timers(): string[] {
    return [...this.#timers.keys()].sort()
  }

  /** Compacts the log: retains only the latest record of each key, in log order. */
  compact(): void {
    const latest = new Map(this.log.map(({ key }, i) => [Buffer.from(key!).toString(), i]))
    this.log.splice(0, Infinity, ...this.log.filter((_, i) => [...latest.values()].includes(i)))
  }

  /** Rebuilds the state machine from the log. All timers restart with their full duration. */
  reload(): void {
    this.#timers.clear()
    this.machine = this.#create()
    for (const stored of this.log) this.#set(this.machine.apply(groupRecordCodec.decode(stored)))
  }

  // State inspection.

  group(name = 'g'): GroupView {
    return this.machine.view().groups.get(name)!
  }

  member(name: string): MemberView {
    return this.group().members.get(name)!
  }

  /** Returns the committed offsets of one topic, keyed by partition. */
  committed(id = topicIdFromLetter('o')): Record<number, number> {
    const { offsets } = this.get({ kind: 'describe', group: 'g' }, 'described')
    return Object.fromEntries(offsets.filter((o) => o.topicId === id).map((o) => [o.partition, o.nextOffset]))
  }

  /** Runs `act` and appends the resulting group state to the transcript, labelled with `what`. */
  tell(what: string, act: () => unknown): void {
    act()
    this.settle()
    const group = this.group()
    const members = [...group.members.values()].map(formatMember).join('   ')
    const seconds = `${this.nowMs / 1000} s`.padStart(5)
    this.lines.push(`${seconds}  ${what.padEnd(30)}${group.state.padEnd(13)}${members}`.trimEnd())
  }

  story(): string {
    return `\n${this.lines.join('\n')}\n`
  }

  #create(): GroupMachine {
    const machine: GroupMachine = new GroupMachine({
      topics: this.topics,
      groupCount: () => machine.count,
      ...this.#options,
    })
    return machine
  }

  #keep(record: GroupRecord): number {
    const stored = groupRecordCodec.encode(record)
    this.log.push(stored)
    const decoded = groupRecordCodec.decode(stored)
    expect(decoded).toEqual(record)
    this.#set(this.machine.apply(decoded))
    return stored.key!.length + (stored.value?.length ?? 0)
  }

  #set(changes: readonly TimerChange<GroupCommand>[]): void {
    for (const change of changes) {
      this.#timers.delete(change.timer)
      if (change.afterMs === null) continue
      this.#timers.set(change.timer, { at: this.nowMs + change.afterMs, order: this.#order++, command: change.command })
    }
  }
}

/**
 * Formats a member for the transcript. `a@3 [0 1] -[2 3] +[4]` is member `a` at generation 3, which owns partitions 0
 * and 1, must revoke 2 and 3, and waits for 4.
 */
function formatMember({ member, generation, state, assignment, revoke, target }: MemberView): string {
  const numbers = (of: MemberView['assignment']): number[] => of.flatMap(({ partitions }) => partitions)
  const held = numbers(assignment)
  const awaited = numbers(target).filter((partition) => !held.includes(partition))
  const parts = [`${member}@${generation} [${held.join(' ')}]`]
  if (revoke.length > 0) parts.push(`-[${numbers(revoke).join(' ')}]`)
  if (awaited.length > 0) parts.push(`+[${awaited.join(' ')}]`)
  if (state === 'away') parts.push('away')
  return parts.join(' ')
}
