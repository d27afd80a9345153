// Keeps a folder usable by its owner after root has run a command on it.

import { existsSync, lchownSync, lstatSync, mkdirSync, readdirSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { isOwnEntry } from './data-entries.ts'

/**
 * Gives the broker's files that root owns in `folder` to the folder's owner. Does nothing unless this process runs as
 * root and another user owns the folder. Links are skipped, because they may refer to files outside the folder.
 */
export function restoreFolderOwner(folder: string): void {
  const { uid, gid, dev } = statSync(folder)
  if (process.geteuid?.() !== 0 || uid === 0) return
  const visit = (path: string): void => {
    const stats = lstatSync(path)
    const isFolder = stats.isDirectory() && stats.dev === dev
    if (!isFolder && !(stats.isFile() && stats.nlink === 1)) return
    if (stats.uid === 0) lchownSync(path, uid, gid)
    if (isFolder) for (const name of readdirSync(path)) visit(join(path, name))
  }
  for (const name of readdirSync(folder)) if (isOwnEntry(name)) visit(join(folder, name))
}

/** Creates a private folder and its parents. Each belongs to the owner of the folder that it is in. */
export function createFolderForOwner(folder: string): void {
  const parent = dirname(folder)
  if (parent !== folder && !existsSync(parent)) createFolderForOwner(parent)
  if (mkdirSync(folder, { recursive: true, mode: 0o700 }) !== undefined) giveToFolderOwner(folder, parent)
}

/** If this process runs as root, gives the entry that it has just created at `path` to the owner of `folder`. */
export function giveToFolderOwner(path: string, folder: string): void {
  if (process.geteuid?.() !== 0) return
  const { uid, gid } = statSync(folder)
  try {
    if (uid !== 0) lchownSync(path, uid, gid)
  } catch {
    // Some network file systems and containers do not let root change an owner. The entry is still usable.
  }
}
