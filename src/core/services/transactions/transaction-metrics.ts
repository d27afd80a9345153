// Counts the outcomes of the transactions that this broker has coordinated since it started. Each is counted once, when
// its decision is committed.

import type { TransactionStateRecord } from './machine/records.ts'
import { wasCommitted } from './machine/transaction-machine.ts'

export class TransactionMetrics {
  commits = 0
  aborts = 0
  timeOuts = 0

  /** Counts a state change. `before` is the previous committed record of the same producer id, if there is one. */
  recordStateChange(before: TransactionStateRecord | undefined, now: TransactionStateRecord): void {
    const isNewOutcome = before?.producerEpoch !== now.producerEpoch || before.state === 'open'
    if (now.state === 'open' || !isNewOutcome || now.producerEpoch === 0) return
    if (wasCommitted(now)) this.commits++
    else if (now.by === 'time-out') this.timeOuts++
    else this.aborts++
  }
}
