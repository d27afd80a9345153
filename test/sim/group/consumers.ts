// Simulated group consumers. They join, poll or send heartbeats, process records, commit and leave. Faults pause or
// crash them, restart them under the same name, or keep them running as zombies. There are three styles:
//
// - `poller` makes sequential calls, like a shell loop. Each poll commits the records of the previous one.
// - `smart` sends heartbeats with its owned partitions while it works, and fetches and commits separately.
// - `transactor` begins a named transaction, polls, writes, and commits its output together with its offsets.

import type { TopicId } from '../../../src/core/foundation/base/index.ts'
import type {
  Assignment,
  GroupCommand,
  GroupReply,
  JoinCommand,
  Membership,
  OffsetCommit,
} from '../../../src/core/services/groups/index.ts'
import type { SimClock } from '../clock.ts'
import type { SimRandom } from '../random.ts'
import { type ConsumerSelfView, type GroupInvariantChecker, assertGroupInvariant } from './checker.ts'
import type { CoordinatorResponse, PolledRange, SimGroupCoordinator } from './sim-coordinator.ts'
import type { SimTransaction, SimTransactionCoordinator } from './transactions.ts'

export interface SimGroupConsumerOptions {
  group: string
  member: string
  style: 'poller' | 'smart' | 'transactor'
  join: Pick<JoinCommand, 'topics' | 'sessionMs' | 'pollMs' | 'rebalanceMs' | 'static' | 'assignor' | 'delivery'>
  /** Mean processing time of one record. */
  workMs: number
  waitMs: number
  timeoutMs: number
  tellsGeneration: boolean
  /** True if an earlier consumer used the same member name. */
  isHeir: boolean
  /**
   * If true, the consumer can miss `rebalanceMs` between two heartbeats. As group leader, it sometimes submits no
   * assignment plan or omits partitions from it.
   */
  isSloppy: boolean
}

/** Progress in an owned partition. `next` is null until the committed offset has been fetched. */
interface PartitionProgress {
  readonly topicId: TopicId
  readonly partition: number
  next: number | null
  committed: number | null
}

/** Thrown to unwind a consumer that has been killed. */
const CONSUMER_KILLED = Symbol('gone')

export class SimGroupConsumer implements ConsumerSelfView {
  readonly options: SimGroupConsumerOptions
  readonly #coordinator: SimGroupCoordinator
  readonly #transactions: SimTransactionCoordinator
  readonly #checker: GroupInvariantChecker
  readonly #clock: SimClock
  readonly #random: SimRandom
  /** The consumer's most recent transaction. */
  #transaction: SimTransaction | null = null
  readonly #owned = new Map<string, PartitionProgress>()
  generation = 0
  isGone = false
  #isLeaving = false
  #awake: Promise<void> = Promise.resolve()

  constructor(
    options: SimGroupConsumerOptions,
    coordinator: SimGroupCoordinator,
    transactions: SimTransactionCoordinator,
    checker: GroupInvariantChecker,
    clock: SimClock,
    random: SimRandom,
  ) {
    this.options = options
    this.#coordinator = coordinator
    this.#transactions = transactions
    this.#checker = checker
    this.#clock = clock
    this.#random = random
  }

  get group(): string {
    return this.options.group
  }

  get member(): string {
    return this.options.member
  }

  get owned(): Iterable<string> {
    return this.#owned.keys()
  }

