// The consumers' transactions and a transaction coordinator that never fails. It decides each transaction once and
// sends the outcome to the group until the group acknowledges it. Each name has one transaction at a time; the next
// begins after the previous one is settled.

import type { GroupTransaction } from '../../../src/core/services/groups/index.ts'
import type { SimClock } from '../clock.ts'
import type { SimRandom } from '../random.ts'
import type { GroupInvariantChecker } from './checker.ts'
import type { PolledRange, SimGroupCoordinator } from './sim-coordinator.ts'

const TRANSACTION_TIMEOUT_MS = 10_000

/** A transaction and the offset ranges that were processed in it. */
export class SimTransaction implements GroupTransaction {
  readonly coordinator = 0
  readonly written: PolledRange[] = []
  outcome: 'open' | 'committed' | 'aborted' = 'open'
  settled: Promise<void> = Promise.resolve()

  constructor(
    readonly group: string,
    readonly producerId: number,
    readonly producerEpoch: number,
  ) {}

  /** The identifier that the group coordinator uses for this transaction. */
  get name(): GroupTransaction {
    const { producerId, producerEpoch, coordinator } = this
    return { producerId, producerEpoch, coordinator }
  }
}

export class SimTransactionCoordinator {
  readonly #latest = new Map<string, SimTransaction>()
  readonly #byId = new Map<string, SimTransaction>()
  #producers = 0
  readonly #coordinator: SimGroupCoordinator
  readonly #checker: GroupInvariantChecker
  readonly #clock: SimClock
  readonly #random: SimRandom

  constructor(coordinator: SimGroupCoordinator, checker: GroupInvariantChecker, clock: SimClock, random: SimRandom) {
    this.#coordinator = coordinator
    this.#checker = checker
    this.#clock = clock
    this.#random = random
    coordinator.onHeldUp = ({ producerId, producerEpoch }) => {
      const transaction = this.#byId.get(`${producerId}/${producerEpoch}`)
      if (transaction !== undefined) this.end(transaction, false)
    }
  }

  /** Randomly decides whether an eligible group uses transactions. Each access draws a new value. */
  get areUsed(): boolean {
    return this.#random.chance(0.4)
  }

  async begin(group: string, name: string): Promise<SimTransaction> {
    const key = `${group}/${name}`
    for (let before = this.#latest.get(key); before !== undefined;) {
      this.end(before, false)
      await before.settled
      const now = this.#latest.get(key)!
      if (now === before) break
      before = now
    }
    const { producerId = ++this.#producers, producerEpoch = 0 } = this.#latest.get(key) ?? {}
    const transaction = new SimTransaction(group, producerId, producerEpoch + 1)
    this.#latest.set(key, transaction)
    this.#byId.set(`${producerId}/${producerEpoch + 1}`, transaction)
    this.#clock.after(TRANSACTION_TIMEOUT_MS, () => this.end(transaction, false))
    return transaction
  }

  /** Commits or aborts the transaction if it is still open. On commit, its records count as processed. */
  end(transaction: SimTransaction, isCommitted: boolean): void {
    if (transaction.outcome !== 'open') return
    transaction.outcome = isCommitted ? 'committed' : 'aborted'
    for (const { topicId, partition, from, upTo } of isCommitted ? transaction.written : []) {
      for (let offset = from; offset < upTo; offset++) {
        this.#checker.handle(transaction.group, `${topicId}/${partition}`, offset)
      }
    }
    transaction.settled = this.#settle(transaction, isCommitted)
    this.#checker.guard(transaction.settled)
  }

  async #settle({ group, producerId, producerEpoch }: SimTransaction, isCommitted: boolean): Promise<void> {
    for (;;) {
      const command = { kind: 'settle' as const, group, producerId, producerEpoch, isCommitted }
      const answer = await this.#coordinator.call(command, 1_000)
      if (answer?.kind === 'reply' && answer.reply.kind === 'settled') return
      await new Promise<void>((resolve) => this.#clock.after(this.#random.between(10, 500), resolve))
    }
  }
}
