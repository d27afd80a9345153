// Restricts the data directory to the broker's user, because it contains records, votes and addresses. At each start,
// the permissions of its own entries are tightened to 0600 for files and 0700 for directories. Symbolic links are
// rejected, because the broker could be made to overwrite any file on the host.

import * as fs from 'node:fs'
import { dirname, join } from 'node:path'
import { forEachTimeSliced } from '../../core/foundation/base/index.ts'
import type { Clock } from '../../core/foundation/ports/index.ts'
import { isOwnEntry, REQUIRED_ENTRIES } from './data-entries.ts'

const FILE_MODE = 0o600
const FOLDER_MODE = 0o700
const OTHERS = 0o077

/** Returns the path of the first of `names` that is a symbolic link, or null if there is none. */
export function findSymlink(folder: string, names: readonly string[]): string | null {
  for (const name of names) {
    const path = join(folder, name)
    if (fs.lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true) return path
  }
  return null
}

/**
 * Creates the directory if it is missing and checks access to it. Returns why it is unusable, or null if it is usable.
 */
export function checkFolderAccess(folder: string): string | null {
  let path = folder
  try {
    fs.mkdirSync(folder, { recursive: true, mode: FOLDER_MODE })
    fs.accessSync(folder, fs.constants.R_OK | fs.constants.W_OK | fs.constants.X_OK)
    return checkEntryOwners(folder)
  } catch (error) {
    const code = (error as { code?: string }).code ?? String(error)
    if (code === 'EROFS') return 'the file system is mounted read-only'
    while (!fs.existsSync(path) && dirname(path) !== path) path = dirname(path)
    if (!fs.statSync(path).isDirectory()) return `${path} is not a directory`
    return `${describeOwnership(path)} (${code})`
  }
}

/**
 * Looks for a broker file that this process cannot use because another user owns it. Returns a description of the first
 * such file, or null if there is none. Running the broker once as root leaves such files, and they must not be mistaken
 * for corrupt data.
 */
function checkEntryOwners(folder: string): string | null {
  const uid = process.getuid?.() ?? 0
  if (uid === 0) return null
  const pending = REQUIRED_ENTRIES.map((name) => join(folder, name))
  for (const path of pending) {
    try {
      const stat = fs.lstatSync(path)
      if (stat.uid !== uid && !stat.isSymbolicLink()) fs.accessSync(path, fs.constants.R_OK | fs.constants.W_OK)
      if (stat.isDirectory()) for (const name of fs.readdirSync(path)) pending.push(join(path, name))
    } catch (error) {
      // Recovery handles missing and unreadable files.
      if ((error as { code?: string }).code !== 'EACCES' || fs.lstatSync(path).uid === uid) continue
      return `${describeOwnership(path)}. Run chown -R ${uid} on the data directory.`
    }
  }
  return null
}

function describeOwnership(path: string): string {
  const { uid, gid, mode } = fs.statSync(path)
  const rights = (mode & 0o777).toString(8).padStart(4, '0')
  const user = `this process runs as uid ${process.getuid?.() ?? '?'}, gid ${process.getgid?.() ?? '?'}`
  return `${path} is owned by uid ${uid}, gid ${gid} with mode ${rights}, but ${user}`
}

interface PermissionCounts {
  /** The number of entries whose permissions were changed. */
  tightened: number
  /** The number of entries that could not be changed or listed because another user owns them. */
  refused: number
}

/**
 * Removes group and other permissions from the directory and the broker's entries, without following links among them.
 * It passes the counts to `report`.
 *
 * If `topics` is already private, no other user can reach the partition files, of which there may be many thousands.
 * They are then left to the returned function, which checks them in time slices and calls `report` again.
 */
export function restrictFolderPermissions(
  folder: string,
  report: (counts: PermissionCounts) => void,
): (clock: Clock) => Promise<void> {
  // Windows has no mode bits. A directory inherits the permissions of its parent.
  if (process.platform === 'win32') return () => Promise.resolve()
  const topics = join(folder, 'topics')
  const deferred = isPrivateFolder(topics) ? [topics] : []
  const counts = { tightened: 0, refused: 0 }
  const pending: string[] = []
  // The directory itself may be a link, or the root of a volume.
  tighten(`${folder}/.`, counts, pending, isOwnEntry)
  for (const path of pending) if (!deferred.includes(path)) tighten(path, counts, pending)
  report(counts)
  return async (clock) => {
    const deferredCounts = { tightened: 0, refused: 0 }
    await forEachTimeSliced(clock, deferred, (path) => tighten(path, deferredCounts, deferred))
    report(deferredCounts)
  }
}

function isPrivateFolder(path: string): boolean {
  const stat = fs.lstatSync(path, { throwIfNoEntry: false })
  return stat?.isDirectory() === true && (stat.mode & OTHERS) === 0 && stat.uid === process.getuid?.()
}

/** Restricts the permissions of one entry. If it is a directory, appends the paths of its own entries to `pending`. */
function tighten(
  path: string,
  counts: PermissionCounts,
  pending: string[],
  isOwn = (_name: string): boolean => true,
): void {
  try {
    const stat = fs.lstatSync(path, { throwIfNoEntry: false })
    if (stat === undefined || !(stat.isFile() || stat.isDirectory())) return
    if ((stat.mode & OTHERS) !== 0) {
      try {
        fs.chmodSync(path, stat.isDirectory() ? FOLDER_MODE : FILE_MODE)
        counts.tightened++
      } catch {
        counts.refused++
      }
    }
    if (!stat.isDirectory()) return
    for (const name of fs.readdirSync(path)) if (isOwn(name)) pending.push(join(path, name))
  } catch {
    counts.refused++
  }
}
