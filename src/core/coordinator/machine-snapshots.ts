// Snapshots of the machine on one internal partition, in the folder of this broker's replica. A load begins with the newest and reads the
// log behind it, instead of the whole log.
//
//   <20-digit offset behind it>.machine        ….machine.new   one being written
//
// A file is batches throughout. Their headers name the offset and the epoch of the record before it, and the time: where the log has
// another record there by now, or a batch is damaged, the file counts for nothing. The last batch holds one record without a key. Nothing
// is synced, because the log has all that a snapshot stands for.
//
// Nor does an old one count to which the log has added something. Compaction leaves out in the end that a key was deleted, and what was
// there when the snapshot was taken would be there for ever. So one is taken anew in time.

import { limits, Slices } from '../base/index.ts'
import type { StoredRecord } from '../machine/index.ts'
import { type Clock, type Disk, DiskError, type DiskFile, type Events } from '../ports/index.ts'
import {
  appendedAtOf,
  assignLeaderHeader,
  BATCH_HEADER_BYTES,
  baseOffsetOf,
  batchBytesOf,
  leaderEpochOf,
  RecordReader,
  storedFault,
} from '../record/index.ts'
import type { ReadReplica } from '../replicas/index.ts'
import type { JournalPen } from './journal-pen.ts'

const SUFFIX = '.machine'
const WRITTEN_SUFFIX = '.new'
const NAME = /^\d{20}\.machine(\.new)?$/
/** One more record may go beyond it. */
const BATCH_BYTES = 256 * 1024
const END: StoredRecord = { key: null, value: null }

const RENEWAL_MS_MIN = 60 * 60_000

/** So old a snapshot should be when the log goes on and another is taken. */
export function renewalMs({ deleteRetentionMs }: { readonly deleteRetentionMs: number }): number {
  return Math.max(deleteRetentionMs / 4, RENEWAL_MS_MIN)
}

export interface MachineSnapshotsContext {
  readonly disk: Disk
  readonly clock: Clock
  readonly events: Events
  readonly pen: JournalPen
}

export class MachineSnapshots {
  readonly #context: MachineSnapshotsContext
  readonly #replica: ReadReplica

  constructor(context: MachineSnapshotsContext, replica: ReadReplica) {
    this.#context = context
    this.#replica = replica
  }

