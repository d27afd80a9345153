// `broker.transactions`: transactions as the edge and the produce path see them. Each has a coordinator, which is the leader of one
// partition of `__transactions`: that of its name, of its request's key, or any where it has neither. What is asked of a transaction that
// another broker coordinates is asked there.

import { OUTCOME_ROWS_LEVEL, RUNNERS_LEVEL, TRANSACTIONS_LEVEL, TRANSACTIONS_TOPIC } from '../cluster/index.ts'
import { isComplete } from './machine/transaction-machine.ts'
import type { JoinedPartition } from './machine/commands.ts'
import type { Runner } from './machine/records.ts'
import type { Timers } from '../timers/index.ts'
import { Coordinators, type CoordinatorsContext, JournalPen } from '../coordinator/index.ts'
import type { NotCoordinator, TransactionHandle, TransactionsRefusal } from '../contracts/index.ts'
import type { Groups } from '../groups/index.ts'
import type { BeginAsk, Begun, DescribedTransaction, EndAsk, Ended, OffsetsAsk, OffsetsRefusal } from './asks.ts'
import { TransactionCoordinator, type TransactionCoordinatorContext } from './transaction-coordinator.ts'
import { TransactionTraffic } from './transaction-traffic.ts'
import type { TransactionCommandSender, TransactionsCommand, TransactionsReply } from './peer-commands.ts'

export interface TransactionsOptions
  extends
    CoordinatorsContext,
    Omit<TransactionCoordinatorContext, 'pen' | 'notCoordinator' | 'traffic' | 'isGone' | 'countsRows'> {
  readonly nodeId: number
  readonly groups: Pick<Groups, 'hold'>
  /** Asks the coordinator that is elsewhere. */
  readonly askOther: TransactionCommandSender
}

/** How long a coordinator is looked for while there is none, and how often. */
const REACH_MS = 5_000
const AGAIN_MS = 50

export class Transactions {
  /** What became of transactions since the start, for metrics. */
  readonly traffic = new TransactionTraffic()
  readonly #options: TransactionsOptions
  readonly #coordinators: Coordinators<TransactionCoordinator>
  /** Those without a name or key take the coordinators of this broker in turn. */
  #turn = 0
  /** Each looks whether the coordinator that it has asked is still the one. */
  readonly #asking = new Set<() => void>()

  constructor(options: TransactionsOptions) {
    this.#options = options
    const { codec, clock } = options
    const context: TransactionCoordinatorContext = {
      ...options,
      traffic: this.traffic,
      pen: new JournalPen(codec, clock),
      notCoordinator: (partition) => this.#coordinators.notCoordinator(partition),
      isGone: (runner) => this.#isGone(runner),
      countsRows: () => options.routes.image.featureLevel >= OUTCOME_ROWS_LEVEL,
    }
    const open = (replica: ConstructorParameters<typeof TransactionCoordinator>[0]): TransactionCoordinator =>
      new TransactionCoordinator(replica, context)
    this.#coordinators = new Coordinators(options, TRANSACTIONS_TOPIC, open)
  }

  /** Begins to load the transactions of all partitions that this broker leads, and to end those that are decided. */
  start(): void {
    this.#coordinators.start()
  }

  get timers(): Timers {
    return this.#options.timers
  }

