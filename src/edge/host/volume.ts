// Describes the file system that contains a directory.

import { statfsSync } from 'node:fs'

/**
 * Entries that a file system, a storage appliance or a file manager creates at the root of a volume. They may belong to
 * another user, and the broker ignores them in its data directory.
 */
export const VOLUME_SYSTEM_ENTRIES: ReadonlySet<string> = new Set([
  'lost+found',
  '.snapshot',
  '.snapshots',
  '.zfs',
  '.DS_Store',
  '.fseventsd',
  '.Spotlight-V100',
  '.Trashes',
  'System Volume Information',
  '$RECYCLE.BIN',
])

export interface VolumeSpace {
  /** Bytes available to an unprivileged user. */
  readonly freeBytes: number
  readonly totalBytes: number
  /** Absent if the file system allocates inodes on demand. */
  readonly inodes?: { free: number; total: number }
}

/** Returns the free and total bytes of the file system that contains `path`. */
export function measureVolume(path: string): VolumeSpace {
  const stat = statfsSync(path)
  return {
    ...volumeSpaceOf(stat),
    ...(stat.files > 0 && stat.ffree >= 0 && { inodes: { free: stat.ffree, total: stat.files } }),
  }
}

/**
 * Converts the result of `statfs` to bytes. Block counts are in units of `frsize`. `bsize` is the preferred transfer
 * size, which is much larger on virtiofs, and applies only if the system reports no `frsize`.
 */
export function volumeSpaceOf(stat: { bsize: number; frsize?: number; bavail: number; blocks: number }): VolumeSpace {
  const blockBytes = stat.frsize || stat.bsize
  return { freeBytes: stat.bavail * blockBytes, totalBytes: stat.blocks * blockBytes }
}