  /** Visits the records of the newest snapshot that is good, and resolves to its offset. Null: there is none. */
  async read(visit: (record: StoredRecord) => void): Promise<number | null> {
    const { disk, events } = this.#context
    const { folder } = this.#replica
    for (const name of disk.list(folder).toReversed()) {
      if (!isSaved(name)) continue
      const file = disk.open(`${folder}/${name}`, 'read')
      try {
        const nextOffset = offsetOf(name)
        if (await this.#isGood(file, nextOffset)) {
          if (this.#isOutdated(nextOffset, savedAtOf(file))) return null
          await this.#readRecords(file, visit)
          return nextOffset
        }
        events.warn('machine-snapshot-unreadable', { path: file.path })
      } finally {
        file.close()
      }
    }
    return null
  }

  /** The newest, which may not be good. */
  get newest(): { readonly nextOffset: number; readonly bytes: number; readonly savedAt: number } | null {
    const { disk } = this.#context
    const { folder } = this.#replica
    const name = disk.list(folder).findLast((one) => isSaved(one))
    if (name === undefined) return null
    const file = disk.open(`${folder}/${name}`, 'read')
    const bytes = file.size()
    const savedAt = savedAtOf(file)
    file.close()
    return { nextOffset: offsetOf(name), bytes, savedAt }
  }

  /** Everything below `nextOffset` is committed, and `records` make the machine as it was there. */
  async save(nextOffset: number, records: Iterable<StoredRecord>): Promise<'saved' | 'disk-full'> {
    const { disk } = this.#context
    const { folder } = this.#replica
    const name = String(nextOffset).padStart(20, '0') + SUFFIX
    const path = `${folder}/${name}${WRITTEN_SUFFIX}`
    try {
      const file = disk.open(path, 'create')
      await this.#write(file, nextOffset, records).finally(() => file.close())
      // From here on another reads and writes the snapshots of the partition.
      if (this.#replica.hasEnded) return 'saved'
      disk.rename(path, `${folder}/${name}`)
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
      disk.remove(path)
      return 'disk-full'
    }
    for (const other of disk.list(folder)) if (NAME.test(other) && other < name) disk.remove(`${folder}/${other}`)
    return 'saved'
  }

  async #write(file: DiskFile, nextOffset: number, records: Iterable<StoredRecord>): Promise<void> {
    const { pen, clock } = this.#context
    const epoch = this.#replica.epochAt(nextOffset - 1)
    const slices = new Slices(clock)
    const savedAt = clock.now()
    let position = 0
    const put = (some: readonly StoredRecord[]): void => {
      const batch = pen.batchOf(some)
      assignLeaderHeader(batch, 0, nextOffset, savedAt, epoch)
      file.write(batch, position)
      position += batch.length
    }
    file.truncate(0)
    let some: StoredRecord[] = []
    let bytes = 0
    for (const record of records) {
      if (this.#replica.hasEnded) return
      some.push(record)
      bytes += record.value?.length ?? 0
      if (bytes >= BATCH_BYTES) {
        put(some)
        some = []
        bytes = 0
      }
      await slices.pause()
    }
    if (some.length > 0) put(some)
    put([END])
  }

  /** What was deleted since may be left out of the log by now. */
  #isOutdated(nextOffset: number, savedAt: number): boolean {
    const { endOffset, deleteRetentionMs } = this.#replica
    return endOffset > nextOffset && this.#context.clock.now() - savedAt >= deleteRetentionMs / 2
  }

  /** It is whole, and the log has the same record before it as when it was taken. */
  async #isGood(file: DiskFile, nextOffset: number): Promise<boolean> {
    const reader = new RecordReader()
    let epoch = -1
    let isEnded = false
    const isWhole = await this.#eachBatch(file, (batch) => {
      epoch = baseOffsetOf(batch, 0) === nextOffset ? leaderEpochOf(batch, 0) : -1
      isEnded = reader.open(batch, 0, this.#context.pen.codec) && (reader.next()?.keyStart ?? 0) < 0
    })
    const end = this.#replica.endOffsetOfEpoch(epoch)
    return isWhole && isEnded && end?.epoch === epoch && end.endOffset >= nextOffset
  }

  async #readRecords(file: DiskFile, visit: (record: StoredRecord) => void): Promise<void> {
    const reader = new RecordReader()
    const isWhole = await this.#eachBatch(file, (batch) => {
      if (!reader.open(batch, 0, this.#context.pen.codec)) return
      for (let record = reader.next(); record !== null && record.keyStart >= 0; record = reader.next()) {
        const { key, keyStart, keyEnd, value, valueStart, valueEnd } = record
        visit({ key: key.slice(keyStart, keyEnd), value: value.slice(valueStart, valueEnd) })
      }
    })
    if (!isWhole) throw new Error(`${file.path} is no longer readable`)
  }

  async #eachBatch(file: DiskFile, visit: (batch: Uint8Array) => void): Promise<boolean> {
    try {
      return await this.#readBatches(file, visit)
    } catch (error) {
      if (error instanceof DiskError) return false
      throw error
    }
  }

  /** The same memory is used for each batch, so that a large snapshot leaves nothing behind. False: one is damaged or cut off. */
  async #readBatches(file: DiskFile, visit: (batch: Uint8Array) => void): Promise<boolean> {
    const { pen, clock } = this.#context
    const slices = new Slices(clock)
    const size = file.size()
    let bytes = new Uint8Array(BATCH_BYTES * 2)
    for (let position = 0; position < size;) {
      let count = await file.readCold(bytes, position)
      const batchBytes = count < BATCH_HEADER_BYTES ? 0 : batchBytesOf(bytes, 0)
      if (batchBytes > bytes.length && batchBytes <= limits.BATCH_BYTES_MAX) {
        bytes = new Uint8Array(batchBytes)
        count = await file.readCold(bytes, position)
      }
      if (storedFault(bytes, 0, count, pen.codec) !== null) return false
      visit(bytes.subarray(0, batchBytes))
      position += batchBytes
      await slices.pause()
    }
    return size > 0
  }
}

/** 0: it cannot be read. */
function savedAtOf(file: DiskFile): number {
  const header = new Uint8Array(BATCH_HEADER_BYTES)
  try {
    file.read(header, 0)
    return appendedAtOf(header, 0)
  } catch (error) {
    if (error instanceof DiskError) return 0
    throw error
  }
}

function isSaved(name: string): boolean {
  return NAME.test(name) && !name.endsWith(WRITTEN_SUFFIX)
}

function offsetOf(name: string): number {
  return Number(name.slice(0, -SUFFIX.length))
}
