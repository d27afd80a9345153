// The dependencies of a log and the listener for its events.

import type { WeightedSemaphore } from '../../foundation/base/index.ts'
import type { Clock, Codec, Disk, EventLogger } from '../../foundation/ports/index.ts'
import type { DiskSpaceMonitor, GroupCommit } from '../volume/index.ts'
import type { BatchMapPool } from './pieces/pool.ts'
import type { RecentWritesCache } from './recent-writes.ts'
import type { SkipIndexPool } from './skip/pool.ts'

export interface LogContext {
  readonly disk: Disk
  readonly codec: Codec
  readonly clock: Clock
  readonly events: EventLogger
  readonly commits: GroupCommit
  /** Receives the number of bytes written and any out-of-space errors. */
  readonly space?: DiskSpaceMonitor
  /** Cache of the most recent writes. Without it, all reads go to the files. */
  readonly recent?: RecentWritesCache
  readonly diskReads?: WeightedSemaphore
  /** The memory for skip indexes. Without it, filtered reads scan. */
  readonly skipIndexes?: SkipIndexPool
  /** The memory for batch maps. Without it, the read of a record loads its whole batch. */
  readonly batchMaps?: BatchMapPool
  /** Overrides the size from which batches are written and cached without a copy, for tests. */
  readonly directBytesMin?: number | undefined
}

export interface LogListener {
  /**
   * Called when all offsets below `end` are synced (or written, if `flush` is `os`). It is called at most once per
   * group commit round.
   */
  onDurable(end: number): void
  /**
   * Called when the disk is full and the batches starting at offset `from` have been discarded. The log end offset is
   * reset to `from`.
   */
  onRefused(from: number): void
  /** Called when a segment is sealed, unless a failed write or a truncation has ended it. */
  onRoll?(): void
  /** Called when corruption is found in an open log. */
  onDamaged?(): void
}
