// The cleaner checkpoint records compaction progress: keys are unique below `end`, and tombstones can next be removed
// at `nextHorizon`. File `compacted`, little-endian:
//
//   0 u32 CRC of the remaining bytes · 4 u64 end · 12 i64 nextHorizon, ms · 20 u64 sparedFrom, if it is set
//
// `nextHorizon` is negated if `isFinalTombstone` is set. To an older version, that makes one compaction due.
//
// The file is not synced. If it is lost or corrupt, the next compaction starts at the beginning of the log. It is
// durably removed before a truncation, so that it never applies to records that were appended afterwards.
//
// Sparse cleaning uses the same format in the file `cleaned`, where `end` only says that lower offsets may have gaps.
// So does `erased`, in which the second field is the serial of the latest erasure order that the log has obeyed.

import { readI64, readU32, readU64, writeU32, writeU64 } from '../../../foundation/base/index.ts'
import { type Codec, type Disk, DiskError } from '../../../foundation/ports/index.ts'
import type { GroupCommit } from '../../volume/index.ts'

export interface CleanerCheckpointFields {
  readonly end: number
  /** The earliest time at which a tombstone below `end` may be removed, or `NO_DELETE_HORIZON` if there is none. */
  readonly nextHorizon: number
  /** Set if the only record that awaits its removal is a final tombstone. See `CompactionPlan.keepsFinalTombstone`. */
  readonly isFinalTombstone?: true
  /** Set if keys are unique only below this offset, because replaced records were spared as unfinished jobs. */
  readonly sparedFrom?: number
}

export const NO_DELETE_HORIZON = Number.MAX_SAFE_INTEGER

const FILE_BYTES = 20
const SPARED_FILE_BYTES = 28
const EMPTY_CHECKPOINT: CleanerCheckpointFields = { end: 0, nextHorizon: NO_DELETE_HORIZON }

export class CleanerCheckpoint {
  readonly #disk: Disk
  readonly #codec: Codec
  readonly #folder: string
  readonly #path: string
  #fields: CleanerCheckpointFields | null = null

  constructor(
    { disk, codec }: { disk: Disk; codec: Codec },
    folder: string,
    name: 'compacted' | 'cleaned' | 'erased' = 'compacted',
  ) {
    this.#path = `${folder}/${name}`
    this.#disk = disk
    this.#codec = codec
    this.#folder = folder
  }

  get fields(): CleanerCheckpointFields {
    return (this.#fields ??= this.#read())
  }

  write(fields: CleanerCheckpointFields): void {
    this.#fields = fields
    const bytes = new Uint8Array(fields.sparedFrom === undefined ? FILE_BYTES : SPARED_FILE_BYTES)
    if (fields.sparedFrom !== undefined) writeU64(bytes, FILE_BYTES, fields.sparedFrom)
    writeU64(bytes, 4, fields.end)
    writeU64(bytes, 12, fields.isFinalTombstone ? -fields.nextHorizon : fields.nextHorizon)
    writeU32(bytes, 0, this.#codec.crc32(bytes.subarray(4)))
    try {
      const file = this.#disk.open(this.#path, 'create')
      file.write(bytes, 0)
      if (file.size() > bytes.length) file.truncate(bytes.length)
      file.close()
    } catch (error) {
      // The checkpoint is optional. Without it, the next compaction starts at the beginning of the log.
      if (!(error instanceof DiskError)) throw error
    }
  }

  /** Deletes the checkpoint. Resolves when the deletion is durable. */
  async forget(commits: GroupCommit): Promise<void> {
    this.#fields = EMPTY_CHECKPOINT
    if (!this.#disk.exists(this.#path)) return
    this.#disk.remove(this.#path)
    await commits.syncNow([], [this.#folder])
  }

  #read(): CleanerCheckpointFields {
    if (!this.#disk.exists(this.#path)) return EMPTY_CHECKPOINT
    const bytes = new Uint8Array(SPARED_FILE_BYTES)
    let count = 0
    try {
      const file = this.#disk.open(this.#path, 'read')
      count = file.read(bytes, 0)
      file.close()
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
    }
    if (count < FILE_BYTES || readU32(bytes, 0) !== this.#codec.crc32(bytes.subarray(4, count))) return EMPTY_CHECKPOINT
    const horizon = readI64(bytes, 12)
    return {
      end: readU64(bytes, 4),
      nextHorizon: Math.abs(horizon),
      ...(horizon < 0 && { isFinalTombstone: true }),
      ...(count === SPARED_FILE_BYTES && { sparedFrom: readU64(bytes, FILE_BYTES) }),
    }
  }
}