  /** Called when a topic was made or has another leader. */
  topicChanged(topic: string): void {
    if (topic !== TRANSACTIONS_TOPIC) return
    this.#coordinators.follow()
    for (const look of this.#asking) look()
  }

  /** Called when brokers were fenced or have started anew: what they ran is over. */
  brokersChanged(): void {
    for (const coordinator of this.#coordinators.all()) coordinator.endOrphaned()
  }

  /** Takes no more work. Resolves when everything that was appended is committed or lost. */
  close(): Promise<void> {
    return this.#coordinators.close()
  }

  /** This broker, for a transaction that it begins and ends itself; undefined while others take it for gone, or do not know of runners. */
  newRunner(): Runner | undefined {
    const { nodeId, routes, random } = this.#options
    const { featureLevel, nextEpoch } = routes.image
    const isUp = routes.image.broker(nodeId)?.isFenced === false
    return isUp && featureLevel >= RUNNERS_LEVEL ? { nodeId, epoch: nextEpoch, attempt: random.u32() } : undefined
  }

  /** A picture of the cluster from before the transaction began says nothing. */
  #isGone({ nodeId, epoch }: Runner): boolean {
    const { image } = this.#options.routes
    if (image.nextEpoch < epoch) return false
    const broker = image.broker(nodeId)
    return broker === null || broker.isFenced || broker.brokerEpoch >= epoch
  }

  // --- for holders -----------------------------------------------------------------------------------------------------

  async begin(ask: BeginAsk): Promise<Begun | TransactionsRefusal> {
    const { featureLevel } = this.#options.routes.image
    if (featureLevel < TRANSACTIONS_LEVEL) {
      return { kind: 'transactions-need-upgrade', featureLevel, needed: TRANSACTIONS_LEVEL }
    }
    const refusal = await this.#coordinators.make()
    if (refusal !== null) return refusal
    const coordinator = this.#partitionFor(ask)
    const begun = await this.#ask({ kind: 'begin-transaction', coordinator, ...ask })
    return begun.kind === 'transaction-pending' ? { ...begun, coordinator } : begun
  }

  /** Null: these are certain to hear how the transaction ends, so they may get what belongs to it. */
  async join(
    { coordinator, producerId, producerEpoch, token }: TransactionHandle,
    partitions: readonly JoinedPartition[],
    groups: readonly string[],
  ): Promise<TransactionsRefusal | null> {
    const id = { producerId, producerEpoch, token }
    const reply = await this.#ask({ kind: 'join-transaction', coordinator, id, partitions, groups })
    return reply.kind === 'joined' ? null : reply
  }

  /** Offsets of a group that are committed with the transaction. */
  async hold(
    handle: TransactionHandle,
    ask: OffsetsAsk,
  ): Promise<{ kind: 'held' } | OffsetsRefusal | TransactionsRefusal> {
    const refusal = await this.join(handle, [], [ask.group])
    if (refusal !== null) return refusal
    const { producerId, producerEpoch, coordinator } = handle
    const held = await this.#options.groups.hold({ ...ask, transaction: { producerId, producerEpoch, coordinator } })
    return held.kind === 'held' ? held : { kind: 'offsets-refused', refusal: held }
  }

  /** Decides the transaction. Resolves once that is committed, and all partitions and groups know of it or `waitMs` has passed. */
  end(coordinator: number, ask: EndAsk): Promise<Ended | TransactionsRefusal> {
    return this.#ask({ kind: 'end-transaction', coordinator, ...ask })
  }

  // --- for operators ---------------------------------------------------------------------------------------------------

  async describe(coordinator: number, id: EndAsk['id']): Promise<DescribedTransaction | TransactionsRefusal> {
    const reply = await this.#ask({ kind: 'describe-transaction', coordinator, id })
    return reply.kind === 'described' ? reply.transaction : reply
  }

  /** Whether every partition and group of it knows how it has ended. False also where nobody can say so at present. */
  async isOver({ coordinator, ...id }: Omit<TransactionHandle, 'token'>): Promise<boolean> {
    const found = await this.describe(coordinator, { ...id, token: null })
    if ('state' in found) return isComplete(found)
    // An id begins its next transaction, or is forgotten, only when the one before is complete.
    if (found.kind === 'unknown-transaction') return this.#isCoordinator(coordinator)
    return found.kind === 'transaction-ended' || found.kind === 'transaction-expired'
  }

  /** The other brokers that coordinate transactions. */
  others(): ReturnType<Coordinators<TransactionCoordinator>['others']> {
    return this.#coordinators.others()
  }

  /** The latest transaction of each producer id that this broker coordinates. */
  *all(): Iterable<DescribedTransaction> {
    for (const coordinator of this.#coordinators.all()) yield* coordinator.described()
  }

  // --- coordinators ----------------------------------------------------------------------------------------------------

  /** That of its name or key; else one of this broker that can commit, if it has any. */
  #partitionFor({ name, request }: BeginAsk): number {
    const text = name ?? request?.keyHash ?? null
    if (text !== null) return this.#coordinators.partitionOf(text) ?? 0
    const here = [...this.#coordinators.all()].filter(({ canCommit }) => canCommit)
    return here.length === 0 ? 0 : here[this.#turn++ % here.length].partition
  }

  /**
   * Asks the coordinator, wherever it is. While nobody coordinates it is asked again for a while, and also where an answer was lost: a
   * repeat finds what was done, and a transaction that was begun for nobody is over with its time. Under a key it would wait for that one,
   * unless its runner says that it is the same attempt.
   */
  async #ask<Command extends TransactionsCommand>(command: Command): Promise<TransactionsReply<Command>> {
    const { timers } = this.#options
    const isRepeatable =
      command.kind !== 'begin-transaction' || command.request === null || command.runner !== undefined
    for (const untilMs = timers.nowMs() + REACH_MS; ;) {
      const here = await this.ask(command)
      const reply = here.kind === 'not-coordinator' ? await this.#askOther(here, command) : here
      const isPassing =
        (reply.kind === 'unknown-outcome' && isRepeatable) ||
        reply.kind === 'not-coordinator' ||
        reply.kind === 'coordinator-loading'
      if (!isPassing || timers.nowMs() >= untilMs) return reply
      await new Promise<void>((resolve) => timers.at(timers.nowMs() + AGAIN_MS, { expire: resolve }))
    }
  }

  /** A broker that hangs answers nothing, and its connection lasts. Once another one coordinates, it is waited for no longer. */
  async #askOther<Command extends TransactionsCommand>(
    asked: NotCoordinator,
    command: Command,
  ): Promise<TransactionsReply<Command> | { kind: 'unknown-outcome' }> {
    let look!: () => void
    const hasMoved = new Promise<{ kind: 'unknown-outcome' }>((resolve) => {
      look = () => {
        const { leader } = this.#coordinators.notCoordinator(command.coordinator)
        if (leader?.nodeId !== asked.leader?.nodeId) resolve({ kind: 'unknown-outcome' })
      }
    })
    this.#asking.add(look)
    const reply = await Promise.race([this.#options.askOther(asked, command), hasMoved])
    this.#asking.delete(look)
    return reply
  }

  /** What other brokers ask too: a coordinator of this one, and no other. */
  ask<Command extends TransactionsCommand>(command: Command): Promise<TransactionsReply<Command>> {
    return this.#askHere(command) as Promise<TransactionsReply<Command>>
  }

  async #askHere(command: TransactionsCommand): Promise<TransactionsReply<TransactionsCommand>> {
    // Another broker may have made the topic a moment ago.
    if (!this.#isCoordinator(command.coordinator)) {
      if (!(await this.#options.isUpToDate())) return { kind: 'coordinator-loading' }
      if (!this.#isCoordinator(command.coordinator)) return { kind: 'unknown-transaction' }
    }
    const found = await this.#coordinators.at(command.coordinator)
    return found instanceof TransactionCoordinator ? found.ask(command) : found
  }

  #isCoordinator(partition: number): boolean {
    return partition < (this.#options.routes.image.topicNamed(TRANSACTIONS_TOPIC)?.nextPartition ?? 0)
  }
}
