// What a log stands on, and whom it tells.

import type { Clock, Codec, Disk, Events } from '../ports/index.ts'
import type { DiskSpace, GroupCommit } from '../volume/index.ts'
import type { RecentWrites } from './recent-writes.ts'

export interface LogContext {
  readonly disk: Disk
  readonly codec: Codec
  readonly clock: Clock
  readonly events: Events
  readonly commits: GroupCommit
  /** Told what is written, and when a write finds no space. */
  readonly space?: DiskSpace
  /** Keeps what was written last in memory. Without it all reads are of files. */
  readonly recent?: RecentWrites
}

export interface LogListener {
  /** All offsets below `end` are on disk (flush `os`: written); at most once a round. */
  onDurable(end: number): void
  /** Batches from `from` on were not kept, for want of space: the log ends at `from` again. */
  onRefused(from: number): void
  /** A segment was sealed; all below `end` is written. */
  onRoll?(end: number): void
  /** Damage was found in a log that is open. */
  onDamaged?(): void
}
