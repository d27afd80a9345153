// Counts the outcomes of the transactions that this broker has coordinated since it started. Each is counted once, when
// its decision is committed.

import type { TransactionChanged } from './machine/records.ts'
import { wasCommitted } from './machine/transaction-machine.ts'

export class TransactionTraffic {
  commits = 0
  aborts = 0
  timeOuts = 0

  /** Counts a state change. `before` is the previous committed record of the same producer id, if there is one. */
  changed(before: TransactionChanged | undefined, now: TransactionChanged): void {
    const isNews = before?.producerEpoch !== now.producerEpoch || before.state === 'open'
    if (now.state === 'open' || !isNews) return
    if (wasCommitted(now)) this.commits++
    else if (now.by === 'time-out') this.timeOuts++
    else this.aborts++
  }
}
