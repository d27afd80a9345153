// Registers the transaction metrics. Each transaction is reported by its coordinator.

import { isOpenAsPlanned } from '../../../core/services/transactions/index.ts'
import type { Broker } from '../../../core/broker/index.ts'
import type { MetricsRegistry } from '../registry.ts'

/** The states in which a transaction blocks consumers that read only committed records. */
const INCOMPLETE_STATES = ['open', 'committing', 'aborting'] as const

export function registerTransactionMetrics(registry: MetricsRegistry, broker: Broker): void {
  const { metrics } = broker.transactions
  registry.total('naru_transaction_ends_total', () => metrics.commits, { how: 'commit' })
  registry.total('naru_transaction_ends_total', () => metrics.aborts, { how: 'abort' })
  registry.total('naru_transaction_ends_total', () => metrics.timeOuts, { how: 'time_out' })
  const counts = new Map<string, number>()
  let oldestMs = 0
  // Computes both metrics in one pass, because a coordinator retains many completed transactions.
  registry.beforeScrape(async () => {
    counts.clear()
    oldestMs = 0
    const nowMs = broker.nowMs()
    for (const transaction of broker.transactions.all()) {
      const { state, startedAt } = transaction
      if (state === 'committed' || state === 'aborted') continue
      counts.set(state, (counts.get(state) ?? 0) + 1)
      if (!isOpenAsPlanned(transaction, nowMs)) oldestMs = Math.max(oldestMs, nowMs - startedAt)
    }
  })
  for (const state of INCOMPLETE_STATES) registry.gauge('naru_transactions', () => counts.get(state) ?? 0, { state })
  registry.gauge('naru_transactions_oldest_seconds', () => oldestMs / 1000)
}
