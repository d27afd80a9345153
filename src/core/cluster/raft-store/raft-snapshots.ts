// Stores the two newest metadata snapshots as files next to the log:
//
//   <20-digit next offset>.snapshot   {"kind":"snapshot","index":…,"term":…,"voters":[…]} · records · {"kind":"end"}
//   ….snapshot.new                    being written
//   ….snapshot.received               being received
//
// A file consists of batches. The first and last are control batches, so truncation is detectable. A file is written
// under a temporary name, synced and renamed, and then the folder is synced. Any defect in a `.snapshot` file is
// therefore corruption, not an incomplete write.

import { yieldToEventLoop } from '../../foundation/base/index.ts'
import { type LogContext, SnapshotDirectory } from '../../storage/log/index.ts'
import type { StoredRecord } from '../../foundation/machine/index.ts'
import { type Codec, type Disk, DiskError, type DiskFile } from '../../foundation/ports/index.ts'
import {
  encodeControlBatch,
  parseControlBatch,
  type RaftLogPosition,
  type RaftSnapshotMetadata,
  parseVoters,
} from '../raft/index.ts'
import {
  BatchBuilder,
  batchBytesOf,
  isControlBatch,
  RecordReader,
  validateStoredBatch,
} from '../../storage/record/index.ts'
import { encodeRecordsBatch, copyStoredRecord } from './raft-records.ts'

const WRITING_SUFFIX = '.new'
const RECEIVING_SUFFIX = '.received'
/** The number of records written before yielding to the event loop. */
const RECORDS_PER_TICK = 1_000
/** Number of snapshots kept on disk. The second newest is a fallback in case the newest is unreadable. */
const SNAPSHOTS_RETAINED = 2

export class RaftSnapshots {
  readonly #folder: string
  readonly #context: LogContext
  readonly #files: SnapshotDirectory
  /** The metadata of each readable snapshot, oldest first. */
  #heads: RaftSnapshotMetadata[] = []
  /** The snapshot that another broker is sending. */
  #receiving: DiskFile | null = null
  #receivingPath = ''
  /**
   * The snapshot that is being sent to another broker. It stays open, so the file can be deleted during the transfer.
   */
  #sending: DiskFile | null = null

  private constructor(folder: string, context: LogContext) {
    this.#folder = folder
    this.#context = context
    this.#files = new SnapshotDirectory(context.disk, folder, '.snapshot', [WRITING_SUFFIX, RECEIVING_SUFFIX])
  }

  /** Lists the snapshots in a folder. Corrupt ones are logged and skipped. */
  static open(folder: string, context: LogContext): RaftSnapshots {
    const { disk, codec, events } = context
    const snapshots = new RaftSnapshots(folder, context)
    for (const { path } of snapshots.#files.listSnapshots()) {
      const head = parseSnapshotHead(readFile(disk, path), codec)
      if (head !== null && snapshots.#pathOf(head) === path) snapshots.#heads.push(head)
      else events.error('snapshot-damaged', { path })
    }
    return snapshots
  }

  get newest(): RaftSnapshotMetadata | null {
    return this.#heads.at(-1) ?? null
  }

  get oldest(): RaftSnapshotMetadata | null {
    return this.#heads[0] ?? null
  }

  /**
   * Visits the records of the newest snapshot, one batch per event-loop tick. Throws if the file has become unreadable
   * since it was listed.
   */
  async read(visit: (record: StoredRecord) => void): Promise<RaftSnapshotMetadata | null> {
    const head = this.newest
    if (head === null) return null
    const { disk, codec, clock } = this.#context
    const path = this.#pathOf(head)
    const bytes = readFile(disk, path)
    if (parseSnapshotHead(bytes, codec) === null) throw new Error(`${path} cannot be read`)
    const reader = new RecordReader()
    for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
      if (isControlBatch(bytes, at) || !reader.open(bytes, at, codec)) continue
      for (let record = reader.next(); record !== null; record = reader.next()) visit(copyStoredRecord(record))
      await yieldToEventLoop(clock)
    }
    return head
  }

  /** Writes a snapshot of the local state. Returns `overtaken` if a newer snapshot was installed in the meantime. */
  async create(
    head: RaftSnapshotMetadata,
    records: Iterable<StoredRecord>,
  ): Promise<'made' | 'overtaken' | 'disk-full'> {
    const { disk, commits } = this.#context
    const path = this.#pathOf(head, WRITING_SUFFIX)
    const file = await this.#write(path, head, records)
    if (file === null) return 'disk-full'
    await commits.syncNow([file], [])
    file.close()
    if (this.newest !== null && this.newest.index >= head.index) {
      disk.remove(path)
      return 'overtaken'
    }
    await this.#publish(path, head)
    return 'made'
  }

