// An archive in a directory, which may be on another volume or a network mount. Each object is a file. It is written to
// a temporary directory, synced and then renamed, so a visible object is always complete. A later write removes
// temporary files left by a crash.

import * as fs from 'node:fs/promises'
import { basename, dirname, join, relative, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { WeightedSemaphore } from '../../../core/foundation/base/index.ts'
import { ArchiveError, type ListedObject } from '../../../core/foundation/ports/index.ts'
import { giveToFolderOwner } from '../folder-owner.ts'
import type { ConditionalStorage, WriteCondition } from './conditional-storage.ts'

/** Only the broker's user may read archived records. */
const FILE_MODE = 0o600
const FOLDER_MODE = 0o700
const LIST_PAGE_SIZE = 1_000
/**
 * Number of bytes written between two syncs. If the logs are on the same disk, a log sync waits for at most this much
 * archive data to be flushed.
 */
const WRITE_BYTES = 2 * 1024 * 1024
/**
 * Bytes per read call. Reads are kept small so that they do not delay requests if the thread pool shares a CPU core
 * with the event loop.
 */
const READ_BYTES = 256 * 1024
/** The directory for temporary files, which are never listed as objects. */
const TEMP_FOLDER = '.unfinished'
/**
 * A temporary file unchanged for this long is deleted. If its writer is still active, that write fails and is retried.
 */
const ABANDONED_MS = 10 * 60_000
/** Starts the name of the temporary file of a conditional write. */
const CONDITIONAL_PREFIX = 'conditional-'
const TEMP_NAME = /[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$/
const CONDITIONAL_ATTEMPTS_MAX = 8
const CONDITIONAL_BACKOFF_MS = 20

export class FolderArchive implements ConditionalStorage {
  readonly address: string
  readonly #root: string
  readonly #pageSize: number
  /**
   * Allows one read at a time. Bun's thread pool may have only two threads, and log syncs must not wait for archive
   * reads.
   */
  readonly #reads = new WeightedSemaphore('reads of the folder', 1)
  #nextCleanupAtMs = 0

  /** Every page of a listing walks all files, so a caller that needs the whole listing passes an infinite `pageSize`. */
  constructor(root: string, pageSize = LIST_PAGE_SIZE) {
    this.#pageSize = pageSize
    this.#root = resolve(root)
    this.address = pathToFileURL(root).href
  }

  put(name: string, bytes: Uint8Array): Promise<void> {
    return withArchiveErrors('write', name, () =>
      this.#withTemporaryFile('', bytes, (temporary) => this.#publish(temporary, name)),
    )
  }

  /**
   * Needs no lock, which a killed process would leave behind. Each writer deletes the temporary files of the others
   * before it checks the condition. Another writer has then either renamed its file already, or can no longer do so.
   */
  putIf(name: string, bytes: Uint8Array, { headBytes, accepts }: WriteCondition): Promise<boolean> {
    const checkAndPublish = async (temporary: string): Promise<boolean> => {
      for (const other of await fs.readdir(dirname(temporary))) {
        if (other.startsWith(CONDITIONAL_PREFIX) && other !== basename(temporary))
          await fs.unlink(join(dirname(temporary), other)).catch(ignoreMissing)
      }
      if (!accepts(await this.#read(name, 0, headBytes).catch(ignoreMissing))) return false
      await this.#publish(temporary, name)
      return true
    }
    return withArchiveErrors('write', name, async () => {
      for (let attempt = 0; attempt < CONDITIONAL_ATTEMPTS_MAX; attempt++) {
        const isWritten = await this.#withTemporaryFile(CONDITIONAL_PREFIX, bytes, checkAndPublish).catch(ignoreMissing)
        if (isWritten !== null) return isWritten
        await Bun.sleep(Math.random() * CONDITIONAL_BACKOFF_MS * 2 ** attempt)
      }
      throw new Error('other processes keep writing this file')
    })
  }

  /** Writes and syncs a temporary file, and removes it afterwards unless `use` has renamed it. */
  async #withTemporaryFile<T>(prefix: string, bytes: Uint8Array, use: (path: string) => Promise<T>): Promise<T> {
    const path = join(this.#root, TEMP_FOLDER, prefix + crypto.randomUUID())
    await createFolder(dirname(path), this.#root)
    await this.#removeAbandonedFiles()
    try {
      const file = await fs.open(path, 'w', FILE_MODE)
      try {
        giveToFolderOwner(path, this.#root)
        for (let at = 0; at < bytes.length;) {
          at += (await file.write(bytes, at, Math.min(WRITE_BYTES, bytes.length - at), at)).bytesWritten
          await file.datasync()
        }
      } finally {
        await file.close()
      }
      return await use(path)
    } finally {
      await fs.rm(path, { force: true }).catch(() => {})
    }
  }

  async #publish(temporary: string, name: string): Promise<void> {
    const path = join(this.#root, name)
    await createFolder(dirname(path), this.#root)
    await fs.rename(temporary, path)
    await syncFolder(dirname(path))
  }

  async read(name: string, start: number, end: number): Promise<Uint8Array> {
    if (!this.#reads.tryTake(1)) await this.#reads.wait(1).taken
    try {
      return await withArchiveErrors('read', name, () => this.#read(name, start, end))
    } finally {
      this.#reads.release(1)
    }
  }

  remove(name: string): Promise<void> {
    return withArchiveErrors('remove', name, async () => {
      const path = join(this.#root, name)
      await fs.rm(path, { force: true })
      // Also remove directories that are now empty. A concurrent upload recreates them.
      let folder = dirname(path)
      while (folder !== this.#root && (await removeIfEmpty(folder))) folder = dirname(folder)
      // Sync the directory so that the deletion survives a power failure. The caller stops tracking the object after
      // this call and would never delete it again.
      await syncFolder(folder).catch(ignoreMissing)
    })
  }

  list(prefix: string, after: string): Promise<readonly ListedObject[]> {
    return withArchiveErrors('list', prefix, async () => {
      const folder = join(this.#root, prefix.slice(0, prefix.lastIndexOf('/') + 1))
      const entries = await fs.readdir(folder, { recursive: true, withFileTypes: true }).catch((error: unknown) => {
        if (codeOf(error) === 'ENOENT') return []
        throw error
      })
      const names = entries
        .filter((entry) => entry.isFile())
        .map((entry) => relative(this.#root, join(entry.parentPath, entry.name)).replaceAll('\\', '/'))
        .filter((name) => name.startsWith(prefix) && name > after && !name.includes(TEMP_FOLDER))
        .sort()
        .slice(0, this.#pageSize)
      // Another process can delete files meanwhile, and an empty page would end the listing.
      const stats = await Promise.all(names.map((name) => fs.stat(join(this.#root, name)).catch(ignoreMissing)))
      const page = stats.flatMap((stat, i) => (stat === null ? [] : [{ name: names[i], bytes: stat.size }]))
      return page.length === 0 && names.length > 0 ? this.list(prefix, names.at(-1)!) : page
    })
  }

  async #removeAbandonedFiles(): Promise<void> {
    const nowMs = Date.now()
    if (nowMs < this.#nextCleanupAtMs) return
    this.#nextCleanupAtMs = nowMs + ABANDONED_MS
    const folder = join(this.#root, TEMP_FOLDER)
    for (const name of await fs.readdir(folder)) {
      if (!TEMP_NAME.test(name)) continue
      const file = await fs.stat(join(folder, name)).catch(ignoreMissing)
      if (file !== null && nowMs - file.mtimeMs > ABANDONED_MS) await fs.rm(join(folder, name), { force: true })
    }
  }

  async #read(name: string, start: number, end: number): Promise<Uint8Array> {
    const file = await fs.open(join(this.#root, name), 'r')
    try {
      // The buffer is not zeroed, because that would block the event loop. Only the bytes that were read are returned.
      const bytes = new Uint8Array(Buffer.allocUnsafeSlow(end - start).buffer)
      let length = 0
      while (length < bytes.length) {
        const { bytesRead } = await file.read(
          bytes,
          length,
          Math.min(READ_BYTES, bytes.length - length),
          start + length,
        )
        if (bytesRead === 0) break
        length += bytesRead
      }
      return bytes.subarray(0, length)
    } finally {
      await file.close()
    }
  }
}

/** Creates a directory and its parents for the owner of `root`. All new directory entries are durable when this resolves. */
async function createFolder(folder: string, root: string): Promise<void> {
  const first = await fs.mkdir(folder, { recursive: true, mode: FOLDER_MODE })
  if (first === undefined) return
  for (let created = folder; created !== dirname(first) && created !== dirname(created); created = dirname(created)) {
    giveToFolderOwner(created, root)
    await syncFolder(dirname(created))
  }
}

/** Removes a directory if it is empty. Resolves to whether it no longer exists. */
function removeIfEmpty(folder: string): Promise<boolean> {
  return fs.rmdir(folder).then(
    () => true,
    (error: unknown) => codeOf(error) === 'ENOENT',
  )
}

function ignoreMissing(error: unknown): null {
  if (codeOf(error) === 'ENOENT') return null
  throw error
}

async function syncFolder(folder: string): Promise<void> {
  // Windows cannot open a directory, and persists directory entries together with the files.
  if (process.platform === 'win32') return
  const handle = await fs.open(folder, 'r')
  try {
    await handle.sync()
  } finally {
    await handle.close()
  }
}

async function withArchiveErrors<T>(what: string, name: string, run: () => Promise<T>): Promise<T> {
  try {
    return await run()
  } catch (error) {
    const code = codeOf(error)
    const message = `${what} ${name}: ${error instanceof Error ? error.message : String(error)}`
    if (code === 'ENOENT' && what === 'read') throw new ArchiveError('not-found', message)
    throw new ArchiveError(
      code === 'EACCES' || code === 'EPERM' || code === 'EROFS' ? 'refused' : 'unavailable',
      message,
    )
  }
}

function codeOf(error: unknown): string | undefined {
  return error instanceof Error && 'code' in error && typeof error.code === 'string' ? error.code : undefined
}
