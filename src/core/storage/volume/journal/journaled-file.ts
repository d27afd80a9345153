// A file on the journaled disk, with tracking of its unsynced changes. All handles for a path share one state. The
// underlying file stays open while a handle or the journal needs it.

import { assert, totalByteLength } from '../../../foundation/base/index.ts'
import type { DiskFile } from '../../../foundation/ports/index.ts'
import type { FileByteRange } from './entry.ts'

/** The value of `truncatedTo` if the file was not truncated. No file is this long. */
export const NO_TRUNCATION_POSITION = Number.MAX_SAFE_INTEGER

/** The changes that the next sync of a file must make durable. */
export interface PendingFileChanges {
  ranges: readonly FileByteRange[]
  truncatedTo: number
}

const NO_CHANGES: PendingFileChanges = { ranges: [], truncatedTo: NO_TRUNCATION_POSITION }

export class JournaledFileState {
  path: string
  readonly file: DiskFile
  handles = 0
  isRemoved = false
  /**
   * True if the file can be made durable through the journal. This has two conditions:
   * - This process has tracked all unsynced changes to the file.
   * - A crash cannot bring back an older file at the same path, which a journal replay would corrupt.
   *
   * Both hold once the file is created or synced in a folder that has no unsynced deletion or rename of a journaled
   * file.
   */
  isJournalable = false
  #ranges: FileByteRange[] = []
  #truncatedTo = NO_TRUNCATION_POSITION

  constructor(path: string, file: DiskFile) {
    this.path = path
    this.file = file
  }

  get needsSync(): boolean {
    // A deleted file cannot be read after its last handle is closed, so it needs no sync.
    return (this.isPending || !this.isJournalable) && !(this.isRemoved && this.handles === 0)
  }

  get isPending(): boolean {
    return this.#ranges.length > 0 || this.#truncatedTo !== NO_TRUNCATION_POSITION
  }

  get pending(): PendingFileChanges {
    if (!this.isPending) return NO_CHANGES
    // If a write failed partway, the file contains fewer bytes than the range that was recorded for that write.
    this.#clip(this.file.size())
    return { ranges: this.#ranges, truncatedTo: this.#truncatedTo }
  }

  get pendingBytes(): number {
    let bytes = 0
    for (const { position, end } of this.#ranges) bytes += end - position
    return bytes
  }

  /** Clears the pending changes when a sync starts to write them. Later changes are left for the next sync. */
  clearPending(): void {
    this.#ranges = []
    this.#truncatedTo = NO_TRUNCATION_POSITION
  }

  recordWrite(position: number, end: number): void {
    const last = this.#ranges.at(-1)
    if (last !== undefined && position <= last.end && position >= last.position) last.end = Math.max(last.end, end)
    else if (end > position) this.#ranges.push({ position, end })
  }

  recordTruncation(size: number): void {
    this.#truncatedTo = Math.min(this.#truncatedTo, size)
    this.#clip(size)
  }

  #clip(size: number): void {
    if (this.#ranges.every(({ end }) => end <= size)) return
    this.#ranges = this.#ranges.filter(({ position }) => position < size)
    for (const range of this.#ranges) range.end = Math.min(range.end, size)
  }
}

export class JournaledFile implements DiskFile {
  readonly state: JournaledFileState
  readonly #released: (state: JournaledFileState) => void
  #isOpen = true

  constructor(state: JournaledFileState, released: (state: JournaledFileState) => void) {
    this.state = state
    this.#released = released
    state.handles++
  }

  get path(): string {
    return this.state.path
  }

  get needsOwnSync(): boolean {
    return !this.state.isJournalable
  }

  size(): number {
    return this.#file.size()
  }

  write(bytes: Uint8Array, position: number): void {
    const file = this.#file
    // Record the range first, because a failed write may still have written part of it.
    this.state.recordWrite(position, position + bytes.length)
    file.write(bytes, position)
  }

  writeParts(parts: readonly Uint8Array[], position: number): void {
    const file = this.#file
    this.state.recordWrite(position, position + totalByteLength(parts))
    file.writeParts(parts, position)
  }

  read(into: Uint8Array, position: number): number {
    return this.#file.read(into, position)
  }

  readCold(into: Uint8Array, position: number): Promise<number> {
    return this.#file.readCold(into, position)
  }

  truncate(size: number): void {
    this.#file.truncate(size)
    this.state.recordTruncation(size)
  }

  close(): void {
    if (!this.#isOpen) return
    this.#isOpen = false
    this.state.handles--
    this.#released(this.state)
  }

  get #file(): DiskFile {
    assert(this.#isOpen, 'use of a closed file')
    return this.state.file
  }
}
