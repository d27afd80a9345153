// The folder or S3 prefix that holds a backup. It uses the archive's storage implementations, which write atomically
// and create files that only their owner can read. This file adds retries and turns errors into one-line messages.

import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { BACKUP_MANIFEST_FILE_NAME, type BackupFiles, FILE_HEAD_BYTES } from '../../../core/services/backup/index.ts'
import { concatBytes, equalBytes } from '../../../core/foundation/base/index.ts'
import { ArchiveError } from '../../../core/foundation/ports/index.ts'
import { SETTINGS } from '../../config.ts'
import { openArchive, S3ResponseError } from '../../host/index.ts'
import { CommandError, EXIT_CODES, UsageError, warn } from '../output.ts'

export interface StorageOptions {
  readonly s3Endpoint?: string
  readonly s3Region?: string
  readonly s3KeyFile?: string
  readonly s3VirtualHost?: boolean
  readonly s3InstanceRole?: boolean
  readonly s3Encryption?: string
}

/** Transient S3 errors are retried with a delay that doubles each time: 15.5 s of waiting in total. */
const S3_ATTEMPTS_MAX = 6
/** Status 401 usually means a wrong key, but a gateway can also return it briefly. */
const S3_UNAUTHORIZED_ATTEMPTS_MAX = 3
const S3_RETRY_DELAY_MS = 500
const S3_TIMEOUT_MS = 120_000
const READ_BYTES = 4 * 1024 * 1024

/** Plain descriptions of the file system errors that an operator can fix. */
const FILE_ERROR_TEXTS: Readonly<Record<string, string>> = {
  ENOSPC: 'the disk is full',
  EDQUOT: 'the disk quota is exceeded',
  EACCES: 'permission denied',
  EPERM: 'permission denied',
  EROFS: 'the file system is read-only',
  ENOTDIR: 'the path is not a folder',
  EEXIST: 'the path is not a folder',
}

export class BackupStorage implements BackupFiles {
  readonly location: string
  readonly #storage: ReturnType<typeof openArchive>
  readonly #isS3: boolean

  /**
   * Opens a location. Version 0.2.0 read an S3 location as a URL, which percent-encodes some characters of the prefix
   * and ends it at `?` or `#`. If only that prefix has a backup, it is used instead. A prefix that was cut short is never
   * written to, because it may hold the backup of another location.
   */
  static async open(location: string, options: StorageOptions, isWriting: boolean): Promise<BackupStorage> {
    const storage = new BackupStorage(location, options)
    if (!storage.#isS3 || (isWriting && /[?#]/.test(location))) return storage
    const { hostname, pathname } = new URL(location)
    const former = new BackupStorage(`s3://${hostname}${pathname}`, options)
    if (former.location === location || (await storage.#hasManifest())) return storage
    const hasFormer = await former.#hasManifest().catch((error: unknown) => {
      // The credentials may be limited to the literal prefix.
      if (error instanceof CommandError && error.exitCode === EXIT_CODES.failed) return false
      throw error
    })
    if (!hasFormer) return storage
    warn(`using the backup in ${former.location}, where an earlier version of Naru stored backups to ${location}`)
    return former
  }

  async #hasManifest(): Promise<boolean> {
    return (await this.read(BACKUP_MANIFEST_FILE_NAME, 0, 1)) !== null
  }

