// What a partition is opened with, what it tells of its changes, and what is asked of an append.

import type { LogContext } from '../log/index.ts'
import type { PartitionConfig } from './housekeeping.ts'
import type { KeyBudget } from './idempotency-keys.ts'

/** What has changed: see `PartitionOptions.onChange`. */
export type PartitionChange = 'committed' | 'appended' | 'synced' | 'cut' | 'refused' | 'damaged'

/** A high watermark, with the leader epoch of the record before it. The epoch ties the offset to one history of the log. */
export interface CommitPoint {
  readonly offset: number
  readonly epoch: number
}

export interface PartitionOptions {
  /** Of this broker. */
  nodeId: number
  folder: string
  config: PartitionConfig
  context: LogContext
  /** As the metadata has it at present: a log with a later one is of another history, and goes offline. */
  leaderEpoch: number
  /**
   * `committed`: the high watermark has risen, or appended batches were refused. `appended`: a leader with followers has more for them.
   * `synced`: a follower has synced more, or its log begins later. `cut`: it begins or ends elsewhere, and can fetch on from there.
   * `refused`: the disk had no room for what was appended, and the log ends where it did before.
   * `damaged`: stored bytes were read that fail their checksum.
   */
  onChange: (change: PartitionChange) => void
  /** The partition has been opened before, so that an empty folder is a loss. */
  mustExist?: boolean
  /** Where the log begins when it is made; 0 unless given. */
  beginOffset?: number | undefined
  /** The checkpoint from before the restart. It is ignored if the log no longer has that record. */
  committed?: CommitPoint | undefined
  /** Shared by all partitions of a broker. */
  keyBudget?: KeyBudget
}

/** How a partition is at one moment, as descriptions of it tell. */
export interface PartitionStatus {
  readonly leaderEpoch: number
  readonly startOffset: number
  /** Where the log on disk begins, if what lies before it is archived. */
  readonly localStartOffset?: number
  readonly highWatermark: number
  readonly lastStableOffset: number
  readonly endOffset: number
  /** Where its leader went on when it came to lead. */
  readonly epochStart: number
  readonly isDamaged: boolean
  /** Of the log on disk. */
  readonly bytes: number
  /** Followers that lack some of it, and how many bytes are left for each. */
  readonly behind: readonly { readonly nodeId: number; readonly left: number }[]
}

export interface PartitionOffer {
  expectOffset?: number
  /** Nothing new is taken. */
  isRetiring?: boolean
}
