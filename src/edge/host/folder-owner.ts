// Keeps a data folder usable by its owner after root has run a command on it.

import { lchownSync, lstatSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'

/**
 * Gives the files that root owns in `folder` to the folder's owner. Does nothing unless this process runs as root and
 * another user owns the folder. Links are skipped, because they may refer to files outside the folder.
 */
export function restoreFolderOwner(folder: string): void {
  const { uid, gid, dev } = statSync(folder)
  if (process.geteuid?.() !== 0 || uid === 0) return
  const visit = (parent: string): void => {
    for (const name of readdirSync(parent)) {
      const path = join(parent, name)
      const stats = lstatSync(path)
      const isFolder = stats.isDirectory() && stats.dev === dev && name !== 'lost+found'
      if (!isFolder && !(stats.isFile() && stats.nlink === 1)) continue
      if (stats.uid === 0) lchownSync(path, uid, gid)
      if (isFolder) visit(path)
    }
  }
  visit(folder)
}
