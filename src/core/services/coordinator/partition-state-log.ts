// Stores a state machine's log in a partition of an internal topic. A record is committed once it is below the high
// watermark. The records are ordinary keyed records, so the topic can be compacted and read like any other. Compaction
// retains the latest record of each key, so replaying the compacted log yields the same state. Snapshots only shorten
// the replay.

import { isBugInjected } from '../../foundation/base/index.ts'
import {
  type StateLog,
  type StateLogAppendResult,
  type StateLogListener,
  type StateLogRefusal,
  type StoredRecord,
  UnreadableRecordError,
} from '../../foundation/machine/index.ts'
import {
  baseOffsetOf,
  isControlBatch,
  lastOffsetOf,
  RecordAttribute,
  RecordReader,
} from '../../storage/record/index.ts'
import type { Codec } from '../../foundation/ports/index.ts'
import type { BatchVisitor } from '../../storage/log/index.ts'
import type { ReadableReplica, Replica } from '../../data/replicas/index.ts'
import type { StateBatchEncoder } from './state-batch-encoder.ts'
import type { StateSnapshotStore } from './state-snapshot-store.ts'

export class PartitionStateLog implements StateLog {
  /** The number of times that records did not fit on the disk. Nothing else shortens the log of a leader. */
  failedWrites = 0
  /** False once leadership is lost. The same replica object never leads again. */
  #isLeading = true
  readonly #hasLease: () => boolean
  readonly #onLeadEnded: () => void
  readonly #replica: Replica
  readonly #batchEncoder: StateBatchEncoder
  readonly #snapshots: StateSnapshotStore | null
  #listener: StateLogListener | null = null
  /**
   * The end offset and the committed offset that were last reported to the listener. The replica's own offsets can
   * briefly be higher, within one event-loop tick.
   */
  #endOffset: number
  #committedEnd: number

  /** Pass null for `snapshots` if the log is short enough to replay in full. */
  constructor(
    replica: Replica,
    batchEncoder: StateBatchEncoder,
    hasLease: () => boolean,
    onLeadEnded: () => void,
    snapshots: StateSnapshotStore | null = null,
  ) {
    this.#hasLease = hasLease
    this.#onLeadEnded = onLeadEnded
    this.#replica = replica
    this.#batchEncoder = batchEncoder
    this.#snapshots = snapshots
    this.#endOffset = replica.endOffset
    this.#committedEnd = replica.highWatermark
    replica.onMove = () => this.#onReplicaChanged()
  }

  get isLeading(): boolean {
    return this.#isLeading
  }

  get isOnlyReplica(): boolean {
    return !this.#replica.isReplicated && this.#hasLease()
  }

  get endOffset(): number {
    return this.#endOffset
  }

  get committedEnd(): number {
    return this.#committedEnd
  }

  /**
   * Confirms leadership for a read by checking the lease. Appends do not need this, because their commit proves
   * leadership.
   */
  confirm(): Promise<boolean> | null {
    return this.#hasLease() ? null : Promise.resolve(false)
  }

  listen(listener: StateLogListener): void {
    this.#listener = listener
  }

  append(records: readonly StoredRecord[]): StateLogAppendResult | StateLogRefusal {
    const appended = this.#replica.append(this.#batchEncoder.encodeBatch(records), null)
    switch (appended.kind) {
      case 'appended':
        this.#endOffset = appended.lastOffset + 1
        return { kind: 'appended', baseOffset: appended.baseOffset }
      case 'loading':
        // The partition also reloads its state after a batch did not fit on the disk.
        return { kind: this.#hasFailedWrite && this.#replica.damage === null ? 'disk-full' : 'not-leading' }
      default:
        return { kind: 'not-leading' }
    }
  }

  get #hasFailedWrite(): boolean {
    return this.failedWrites > 0 || this.#replica.endOffset < this.#endOffset
  }

