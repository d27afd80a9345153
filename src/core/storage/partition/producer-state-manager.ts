// Manages the producer state of one open partition and its snapshots. The state is loaded at startup, updated by each
// append, reloaded after a truncation, and saved to speed up the next start. Snapshots cover only committed batches, so
// a normal truncation never removes batches that a snapshot covers. Only `Partition` owns this class.
//
// Invariant: a snapshot reflects every batch below its offset, except corrupt ones that are being deleted. Otherwise a
// repair could not restore their state, because a load reads only the batches after the snapshot.

import { assert, SerialExecutor } from '../../foundation/base/index.ts'
import type { Log, LogContext } from '../log/index.ts'
import { DiskError } from '../../foundation/ports/index.ts'
import type { IdempotencyKeyBudget } from './idempotency-keys.ts'
import {
  captureProducerStateBelow,
  captureProducerState,
  producerSnapshotChecksum,
  producerSnapshotSizeBytes,
  type ProducerStateSnapshot,
} from './producers/producer-snapshot.ts'
import { ProducerState } from './producers/producer-state.ts'
import { type ProducerSnapshotChunk, ProducerSnapshotStream } from './producers/producer-snapshot-stream.ts'
import { type LoadedState, ProducerSnapshotStore, type StateGap } from './snapshot-store.ts'
import { PartitionTransactions } from './transactions/transactions.ts'

/** Other state that is derived from the log, and is discarded and reloaded together with the producer state. */
interface DerivedState {
  apply(bytes: Uint8Array, at: number, isValidated: boolean): void
  drop(end: number): void
  load(): void
}

/** A file occupies whole blocks. */
const FILE_BLOCK_BYTES = 4096

export class ProducerStateManager {
  derived: DerivedState | null = null
  readonly #context: LogContext
  readonly #keyBudget: IdempotencyKeyBudget
  readonly #snapshots: ProducerSnapshotStore
  #log!: Log
  /** Null while the state is being reloaded from the snapshot and the log. */
  #state: ProducerState | null = null
  /**
   * The transactions in the latest producer state. During a reload, this information stays valid for offsets below the
   * high watermark.
   */
  #transactions = new PartitionTransactions()
  /** The corrupt ranges that are missing from the state, and that the log still has. */
  #gaps: readonly StateGap[] = []
  readonly #loads = new SerialExecutor()
  /** The state captured at a segment roll. It is saved once the batches that it covers are committed. */
  #capture: ProducerStateSnapshot | null = null
  readonly #saves = new SerialExecutor()
  #bytesAtSnapshot = 0
  #appendedBytes = 0
  #idempotencyMs = 0

  constructor(context: LogContext, folder: string, keyBudget: IdempotencyKeyBudget) {
    this.#context = context
    this.#keyBudget = keyBudget
    this.#snapshots = new ProducerSnapshotStore(context, folder)
  }

  /** Reads the state at the end of `log`. */
  async open(log: Log, idempotencyMs: number): Promise<void> {
    this.#log = log
    this.#idempotencyMs = idempotencyMs
    this.#setState(await this.#snapshots.load(log, this.#keyBudget, idempotencyMs))
  }

  /** Starts with empty state for a log whose files cannot be opened. No snapshot is read or saved. */
  openOffline(log: Log): void {
    this.#log = log
    this.#state = new ProducerState(log.endOffset, this.#keyBudget)
  }

  configure(idempotencyMs: number): void {
    this.#idempotencyMs = idempotencyMs
  }

  get state(): ProducerState | null {
    return this.#state
  }

  /** The transaction state that determines which records readers see. */
  get transactions(): PartitionTransactions {
    return this.#transactions
  }

  /** Whether the state may lack batches that a repair can still restore. */
  get mayHaveGaps(): boolean {
    return this.#state === null || this.#gaps.length > 0
  }

  /** Reports the corrupt ranges that were deleted before their repair. Call it after a deletion. */
  forgetDeletedGaps(): void {
    const { folder: path, startOffset } = this.#log
    const deleted = this.#gaps.filter(({ endOffset }) => endOffset <= startOffset)
    if (deleted.length === 0) return
    this.#gaps = this.#gaps.slice(deleted.length)
    this.#context.events.error('producer-state-lost', { path, fromOffset: deleted[0].before.nextOffset, startOffset })
  }

