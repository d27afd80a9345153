// The simulated group coordinator: the real state machine and runtime on a log that survives crashes, with simulated
// topics. Requests may be delayed, duplicated or lost, and responses may be lost.

import type { TopicId } from '../../../src/core/foundation/base/index.ts'
import {
  type GroupCommand,
  GroupMachine,
  type GroupMachineOptions,
  type GroupRecord,
  groupRecordCodec,
  type GroupReply,
  type GroupsView,
  type GroupTopicLookup,
  type GroupTransaction,
  type AssignedPosition,
  type Membership,
  type PollCommand,
} from '../../../src/core/services/groups/index.ts'
import {
  type StateMachine,
  StateMachineRuntime,
  type SubmitResult,
} from '../../../src/core/foundation/machine/index.ts'
import type { SimClock } from '../clock.ts'
import type { SimRandom } from '../random.ts'
import type { GroupInvariantChecker } from './checker.ts'
import { SimStateLog, SimStateLogStorage } from './sim-state-log.ts'

class SimTopics implements GroupTopicLookup {
  readonly named = new Map<string, { id: TopicId; partitions: number[] }>()
  /** End offsets, keyed by `<topic id>/<partition>`. */
  readonly ends = new Map<string, number>()

  readonly #deleted = new Set<TopicId>()
  #made = 0

  grow(name: string, count: number): void {
    const id = this.named.get(name)?.id ?? this.#newId(name)
    const length = Math.max(count, this.named.get(name)?.partitions.length ?? 0)
    const partitions = Array.from({ length }, (_, partition) => partition)
    this.named.set(name, { id, partitions })
    for (const partition of partitions) this.ends.set(`${id}/${partition}`, this.ends.get(`${id}/${partition}`) ?? 0)
  }

  topicNamed(name: string) {
    return this.named.get(name) ?? null
  }

  delete(name: string): void {
    const topic = this.named.get(name)
    if (topic === undefined) return
    this.named.delete(name)
    this.#deleted.add(topic.id)
    for (const partition of topic.partitions) this.ends.delete(`${topic.id}/${partition}`)
  }

  isDeleted(id: TopicId): boolean {
    return this.#deleted.has(id)
  }

  #newId(name: string): TopicId {
    const number = String.fromCodePoint(97 + (this.#made++ % 26))
    return `${name[0].repeat(19)}${number}` as TopicId
  }

  hasPartition(topicId: TopicId, partition: number): boolean {
    return this.endOffset(topicId, partition) !== null
  }

  losses(): readonly never[] {
    return []
  }

  leaderEpochBefore(): null {
    return null
  }

  highWatermark(topicId: TopicId, partition: number): number | null {
    return this.endOffset(topicId, partition)
  }

  endOffset(topicId: TopicId, partition: number): number | null {
    return this.ends.get(`${topicId}/${partition}`) ?? null
  }
}

/** The offset range that a poll returns for one partition. */
export interface PolledRange {
  readonly topicId: TopicId
  readonly partition: number
  readonly from: number
  readonly upTo: number
}

export type CoordinatorResponse =
  | { kind: 'reply'; reply: GroupReply; batches: readonly PolledRange[] }
  /** The coordinator was unavailable, and the request had no effect. */
  | { kind: 'unavailable' }
  | { kind: 'unknown' }

export interface CoordinatorNetworkRates {
  delayMs: number
  loss: number
  repeat: number
  /** Mean extra delay of a duplicated request. */
  repeatMs: number
}

export interface SimCoordinatorOptions {
  commitMs: number
  machineLimits: Pick<GroupMachineOptions, 'draftBytesMax'>
  recordsPerPoll: number
  network: CoordinatorNetworkRates
}

type GroupsRuntime = StateMachineRuntime<GroupCommand, GroupRecord, GroupReply, GroupsView>

export class SimGroupCoordinator {
  readonly topics = new SimTopics()
  readonly log = new SimStateLogStorage()
  readonly counts = new Map<string, number>()
  readonly options: SimCoordinatorOptions
  /** Called if a member is blocked by an open transaction of the partition's previous owner. */
  onHeldUp: (transaction: GroupTransaction) => void = () => {}
  readonly #checker: GroupInvariantChecker
  readonly #random: SimRandom
  readonly #network: SimRandom
  /** The clock of the network, which keeps running when the coordinator process crashes. */
  readonly #outside: SimClock
  #clock: SimClock
  #journal: SimStateLog | null = null
  #runtime: GroupsRuntime | null = null
  #views: (() => void)[] = []
  #note: (line: string) => void

