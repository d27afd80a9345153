// What is asked of the machine that knows what is archived, and its answers. Every change names the leader epoch of who wants it, and is
// refused where a later leader has written.

import type { ArchivedName } from './names.ts'
import type { ArchivedPart, ObjectDead } from './records.ts'

interface ByLeader extends ArchivedName {
  readonly leaderEpoch: number
}

/** Of one partition: its leader asks, wherever the machine is. */
export type ArchivedLogCommand =
  /** What is archived of it, from the part that holds `from` on. */
  | (ArchivedName & { readonly kind: 'read-archive'; readonly from: number })
  /** Before an object is written, so that it is known whatever becomes of the upload. One at a time: the one before is given up. */
  | (ByLeader & { readonly kind: 'begin-upload'; readonly baseOffset: number; readonly attempt: string })
  /** The object is written and was read back. */
  | (ByLeader & { readonly kind: 'add-part'; readonly part: ArchivedPart })
  /** Records below are gone. Parts that end there go too, and then their objects; where there are many, some at a time. */
  | (ByLeader & { readonly kind: 'raise-archive'; readonly startOffset: number })
  /**
   * Of a cluster that was lost, before the partition has a leader here: parts that follow what is known already, and objects that nothing
   * refers to. Repeatable.
   */
  | (ArchivedName & {
      readonly kind: 'adopt-parts'
      readonly parts: readonly ArchivedPart[]
      readonly dead: readonly string[]
    })

export type ArchiveCommand =
  | ArchivedLogCommand
  /** What is known of deleted topics and removed partitions goes, some at a time, and uploads that nobody goes on with. */
  | { readonly kind: 'refresh' }
  /** Some of the objects that have to go. */
  | { readonly kind: 'read-dead' }
  /** These objects are gone for good. */
  | { readonly kind: 'forget-dead'; readonly objects: readonly string[] }

export type ArchiveRefusal =
  /** Another broker has led since. */
  | { readonly kind: 'stale-leader'; readonly leaderEpoch: number }
  /** The archive ends elsewhere than the part would begin. */
  | { readonly kind: 'not-next'; readonly nextOffset: number }
  /** The upload was given up: its object goes. */
  | { readonly kind: 'not-begun' }

/** What is archived of a partition: all parts, or the first of them. */
export interface ReadArchive {
  readonly kind: 'archive-read'
  readonly startOffset: number
  readonly parts: readonly ArchivedPart[]
  readonly isMore: boolean
}

export type ArchivedLogReply =
  | ReadArchive
  | { readonly kind: 'upload-begun' }
  | { readonly kind: 'part-added' }
  | { readonly kind: 'archive-raised'; readonly isMore: boolean }
  | ArchiveRefusal

export type ArchiveReply =
  | ArchivedLogReply
  | { readonly kind: 'refreshed'; readonly isMore: boolean }
  | { readonly kind: 'dead-read'; readonly objects: readonly Omit<ObjectDead, 'kind'>[] }
  | { readonly kind: 'dead-forgotten' }
