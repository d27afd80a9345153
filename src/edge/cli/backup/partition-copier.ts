// Copies the batches of one partition into the data files of a backup. It copies the offset range that was captured for
// the backup, and reuses the files of an earlier run if possible.

import type { PartitionBackupRange } from '../../../core/backup/index.ts'
import { limits, type TopicId } from '../../../core/base/index.ts'
import {
  appendedAtOf,
  baseOffsetOf,
  batchBytesOf,
  lastOffsetOf,
  leaderEpochOf,
  recordCountOf,
  validateStoredBatch,
} from '../../../core/record/index.ts'
import { bunCodec } from '../../host/index.ts'
import type { ApiClient } from '../api-client.ts'
import { CommandError, EXIT_CODES, warn } from '../output.ts'
import { type DataFile, dataFileName, type PartitionBackupManifest, randomId } from './manifest.ts'
import { type TransferProgress, withRetries } from './transfer.ts'

/** A data file is written once it has reached this size. */
const FILE_BYTES = 8 * 1024 * 1024

export interface PartitionCopierContext {
  readonly api: ApiClient
  /** The id that identifies this backup run to the brokers. */
  readonly runId: string
  /** The size of each data file in the storage, by name. */
  readonly storedFiles: ReadonlyMap<string, number>
  readonly progress: TransferProgress
  /** Idle buffers for data files, which the copiers share. */
  readonly buffers: Uint8Array[]
  readonly writeFile: (name: string, bytes: Uint8Array) => Promise<void>
  /** Called whenever the partition's list of files has changed. */
  readonly onCopied: (copy: PartitionBackupManifest) => Promise<void>
}

export interface PartitionToCopy extends PartitionBackupRange {
  readonly topicId: TopicId
  readonly topic: string
}

/** The batches that a read returned, or the new log start offset if the requested records were deleted. */
type ReadResult = Uint8Array | { readonly startOffset: number }

export class PartitionCopier {
  readonly #context: PartitionCopierContext
  readonly #cut: PartitionToCopy
  #files: DataFile[] = []
  #startOffset: number

  constructor(context: PartitionCopierContext, cut: PartitionToCopy) {
    this.#context = context
    this.#cut = cut
    this.#startOffset = cut.startOffset
  }

  /**
   * Copies the records in the offset range that was captured for the backup. Skips the records that the `previous` copy
   * of this partition already contains.
   */
  async copy(previous: PartitionBackupManifest | undefined, signal: AbortSignal): Promise<void> {
    const { buffers, progress } = this.#context
    const { stableOffset, endOffset } = this.#cut
    this.#files = previous === undefined ? [] : await this.#findReusableFiles(previous)
    for (const { bytes } of this.#files) progress.skip(bytes)
    await this.#report()
    const buffer = buffers.pop() ?? new Uint8Array(FILE_BYTES + 2 * limits.BATCH_BYTES_MAX)
    try {
      while (this.#nextOffset < endOffset) {
        await this.#copyFile(this.#nextOffset < stableOffset ? stableOffset : endOffset, buffer, signal)
        await this.#report()
      }
    } finally {
      buffers.push(buffer)
    }
  }

  get #nextOffset(): number {
    return this.#files.at(-1)?.endOffset ?? this.#startOffset
  }

  #report(): Promise<void> {
    const { topicId, partition, leaderEpoch, compactedOffset, endOffset } = this.#cut
    const range = { startOffset: this.#startOffset, endOffset, files: this.#files }
    return this.#context.onCopied({ topicId, partition, leaderEpoch, compactedOffset, ...range })
  }