  constructor(
    clock: SimClock,
    checker: GroupInvariantChecker,
    random: SimRandom,
    network: SimRandom,
    options: SimCoordinatorOptions,
    note: (line: string) => void,
  ) {
    this.#outside = clock
    this.#clock = clock.successor()
    this.#checker = checker
    this.#random = random
    this.#network = network
    this.options = options
    this.#note = note
  }

  get isActive(): boolean {
    return this.#runtime?.phase === 'active'
  }

  /** True if the coordinator is active and can append, so that it can expire sessions. */
  get isFree(): boolean {
    return this.isActive && this.#journal?.isFull === false
  }

  get view(): GroupsView | null {
    return this.isActive ? this.#runtime!.committedView : null
  }

  start(): void {
    if (this.#journal !== null) return
    this.#clock = this.#outside.successor()
    const journal = new SimStateLog(this.log, this.#clock, this.#random, this.options)
    this.#journal = journal
    const opening = StateMachineRuntime.open<GroupCommand, GroupRecord, GroupReply, GroupsView>({
      create: () => this.#watched(),
      records: groupRecordCodec,
      journal,
      clock: this.#clock,
      snapshotBytes: Infinity,
      // Errors that the checker throws during decide or apply arrive through these callbacks.
      onUndecided: (error) => this.#checker.guard(Promise.reject(error)),
      onFailed: (error) => this.#checker.guard(Promise.reject(error)),
      onCommitted: (view) => {
        this.#checker.published(view)
        for (const wake of this.#views.splice(0)) wake()
      },
    })
    const loading = opening.then((runtime) => {
      if (this.#journal !== journal) return
      this.#runtime = runtime
      this.#loaded()
    })
    this.#checker.guard(loading)
  }

  crash(): void {
    if (this.#journal === null) return
    this.#count('crash')
    this.#clock.stop()
    this.#journal.crash()
    this.#journal = null
    this.#runtime = null
    this.#views = []
    if (this.#random.chance(0.5)) this.log.compact()
  }

  /** Discards uncommitted appends. Retries until there are any. */
  lose(tries = 200): void {
    if (this.#journal === null || !this.isActive || !this.#journal.lose()) {
      if (tries > 0) this.#clock.after(this.options.commitMs / 3, () => this.lose(tries - 1))
      return
    }
    this.#count('lost append')
    const runtime = this.#runtime!
    const wait = (): void => {
      if (runtime !== this.#runtime) return
      if (runtime.phase === 'active') this.#loaded()
      else this.#clock.after(5, wait)
    }
    wait()
  }

  fill(isFull: boolean): void {
    if (this.#journal !== null) this.#journal.isFull = isFull
    if (isFull) this.#count('disk full')
    else this.#checker.excuse()
  }

  /** Submits a refresh for each group, so that its assignment reflects the current topics. */
  refresh(): void {
    for (const group of this.view?.groups.keys() ?? []) this.#checker.guard(this.#submit({ kind: 'refresh', group }))
  }

  /** Sends a request over the simulated network. Resolves to the response, or to null on timeout. */
  call(command: GroupCommand, timeoutMs: number): Promise<CoordinatorResponse | null> {
    return new Promise((resolve) => {
      let isOver = false
      const settle = (answer: CoordinatorResponse | null): void => {
        if (isOver) return
        isOver = true
        resolve(answer)
      }
      this.#outside.after(timeoutMs, () => settle(null))
      const { loss, repeat, repeatMs } = this.options.network
      const arrivals = [this.#delay()]
      if (this.#network.chance(repeat)) {
        this.#count('repeated request')
        arrivals.push(this.#delay() + this.#network.exponential(repeatMs))
      }
      for (const arrival of arrivals) {
        if (this.#network.chance(loss)) {
          this.#count('lost request')
          continue
        }
        this.#outside.after(arrival, () => {
          const handled = this.#handle(command).then((answer) => {
            if (answer === null || this.#network.chance(loss)) this.#count('lost response')
            else this.#outside.after(this.#delay(), () => settle(answer))
          })
          this.#checker.guard(handled)
        })
      }
    })
  }

  // --- coordinator process ---

  /** Handles a request. Resolves to null if the process crashes before it responds. */
  async #handle(command: GroupCommand): Promise<CoordinatorResponse | null> {
    const runtime = this.#runtime
    if (runtime === null) return { kind: 'unavailable' }
    const first = await this.#submit(command)
    if (runtime !== this.#runtime) return null
    if (first.kind === 'refused') return { kind: 'unavailable' }
    if (first.kind === 'lost') return first.outcome === 'none' ? { kind: 'unavailable' } : { kind: 'unknown' }
    const { reply } = first
    this.#note(`${command.kind} ${'member' in command ? command.member : ''} → ${reply.kind}`)
    if (command.kind !== 'poll' || reply.kind !== 'polled') return { kind: 'reply', reply, batches: [] }
    return this.#read(command, reply, runtime)
  }

  async #read(
    command: PollCommand,
    reply: Extract<GroupReply, { kind: 'polled' }>,
    runtime: GroupsRuntime,
  ): Promise<CoordinatorResponse | null> {
    for (const { transaction, isOwn } of reply.undecided) if (!isOwn) this.onHeldUp(transaction)
    let batches = this.#batches(reply.positions)
    let told: Membership = reply
    if (batches.length === 0 && command.waitMs > 0) {
      told = await this.#parked(command, reply)
      if (runtime !== this.#runtime) return null
      this.#checker.guard(this.#submit({ kind: 'touch', group: command.group, member: command.member }))
      batches = told.member.generation === reply.member.generation ? this.#batches(reply.positions) : []
      // Return no records while the member has partitions to revoke.
      if (told.member.state === 'revoking') batches = []
    }
    const answer = { kind: 'reply' as const, reply: { ...reply, ...told, kind: 'polled' as const }, batches }
    if (batches.length === 0 || reply.settings.delivery === 'at-least-once') return answer
    const claims = batches.map(({ topicId, partition, from, upTo }) => ({ topicId, partition, from, nextOffset: upTo }))
    const { group, member } = command
    const { generation } = reply.member
    const committed = await this.#submit({ kind: 'claim-offsets', group, member, generation, claims })
    if (runtime !== this.#runtime) return null
    return committed.kind === 'committed' && committed.reply.kind === 'claimed' ? answer : { ...answer, batches: [] }
  }

  #batches(positions: readonly AssignedPosition[]): PolledRange[] {
    const batches: PolledRange[] = []
    let left = this.options.recordsPerPoll
    for (const { topicId, partition, nextOffset } of positions) {
      const from = nextOffset ?? 0
      const upTo = Math.min(this.topics.endOffset(topicId, partition) ?? 0, from + left)
      if (upTo <= from) continue
      left -= upTo - from
      batches.push({ topicId, partition, from, upTo })
    }
    return batches
  }

  /** Waits until the member's state changes, records become available or the poll times out. */
  async #parked(command: PollCommand, reply: Extract<GroupReply, { kind: 'polled' }>): Promise<Membership> {
    const deadline = this.#outside.monotonic() + command.waitMs
    const standing = (): Membership['member'] | null =>
      this.view?.groups.get(command.group)?.members.get(command.member) ?? null
    const before = standing()
    for (;;) {
      const now = standing()
      if (now !== before) return { ...reply, member: now ?? reply.member }
      const left = deadline - this.#outside.monotonic()
      if (left <= 0 || this.#batches(reply.positions).length > 0) return reply
      await new Promise<void>((resolve) => {
        this.#views.push(resolve)
        this.#clock.after(Math.min(left, 500), resolve)
      })
    }
  }

  async #submit(command: GroupCommand): Promise<SubmitResult<GroupReply>> {
    const runtime = this.#runtime
    if (runtime === null) return { kind: 'refused', reason: 'loading' }
    const isActive = runtime.phase === 'active'
    const submitting = runtime.submit(command)
    const commits = isActive ? this.#checker.latest : []
    const submitted = await submitting
    if (submitted.kind === 'committed') this.#checker.acknowledged(commits)
    return submitted
  }

  #loaded(): void {
    this.#checker.loaded()
    this.#note('loaded')
    this.refresh()
  }

  #watched(): StateMachine<GroupCommand, GroupRecord, GroupReply, GroupsView> {
    const machine: GroupMachine = new GroupMachine({
      topics: this.topics,
      groupCount: () => machine.count,
      ...this.options.machineLimits,
    })
    const checker = this.#checker
    checker.created()
    return {
      decide(command, now) {
        const decision = machine.decide(command, now)
        checker.decided(command, decision)
        return decision
      },
      apply(record, offset) {
        checker.applied(record, offset)
        return machine.apply(record)
      },
      view: () => machine.view(),
      snapshot: () => machine.snapshot(),
    }
  }

  #delay(): number {
    return this.#network.exponential(this.options.network.delayMs)
  }

  #count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1)
  }
}
