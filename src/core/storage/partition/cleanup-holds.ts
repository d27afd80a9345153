// Decides how far each kind of automatic cleanup may go in a replica. A trim by a user overrides every hold.
//
//   holder           stops                              yields to
//   archive upload   local retention, sparse cleaning   nothing
//   backup           all local cleanup                  the end of its lease; a low disk, for retention
//   unfinished work  retention by age, compaction       a release
//
// Releases are not stored. Under `keep`, a replica without one holds everything, so a restart, a failover or an
// unreachable coordinator can only delay cleanup.

import { isBugInjected } from '../../foundation/base/index.ts'
import type { CleaningOptions, LogConfig } from '../log/index.ts'

export interface CleanupConfig extends LogConfig {
  /** If set to `copy`, retention deletes a record only after it has been archived. Ignored for compacted topics. */
  archive?: 'off' | 'copy'
  keyIndex?: 'off' | 'on'
  keep?: 'recent' | 'unfinished' | 'both'
}

/** States which records of a replica every queue and group has finished. It lapses with the leader epoch. */
export interface CleanupRelease {
  /** All records below this offset are finished. */
  readonly finishedEnd: number
  /** Below this offset, the records that `findUnfinished` does not select may be removed. 0 forbids sparse cleaning. */
  readonly cleanableEnd: number
  /** Whether some records below `finishedEnd` were only skipped. They stay until their retention ends. */
  readonly mayHaveUnclaimed: boolean
  readonly findUnfinished: CleaningOptions['findUnfinished']
}

/** What `keep` holds in a partition, as measured by its leader. */
export interface HeldWork {
  /** The queue or group with the oldest unfinished record. Null if the topic has neither. */
  readonly holder: { readonly kind: 'queue' | 'group'; readonly name: string } | null
  readonly offset: number
  /** The local bytes from `offset` on. */
  readonly bytes: number
  /** The part of `bytes` that is older than `retentionMs`. */
  readonly overdueBytes: number
  /** The part of `bytes` that is overdue or soon will be. */
  readonly agingBytes: number
}

export interface CleanupHolds {
  readonly config: CleanupConfig
  readonly archivedEnd: number
  readonly backupOffset: number
  readonly release: CleanupRelease | null
  readonly isDiskLow: boolean
}

/** The offset below which each kind of cleanup may remove records. */
export type CleanupBounds = Readonly<Record<'bySize' | 'byAge' | 'archiveByAge' | 'compaction' | 'cleaning', number>>

export function computeCleanupBounds({
  config,
  archivedEnd,
  backupOffset,
  release,
  isDiskLow,
}: CleanupHolds): CleanupBounds {
  const { archive, cleanup, keyIndex, keep = 'recent' } = config
  const isArchived = archive === 'copy' && cleanup === 'delete'
  const isBackingUp = backupOffset !== Infinity
  const holdsWork = keep !== 'recent' || (NARU_INJECT_BUGS && isBugInjected('hold-without-keep'))
  const unreleasedEnd = NARU_INJECT_BUGS && isBugInjected('expire-without-release') ? Infinity : 0
  const finishedEnd = holdsWork ? (release?.finishedEnd ?? unreleasedEnd) : Infinity
  const bySize = Math.min(isArchived ? archivedEnd : Infinity, isDiskLow ? Infinity : backupOffset)
  // Sparing an old value while removing a later one could revive a deleted key.
  const keysReplace = cleanup !== 'delete' || keyIndex === 'on'
  return {
    bySize,
    byAge: isArchived ? bySize : Math.min(bySize, finishedEnd),
    archiveByAge: finishedEnd,
    compaction: isBackingUp ? 0 : finishedEnd,
    cleaning: isBackingUp || isArchived || keysReplace ? 0 : (release?.cleanableEnd ?? 0),
  }
}