  /** Returns the files of an earlier copy whose batches still match the beginning of the partition's log. */
  async #findReusableFiles(previous: PartitionBackupManifest): Promise<DataFile[]> {
    const cut = this.#cut
    const files: DataFile[] = []
    for (const file of previous.files) {
      if (file.endOffset <= cut.startOffset) continue
      const isStored = this.#context.storedFiles.get(dataFileName(cut, file)) === file.bytes
      if (!isStored || !file.isStable || file.endOffset > cut.stableOffset) break
      files.push(file)
    }
    const last = files.at(-1)
    if (last === undefined || files[0].offset > cut.startOffset) return []
    // If compaction has advanced beyond the last copied offset, it may have removed the tombstone of a copied record.
    const isUnchanged = previous.leaderEpoch === cut.leaderEpoch && previous.compactedOffset === cut.compactedOffset
    if (cut.compactedOffset > last.endOffset && !isUnchanged) return []
    // If the log was truncated and has grown again, it now has a different batch at the last copied offset.
    const batch = await this.#read(last.endOffset - 1, last.endOffset, true)
    if (!(batch instanceof Uint8Array) || lastOffsetOf(batch, 0) !== last.endOffset - 1) return []
    const mayBeEmpty = last.lastAppendedAt === null || cut.compactedOffset >= last.endOffset
    const isSameTime = recordCountOf(batch, 0) === 0 ? mayBeEmpty : appendedAtOf(batch, 0) === last.lastAppendedAt
    return leaderEpochOf(batch, 0) === last.lastEpoch && isSameTime ? files : []
  }

  /** Writes the next data file, which ends at or before the offset `to`. */
  async #copyFile(to: number, buffer: Uint8Array, signal: AbortSignal): Promise<void> {
    const { progress, writeFile } = this.#context
    let length = 0
    let lastAt = 0
    let records = 0
    let nextOffset = this.#nextOffset
    while (nextOffset < to && length < FILE_BYTES) {
      signal.throwIfAborted()
      const batches = await this.#read(nextOffset, to, false)
      if (!(batches instanceof Uint8Array)) return this.#restartAt(batches.startOffset)
      for (let at = 0; at < batches.length; at += batchBytesOf(batches, at)) {
        // Only the first batch of a log can begin before the requested offset.
        const isFirst = this.#files.length === 0 && length + at === 0
        const base = baseOffsetOf(batches, at)
        if (base > nextOffset || (base < nextOffset && !isFirst)) {
          throw new CommandError(`${this.#name} has no batch that starts at offset ${nextOffset}`)
        }
        nextOffset = lastOffsetOf(batches, at) + 1
        records += recordCountOf(batches, at)
        lastAt = length + at
      }
      buffer.set(batches, length)
      length += batches.length
      progress.add(batches.length)
    }
    const bytes = buffer.subarray(0, length)
    const file: DataFile = {
      id: randomId(),
      offset: baseOffsetOf(bytes, 0),
      endOffset: nextOffset,
      bytes: length,
      crc32: bunCodec.crc32(bytes),
      records,
      isStable: nextOffset <= this.#cut.stableOffset,
      lastEpoch: leaderEpochOf(bytes, lastAt),
      lastAppendedAt: recordCountOf(bytes, lastAt) === 0 ? null : appendedAtOf(bytes, lastAt),
    }
    await writeFile(dataFileName(this.#cut, file), bytes)
    this.#files.push(file)
  }

  /** Discards the files copied so far, because the log now starts at a later offset. */
  #restartAt(startOffset: number): void {
    this.#files = []
    this.#startOffset = Math.min(startOffset, this.#cut.endOffset)
    warn(`${this.#name}: records with offsets below ${this.#startOffset} were deleted before they could be copied`)
  }

  /** Reads at least one batch, and verifies the checksums of all batches. */
  #read(from: number, to: number, isProbe: boolean): Promise<ReadResult> {
    const { api, runId } = this.#context
    const { topicId, partition } = this.#cut
    const query = `backup=${runId}&topicId=${topicId}&partition=${partition}&from=${from}&to=${to}&probe=${isProbe}`
    const damaged = (): CommandError =>
      new CommandError(
        `the data read from offset ${from} of ${this.#name} is incomplete or corrupt`,
        EXIT_CODES.tryAgain,
      )
    return withRetries(async () => {
      const response = await api.send(`/v1/backup/batches?${query}`, { method: 'GET' })
      const bytes = await response.bytes().catch(() => Promise.reject(damaged()))
      const startOffset = Number(response.headers.get('naru-log-start-offset'))
      if (startOffset > from) return { startOffset }
      if (bytes.length === 0) throw damaged()
      for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
        if (validateStoredBatch(bytes, at, bytes.length, bunCodec) !== null) throw damaged()
      }
      return bytes
    })
  }

  get #name(): string {
    return `partition ${this.#cut.partition} of topic "${this.#cut.topic}"`
  }
}
