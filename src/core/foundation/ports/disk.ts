// The core's interface to the data folder, which holds mostly append-only files.
//
// Paths are relative to the data folder, use `/` as the separator, and are built only from ids and numbers. Writes and
// page-cache reads are synchronous. Operations that wait for the device return promises.
//
// A file's contents survive a power loss once `sync` has resolved. A creation, rename or deletion survives once
// `syncFolder` has resolved for its folder. If either call rejects, data may be lost even though a later sync succeeds,
// so the caller must stop the broker instead of retrying.

export interface Disk {
  /** Returns the sorted names in a folder, or an empty array if the folder does not exist. */
  list(folder: string): string[]
  exists(path: string): boolean
  /**
   * Returns an id for a file or folder. The id stays the same across renames and reboots, but a copy gets a different
   * id. Returns null if the path does not exist or the file system has no such ids.
   */
  fileId?(path: string): string | null
  /** Creates the folder and its parents. Succeeds if it already exists. */
  createFolder(folder: string): void
  /** Opens a file. Mode `create` creates an empty file if none exists. Throws `DiskError` on failure. */
  open(path: string, mode: 'read' | 'write' | 'create'): DiskFile
  rename(from: string, to: string): void
  /** Deletes a file, or a folder recursively. Succeeds if the path does not exist. */
  remove(path: string): void
  /** Makes all earlier writes to `files` durable, in one operation. Background syncs never delay the others. */
  sync(files: readonly DiskFile[], isBackground?: boolean): Promise<void>
  /** Makes the directory entries of `folder` durable. */
  syncFolder(folder: string, isBackground?: boolean): Promise<void>
  /** Returns the free and total bytes of the volume, as reported by the operating system, and its inodes if they are limited. */
  space(): { freeBytes: number; totalBytes: number; inodes?: { free: number; total: number } }
}

export interface DiskFile {
  readonly path: string
  /** True if the disk usually syncs many such files at the cost of one, but must sync this one separately. */
  readonly needsOwnSync?: boolean
  size(): number
  /**
   * Writes all of `bytes` at `position`. If the disk is full, throws `DiskError('no-space')`, possibly after a partial
   * write.
   */
  write(bytes: Uint8Array, position: number): void
  /** Writes `parts` consecutively in one vectored write (`pwritev`), which is cheaper than several small writes. */
  writeParts(parts: readonly Uint8Array[], position: number): void
  /**
   * Reads up to `into.length` bytes synchronously and returns the count. Use it for ranges that are probably in the
   * page cache.
   */
  read(into: Uint8Array, position: number): number
  /** Like `read`, but runs off the event loop. Use it for ranges that are probably not cached. */
  readCold(into: Uint8Array, position: number): Promise<number>
  truncate(size: number): void
  close(): void
}

export class DiskError extends Error {
  constructor(
    readonly code: 'no-space' | 'not-found' | 'io',
    message: string,
  ) {
    super(message)
  }
}
