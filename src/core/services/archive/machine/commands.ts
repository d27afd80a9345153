// Commands and replies of the archive state machine. Each change carries the sender's leader epoch. It is rejected if a
// leader with a higher epoch has already made a change.

import type { ArchivedPartitionId } from './names.ts'
import type { ArchivedObjectMetadata, ErasedMark, FinishedMark, PendingObjectDeletionRecord } from './records.ts'

interface LeaderCommandFields extends ArchivedPartitionId {
  readonly leaderEpoch: number
}

/** A command about one partition, sent by its leader to a local or remote coordinator. */
export type ArchivedLogCommand =
  /** Lists the archived parts, starting with the part that contains `from`. */
  | (ArchivedPartitionId & { readonly kind: 'read-archive'; readonly from: number })
  /**
   * Registers an object before it is written, so that it is tracked even if the upload fails. Abandons the partition's
   * previous upload, if any. The first object of an archive sets its start offset. `followsPart` states that the object
   * is not the first, so that an index that was emptied by a data loss does not mark the earlier records as deleted.
   */
  | (LeaderCommandFields & {
      readonly kind: 'begin-upload'
      readonly baseOffset: number
      readonly attempt: string
      readonly followsPart?: boolean
    })
  /** Publishes an object that has been written and verified. */
  | (LeaderCommandFields & { readonly kind: 'add-part'; readonly part: ArchivedObjectMetadata })
  /**
   * Raises the start offset and removes the parts that end at or below it. Each command removes a limited number of
   * parts. Their objects are deleted later.
   */
  | (LeaderCommandFields & { readonly kind: 'raise-archive'; readonly startOffset: number })
  /** Stores the end of the finished jobs, and deletes nothing. */
  | (LeaderCommandFields & { readonly kind: 'mark-finished'; readonly offset: number })
  /** Like `begin-upload`, for an object that is to replace the part at `baseOffset`. */
  | (LeaderCommandFields & { readonly kind: 'begin-rewrite'; readonly baseOffset: number; readonly attempt: string })
  /** Publishes that object in place of the part with the same offsets, whose object is deleted later. */
  | (LeaderCommandFields & { readonly kind: 'replace-part'; readonly part: ArchivedObjectMetadata })
  /** Stores the progress of an erasure, and abandons the partition's upload, if any. */
  | (LeaderCommandFields & { readonly kind: 'mark-erased'; readonly mark: ErasedMark })
  /** Returns that progress, and a dead object that begins below `beforeOffset`. */
  | (ArchivedPartitionId & { readonly kind: 'read-erased'; readonly beforeOffset: number })
  /**
   * Registers the archived objects of a lost cluster during a restore, before the partition has a leader. `parts` are
   * appended to the parts that are already registered. `dead` lists unreferenced objects to delete. The command is
   * idempotent.
   */
  | (ArchivedPartitionId & {
      readonly kind: 'adopt-parts'
      readonly parts: readonly ArchivedObjectMetadata[]
      readonly dead: readonly string[]
    })

export type ArchiveCommand =
  | ArchivedLogCommand
  /**
   * Periodic cleanup. Removes a limited number of archived parts whose topic or partition no longer exists, and
   * abandons uploads that have timed out.
   */
  | { readonly kind: 'refresh' }
  /** Lists a limited number of objects awaiting deletion. */
  | { readonly kind: 'read-dead' }
  /** Stops tracking objects that are permanently deleted. */
  | { readonly kind: 'forget-dead'; readonly objects: readonly string[] }

export type ArchiveRefusal =
  /** A leader with a higher epoch has already changed this partition's archive. */
  | { readonly kind: 'stale-leader'; readonly leaderEpoch: number }
  /** The part was rejected because its base offset differs from the end offset of the archive. */
  | { readonly kind: 'not-next'; readonly nextOffset: number }
  /** The upload was abandoned, and its object will be deleted. */
  | { readonly kind: 'not-begun' }

/** One page of a partition's archived parts. */
export interface ReadArchiveReply {
  readonly kind: 'archive-read'
  readonly startOffset: number
  readonly parts: readonly ArchivedObjectMetadata[]
  readonly finished?: FinishedMark | undefined
  readonly isMore: boolean
}

export interface ReadErasedReply {
  readonly kind: 'erased-read'
  /** Null if the partition has never begun an upload. */
  readonly mark: ErasedMark | null
  readonly dead: Omit<PendingObjectDeletionRecord, 'kind'> | null
  /** The storage's error, if the coordinator's latest deletion has failed. */
  readonly refusal?: string | undefined
}

export type ArchivedLogReply =
  | ReadArchiveReply
  | ReadErasedReply
  | { readonly kind: 'erased-marked' }
  | { readonly kind: 'upload-begun' }
  | { readonly kind: 'part-added' }
  | { readonly kind: 'finished-marked' }
  | { readonly kind: 'archive-raised'; readonly isMore: boolean }
  | ArchiveRefusal

export type ArchiveReply =
  | ArchivedLogReply
  | { readonly kind: 'refreshed'; readonly isMore: boolean }
  | { readonly kind: 'dead-read'; readonly objects: readonly Omit<PendingObjectDeletionRecord, 'kind'>[] }
  | { readonly kind: 'dead-forgotten' }
