// Ends of transactions that a partition has lost. Its log holds one open, and all who took part know already how it ended: the marker was
// among the last records before a power loss, where `flush` is `os`, or a replica was elected by hand that lacked it. Nobody would tell
// the partition again, and its readers would wait there for ever. So whoever leads it asks the coordinators about what stays open.

import { inSlices, type TopicId } from '../base/index.ts'
import { TRANSACTIONS_TOPIC } from '../cluster/index.ts'
import type { Timers } from '../timers/index.ts'
import type { OpenTransaction } from '../partition/index.ts'
import type { Clock, Codec, Events } from '../ports/index.ts'
import { transactionMarker } from '../record/index.ts'
import { isComplete } from './machine/transaction-machine.ts'
import { keptAppend } from '../produce/index.ts'
import type { HeldPartition, Replica, TopicRoutes } from '../replicas/index.ts'
import type { Transactions } from './transactions.ts'

export interface LostEndsContext {
  readonly clock: Clock
  readonly codec: Codec
  readonly timers: Timers
  readonly events: Events
  readonly routes: Pick<TopicRoutes, 'image'>
  readonly transactions: Pick<Transactions, 'describe'>
  held(): Iterable<HeldPartition>
}

/** What is open at two looks is asked about. Most transactions may not last so long. */
const LOOK_MS = 60_000

/** How a transaction has ended; `open`: it has not, or not everybody has been told. `not-known`: nobody can say so at present. */
type Fate = 'committed' | 'aborted' | 'open' | 'not-known'

export class LostEnds {
  readonly #context: LostEndsContext
  /** Those that were open at the last look. */
  #open = new Set<string>()

  constructor(context: LostEndsContext) {
    this.#context = context
  }

  start(): void {
    const { timers } = this.#context
    timers.at(timers.nowMs() + LOOK_MS, { expire: () => void this.#look().finally(() => this.start()) })
  }

  async #look(): Promise<void> {
    const open = new Set<string>()
    const old: { readonly replica: Replica; readonly transaction: OpenTransaction }[] = []
    await inSlices(this.#context.clock, this.#context.held(), ({ replica, live }) => {
      if (replica === null) return
      for (const transaction of live.openTransactions) {
        const name = nameOf(replica.topicId, replica.partition, transaction)
        open.add(name)
        if (this.#open.has(name)) old.push({ replica, transaction })
      }
    })
    this.#open = open
    for (const { replica, transaction } of old) await this.#endLost(replica, transaction)
  }

  async #endLost(replica: Replica, transaction: OpenTransaction): Promise<void> {
    const fate = await this.#fateOf(transaction)
    if (fate === 'open' || fate === 'not-known') return
    const { codec, clock, events } = this.#context
    const { producerId, producerEpoch } = transaction
    const end = { producerId, producerEpoch, isCommitted: fate === 'committed', atMs: clock.now() }
    const { kind } = await keptAppend(replica, replica.append(transactionMarker(codec, end), null))
    const { topicId, partition } = replica
    if (kind === 'kept') events.warn('transaction-end-lost', { topicId, partition, producerId, producerEpoch, fate })
  }

  /** Which coordinator it has, its partitions do not know. */
  async #fateOf({ producerId, producerEpoch }: OpenTransaction): Promise<Fate> {
    const { routes, transactions } = this.#context
    const coordinators = routes.image.topicNamed(TRANSACTIONS_TOPIC)?.nextPartition ?? 0
    for (let coordinator = 0; coordinator < coordinators; coordinator++) {
      const found = await transactions.describe(coordinator, { producerId, producerEpoch, token: null })
      if ('state' in found) return isComplete(found) ? (found.state as Fate) : 'open'
      if (found.kind === 'transaction-ended') return found.isCommitted ? 'committed' : 'aborted'
      if (found.kind === 'transaction-expired') return 'aborted'
      if (found.kind !== 'unknown-transaction') return 'not-known'
    }
    // It is forgotten, long after its end.
    return coordinators === 0 ? 'not-known' : 'aborted'
  }
}

function nameOf(topicId: TopicId, partition: number, { producerId, producerEpoch }: OpenTransaction): string {
  return `${topicId} ${partition} ${producerId} ${producerEpoch}`
}