  async readSnapshot(visit: (record: StoredRecord) => void): Promise<number> {
    return (await this.#snapshots?.read(visit)) ?? this.#replica.startOffset
  }

  read(from: number, upTo: number, visit: (record: StoredRecord, offset: number) => void): Promise<void> {
    return readStateLog(this.#replica, this.#batchEncoder.codec, from, upTo, visit)
  }

  /** Saves a snapshot without truncating the log. */
  saveSnapshot(nextOffset: number, records: Iterable<StoredRecord>): Promise<'saved' | 'disk-full'> {
    return this.#snapshots?.save(nextOffset, records) ?? Promise.resolve('saved')
  }

  /** Reports all uncommitted records as lost. Their outcome is unknown, because the next leader may commit them. */
  endLead(): void {
    if (NARU_INJECT_BUGS && isBugInjected('answer-after-lead')) this.#listener?.onCommitted(this.endOffset)
    this.dropUnwritten()
    this.#endOffset = this.#committedEnd
    this.#listener?.onLost(this.#committedEnd, 'unknown')
    this.close()
  }

  /** Detaches the listener from the partition. */
  close(): void {
    this.dropUnwritten()
    this.#replica.onMove = null
    this.#listener = null
  }

  /** Lets a subclass drop the records that it has held back, because they must never follow lost ones. */
  protected dropUnwritten(): void {}

  /** Called when the high watermark advances, the log is truncated or leadership is lost. */
  #onReplicaChanged(): void {
    if (this.#replica.isRemoved) {
      this.#isLeading = false
      this.#onLeadEnded()
      return
    }
    const { endOffset, highWatermark } = this.#replica
    if (highWatermark > this.#committedEnd) {
      this.#committedEnd = highWatermark
      this.#listener?.onCommitted(highWatermark)
    }
    if (endOffset < this.#endOffset) {
      this.dropUnwritten()
      this.#endOffset = endOffset
      this.failedWrites++
      this.#listener?.onLost(endOffset, 'none')
    }
  }
}

/** Reads the state machine records between two offsets from a leader or follower replica. */
export async function readStateLog(
  replica: ReadableReplica,
  codec: Codec,
  from: number,
  upTo: number,
  visit: (record: StoredRecord, offset: number) => void,
): Promise<void> {
  const reader = new RecordReader()
  let nextOffset = from
  let hasGap = false
  const visitBatch: BatchVisitor = (bytes, at) => {
    // The scan skips corrupt batches. Records must be applied in order, so nothing after a gap is used.
    hasGap ||= baseOffsetOf(bytes, at) > Math.max(nextOffset, replica.startOffset)
    if (hasGap) return
    nextOffset = lastOffsetOf(bytes, at) + 1
    if (isControlBatch(bytes, at)) return
    // The checksum is valid, so either a newer version wrote this batch or an older version wrote it incorrectly.
    // Replay cannot continue.
    if (!reader.open(bytes, at, codec)) throw new UnreadableRecordError('the batch cannot be decoded')
    for (let record = reader.next(); record !== null; record = reader.next()) {
      if (record.offset < from || record.offset >= upTo) continue
      const { key, keyStart, keyEnd, value, valueStart, valueEnd } = record
      const isTombstone = (record.attributes & RecordAttribute.tombstone) !== 0
      visit(
        {
          key: keyStart < 0 ? null : key.slice(keyStart, keyEnd),
          value: isTombstone ? null : value.slice(valueStart, valueEnd),
        },
        record.offset,
      )
    }
  }
  for (;;) {
    hasGap = false
    await replica.scan(nextOffset, upTo, visitBatch)
    if (replica.damage === null && (!hasGap || replica.hasEnded)) break
    const isRepairing = replica.repairing !== null
    await replica.repairing
    const { damage } = replica
    if (damage !== null) throw new Error(`${damage.path} cannot be read at offset ${damage.offset} (${damage.detail})`)
    if (!isRepairing) break
  }
  if (hasGap) throw new Error(`${replica.folder} has no batch at offset ${nextOffset}`)
}
