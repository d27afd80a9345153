// The interface through which a leader replica reads archived records. `ArchivedLog` in `archive` implements it.

import type { BorrowedBytesCallback } from '../../foundation/base/index.ts'
import type { PartitionReadResult } from '../contracts/index.ts'
import type { DeletionReason } from '../../storage/partition/index.ts'

/** The only reasons that may remove archived records. */
export type ArchiveDeletionReason = Extract<DeletionReason, 'trim' | `archive-${string}`>

export interface ArchiveTier {
  /** The stored end of the finished jobs, and the epoch of the leader that stored it. */
  readonly finished: { readonly offset: number; readonly epoch: number } | undefined
  /** Whether the list of archived parts has been loaded. */
  readonly isKnown: boolean
  /** The log start offset of the partition, including archived records. */
  readonly startOffset: number
  /** The offset after the last archived record. 0 if nothing is archived or the list is not loaded. */
  readonly endOffset: number
  /**
   * Whether a reader may continue from the end of the archive into the local log. Also true while the list of archived
   * parts is not loaded yet.
   */
  readonly mayAdjoin: boolean
  /** Waits a limited time for the list of archived parts. Resolves to whether it is loaded. */
  known(): Promise<boolean>
  /**
   * Passes complete archived batches to `use`, starting with the one that contains `from`. `from` must be below the
   * start of the local log.
   */
  readBorrowed(from: number, bytesMax: number, use: BorrowedBytesCallback<Uint8Array>): Promise<PartitionReadResult>
  /** Finds the first offset at or after a time. `local` is the result for the local log. Null if the lookup failed. */
  offsetAtTime(ms: number, local: number): Promise<number | null>
  /** Estimates the offset that lies `count` records before the start of the local log. */
  offsetOfLast(count: number): number
  /** Estimates the stored bytes between two offsets. */
  bytesBetween(from: number, to: number): number
  /** Raises the log start offset. Resolves to true once the change is committed. */
  raiseStart(reason: ArchiveDeletionReason, startOffset: number): Promise<boolean>
  /** Stores the end of the finished jobs. Resolves to false if the caller must try again. */
  markFinished(offset: number): Promise<boolean>
  /** Called when the replica loses leadership. */
  end(): void
}
