// Stores the producer state snapshots of one partition. It keeps the two newest snapshots and the newest synced one,
// on which a deletion may rely before it has raised the log start offset. A snapshot is written in slices, after the
// batches that it covers are durable.
//
// A snapshot need not be synced as long as it can be rebuilt from the log. It is synced before the records that it
// covers are deleted, because it then becomes the only source of their producer state. A synced snapshot is therefore
// stored twice, as `<offset>.producers` and `<offset>.producers.copy`, so that one flipped bit cannot lose that state.

import { assert, yieldToEventLoop } from '../../foundation/base/index.ts'
import { type Log, type LogContext, SnapshotDirectory } from '../log/index.ts'
import { DiskError, type DiskFile } from '../../foundation/ports/index.ts'
import { baseOffsetOf } from '../record/index.ts'
import type { IdempotencyKeyBudget } from './idempotency-keys.ts'
import {
  captureProducerState,
  encodeSnapshot,
  isSnapshotRestorable,
  readSnapshotHeader,
  type SnapshotHeader,
  restoreSnapshot,
  producerSnapshotSizeBytes,
  type ProducerStateSnapshot,
} from './producers/producer-snapshot.ts'
import { ProducerState } from './producers/producer-state.ts'

const SNAPSHOTS_RETAINED = 2
const BACKUP_SUFFIX = '.copy'
const WRITE_BYTES_PER_TICK = 1024 * 1024
const REMOVALS_PER_TICK = 32
const RESTORE_SLICE_MS = 5

interface VerifiedSnapshot {
  readonly bytes: Uint8Array
  readonly header: SnapshotHeader
}

/** A corrupt range of the log that a load has skipped. */
export interface StateGap {
  /** The exact state at the start of the range. */
  readonly before: ProducerStateSnapshot
  readonly endOffset: number
}

export interface LoadedState {
  readonly state: ProducerState
  /** In ascending order. */
  readonly gaps: readonly StateGap[]
}

export class ProducerSnapshotStore {
  readonly #context: LogContext
  readonly #folder: string
  readonly #files: SnapshotDirectory
  /** The end offsets (exclusive) of the existing snapshots, in ascending order. */
  #offsets: number[] = []
  /** The size of the newest snapshot. */
  newestBytes = 0
  /** The end offset (exclusive) of the newest snapshot that is known to be synced, or 0 if that one is gone. */
  durableOffset = 0

  constructor(context: LogContext, folder: string) {
    this.#context = context
    this.#folder = folder
    this.#files = new SnapshotDirectory(context.disk, folder, '.producers', [BACKUP_SUFFIX])
  }

  /** The end offset (exclusive) of the newest snapshot, or 0 if there is none. */
  get newestOffset(): number {
    return this.#offsets.at(-1) ?? 0
  }

  /** The end offset (exclusive) of the oldest snapshot, or `Infinity` if there is none. */
  get oldestOffset(): number {
    return this.#offsets[0] ?? Infinity
  }

