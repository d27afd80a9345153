// The settings of a log: its segments, its cleanup and its syncs.

import type { AgePause } from '../../foundation/base/index.ts'

export interface LogConfig {
  /** Maximum segment size. If the next batch would exceed this size, the segment is sealed first. */
  readonly segmentBytes: number
  /** A segment is sealed when its first batch reaches this age. -1 disables rolling by age. */
  readonly segmentMs: number
  /** Cleanup policy: delete old records by age and size, compact them by key, or both. */
  readonly cleanup: 'delete' | 'compact' | 'both'
  /** How long a tombstone is retained after compaction first processes it. */
  readonly deleteRetentionMs: number
  /** If true, compaction retains a tombstone until a later record is compacted too. */
  readonly keepsFinalTombstone?: boolean
  /** If true, compaction also removes the records without a key, and treats an expired record as a tombstone. */
  readonly keepsOnlyValues?: boolean
  /** If true, expired tombstones start no compaction while there is dirty data. Its compaction must be due in a bounded time. */
  readonly defersTombstones?: boolean
  /** The share of uncompacted bytes above which a compaction may run early. At one half, it is due in any case. */
  readonly dirtyRatioMin?: number
  /** Maximum age of records, or -1 for no limit. */
  readonly retentionMs: number
  readonly agePause?: AgePause | undefined
  /** Size limit of the log, or -1 for no limit. */
  readonly retentionBytes: number
  /**
   * With `group`, batches are acknowledged when synced. With `os`, they are acknowledged once in the page cache and can
   * be lost in a power failure.
   */
  readonly flush: 'group' | 'os'
  /**
   * If true, each sync of the log also syncs the recovery checkpoint, which was written after the previous sync.
   * Recovery after a power loss may then truncate only the latest writes. It reports any earlier invalid bytes as
   * corruption. This costs one additional file sync each time.
   */
  readonly syncsCheckpoint?: boolean
}
