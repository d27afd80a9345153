// Result types of log reads, which return either owned or borrowed bytes, and the log interface that a reader needs.

import type { Borrowed, BufferOwners, WeightedSemaphore } from '../../../foundation/base/index.ts'
import type { Clock, Codec } from '../../../foundation/ports/index.ts'
import type { ReadBuffer } from '../../volume/index.ts'
import type { LogCorruption } from '../corruption.ts'
import type { RecentWritesCache } from '../recent-writes.ts'
import type { SegmentSet } from '../segment-set.ts'

export type LogReadResult =
  { readonly kind: 'batches'; readonly bytes: Uint8Array; readonly nextOffset: number } | LogReadFailure

/**
 * The result of a read that passes borrowed bytes to a callback. `lent` means that the callback received batches.
 * `nothing` means that no batches are available yet.
 */
export type BorrowedLogReadResult = { readonly kind: 'lent' } | { readonly kind: 'nothing' } | LogReadFailure

export type LogReadFailure =
  | { readonly kind: 'below-start'; readonly startOffset: number }
  | { readonly kind: 'beyond-end'; readonly endOffset: number }
  | { readonly kind: 'damaged'; readonly offset: number; readonly nextReadableOffset: number }

/** Visits the batch that starts at `at`. `bytes` is valid only until the visitor returns. */
export type BatchVisitor = (bytes: Borrowed<Uint8Array>, at: number) => void

/** The log state that a reader needs. */
export interface ReadableLogState {
  readonly segments: SegmentSet
  readonly startOffset: number
  readonly endOffset: number
  /** The offset after the last batch that was written to a file. */
  readonly writtenEnd: number
  /** Set while a truncation has removed segments that `segments` still lists. It resolves when that has ended. */
  readonly pendingRemoval: Promise<void> | null
  noteDamage(damage: LogCorruption): void
}

export interface LogReadContext {
  readonly codec: Codec
  readonly clock: Clock
  readonly commits: { readonly readBuffer: ReadBuffer; readonly buffers: BufferOwners }
  readonly recent?: RecentWritesCache
  /** The memory for the buffers of borrowed reads from the device. Replication does not borrow, so it never waits for it. */
  readonly diskReads?: WeightedSemaphore | undefined
}