  start(): void {
    const life = this.#run().catch((error: unknown) => {
      if (error !== CONSUMER_KILLED) throw error
    })
    this.#checker.guard(life)
  }

  /** Crashes the consumer without leaving the group. */
  die(): void {
    this.isGone = true
    this.#owned.clear()
  }

  leave(): void {
    this.#isLeaving = true
  }

  pause(ms: number): void {
    this.#awake = new Promise((resolve) => this.#clock.after(ms, resolve))
  }

  /** Returns the commit that this consumer would keep sending as a zombie. */
  lastWords(): GroupCommand {
    const offsets = [...this.#owned.values()].map(({ topicId, partition, next }) => ({
      topicId,
      partition,
      nextOffset: next ?? 0,
    }))
    const { group, member, generation } = this
    // A transactional consumer commits within its transaction. An at-most-once consumer commits no offsets itself.
    const transaction = this.#transaction
    if (transaction !== null) {
      return {
        kind: 'commit',
        group,
        member,
        generation,
        offsets: transaction.written.map(toOffsetCommit),
        transaction: transaction.name,
      }
    }
    const commitsNothing = this.options.join.delivery === 'at-most-once' || this.options.style === 'transactor'
    return { kind: 'commit', group, member, generation, offsets: commitsNothing ? [] : offsets }
  }

  async #run(): Promise<void> {
    await this.#join()
    while (!this.#isLeaving) {
      if (this.options.style === 'poller') await this.#pollOn()
      else if (this.options.style === 'transactor') await this.#transact()
      else await this.#workOn()
    }
    this.#owned.clear()
    await this.#call({ kind: 'leave', group: this.group, member: this.member })
    this.isGone = true
  }

  async #join(): Promise<Membership> {
    this.#owned.clear()
    for (;;) {
      const { group, member } = this
      const reply = await this.#call({ kind: 'join', group, member, ...this.options.join })
      if (reply?.kind === 'joined') {
        this.generation = reply.member.generation
        this.#expect(reply.member.assignment)
        return reply
      }
      await this.#sleep(this.#random.between(200, 1_000))
    }
  }

  // --- sequential polling ---

  /** Polls and processes records until the consumer leaves, and rejoins if necessary. */
  async #pollOn(): Promise<void> {
    let commit: OffsetCommit[] = []
    // The offset that polls have reached in each partition during the current generation.
    const reached = new Map<string, number>()
    while (!this.#isLeaving) {
      const { group, member, waitMs } =
        this.options.join.delivery === 'at-most-once' ? { ...this.options } : this.options
      const generation = this.options.tellsGeneration ? this.generation : null
      const answer = await this.#ask({ kind: 'poll', group, member, generation, commit, waitMs })
      if (answer?.kind !== 'reply') {
        await this.#sleep(this.#random.between(50, 500))
        continue
      }
      const { reply, batches } = answer
      if (reply.kind !== 'polled') {
        commit = []
        if (reply.kind === 'not-held') continue
        reached.clear()
        await this.#join()
        continue
      }
      if (this.generation !== reply.member.generation) reached.clear()
      this.generation = reply.member.generation
      await this.#plan(reply)
      for (const batch of batches) {
        this.#checkSkip(batch, reached)
        await this.#work(batch)
      }
      commit = this.options.join.delivery === 'at-most-once' ? [] : batches.map(toOffsetCommit)
      if (batches.length === 0) await this.#sleep(this.#random.between(50, 300))
    }
  }

  /** Checks that, with at-least-once delivery, a poll starts at or before the end of the previous poll. */
  #checkSkip({ topicId, partition, from, upTo }: PolledRange, reached: Map<string, number>): void {
    // A delayed commit from an earlier consumer with the same name may advance the position.
    if (this.options.isHeir || this.options.join.delivery === 'at-most-once') return
    const place = `${topicId}/${partition}`
    const end = reached.get(place) ?? from
    assertGroupInvariant(
      from <= end,
      () => `C: ${this.member} received ${place} up to offset ${end}, and then skipped to offset ${from}`,
    )
    reached.set(place, upTo)
  }

  async #work({ topicId, partition, from, upTo }: PolledRange): Promise<void> {
    const isBefore = this.options.join.delivery === 'at-most-once'
    for (let offset = from; offset < upTo; offset++) {
      if (isBefore) this.#checker.handle(this.group, `${topicId}/${partition}`, offset)
      await this.#sleep(this.#random.exponential(this.options.workMs))
      if (!isBefore) this.#checker.handle(this.group, `${topicId}/${partition}`, offset)
    }
  }

  // --- transactional read, process and write ---

  /**
   * Runs one transaction. It begins before the poll, which ends the previous transaction with this name, even one of
   * another process. No other consumer that can still commit therefore reads the same records.
   */
  async #transact(): Promise<void> {
    const transaction = await this.#transactions.begin(this.group, this.member)
    await this.#alive()
    this.#transaction = transaction
    for (let polls = this.#random.int(1, 3); polls > 0; polls--) {
      const isGood = await this.#readInto(transaction)
      if (!isGood) return this.#transactions.end(transaction, false)
    }
    this.#transactions.end(transaction, this.#random.chance(0.9))
    if (this.#random.chance(0.5)) await transaction.settled
  }

  /**
   * Polls once, writes the output and adds the offsets to the transaction. Resolves to false if the transaction must
   * abort.
   */
  async #readInto(transaction: SimTransaction): Promise<boolean> {
    const { group, member, generation } = this
    // Limit the durations, because a transaction that exceeds its timeout or the session would be aborted on every
    // retry.
    const [waitMs, workMs] = [Math.min(this.options.waitMs, 1_000), Math.min(this.options.workMs, 20)]
    const ask = { group, member, generation, commit: [], waitMs, transaction: transaction.name }
    const answer = await this.#ask({ kind: 'poll', ...ask })
    if (answer?.kind !== 'reply') return false
    const { reply, batches } = answer
    if (reply.kind !== 'polled') {
      await this.#join()
      return false
    }
    this.generation = reply.member.generation
    await this.#plan(reply)
    if (batches.length === 0) await this.#sleep(this.#random.between(50, 300))
    for (const batch of batches) {
      await this.#sleep((batch.upTo - batch.from) * this.#random.exponential(workMs))
      transaction.written.push(batch)
    }
    return batches.length === 0 || this.#hold(transaction, batches.map(toOffsetCommit))
  }

  async #hold({ name: transaction }: SimTransaction, offsets: readonly OffsetCommit[]): Promise<boolean> {
    const { group, member, generation } = this
    for (let tries = 10; tries > 0; tries--) {
      const reply = await this.#call({ kind: 'commit', group, member, generation, offsets, transaction })
      if (reply !== null && reply.kind !== 'offsets-pending') return reply.kind === 'held'
      await this.#sleep(this.#random.between(50, 500))
    }
    return false
  }

  // --- heartbeats during processing ---

  async #workOn(): Promise<void> {
    let beatAt = 0
    while (!this.#isLeaving) {
      if (this.#clock.monotonic() >= beatAt) {
        const isDone = await this.#beat()
        const intervalMsMax = this.options.isSloppy ? Infinity : this.options.join.rebalanceMs! / 2
        beatAt = this.#clock.monotonic() + (isDone ? Math.min(this.#random.between(800, 2_000), intervalMsMax) : 0)
        continue
      }
      await this.#workSome()
      if (this.#random.chance(0.3)) await this.#commit([...this.#owned.keys()])
    }
  }

  /** Sends a heartbeat and handles the response. Resolves to false if another heartbeat is needed immediately. */
  async #beat(): Promise<boolean> {
    const { group, member, generation } = this
    const owned = assignmentOf(this.#owned.values())
    const reply = await this.#call({ kind: 'heartbeat', group, member, generation, owned, waitMs: 0 })
    if (reply === null) {
      await this.#sleep(this.#random.between(50, 500))
      return false
    }
    if (reply.kind !== 'alive') {
      await this.#join()
      return false
    }
    // Ignore a delayed response from an older generation.
    if (reply.member.generation < this.generation) return false
    this.generation = reply.member.generation
    await this.#plan(reply)
    const revoked = reply.member.revoke.flatMap(toPartitionKeys).filter((place) => this.#owned.has(place))
    if (revoked.length > 0) {
      await this.#commit(revoked)
      for (const place of revoked) this.#owned.delete(place)
      return false
    }
    this.#expect(reply.member.assignment)
    await this.#locate()
    return true
  }

  /** Takes ownership of newly assigned partitions. Heartbeats report them as owned until they are revoked. */
  #expect(assignment: Assignment): void {
    if (this.options.style === 'poller') return
    for (const { topicId, partitions } of assignment) {
      for (const partition of partitions) {
        const place = `${topicId}/${partition}`
        if (!this.#owned.has(place)) this.#owned.set(place, { topicId, partition, next: null, committed: null })
      }
    }
  }

  async #locate(): Promise<void> {
    const unknown = [...this.#owned.entries()].filter(([, { next }]) => next === null)
    if (unknown.length === 0) return
    const reply = await this.#call({ kind: 'describe', group: this.group })
    if (reply?.kind !== 'described') return
    const places = new Map(reply.offsets.map((at) => [`${at.topicId}/${at.partition}`, at.nextOffset]))
    for (const [place, at] of unknown) {
      at.committed = places.get(place) ?? null
      at.next = at.committed ?? 0
    }
  }

  async #workSome(): Promise<void> {
    const ready = [...this.#owned.values()].filter((at): at is PartitionProgress & { next: number } => {
      return at.next !== null && at.next < (this.#coordinator.topics.endOffset(at.topicId, at.partition) ?? 0)
    })
    if (ready.length === 0) return this.#sleep(this.#random.between(50, 300))
    const at = this.#random.pick(ready)
    const { topicId, partition, next } = at
    const isBefore = this.options.join.delivery === 'at-most-once'
    if (isBefore && !(await this.#claim(at, next))) return
    if (isBefore) this.#checker.handle(this.group, `${topicId}/${partition}`, next)
    await this.#sleep(this.#random.exponential(this.options.workMs))
    if (!isBefore) this.#checker.handle(this.group, `${topicId}/${partition}`, next)
    at.next = next + 1
  }

  /**
   * Claims one record for at-most-once processing. If the claim is not confirmed, refetches the position and resolves
   * to false.
   */
  async #claim(at: PartitionProgress, next: number): Promise<boolean> {
    const { group, member, generation } = this
    const { topicId, partition } = at
    const claims = [{ topicId, partition, from: next, nextOffset: next + 1 }]
    const reply = await this.#call({ kind: 'claim-offsets', group, member, generation, claims })
    at.committed = next + 1
    if (reply?.kind === 'claimed') return true
    at.next = null
    await this.#locate()
    return false
  }

  async #commit(places: readonly string[]): Promise<void> {
    if (this.options.join.delivery === 'at-most-once') return
    const ahead: { at: PartitionProgress; nextOffset: number }[] = []
    for (const place of places) {
      const at = this.#owned.get(place)
      if (at !== undefined && at.next !== null && at.next > (at.committed ?? 0)) ahead.push({ at, nextOffset: at.next })
    }
    if (ahead.length === 0) return
    const offsets = ahead.map(({ at: { topicId, partition }, nextOffset }) => ({ topicId, partition, nextOffset }))
    const { group, member, generation } = this
    const reply = await this.#call({ kind: 'commit', group, member, generation, offsets })
    if (reply?.kind === 'committed') for (const { at, nextOffset } of ahead) at.committed = nextOffset
  }

  // --- shared by all styles ---

  /**
   * As group leader, assigns the partitions round-robin. A sloppy consumer sometimes submits no plan or an incomplete
   * one.
   */
  async #plan({ plan }: Membership): Promise<void> {
    if (plan === null) return
    if (this.options.isSloppy && this.#random.chance(0.1)) return
    const parts = plan.members.map(({ member }) => ({
      member,
      partitions: [] as { topic: string; partitions: number[] }[],
    }))
    let turn = 0
    for (const { topic, partitions } of plan.partitions) {
      const able = plan.members.flatMap(({ topics }, i) => (topics.includes(topic) ? [i] : []))
      const isForgetful = this.options.isSloppy && this.#random.chance(0.1)
      for (const partition of partitions.slice(isForgetful ? 1 : 0)) {
        parts[able[turn++ % able.length]].partitions.push({ topic, partitions: [partition] })
      }
    }
    const { group, member } = this
    await this.#call({ kind: 'put-plan', group, member, epoch: plan.epoch, plan: parts })
  }

  async #call(command: GroupCommand): Promise<GroupReply | null> {
    const answer = await this.#ask(command)
    return answer?.kind === 'reply' ? answer.reply : null
  }

  async #ask(command: GroupCommand): Promise<CoordinatorResponse | null> {
    await this.#alive()
    const waitMs = 'waitMs' in command ? command.waitMs : 0
    const answer = await this.#coordinator.call(command, waitMs + this.options.timeoutMs)
    await this.#alive()
    return answer
  }

  async #sleep(ms: number): Promise<void> {
    await new Promise<void>((resolve) => this.#clock.after(ms, resolve))
    await this.#alive()
  }

  async #alive(): Promise<void> {
    await this.#awake
    if (this.isGone) throw CONSUMER_KILLED
  }
}

function toOffsetCommit({ topicId, partition, upTo }: PolledRange): OffsetCommit {
  return { topicId, partition, nextOffset: upTo }
}

function toPartitionKeys({ topicId, partitions }: Assignment[number]): string[] {
  return partitions.map((partition) => `${topicId}/${partition}`)
}

function assignmentOf(owned: Iterable<{ topicId: TopicId; partition: number }>): Assignment {
  const topics = new Map<TopicId, number[]>()
  for (const { topicId, partition } of owned) topics.set(topicId, [...(topics.get(topicId) ?? []), partition])
  return [...topics].map(([topicId, partitions]) => ({ topicId, partitions: partitions.sort((a, b) => a - b) }))
}