  #setState({ state, gaps }: LoadedState): void {
    this.#state = state
    this.#gaps = gaps
    this.#transactions = state.transactions
  }

  /** The end offset (exclusive) of the newest producer snapshot that is known to be synced. */
  get savedEnd(): number {
    return this.#snapshots.durableOffset
  }

  /**
   * The end offset (exclusive) of the oldest producer snapshot that a restart might load, or `Infinity` if there is
   * none.
   */
  get savedStart(): number {
    return this.#snapshots.oldestOffset
  }

  /** Applies a batch that has just been appended. `isValidated` is true if this replica has accepted it as the leader. */
  apply(bytes: Uint8Array, at: number, batchBytes: number, isValidated = false): void {
    this.#state?.apply(bytes, at, this.#idempotencyMs)
    this.derived?.apply(bytes, at, isValidated)
    this.#appendedBytes += batchBytes
  }

  /**
   * Returns a checksum of the state, which is equal on replicas with the same batches. Returns null during a reload.
   */
  checksum(): number | null {
    const state = this.#state
    if (state === null) return null
    // Leave the leader epoch out of the checksum. A replica whose log is empty after a reset has no epoch, so its
    // checksum would differ from that of the other replicas.
    return producerSnapshotChecksum(captureProducerState(state, 0), this.#context.codec)
  }

  /** Streams the state at the log start offset to a follower that resets its log. Returns null during a reload. */
  partsAtStart(): ProducerSnapshotStream | null {
    const state = this.#state
    const { startOffset } = this.#log
    if (state === null) return null
    return new ProducerSnapshotStream(
      captureProducerStateBelow(state, startOffset, this.#log.epochAt(startOffset - 1)),
      this.#context.codec,
    )
  }

  /** Writes the next part of the leader's producer state. Returns false if the write failed. */
  writePart({ startOffset, position, bytes }: ProducerSnapshotChunk): boolean {
    return this.#snapshots.writePart(startOffset, position, bytes)
  }

  /**
   * Verifies and syncs the received state. If this resolves to true, the caller must reset the log to `startOffset`.
   * False means that the state is corrupt.
   */
  adopt(startOffset: number): Promise<boolean> {
    return this.#saves.run(() => this.#snapshots.adopt(startOffset))
  }

  expire(beforeMs: number): void {
    this.#state?.expire(beforeMs)
  }

  /** Discards the state after the log was rolled back to `end`. It stays unavailable until `reload` completes. */
  drop(end: number): void {
    if (this.#capture !== null && this.#capture.nextOffset > end) this.#capture = null
    this.#state?.keys.close()
    this.#state = null
    this.derived?.drop(end)
  }

  /**
   * Runs `truncate`, which truncates or resets the log, and then reloads the state. The state is unavailable in the
   * meantime. No other load runs concurrently, because it would read an inconsistent log.
   */
  truncate(retainedEnd: number, truncate: () => Promise<unknown>): Promise<void> {
    this.drop(retainedEnd)
    return this.#loads.run(async () => {
      this.drop(retainedEnd)
      await truncate()
      await this.#reload()
    })
  }

  /** Reloads a discarded state. A disk error is logged, and the next call retries. */
  reload(): Promise<void> {
    return this.#loads.run(() => this.#reload())
  }

  /** Loads the state unless it is already available. No batch may be appended during the load. */
  async #reload(): Promise<void> {
    if (this.#state !== null) return
    await this.#saves.idle()
    const { endOffset } = this.#log
    try {
      const loaded = await this.#snapshots.load(this.#log, this.#keyBudget, this.#idempotencyMs)
      assert(endOffset === this.#log.endOffset, 'nothing is appended while the state is read')
      this.#setState(loaded)
      this.derived?.load()
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
      this.#context.events.error('producer-state-unreadable', { folder: this.#log.folder, why: error.message })
    }
  }

  /**
   * Captures the producer state for a snapshot after a segment roll. Does nothing if the number of bytes appended since
   * the last snapshot is less than the size of that snapshot.
   */
  rolled(): void {
    const state = this.#state
    if (state === null || this.#gaps.length > 0) return
    if (this.#appendedBytes - this.#bytesAtSnapshot < this.#snapshots.newestBytes) return
    this.#bytesAtSnapshot = this.#appendedBytes
    this.#capture = captureProducerState(state, this.#log.latestEpoch)
  }

  /** Saves the state captured at the last roll once all of its batches are committed. */
  saveCommitted(highWatermark: number): void {
    const capture = this.#capture
    if (capture === null || capture.nextOffset > highWatermark) return
    this.#capture = null
    void this.#saves.run(() => this.#snapshots.save(capture, this.#log, false))
  }

  /**
   * Saves a durable snapshot before the records below `deletionEnd` are deleted. It covers all appended batches, or
   * those before the first gap that the deletion leaves. Returns false, without saving, if the batches do not commit or
   * the state is unavailable. If the disk is too full for a snapshot, returns true only if the deletion frees enough
   * for one. `freedBytes` is `Infinity` for a deletion that must not wait for space.
   */
  async saveNow(
    deletionEnd: number,
    whenCommitted: (lastOffset: number) => Promise<boolean>,
    freedBytes: number,
  ): Promise<boolean> {
    await this.#loads.idle()
    const state = this.#state
    if (state === null) return false
    if (state.isEmpty) {
      const { hasSurplus, newestOffset } = this.#snapshots
      if (hasSurplus) await this.#saves.run(() => this.#snapshots.dropSurplus(newestOffset))
      return true
    }
    const gap = this.#gaps.find(({ endOffset }) => endOffset > deletionEnd)
    const capture = gap?.before ?? captureProducerState(state, this.#log.latestEpoch)
    // Every readable batch before the gap may be saved or deleted already.
    if (gap !== undefined && capture.nextOffset <= Math.max(this.savedEnd, this.#log.startOffset)) return true
    if (!(await whenCommitted(capture.nextOffset - 1))) return false
    // Sync the log first, because a snapshot beyond the log end would be discarded after a power loss.
    await this.#log.synced(capture.nextOffset)
    const makesRoom = freedBytes >= producerSnapshotSizeBytes(capture) + FILE_BLOCK_BYTES
    const outcome = await this.#saves.run(() => this.#snapshots.save(capture, this.#log, true, makesRoom))
    return outcome === 'saved' || makesRoom
  }

  /**
   * Saves a final snapshot. The snapshot is skipped if the log is corrupt, has uncommitted batches, or has not grown
   * since the last snapshot. Call this after closing the log.
   */
  async close(highWatermark: number): Promise<void> {
    await this.#saves.idle()
    const state = this.#state
    const { endOffset, latestEpoch, damage } = this.#log
    const isComplete = state !== null && state.nextOffset === endOffset && endOffset <= highWatermark && damage === null
    if (isComplete && state.nextOffset > this.#snapshots.newestOffset) {
      await this.#snapshots.save(captureProducerState(state, latestEpoch), this.#log, false)
    }
    state?.keys.close()
  }

  /** Resolves when no load is in progress. */
  loaded(): Promise<void> {
    return this.#loads.idle()
  }
}
