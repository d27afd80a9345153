// Implements `broker.transactions`, the transaction API used by the edge and the produce path. A transaction's
// coordinator is the leader of the `__transactions` partition that its name or idempotency key hashes to, or of any
// partition if it has neither. Calls for a remote coordinator are forwarded.

import {
  OUTCOME_STREAK_LEVEL,
  TRANSACTION_RUNNER_LEVEL,
  TRANSACTIONS_LEVEL,
  TRANSACTIONS_TOPIC,
} from '../cluster/index.ts'
import { isComplete } from './machine/transaction-machine.ts'
import type { JoinedPartition } from './machine/commands.ts'
import type { Runner } from './machine/records.ts'
import type { Timers } from '../timers/index.ts'
import { CoordinatorRegistry, type CoordinatorRegistryContext, StateBatchEncoder } from '../coordinator/index.ts'
import type { NotCoordinatorRefusal, TransactionHandle, TransactionsRefusal } from '../contracts/index.ts'
import type { GroupService } from '../groups/index.ts'
import type { BeginAsk, Begun, DescribedTransaction, EndAsk, Ended, OffsetsAsk, OffsetsRefusal } from './requests.ts'
import { TransactionCoordinator, type TransactionCoordinatorContext } from './transaction-coordinator.ts'
import { TransactionTraffic } from './transaction-metrics.ts'
import type { TransactionCommandSender, TransactionsCommand, TransactionsReply } from './peer-commands.ts'

export interface TransactionsOptions
  extends
    CoordinatorRegistryContext,
    Omit<TransactionCoordinatorContext, 'pen' | 'notCoordinator' | 'traffic' | 'isGone' | 'countsRows'> {
  readonly nodeId: number
  readonly groups: Pick<GroupService, 'hold'>
  /** Sends a command to a coordinator on another broker. */
  readonly askOther: TransactionCommandSender
}

/** How long a call is retried while no coordinator is available. */
const REACH_MS = 5_000
const AGAIN_MS = 50

export class Transactions {
  /** Transaction counters for the metrics endpoint. */
  readonly traffic = new TransactionTraffic()
  readonly #options: TransactionsOptions
  readonly #coordinators: CoordinatorRegistry<TransactionCoordinator>
  /** Round-robin counter that spreads transactions without a name or key over the local coordinators. */
  #turn = 0
  /** One callback per in-flight remote call, which checks whether its coordinator has moved. */
  readonly #asking = new Set<() => void>()

  constructor(options: TransactionsOptions) {
    this.#options = options
    const { codec, clock } = options
    const context: TransactionCoordinatorContext = {
      ...options,
      traffic: this.traffic,
      pen: new StateBatchEncoder(codec, clock),
      notCoordinator: (partition) => this.#coordinators.notCoordinator(partition),
      isGone: (runner) => this.#isGone(runner),
      countsRows: () => options.routes.image.featureLevel >= OUTCOME_STREAK_LEVEL,
    }
    const open = (replica: ConstructorParameters<typeof TransactionCoordinator>[0]): TransactionCoordinator =>
      new TransactionCoordinator(replica, context)
    this.#coordinators = new CoordinatorRegistry(options, TRANSACTIONS_TOPIC, open)
  }

  /** Starts loading the `__transactions` partitions that this broker leads and completes their decided transactions. */
  start(): void {
    this.#coordinators.start()
  }

  get timers(): Timers {
    return this.#options.timers
  }