  /**
   * Rebuilds the producer state at the log end. It loads the newest snapshot that matches this log and applies the
   * batches after it.
   */
  async load(log: Log, budget: IdempotencyKeyBudget, expiryMs: number): Promise<LoadedState> {
    this.#offsets = [...new Set(this.#files.list().map(({ offset }) => offset))]
    let state: ProducerState | null = null
    let lostOffset = 0
    while (state === null && this.#offsets.length > 0) {
      state = await this.#read(this.newestOffset, log, budget)
      if (state !== null) break
      const offset = this.#offsets.pop()!
      if (offset <= log.endOffset) lostOffset = Math.max(lostOffset, offset)
      this.#remove(offset)
    }
    if (lostOffset > 0 && (state?.nextOffset ?? 0) < log.startOffset) {
      const { startOffset } = log
      this.#context.events.error('producer-state-lost', {
        path: this.#folder,
        fromOffset: state?.nextOffset ?? 0,
        startOffset,
      })
    }
    // Without a snapshot, scan the entire log. Old producers have expired, but old aborted transactions must stay
    // hidden.
    const from = Math.max(log.startOffset, state?.nextOffset ?? 0)
    const loaded = state ?? new ProducerState(0, budget)
    const gaps: StateGap[] = []
    const apply = (bytes: Uint8Array, at: number): void => {
      // Skip a batch that starts below the snapshot's end offset. Such a batch is always an empty placeholder for
      // records that compaction removed.
      if (baseOffsetOf(bytes, at) >= loaded.nextOffset) loaded.apply(bytes, at, expiryMs)
    }
    const noteGap = (nextOffset: number, endOffset: number): void => {
      gaps.push({ before: { ...captureProducerState(loaded, log.epochAt(nextOffset - 1)), nextOffset }, endOffset })
    }
    if (from < log.endOffset) await log.scan(from, log.endOffset, apply, noteGap)
    loaded.nextOffset = log.endOffset
    return { state: loaded, gaps }
  }

  /** Whether snapshots have accumulated that only a synced one can make redundant. */
  get hasSurplus(): boolean {
    return this.#offsets.length > SNAPSHOTS_RETAINED + 1
  }

  /**
   * Writes a snapshot. All batches that it covers must be durable in the log. If `durably` is true, the snapshot is
   * synced too. A full disk is logged only if `risksState` is set, because it is also reported elsewhere.
   */
  async save(
    capture: ProducerStateSnapshot,
    log: Log,
    durably: boolean,
    risksState = false,
  ): Promise<'saved' | 'not-saved'> {
    const { nextOffset } = capture
    // A newer snapshot cannot stand in for a durable one, because a power loss may take the batches that it covers.
    const mustSync = durably && nextOffset >= this.durableOffset
    if (nextOffset > this.newestOffset || (mustSync && !this.#offsets.includes(nextOffset))) {
      let error = await this.#write(capture)
      if (error !== null && (await this.#prune(log, 0))) error = await this.#write(capture)
      if (error !== null) {
        if (risksState || error.code !== 'no-space')
          this.#context.events.warn('producer-snapshot-unwritable', {
            path: this.#files.pathOf(nextOffset),
            why: error.message,
          })
        return 'not-saved'
      }
      this.#offsets = [...this.#offsets, nextOffset].sort((a, b) => a - b)
      this.newestBytes = producerSnapshotSizeBytes(capture)
    }
    if (mustSync) await this.#sync(nextOffset)
    await this.#prune(log, SNAPSHOTS_RETAINED)
    assert(!durably || this.durableOffset >= nextOffset, 'the snapshot on which a deletion relies is kept')
    return 'saved'
  }

  /**
   * Syncs the snapshot at `offset` and deletes the older ones. The producer state must have been empty at or after that
   * offset, so that they have nothing to add.
   */
  async dropSurplus(offset: number): Promise<void> {
    if (offset > this.durableOffset && this.#offsets.includes(offset)) await this.#sync(offset)
    await this.#removeAll(this.#offsets.filter((other) => other < this.durableOffset))
  }

  /**
   * Writes the next part of a snapshot received from another replica. Returns false if the write failed, for example on
   * a full disk.
   */
  writePart(offset: number, position: number, bytes: Uint8Array): boolean {
    const { disk } = this.#context
    const path = this.#files.pathOf(offset)
    if (position === 0) this.#remove(offset)
    try {
      const file = disk.open(path, 'create')
      try {
        file.write(bytes, position)
      } finally {
        file.close()
      }
      return true
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
      return false
    }
  }

  /**
   * Verifies and syncs a snapshot after all of its parts were received. Returns false if it is corrupt or incomplete.
   */
  async adopt(offset: number): Promise<boolean> {
    if ((await this.#readVerified(this.#files.pathOf(offset), offset)) === null) return false
    await this.#sync(offset)
    return true
  }

  /** Syncs the snapshot at `offset`, together with a backup copy if there is disk space for one. */
  async #sync(offset: number): Promise<void> {
    const { disk, commits } = this.#context
    const path = this.#files.pathOf(offset)
    const backupPath = this.#files.pathOf(offset, BACKUP_SUFFIX)
    if (disk.exists(backupPath)) await this.#loadOrRepair(offset)
    const file = disk.open(path, 'write')
    const copy = await this.#writeBackup(file, backupPath)
    await commits.syncNow(copy === null ? [file] : [file, copy], [this.#folder])
    file.close()
    copy?.close()
    this.durableOffset = offset
  }

  /** Copies `file` to `path`. Resolves to the open copy, or to null after a disk error. */
  async #writeBackup(file: DiskFile, path: string): Promise<DiskFile | null> {
    const { disk, clock } = this.#context
    try {
      disk.remove(path)
      return await this.#files.write(path, async (append) => {
        const slice = new Uint8Array(WRITE_BYTES_PER_TICK)
        for (let position = 0; ; position += slice.length) {
          const count = file.read(slice, position)
          append(slice.subarray(0, count))
          if (count < slice.length) return
          await yieldToEventLoop(clock)
        }
      })
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
      return null
    }
  }

  /**
   * Deletes the snapshots whose state is also available from a later synced one, or from the log and the synced one
   * together, except for the newest `keptCount`. Resolves to whether any was deleted.
   */
  async #prune(log: Log, keptCount: number): Promise<boolean> {
    const { durableOffset } = this
    const isRedundant = (offset: number): boolean =>
      offset < durableOffset || (offset > durableOffset && log.startOffset <= durableOffset)
    const redundant = this.#offsets.slice(0, Math.max(0, this.#offsets.length - keptCount)).filter(isRedundant)
    await this.#removeAll(redundant)
    return redundant.length > 0
  }

  /** Earlier versions could leave thousands of snapshots. */
  async #removeAll(offsets: readonly number[]): Promise<void> {
    for (const [i, offset] of offsets.entries()) {
      assert(offset !== this.durableOffset, 'the synced snapshot is never redundant')
      this.#remove(offset)
      this.#offsets = this.#offsets.filter((other) => other !== offset)
      if (i % REMOVALS_PER_TICK === REMOVALS_PER_TICK - 1) await yieldToEventLoop(this.#context.clock)
    }
  }

  #remove(offset: number): void {
    this.#files.remove(offset)
    if (offset === this.durableOffset) this.durableOffset = 0
  }

  async #write(capture: ProducerStateSnapshot): Promise<DiskError | null> {
    const { codec, clock } = this.#context
    const path = this.#files.pathOf(capture.nextOffset)
    this.#remove(capture.nextOffset)
    try {
      const file = await this.#files.write(path, async (append) => {
        let writtenBytes = 0
        let pauseAt = WRITE_BYTES_PER_TICK
        for (const chunk of encodeSnapshot(capture, codec)) {
          append(chunk)
          writtenBytes += chunk.length
          if (writtenBytes < pauseAt) continue
          pauseAt += WRITE_BYTES_PER_TICK
          await yieldToEventLoop(clock)
        }
      })
      file.close()
      return null
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
      return error
    }
  }

  /**
   * Restores the snapshot at `offset`. Returns null if neither file is readable or the snapshot does not match this
   * log.
   */
  async #read(offset: number, log: Log, budget: IdempotencyKeyBudget): Promise<ProducerState | null> {
    const { clock } = this.#context
    const found = offset > log.endOffset ? null : await this.#loadOrRepair(offset)
    if (found === null) return null
    const { bytes, header } = found
    const end = log.endOffsetOfEpoch(header.epoch)
    // An empty log has no epoch history to check the snapshot against. If it starts at the snapshot's offset, it was
    // reset together with this snapshot, so the snapshot is valid.
    const isBegun = log.latestEpoch < 0 && offset === log.startOffset
    if (!isBegun && (end === null || end.endOffset < offset)) return null
    if (!isSnapshotRestorable(bytes, log.startOffset === 0)) {
      this.#context.events.warn('producer-snapshot-unreadable', { path: this.#files.pathOf(offset) })
      return null
    }
    this.newestBytes = bytes.length
    const steps = restoreSnapshot(bytes, budget)
    let sliceEndMs = clock.monotonic() + RESTORE_SLICE_MS
    for (;;) {
      const step = steps.next()
      if (step.done === true) return step.value
      if (clock.monotonic() < sliceEndMs) continue
      await yieldToEventLoop(clock)
      sliceEndMs = clock.monotonic() + RESTORE_SLICE_MS
    }
  }

  /**
   * Loads the snapshot at `offset`. If the primary file is missing or corrupt, loads the backup and renames it to be
   * the primary. Returns null if neither is readable.
   */
  async #loadOrRepair(offset: number): Promise<VerifiedSnapshot | null> {
    const { disk, commits } = this.#context
    const path = this.#files.pathOf(offset)
    const found = await this.#readVerified(path, offset)
    if (found !== null) return found
    const backupPath = this.#files.pathOf(offset, BACKUP_SUFFIX)
    const copied = await this.#readVerified(backupPath, offset)
    if (copied === null) return null
    disk.rename(backupPath, path)
    await commits.syncNow([], [this.#folder])
    return copied
  }

  async #readVerified(path: string, offset: number): Promise<VerifiedSnapshot | null> {
    const { disk, codec, events } = this.#context
    if (!disk.exists(path)) return null
    const bytes = await this.#readFile(path)
    const header = bytes === null ? null : readSnapshotHeader(bytes, codec)
    if (bytes !== null && header?.nextOffset === offset) return { bytes, header }
    events.warn('producer-snapshot-unreadable', { path })
    return null
  }

  /** Reads an entire file. Returns null after a short read or a disk error. */
  async #readFile(path: string): Promise<Uint8Array | null> {
    try {
      const file = this.#context.disk.open(path, 'read')
      const bytes = new Uint8Array(file.size())
      const count = await file.readCold(bytes, 0).finally(() => file.close())
      return count === bytes.length ? bytes : null
    } catch (error) {
      if (error instanceof DiskError) return null
      throw error
    }
  }
}
