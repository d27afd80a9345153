// A state log for a state machine that rewrites a few keys very often. It behaves as if it were compacted at once: a
// load replays only the latest record of each key. Under load, the decisions of one event-loop tick share a batch, which
// also has only the latest record of each key.
//
// A record that replaces another one in the open batch takes no further offset. The state machine must therefore ignore
// the offsets of its records. Replies are unaffected, because a batch is committed as a whole.

import { assert, equalBytes, TimeSlicer } from '../../foundation/base/index.ts'
import {
  type StateLogAppendResult,
  type StateLogRefusal,
  type StoredRecord,
  totalRecordBytes,
} from '../../foundation/machine/index.ts'
import type { Clock } from '../../foundation/ports/index.ts'
import type { Replica } from '../../data/replicas/index.ts'
import { PartitionStateLog } from './partition-state-log.ts'
import type { StateBatchEncoder } from './state-batch-encoder.ts'

/** Limits the open batch, which is searched for the key of each new record. */
const OPEN_RECORDS_MAX = 64
const OPEN_BYTES_MAX = 64 * 1024
/** Delay before the open batch is appended again, if the leader's lease ran out in the tick in which it was built. */
const APPEND_RETRY_MS = 50

/** The part of the group commit that ends an open batch. */
export interface WriteScheduler {
  beforeNextWrite(append: () => void): void
}

export interface LatestRecordStateLogOptions {
  readonly replica: Replica
  readonly batchEncoder: StateBatchEncoder
  readonly hasLease: () => boolean
  readonly clock: Clock
  readonly commits: WriteScheduler
}

export class LatestRecordStateLog extends PartitionStateLog {
  readonly #options: LatestRecordStateLogOptions
  /**
   * The records that the replica does not have yet, with distinct keys, in the order of their decisions. To the listener,
   * they are appended and uncommitted: they reach the replica before any later record, or are reported as lost.
   */
  #open: StoredRecord[] = []
  /** An upper bound on their size. */
  #openBytes = 0

  constructor(options: LatestRecordStateLogOptions, onLeadEnded: () => void) {
    super(options.replica, options.batchEncoder, options.hasLease, onLeadEnded)
    this.#options = options
  }

  override get endOffset(): number {
    return super.endOffset + this.#open.length
  }

  override append(records: readonly StoredRecord[]): StateLogAppendResult | StateLogRefusal {
    const bytes = totalRecordBytes(records)
    const fits = this.#open.length + records.length <= OPEN_RECORDS_MAX && this.#openBytes + bytes <= OPEN_BYTES_MAX
    if (!fits || !this.#mayJoin()) return this.#appendOpen() ?? super.append(records)
    if (this.#open.length === 0) this.#beginBatch()
    for (const record of records) this.#replace(record)
    this.#openBytes += bytes
    return { kind: 'appended', baseOffset: this.endOffset - records.length }
  }

  /** An idle log appends at once. So does one whose replica may refuse, so that the caller learns of it. */
  #mayJoin(): boolean {
    const { replica, hasLease } = this.#options
    return this.committedEnd < super.endOffset && replica.handover === null && replica.isWritable && hasLease()
  }

  #beginBatch(): void {
    const { replica, commits, clock } = this.#options
    const open = this.#open
    const append = (): void => {
      if (this.#open === open && this.#appendOpen() !== null) clock.wakeAt(clock.monotonic() + APPEND_RETRY_MS, append)
    }
    replica.openBatch = { append }
    commits.beforeNextWrite(append)
  }

  #replace(record: StoredRecord): void {
    const { key } = record
    assert(key !== null && record.run === undefined, 'each record of a compacted state has its own key')
    const open = this.#open
    let at = 0
    while (at < open.length && !equalBytes(open[at].key!, key)) at++
    for (; at < open.length - 1; at++) open[at] = open[at + 1]
    open[at] = record
  }

  #appendOpen(): StateLogRefusal | null {
    if (this.#open.length === 0) return null
    this.#options.replica.openBatch = null
    const appended = super.append(this.#open)
    if (appended.kind !== 'appended') return appended
    this.dropUnwritten()
    return null
  }

  protected override dropUnwritten(): void {
    this.#open = []
    this.#openBytes = 0
  }

  override async read(
    from: number,
    upTo: number,
    visit: (record: StoredRecord, offset: number) => void,
  ): Promise<void> {
    const latest = new Map<string | undefined, [StoredRecord, number]>()
    await super.read(from, upTo, (record, offset) => {
      const key = record.key?.toBase64()
      latest.delete(key)
      latest.set(key, [record, offset])
    })
    const slices = new TimeSlicer(this.#options.clock)
    for (const [record, offset] of latest.values()) {
      visit(record, offset)
      await slices.pause()
    }
  }
}
