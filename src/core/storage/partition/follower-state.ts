// The follower side of replication: appends batches from the current leader and truncates records that the leader
// lacks. A fetch returns one of three results:
//
// - Batches: both checksums, contiguity and epoch order are validated, and the batches are appended unchanged.
// - Diverged: the log is truncated to the common prefix, found by leader epoch (KIP-101, KIP-279), and the fetch is
//   retried.
// - Below the leader's start: the follower receives the producer state at that offset and restarts its log there.
//
// A leader removes a tombstone only after every assigned replica has synced it. A replica that was rolled back, or that
// began its copy from another leader, can still lack one that is gone, and would keep the deleted key forever. It
// therefore stops at a gap that may hide such a tombstone, and waits to be rebuilt.
//
// A fetch position exists only while all appended data is synced, so the fetch offset is also this replica's durable
// end. The leader may then stream more data while the follower syncs and reports its progress. The follower's high
// watermark is the leader's, capped by its own synced end.

import { isBugInjected, type SerialExecutor } from '../../foundation/base/index.ts'
import type { Log } from '../log/index.ts'
import type { EventLogger } from '../../foundation/ports/index.ts'
import {
  baseOffsetOf,
  BATCH_HEADER_BYTES,
  batchBytesOf,
  lastOffsetDeltaOf,
  lastOffsetOf,
  recordCountOf,
} from '../record/index.ts'
import type { ProducerSnapshotChunk } from './producers/producer-snapshot-stream.ts'
import type { ProducerStateManager } from './producer-state-manager.ts'

/** The offset that a follower fetches next, and the leader epoch of the preceding record (-1 if there is none). */
export interface FetchPosition {
  readonly offset: number
  readonly lastEpoch: number
  /**
   * Number of bytes of the leader's producer state that the follower has received so far, or 0 if it has received none.
   * The follower needs this state before it resets its log.
   */
  readonly stateBytes: number
}

/** The log offsets that a leader includes in every fetch response. */
export interface LeaderLogOffsets {
  readonly highWatermark: number
  readonly startOffset: number
  /** Tombstones below this offset may be removed once their retention expires. */
  readonly stableEnd: number
}

/**
 * The offset at which a leader epoch ends in the leader's log. If the log does not contain the requested epoch, this
 * describes the latest epoch before it.
 */
export interface EpochEndOffset {
  readonly epoch: number
  readonly endOffset: number
}

export interface FollowerStateDeps {
  readonly log: Log
  readonly keeper: ProducerStateManager
  readonly events: EventLogger
  /** Serializes log truncations, including those started under an earlier role. */
  readonly truncations: SerialExecutor
  /** The leader epoch at which an operator last accepted data loss, or -1. */
  readonly lossAcceptedEpoch: number
  highWatermark(): number
  mayBeCompacted(): boolean
  /** How long compaction retains a tombstone, or `Infinity` if the topic is not compacted. */
  tombstoneRetentionMs(): number
  /** Called when `isStale` becomes true. */
  onStale(): void
  /**
   * Copies the part of the log that starts at offset `from` to a file. Resolves to the file's path, or to null if the
   * copy failed.
   */
  setAside(from: number): Promise<string | null>
  /** Called after the log was truncated below the high watermark. */
  onCommittedLost(): void
  /** Called after the entire log was discarded and restarted at the leader's start offset. */
  onBegun(): void
  /** Called after a truncation or reset of the log. */
  onTruncated(): void
}

export class FollowerState {
  readonly leaderEpoch: number
  readonly #context: FollowerStateDeps
  #hasLeaderOffsets = false
  #leaderWatermark = 0
  #leaderStart = 0
  #stableEnd = 0
  /** This replica's log end offset at the time of the leader's first empty fetch response. */
  #reachedEnd = Infinity
  /** Progress of the producer state transfer that precedes a log reset, or null if none is in progress. */
  #stateTransfer: { readonly startOffset: number; readonly bytes: number } | null = null
  /** The reason that replication stopped, or null. */
  #stopped: string | null = null
  /** Whether the whole log comes from this leader, which removes a tombstone only after the records that it deletes. */
  #isOwnCopy = false
  #isStale = false

  constructor(leaderEpoch: number, context: FollowerStateDeps) {
    this.leaderEpoch = leaderEpoch
    this.#context = context
  }

  /**
   * Whether the log accepts replicated batches. False during a truncation, if the log is corrupt or if replication has
   * stopped.
   */
  get acceptsBatches(): boolean {
    const { log, keeper } = this.#context
    return this.#stopped === null && !this.#isStale && log.damage === null && keeper.state !== null
  }

  /** The end offset of the data that is durable on this replica. */
  get syncedEnd(): number {
    const { endOffset, durableEnd } = this.#context.log
    return NARU_INJECT_BUGS && isBugInjected('count-unsynced') ? endOffset : durableEnd
  }

