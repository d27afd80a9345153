// The data folder is for the broker's own user: records, votes and addresses are nobody else's. At each start what is in it and can be
// read by others is tightened, files to 0600 and folders to 0700, and a link in the place of one of the broker's files is
// refused: what it names may be any file of the machine, and would be written to.

import * as fs from 'node:fs'
import { dirname, join } from 'node:path'

const FILE_MODE = 0o600
const FOLDER_MODE = 0o700
const OTHERS = 0o077

/** Where a link stands in the place of a file or folder of the broker; null when there is none. */
export function linkIn(folder: string, names: readonly string[]): string | null {
  for (const name of names) {
    const path = join(folder, name)
    if (fs.lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true) return path
  }
  return null
}

/** Why the folder cannot be used by this process, where the rights on it are in the way. It is made where it is not there. */
export function folderFault(folder: string): string | null {
  let path = folder
  try {
    fs.mkdirSync(folder, { recursive: true, mode: FOLDER_MODE })
    fs.accessSync(folder, fs.constants.R_OK | fs.constants.W_OK | fs.constants.X_OK)
    return null
  } catch (error) {
    const code = (error as { code?: string }).code ?? String(error)
    if (code === 'EROFS') return 'the file system is mounted read-only'
    while (!fs.existsSync(path) && dirname(path) !== path) path = dirname(path)
    const { uid, gid, mode } = fs.statSync(path)
    if (!fs.statSync(path).isDirectory()) return `${path} is not a directory`
    const rights = (mode & 0o777).toString(8).padStart(4, '0')
    const user = `this process runs as uid ${process.getuid?.() ?? '?'}, gid ${process.getgid?.() ?? '?'}`
    return `${path} is owned by uid ${uid}, gid ${gid} with mode ${rights}, but ${user} (${code})`
  }
}

/**
 * Takes all rights of group and others from the folder and everything below it; links are not followed. Returns how many were
 * tightened, and how many belong to another user and could not be.
 */
export function tightenFolder(folder: string): { tightened: number; refused: number } {
  const told = { tightened: 0, refused: 0 }
  // Windows has no such modes: a folder there inherits the rights of the one above it.
  if (process.platform !== 'win32') tighten(folder, told)
  return told
}

function tighten(path: string, told: { tightened: number; refused: number }): void {
  const stat = fs.lstatSync(path, { throwIfNoEntry: false })
  if (stat === undefined || !(stat.isFile() || stat.isDirectory())) return
  if ((stat.mode & OTHERS) !== 0) {
    try {
      fs.chmodSync(path, stat.isDirectory() ? FOLDER_MODE : FILE_MODE)
      told.tightened++
    } catch {
      told.refused++
    }
  }
  if (!stat.isDirectory()) return
  try {
    for (const name of fs.readdirSync(path)) tighten(join(path, name), told)
  } catch {
    told.refused++
  }
}