  /**
   * Reads a chunk of the newest snapshot for another broker. Returns null if the requested snapshot is not the newest.
   *
   * No follower could install a corrupt snapshot. If the newest one is corrupt, the previous one is therefore used from
   * then on, provided that the log still has all entries after it. `firstIndex` is the first index of the log.
   */
  chunk(
    { index, term }: RaftLogPosition,
    from: number,
    bytesMax: number,
    firstIndex: number,
  ): { bytes: Uint8Array; bytesTotal: number } | null {
    const head = this.newest
    if (head === null || head.index !== index || head.term !== term) return null
    const path = this.#pathOf(head)
    if (this.#sending?.path !== path) {
      const { disk, codec, events } = this.#context
      this.#sending?.close()
      this.#sending = null
      const before = this.#heads.at(-2)
      const isSpare = before !== undefined && firstIndex <= before.index + 1
      if (isSpare && parseSnapshotHead(readFile(disk, path), codec) === null) {
        events.error('snapshot-damaged', { path })
        this.#heads.pop()
        return null
      }
      this.#sending = disk.open(path, 'read')
    }
    const bytesTotal = this.#sending.size()
    if (from >= bytesTotal) return null
    const bytes = new Uint8Array(Math.min(bytesMax, bytesTotal - from))
    return { bytes: bytes.subarray(0, this.#sending.read(bytes, from)), bytesTotal }
  }

  /** Starts receiving a snapshot and abandons any transfer in progress. */
  beginReceiving(head: RaftSnapshotMetadata): void {
    this.#endReceiving()
    this.#receivingPath = this.#pathOf(head, RECEIVING_SUFFIX)
  }

  /** Writes a chunk of the incoming snapshot. If the disk is full, deletes the partial file and returns false. */
  receive(from: number, bytes: Uint8Array): boolean {
    try {
      if (this.#receiving === null) {
        this.#receiving = this.#context.disk.open(this.#receivingPath, 'create')
        this.#receiving.truncate(0)
      }
      this.#receiving.write(bytes, from)
      return true
    } catch (error) {
      if (!isNoSpace(error)) throw error
      this.#endReceiving()
      this.#context.disk.remove(this.#receivingPath)
      return false
    }
  }

  /** Checks that the received file is complete and matches `head`. It is durable if this resolves to true. */
  async verifyReceived(head: RaftSnapshotMetadata): Promise<boolean> {
    const { disk, codec, commits } = this.#context
    const file = this.#receiving
    if (file === null) return false
    const found = parseSnapshotHead(readFile(disk, file.path), codec)
    if (found === null || found.index !== head.index || found.term !== head.term) return false
    await commits.syncNow([file], [])
    return true
  }

  /** Durably renames a verified snapshot to its final name. */
  async install(head: RaftSnapshotMetadata): Promise<void> {
    this.#endReceiving()
    await this.#publish(this.#pathOf(head, RECEIVING_SUFFIX), head)
  }

  close(): void {
    this.#endReceiving()
    this.#sending?.close()
    this.#sending = null
  }

  #endReceiving(): void {
    this.#receiving?.close()
    this.#receiving = null
  }

  /**
   * Renames a synced snapshot file to its final name. Then deletes the files that are older than the two newest
   * snapshots.
   */
  async #publish(path: string, head: RaftSnapshotMetadata): Promise<void> {
    const { disk, commits } = this.#context
    disk.rename(path, this.#pathOf(head))
    await commits.syncNow([], [this.#folder])
    this.#heads = [...this.#heads.filter(({ index }) => index !== head.index), head].sort((a, b) => a.index - b.index)
    this.#heads = this.#heads.slice(-SNAPSHOTS_RETAINED)
    const retained = this.#heads.map((one) => this.#pathOf(one))
    const newestOffset = this.newest!.index + 1
    this.#files.prune((file) => file.offset <= newestOffset && !retained.includes(file.path))
  }

  /** Writes a snapshot file. If the disk is full, deletes the file and returns null. */
  async #write(path: string, head: RaftSnapshotMetadata, records: Iterable<StoredRecord>): Promise<DiskFile | null> {
    const { clock, codec } = this.#context
    const builder = new BatchBuilder(codec)
    const { index, term, voters } = head
    try {
      return await this.#files.write(path, async (append) => {
        append(encodeControlBatch({ kind: 'snapshot', index, term, voters }, index, term, codec))
        let some: StoredRecord[] = []
        for (const record of records) {
          some.push(record)
          if (some.length < RECORDS_PER_TICK) continue
          append(encodeRecordsBatch(some, builder, { index, term, nowMs: 0 }))
          some = []
          await yieldToEventLoop(clock)
        }
        if (some.length > 0) append(encodeRecordsBatch(some, builder, { index, term, nowMs: 0 }))
        append(encodeControlBatch({ kind: 'end' }, index, term, codec))
      })
    } catch (error) {
      if (isNoSpace(error)) return null
      throw error
    }
  }

  #pathOf({ index }: RaftSnapshotMetadata, suffix = ''): string {
    return this.#files.pathOf(index + 1, suffix)
  }
}

/**
 * Validates a snapshot and returns the metadata in its header. Returns null if the snapshot is incomplete or corrupt.
 */
function parseSnapshotHead(bytes: Uint8Array, codec: Codec): RaftSnapshotMetadata | null {
  let head: RaftSnapshotMetadata | null = null
  for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
    if (validateStoredBatch(bytes, at, bytes.length, codec) !== null) return null
    if (!isControlBatch(bytes, at)) {
      if (head === null) return null
      continue
    }
    const value = parseControlBatch(bytes, at, codec)
    if (head !== null) return value?.['kind'] === 'end' && at + batchBytesOf(bytes, at) === bytes.length ? head : null
    const voters = parseVoters(value?.['voters'])
    const { index, term } = { index: value?.['index'], term: value?.['term'] }
    if (voters === null || typeof index !== 'number' || typeof term !== 'number') return null
    head = { index, term, voters }
  }
  return null
}

/** Reads an entire file. Returns no bytes after a read error, which callers treat as an invalid snapshot. */
function readFile(disk: Disk, path: string): Uint8Array {
  const file = disk.open(path, 'read')
  try {
    const bytes = new Uint8Array(file.size())
    return bytes.subarray(0, file.read(bytes, 0))
  } catch (error) {
    if (error instanceof DiskError) return new Uint8Array(0)
    throw error
  } finally {
    file.close()
  }
}

function isNoSpace(error: unknown): boolean {
  return error instanceof DiskError && error.code === 'no-space'
}
