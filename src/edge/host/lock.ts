// Locks a data directory so that only one process can use it.
//
// The lock must be released when its owner is killed and must not depend on process ids, so it is an operating system
// file lock. Bun has no API for that, but SQLite takes such a lock on all supported platforms (record locks on Linux
// and macOS, LockFileEx on Windows) and also detects a second owner in the same process. The database stays empty. A
// separate file records the owner for the error message. Callers must keep the result of `lockFolder`, because garbage
// collection releases the lock.

import { Database, SQLiteError } from 'bun:sqlite'
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { findSymlink } from './file-permissions.ts'

/** The files that the lock creates in the data directory. */
export const LOCK_FILES: readonly string[] = ['lock', 'lock.holder', 'lock-journal']

export type FolderLockResult =
  | { kind: 'locked'; release: () => void }
  | { kind: 'held'; holder: string }
  /** One of the lock files is a symbolic link. */
  | { kind: 'link'; path: string }

export function lockFolder(folder: string): FolderLockResult {
  mkdirSync(folder, { recursive: true, mode: 0o700 })
  const link = findSymlink(folder, LOCK_FILES)
  if (link !== null) return { kind: 'link', path: link }
  const holderPath = join(folder, 'lock.holder')
  const database = new Database(join(folder, 'lock'))
  try {
    // Avoid creating a journal file. Exclusive locking mode keeps the lock beyond the transaction.
    database.run('PRAGMA journal_mode = MEMORY')
    database.run('PRAGMA locking_mode = EXCLUSIVE')
    database.run('BEGIN EXCLUSIVE')
  } catch (error) {
    database.close()
    if (error instanceof SQLiteError && error.code === 'SQLITE_BUSY')
      return { kind: 'held', holder: readLockOwner(holderPath) }
    throw error
  }
  // Always create a new file, and never write to one left by a killed process.
  rmSync(holderPath, { force: true })
  const holder = `process ${process.pid}, since ${new Date().toISOString()}\n`
  writeFileSync(holderPath, holder, { flag: 'wx', mode: 0o600 })
  return {
    kind: 'locked',
    release() {
      rmSync(holderPath, { force: true })
      database.close()
    },
  }
}

function readLockOwner(path: string): string {
  try {
    return readFileSync(path, 'utf8').trim()
  } catch {
    return 'another process'
  }
}
