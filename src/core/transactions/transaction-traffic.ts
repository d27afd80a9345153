// What became of the transactions that this broker coordinates, since it started: each is counted once, when its end is committed.

import type { TransactionChanged } from './machine/records.ts'
import { wasCommitted } from './machine/transaction-machine.ts'

export class TransactionTraffic {
  commits = 0
  aborts = 0
  timeOuts = 0

  /** `before`: what was committed of the same producer id before that; undefined: nothing. */
  changed(before: TransactionChanged | undefined, now: TransactionChanged): void {
    const isNews = before?.producerEpoch !== now.producerEpoch || before.state === 'open'
    if (now.state === 'open' || !isNews) return
    if (wasCommitted(now)) this.commits++
    else if (now.by === 'time-out') this.timeOuts++
    else this.aborts++
  }
}