  private constructor(location: string, options: StorageOptions) {
    const { s3Endpoint = '', s3Region = '', s3KeyFile = '', s3VirtualHost = false, s3Encryption = '' } = options
    this.location = location
    this.#isS3 = /^s3:\/\/[^/]/.test(location) && URL.canParse(location)
    const isUrl = this.#isS3 || location.startsWith('file:///')
    if (location === '' || (!isUrl && location.includes('://'))) {
      throw new UsageError(`invalid backup location "${location}": expected a folder or s3://bucket/prefix`)
    }
    if (s3Endpoint !== '' && !(/^https?:\/\//.test(s3Endpoint) && URL.canParse(s3Endpoint))) {
      throw new UsageError('--s3-endpoint must be an http:// or https:// URL')
    }
    const invalid = SETTINGS.archiveEncryption.schema.safeParse(s3Encryption).error
    if (invalid !== undefined) throw new UsageError(`--s3-encryption: ${invalid.issues[0].message}`)
    if (s3Encryption !== '' && !this.#isS3) throw new UsageError('--s3-encryption requires a location in S3')
    const archive = isUrl ? location : pathToFileURL(resolve(location)).href
    this.#storage = openArchive(
      {
        archive,
        archiveEndpoint: s3Endpoint,
        archiveRegion: s3Region,
        archiveKeyFile: s3KeyFile,
        archiveVirtualHost: s3VirtualHost,
        archiveInstanceRole: options.s3InstanceRole === true,
        archiveEncryption: s3Encryption,
      },
      Infinity,
    )
  }

  put(name: string, bytes: Uint8Array): Promise<void> {
    return this.#call('write to', () => this.#storage.put(name, bytes))
  }

  async replace(name: string, bytes: Uint8Array, head: Uint8Array | null): Promise<boolean> {
    const accepts = (found: Uint8Array | null): boolean =>
      found === null || head === null ? found === head : equalBytes(found, head)
    if (await this.#call('write to', () => this.#storage.putIf(name, bytes, { headBytes: FILE_HEAD_BYTES, accepts })))
      return true
    // An attempt whose response was lost may have stored the file.
    return this.#hasHeadOf(name, bytes)
  }

  async #hasHeadOf(name: string, bytes: Uint8Array): Promise<boolean> {
    const head = await this.read(name, 0, FILE_HEAD_BYTES)
    return head !== null && equalBytes(head, bytes.subarray(0, FILE_HEAD_BYTES))
  }

  read(name: string, start: number, end: number): Promise<Uint8Array | null> {
    return this.#call(`read ${name} in`, () =>
      this.#storage.read(name, start, end).catch((error: unknown) => {
        if (error instanceof ArchiveError && error.code === 'not-found') return null
        throw error
      }),
    )
  }

  async readAll(name: string): Promise<Uint8Array | null> {
    const pieces: Uint8Array[] = []
    for (let at = 0; ; at += READ_BYTES) {
      const piece = await this.read(name, at, at + READ_BYTES)
      if (piece === null) return null
      pieces.push(piece)
      if (piece.length < READ_BYTES) break
    }
    // The pieces are from different files if another run has replaced the file meanwhile.
    return pieces.length === 1 || (await this.#hasHeadOf(name, pieces[0])) ? concatBytes(pieces) : this.readAll(name)
  }

  remove(name: string): Promise<void> {
    return this.#call(`delete ${name} in`, () => this.#storage.remove(name))
  }

  async list(prefix: string): Promise<Map<string, number>> {
    const sizes = new Map<string, number>()
    for (let after = ''; ;) {
      const page = await this.#call('list', () => this.#storage.list(prefix, after))
      if (page.length === 0) return sizes
      for (const { name, bytes } of page) sizes.set(name, bytes)
      after = page.at(-1)!.name
    }
  }

  async #call<Result>(action: string, run: () => Promise<Result>): Promise<Result> {
    let unauthorizedCount = 0
    for (let attempt = 1; ; attempt++) {
      try {
        return await (this.#isS3 ? withTimeout(run()) : run())
      } catch (error) {
        if (!(error instanceof ArchiveError)) throw error
        const isTransient = this.#isS3 && error.code === 'unavailable'
        if (error instanceof S3ResponseError && error.status === 401) unauthorizedCount++
        if (!isTransient || attempt === S3_ATTEMPTS_MAX || unauthorizedCount === S3_UNAUTHORIZED_ATTEMPTS_MAX) {
          const exitCode = isTransient ? EXIT_CODES.tryAgain : EXIT_CODES.failed
          throw new CommandError(`cannot ${action} ${this.location}: ${describeError(error)}`, exitCode)
        }
      }
      await Bun.sleep(S3_RETRY_DELAY_MS * 2 ** (attempt - 1))
    }
  }
}

function withTimeout<Result>(result: Promise<Result>): Promise<Result> {
  const { promise: timeout, reject } = Promise.withResolvers<never>()
  const error = new ArchiveError('unavailable', `the request timed out after ${S3_TIMEOUT_MS / 1_000} s`)
  const timer = setTimeout(() => reject(error), S3_TIMEOUT_MS)
  return Promise.race([result, timeout]).finally(() => clearTimeout(timer))
}

function describeError({ message }: ArchiveError): string {
  const code = /: (E[A-Z]+):/.exec(message)?.[1] ?? ''
  // The messages of the S3 storage refer to the flags of `naru serve`, so replace them with the flags of this command.
  return FILE_ERROR_TEXTS[code] ?? message.replaceAll('--archive-', '--s3-').replaceAll(/\s+/g, ' ')
}