  /** Called when a topic is created or its leaders change. */
  topicChanged(topic: string): void {
    if (topic !== TRANSACTIONS_TOPIC) return
    this.#coordinators.syncWithMetadata()
    for (const look of this.#asking) look()
  }

  /** Called when brokers are fenced or restart. Aborts their one-shot transactions. */
  brokersChanged(): void {
    for (const coordinator of this.#coordinators.all()) coordinator.endOrphaned()
  }

  /** Stops accepting commands. Resolves when every appended record is committed or lost. */
  close(): Promise<void> {
    return this.#coordinators.close()
  }

  /**
   * Identifies this broker as the runner of a one-shot transaction. Returns undefined if it is fenced or the feature
   * level is too low.
   */
  newRunner(): Runner | undefined {
    const { nodeId, routes, random } = this.#options
    const { featureLevel, nextEpoch } = routes.image
    const isUp = routes.image.broker(nodeId)?.isFenced === false
    return isUp && featureLevel >= TRANSACTION_RUNNER_LEVEL
      ? { nodeId, epoch: nextEpoch, attempt: random.u32() }
      : undefined
  }

  /**
   * Whether a runner was fenced or has restarted. Returns false if the metadata image is older than the transaction.
   */
  #isGone({ nodeId, epoch }: Runner): boolean {
    const { image } = this.#options.routes
    if (image.nextEpoch < epoch) return false
    const broker = image.broker(nodeId)
    return broker === null || broker.isFenced || broker.brokerEpoch >= epoch
  }

  // --- producer API --------------------------------------------------------------------------------------------------

  async begin(ask: BeginAsk): Promise<Begun | TransactionsRefusal> {
    const { featureLevel } = this.#options.routes.image
    if (featureLevel < TRANSACTIONS_LEVEL) {
      return { kind: 'transactions-need-upgrade', featureLevel, needed: TRANSACTIONS_LEVEL }
    }
    const refusal = await this.#coordinators.ensureTopic()
    if (refusal !== null) return refusal
    const coordinator = this.#partitionFor(ask)
    const begun = await this.#ask({ kind: 'begin-transaction', coordinator, ...ask })
    return begun.kind === 'transaction-pending' ? { ...begun, coordinator } : begun
  }

  /**
   * Adds partitions and groups to a transaction. On success (null), they are guaranteed to receive its outcome and may
   * be written to.
   */
  async join(
    { coordinator, producerId, producerEpoch, token }: TransactionHandle,
    partitions: readonly JoinedPartition[],
    groups: readonly string[],
  ): Promise<TransactionsRefusal | null> {
    const id = { producerId, producerEpoch, token }
    const reply = await this.#ask({ kind: 'join-transaction', coordinator, id, partitions, groups })
    return reply.kind === 'joined' ? null : reply
  }

  /** Adds group offsets that take effect when the transaction commits. */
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

  /**
   * Commits or aborts a transaction. Resolves once the decision is committed and either all participants have received
   * it or `waitMs` has passed.
   */
  end(coordinator: number, ask: EndAsk): Promise<Ended | TransactionsRefusal> {
    return this.#ask({ kind: 'end-transaction', coordinator, ...ask })
  }

  // --- operator API --------------------------------------------------------------------------------------------------

  async describe(coordinator: number, id: EndAsk['id']): Promise<DescribedTransaction | TransactionsRefusal> {
    const reply = await this.#ask({ kind: 'describe-transaction', coordinator, id })
    return reply.kind === 'described' ? reply.transaction : reply
  }

  /** Whether all participants have received the transaction's outcome. Also false if the coordinator is unavailable. */
  async isOver({ coordinator, ...id }: Omit<TransactionHandle, 'token'>): Promise<boolean> {
    const found = await this.describe(coordinator, { ...id, token: null })
    if ('state' in found) return isComplete(found)
    // A producer id is reused or expired only after its previous transaction is complete.
    if (found.kind === 'unknown-transaction') return this.#isCoordinator(coordinator)
    return found.kind === 'transaction-ended' || found.kind === 'transaction-expired'
  }

  /** Returns the addresses of the other brokers that coordinate transactions. */
  others(): ReturnType<CoordinatorRegistry<TransactionCoordinator>['remoteAddresses']> {
    return this.#coordinators.remoteAddresses()
  }

  /** Yields the latest transaction of each producer id that this broker coordinates. */
  *all(): Iterable<DescribedTransaction> {
    for (const coordinator of this.#coordinators.all()) yield* coordinator.described()
  }

  // --- coordinators --------------------------------------------------------------------------------------------------

  /** Chooses the coordinator partition by name or key. Without either, prefers a local coordinator that can commit. */
  #partitionFor({ name, request }: BeginAsk): number {
    const text = name ?? request?.keyHash ?? null
    if (text !== null) return this.#coordinators.partitionOf(text) ?? 0
    const here = [...this.#coordinators.all()].filter(({ canCommit }) => canCommit)
    return here.length === 0 ? 0 : here[this.#turn++ % here.length].partition
  }

  /**
   * Sends a command to its local or remote coordinator. Retries for a while if there is no coordinator or the reply was
   * lost: a retry sees the earlier result, and a transaction that was begun twice times out. A `begin` with a key is
   * retried only if it has a runner, because it would otherwise wait for its own first attempt.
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

  /**
   * Calls a remote coordinator, and gives up once leadership moves, because a hung broker keeps its connection open
   * without responding.
   */
  async #askOther<Command extends TransactionsCommand>(
    asked: NotCoordinatorRefusal,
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

  /** Runs a command on a local coordinator without forwarding it. Also serves commands from other brokers. */
  ask<Command extends TransactionsCommand>(command: Command): Promise<TransactionsReply<Command>> {
    return this.#askHere(command) as Promise<TransactionsReply<Command>>
  }

  async #askHere(command: TransactionsCommand): Promise<TransactionsReply<TransactionsCommand>> {
    // Another broker may have just created the topic, so check that the metadata is current.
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
