// Repairs transaction markers that a partition has lost. A marker can be lost in a power failure if `flush` is set to
// `os`, or if an operator elects a replica that lacks it. The coordinator considers such a transaction complete and
// never resends the marker, so readers would be blocked forever. The partition leader therefore queries the
// coordinators about long-running open transactions. After an accepted data loss it asks about all open transactions,
// because their markers or their coordinator's state may be lost.
//
// A marker can also be corrupt on the last replica. That log takes no appends, so the outcome applies only in memory.

import { forEachTimeSliced, type TopicId } from '../../foundation/base/index.ts'
import { LossObserver, TRANSACTIONS_TOPIC } from '../../cluster/metadata/index.ts'
import type { CoordinatorServiceLifecycle } from '../coordinator/index.ts'
import { PeriodicTask, type Timers } from '../../foundation/timers/index.ts'
import type { OpenTransaction, Partition } from '../../storage/partition/index.ts'
import type { Clock, Codec, EventLogger } from '../../foundation/ports/index.ts'
import { createTransactionMarker } from '../../storage/record/index.ts'
import { isTransactionComplete } from './machine/transaction-machine.ts'
import { awaitCommittedAppend } from '../../data/produce/index.ts'
import type { LocalPartition, Replica, TopicRouter } from '../../data/replicas/index.ts'
import type { TransactionService } from './transactions.ts'

export interface LostMarkerRepairContext {
  readonly clock: Clock
  readonly codec: Codec
  readonly timers: Timers
  readonly events: EventLogger
  readonly routes: Pick<TopicRouter, 'image'>
  readonly transactions: Pick<TransactionService, 'describe'>
  localPartitions(): Iterable<LocalPartition>
}

/**
 * Interval between checks. The coordinators are queried about a transaction if it is open at two consecutive checks.
 * The interval is longer than most transaction timeouts.
 */
const CHECK_INTERVAL_MS = 60_000
/** Interval between checks for the first `AFTER_LOSS_MS` after this broker has learned of an accepted data loss. */
const AFTER_LOSS_CHECK_INTERVAL_MS = 1_000
const AFTER_LOSS_MS = 2 * 60_000

/**
 * The outcome of a transaction. `open` means that the transaction is not complete. `not-known` means that the
 * coordinators are unavailable.
 */
type TransactionOutcome = 'committed' | 'aborted' | 'open' | 'not-known'

export class LostMarkerRepair implements CoordinatorServiceLifecycle {
  readonly #context: LostMarkerRepairContext
  readonly #task: PeriodicTask
  /** The transactions that were open at the previous check. */
  #open = new Set<string>()
  readonly #losses = new LossObserver()
  #afterLossUntilMs = 0
  #afterLossTask: PeriodicTask | null = null

  constructor(context: LostMarkerRepairContext) {
    this.#context = context
    this.#task = new PeriodicTask(context.timers, CHECK_INTERVAL_MS, () => this.#check(false))
  }

  start(): void {
    this.#task.start()
  }

  topicChanged(name: string): void {
    const { routes, timers } = this.#context
    if (this.#task.isClosed || !this.#losses.hasNewLoss(routes.image.topicNamed(name))) return
    this.#afterLossUntilMs = timers.nowMs() + AFTER_LOSS_MS
    if (this.#afterLossTask !== null) return
    this.#afterLossTask = new PeriodicTask(timers, AFTER_LOSS_CHECK_INTERVAL_MS, () => this.#checkAfterLoss())
    this.#afterLossTask.start()
  }

  /** Starts no more checks. A check in progress ends when its replicas and coordinators close. */
  close(): Promise<void> {
    void this.#task.close()
    void this.#afterLossTask?.close()
    return Promise.resolve()
  }

  async #checkAfterLoss(): Promise<void> {
    await this.#check(true)
    if (this.#context.timers.nowMs() < this.#afterLossUntilMs) return
    void this.#afterLossTask?.close()
    this.#afterLossTask = null
  }

  async #check(isAfterLoss: boolean): Promise<void> {
    const open = new Set<string>()
    const old: { readonly replica: Replica; readonly live: Partition; readonly transaction: OpenTransaction }[] = []
    await forEachTimeSliced(this.#context.clock, this.#context.localPartitions(), ({ replica, live }) => {
      if (replica === null) return
      for (const transaction of live.openTransactions) {
        const name = nameOf(replica.topicId, replica.partition, transaction)
        open.add(name)
        if (isAfterLoss || live.damage !== null || this.#open.has(name)) old.push({ replica, live, transaction })
      }
    })
    this.#open = open
    for (const { replica, live, transaction } of old) await this.#repairMarker(replica, live, transaction)
  }

  async #repairMarker(replica: Replica, live: Partition, transaction: OpenTransaction): Promise<void> {
    const outcome = await this.#queryOutcome(transaction)
    if (outcome === 'open' || outcome === 'not-known') return
    // The coordinator's own marker may have arrived during the query.
    if (![...replica.backupAccess.openTransactions].includes(transaction)) return
    const { codec, clock, events } = this.#context
    const { producerId, producerEpoch } = transaction
    const end = { producerId, producerEpoch, isCommitted: outcome === 'committed', atMs: clock.now() }
    const marker = createTransactionMarker(codec, end)
    const appended = replica.append(marker, null)
    const isAssumed = appended.kind === 'damaged' && live.assumeCorruptMarker(transaction, marker)
    const { topicId, partition } = replica
    if (isAssumed || (await awaitCommittedAppend(replica, appended)).kind === 'kept')
      events.warn('transaction-end-lost', { topicId, partition, producerId, producerEpoch, fate: outcome })
  }

  /** Queries every coordinator for the outcome, because a partition does not know which one owns the transaction. */
  async #queryOutcome({ producerId, producerEpoch }: OpenTransaction): Promise<TransactionOutcome> {
    const { routes, transactions } = this.#context
    const coordinators = routes.image.topicNamed(TRANSACTIONS_TOPIC)?.nextPartition ?? 0
    for (let coordinator = 0; coordinator < coordinators; coordinator++) {
      const found = await transactions.describe(coordinator, { producerId, producerEpoch, token: null })
      if ('state' in found) return isTransactionComplete(found) ? (found.state as TransactionOutcome) : 'open'
      if (found.kind === 'transaction-ended') return found.isCommitted ? 'committed' : 'aborted'
      if (found.kind === 'transaction-expired') return 'aborted'
      if (found.kind !== 'unknown-transaction') return 'not-known'
    }
    // No coordinator knows the transaction, so it ended long ago and its state has expired.
    return coordinators === 0 ? 'not-known' : 'aborted'
  }
}

function nameOf(topicId: TopicId, partition: number, { producerId, producerEpoch }: OpenTransaction): string {
  return `${topicId} ${partition} ${producerId} ${producerEpoch}`
}