  /** The next fetch position. Null if appended data is not synced yet or the log does not accept batches. */
  get fetchPosition(): FetchPosition | null {
    const { log } = this.#context
    const { endOffset, startOffset } = log
    if (!this.acceptsBatches || this.syncedEnd < endOffset) return null
    const lastEpoch = endOffset > startOffset ? log.epochAt(endOffset - 1) : -1
    return { offset: endOffset, lastEpoch, stateBytes: this.#stateTransfer?.bytes ?? 0 }
  }

  /** The reason that replication stopped, or null if it has not. */
  get stopped(): string | null {
    return this.#stopped
  }

  /** Whether replication has stopped because this log may have keys whose tombstones the leader has removed. */
  get isStale(): boolean {
    return this.#isStale
  }

  /** The leader's high watermark, capped by this replica's synced end. */
  get committedEnd(): number {
    return Math.min(this.#leaderWatermark, this.#context.log.durableEnd)
  }

  /** Whether this replica has synced every record that the leader has reported as committed. */
  get hasAllCommitted(): boolean {
    if (this.#stateTransfer !== null || this.#context.log.durableEnd < this.#leaderWatermark) return false
    return this.#hasLeaderOffsets && this.#hasEarlierEpochs
  }

  /**
   * Whether this follower has synced every record that the leader had when it was elected. If so, it has all records
   * committed in earlier epochs.
   *
   * The high watermark cannot be used for this check. A new leader's high watermark is too low until all in-sync
   * replicas, including this one, have fetched from it.
   */
  get #hasEarlierEpochs(): boolean {
    const { log } = this.#context
    const { durableEnd } = log
    if (durableEnd >= this.#reachedEnd) return true
    return durableEnd > log.startOffset && log.epochAt(durableEnd - 1) === this.leaderEpoch
  }

  /**
   * The offset to trim this log to. It is the leader's log start offset, capped by this replica's committed end offset.
   */
  get targetStartOffset(): number {
    return Math.min(this.#leaderStart, this.committedEnd)
  }

  /** Tombstones below this offset may be removed once their retention expires. */
  get stableEnd(): number {
    return this.#stableEnd
  }

  updateLeaderOffsets({ highWatermark, startOffset, stableEnd }: LeaderLogOffsets): void {
    this.#hasLeaderOffsets = true
    this.#leaderWatermark = Math.max(this.#leaderWatermark, highWatermark)
    this.#leaderStart = Math.max(this.#leaderStart, startOffset)
    this.#stableEnd = stableEnd
  }

  /**
   * Appends replicated batches and takes ownership of `bytes`. Returns the error of the first rejected batch, or null
   * if all were appended.
   */
  append(bytes: Uint8Array): string | null {
    const { log, keeper } = this.#context
    if (bytes.length === 0) {
      this.#reachedEnd = Math.min(this.#reachedEnd, log.endOffset)
      return null
    }
    if (!this.acceptsBatches) return 'the log is not ready for appends'
    this.#isOwnCopy ||= log.endOffset === log.startOffset
    if (this.#mayHideTombstone(bytes)) {
      this.#isStale = true
      this.#context.onStale()
      return null
    }
    let nextOffset = log.endOffset
    const appended = log.appendReplicated(bytes)
    if (appended.kind === 'unavailable') return `the log is ${appended.why}`
    if (appended.kind === 'begins-within') {
      void this.#resetWithinBatch(appended.baseOffset, bytes)
      return null
    }
    for (let at = 0; nextOffset < appended.endOffset;) {
      const batchBytes = batchBytesOf(bytes, at)
      if (!(NARU_INJECT_BUGS && isBugInjected('forget-producers'))) keeper.apply(bytes, at, batchBytes)
      nextOffset = lastOffsetOf(bytes, at) + 1
      at += batchBytes
    }
    return appended.kind === 'refused' ? appended.detail : null
  }

  /** Whether compaction has left a gap in these batches that is old enough to have held a tombstone. */
  #mayHideTombstone(bytes: Uint8Array): boolean {
    if (this.#isOwnCopy) return false
    const retentionMs = this.#context.tombstoneRetentionMs()
    if (retentionMs === Infinity) return false
    // A gap has the time of its last record, so only this log's end bounds the age of the first. The margin allows for
    // clocks that differ.
    const { clock, appendedAtMax } = this.#context.log
    if (clock.stampMs(appendedAtMax) - appendedAtMax < retentionMs / 2) return false
    // The batches are not validated yet. Those that are not committed can have gaps only if a backup is being restored.
    for (let at = 0; at + BATCH_HEADER_BYTES <= bytes.length && baseOffsetOf(bytes, at) < this.#leaderWatermark;) {
      if (recordCountOf(bytes, at) <= lastOffsetDeltaOf(bytes, at)) return true
      at += Math.max(batchBytesOf(bytes, at), BATCH_HEADER_BYTES)
    }
    return false
  }

  /** Truncates the log to the prefix that it shares with the leader. */
  async truncate(leader: EpochEndOffset): Promise<void> {
    const { log } = this.#context
    const highWatermark = this.#context.highWatermark()
    let offset = log.agreedEnd(leader)
    if (NARU_INJECT_BUGS && isBugInjected('truncate-to-watermark')) offset = Math.max(highWatermark, log.startOffset)
    const { lossAcceptedEpoch } = this.#context
    if (offset >= highWatermark && offset >= log.startOffset)
      await this.#runTruncation(() => log.truncateTo(offset), offset)
    else if (lossAcceptedEpoch <= Math.max(0, log.epochAt(highWatermark - 1))) this.#stop(offset, highWatermark)
    else {
      // Fetch the entire log again if the logs diverge below its start. Do the same if it is compacted, because the
      // discarded records may have replaced earlier ones or ended their transaction.
      const keptEnd = offset < log.startOffset || this.#context.mayBeCompacted() ? null : offset
      await this.#runTruncation(() => this.#discardCommitted(offset, highWatermark, keptEnd), keptEnd ?? 0)
    }
  }

  /** Truncates committed records whose loss an operator has accepted, after copying them to a file. */
  async #discardCommitted(offset: number, highWatermark: number, keptEnd: number | null): Promise<void> {
    const { log, events } = this.#context
    const from = Math.max(offset, log.startOffset)
    if (from < log.endOffset) {
      const path = await this.#context.setAside(from)
      if (path === null) return this.#stop(offset, highWatermark)
      events.warn('committed-records-set-aside', { folder: log.folder, from, highWatermark, path })
    }
    await (keptEnd === null ? log.resetTo(0) : log.truncateTo(keptEnd))
    this.#context.onCommittedLost()
  }

  /**
   * Stores one part of the leader's producer state. After the last part, discards the log and restarts it at the
   * leader's start offset. The state is synced first, because without it this replica would not detect duplicates after
   * becoming leader. Returns `no-room` if the part could not be written and must be fetched again later.
   */
  receiveStatePart(part: ProducerSnapshotChunk): 'asks-on' | 'no-room' | Promise<void> {
    const { startOffset, stateBytes, position, bytes } = part
    const had = this.#stateTransfer?.startOffset === startOffset ? this.#stateTransfer.bytes : 0
    this.#stateTransfer = null
    // The transfer has restarted, or the leader's start offset has moved.
    if (position !== had && position !== 0) return 'asks-on'
    if (!this.#context.keeper.writePart(part)) return 'no-room'
    const taken = position + bytes.length
    if (taken === stateBytes) return this.#resetTo(startOffset)
    this.#stateTransfer = { startOffset, bytes: taken }
    return 'asks-on'
  }

  async #resetTo(startOffset: number): Promise<void> {
    const { log, keeper } = this.#context
    await this.#runTruncation(async () => {
      if (!(await keeper.adopt(startOffset))) return
      await log.resetTo(startOffset)
      this.#context.onBegun()
    }, startOffset)
  }

  /**
   * Handles the case in which the leader's log start offset lies in the middle of a batch. Appends that entire batch to
   * the empty local log, and then trims the local log to the leader's start offset.
   */
  async #resetWithinBatch(baseOffset: number, bytes: Uint8Array): Promise<void> {
    const { log } = this.#context
    const { startOffset } = log
    const receiveStatePart = async (): Promise<void> => {
      await log.resetTo(baseOffset)
      log.appendReplicated(bytes)
      await log.startAt(startOffset)
    }
    await this.#runTruncation(receiveStatePart, baseOffset)
  }

  /**
   * Stops replication, because following this leader would truncate committed records. A cleanly elected leader has all
   * records below the high watermark, so this leader was elected uncleanly or has lost data. The local replica may have
   * the last copy of those records.
   */
  #stop(offset: number, highWatermark: number): void {
    const { log, events } = this.#context
    this.#stopped =
      `the leader in epoch ${this.leaderEpoch} has no records from offset ${offset}, but the high watermark is ` +
      `${highWatermark}`
    events.error('leader-lacks-committed-records', { folder: log.folder, offset, highWatermark })
  }

  #runTruncation(truncate: () => Promise<unknown>, retainedEnd: number): Promise<void> {
    const { truncations, keeper } = this.#context
    // Until the producer state is reloaded, a follower has no fetch position and a new leader rejects appends.
    const cutting = keeper.truncate(retainedEnd, truncate)
    return truncations.run(async () => {
      await cutting
      this.#context.onTruncated()
    })
  }
}
