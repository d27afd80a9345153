// An archive in S3-compatible storage, using Bun's S3 client. Each call is one request that transfers at most one
// object. Retries are left to the broker, which has the context of the call.

import { type ArchiveStorage, ArchiveError, type ListedObject } from '../../../core/ports/index.ts'
import { readSecretFile } from '../secret-file.ts'

const LIST_PAGE_SIZE = 1_000
/** Stops a listing whose server returns empty truncated pages without end. */
const EMPTY_PAGES_MAX = 10_000
const MESSAGE_CHARS_MAX = 300

export interface S3Settings {
  /** The archive URL: `s3://bucket` or `s3://bucket/prefix`. */
  readonly archive: string
  /** The endpoint URL. If empty, the AWS endpoint of the region is used. */
  readonly archiveEndpoint: string
  readonly archiveRegion: string
  /** The path of the credentials file. If empty, credentials come from the environment. */
  readonly archiveKeyFile: string
}

/** Matches a line of the credentials file. The variable names are those of the AWS tools. */
const KEY_LINE = /^\s*(?:export\s+)?(AWS_ACCESS_KEY_ID|AWS_SECRET_ACCESS_KEY|AWS_SESSION_TOKEN)\s*=\s*"?([^"\s]+)"?\s*$/

/**
 * Prefixes of the error codes that mean the storage rejected the request. All other errors are treated as transient.
 */
const REJECTION_CODE_PREFIXES = [
  'ERR_S3_',
  'AccessDenied',
  'AccountProblem',
  'AllAccessDisabled',
  'AuthorizationHeader',
  'Expired',
  'Forbidden',
  'InvalidAccess',
  'InvalidBucket',
  'InvalidToken',
  'NoSuchBucket',
  'NotImplemented',
  'PermanentRedirect',
  'RequestTimeTooSkewed',
  'SignatureDoesNotMatch',
  'TokenRefresh',
  'InvalidObjectState',
]

export class S3Archive implements ArchiveStorage {
  readonly address: string
  readonly #settings: S3Settings
  readonly #bucket: string
  /** The prefix of all object keys. It is empty or ends with a slash. */
  readonly #prefix: string
  /** The S3 client. Null if the credentials must be loaded or reloaded. */
  #client: Bun.S3Client | null = null

  constructor(settings: S3Settings) {
    const { hostname, pathname } = new URL(settings.archive)
    const path = pathname.replace(/^\/+|\/+$/g, '')
    this.#settings = settings
    this.#bucket = hostname
    this.#prefix = path === '' ? '' : `${path}/`
    this.address = settings.archive
  }

  async put(name: string, bytes: Uint8Array): Promise<void> {
    await this.#attempt(name, (client, key) => client.write(key, bytes))
  }

  async read(name: string, start: number, end: number): Promise<Uint8Array> {
    try {
      const bytes = await this.#attempt(name, (client, key) => client.file(key).slice(start, end).arrayBuffer())
      // Reject a response that is longer than the requested range. Its bytes would fail checksum validation, and
      // readers would then skip intact records as corrupt.
      if (bytes.byteLength > end - start)
        throw new ArchiveError(
          'unavailable',
          `the S3 server ignored the Range header in a request for part of the object ${name}`,
        )
      return new Uint8Array(bytes)
    } catch (error) {
      if (error instanceof ArchiveError && error.message.startsWith('InvalidRange')) return new Uint8Array(0)
      throw error
    }
  }

  async remove(name: string): Promise<void> {
    await this.#attempt(name, (client, key) => client.delete(key)).catch((error: unknown) => {
      if (!(error instanceof ArchiveError && error.code === 'not-found')) throw error
    })
  }

  /**
   * Lists one page of objects. S3 may return a page with no keys and `IsTruncated=true`, for example if it skipped many
   * delete markers. Callers treat an empty result as the end of the listing, so this follows the continuation token
   * until it has keys or a final page.
   */
  async list(prefix: string, after: string): Promise<readonly ListedObject[]> {
    const options: Bun.S3ListObjectsOptions = { prefix: this.#prefix + prefix, maxKeys: LIST_PAGE_SIZE }
    if (after !== '') options.startAfter = this.#prefix + after
    for (let pages = 0; pages < EMPTY_PAGES_MAX; pages++) {
      const page = await this.#attempt(prefix, (client) => client.list(options))
      const { contents = [], isTruncated = false, nextContinuationToken: token = '' } = page
      if (contents.length > 0 || (!isTruncated && token === '')) {
        return contents.map(({ key, size = 0 }) => ({ name: key.slice(this.#prefix.length), bytes: size }))
      }
      if (token === '' || token === options.continuationToken) {
        throw new ArchiveError('unavailable', 'the S3 object listing is truncated but has no new continuation token')
      }
      options.continuationToken = token
    }
    throw new ArchiveError('unavailable', `the S3 object listing returned ${EMPTY_PAGES_MAX} empty pages in a row`)
  }

  async #attempt<T>(name: string, run: (client: Bun.S3Client, key: string) => Promise<T>): Promise<T> {
    this.#client ??= new Bun.S3Client(this.#options())
    try {
      return await run(this.#client, this.#prefix + name)
    } catch (error) {
      const failure = archiveError(error)
      // Reload the credentials on the next call, because they may have been rotated.
      if (failure.code === 'refused') this.#client = null
      throw failure
    }
  }

  #options(): Bun.S3Options {
    const { archiveEndpoint: endpoint, archiveRegion: region, archiveKeyFile } = this.#settings
    const where = { bucket: this.#bucket, region, ...(endpoint === '' ? null : { endpoint }) }
    if (archiveKeyFile === '') return where
    const read = readSecretFile(archiveKeyFile)
    if (read.kind === 'unusable') throw new ArchiveError('refused', `--archive-key-file: ${read.why}`)
    const keys = new Map(read.text.split('\n').flatMap((line) => parseCredentialLine(line)))
    const accessKeyId = keys.get('AWS_ACCESS_KEY_ID')
    const secretAccessKey = keys.get('AWS_SECRET_ACCESS_KEY')
    const sessionToken = keys.get('AWS_SESSION_TOKEN')
    if (accessKeyId === undefined || secretAccessKey === undefined) {
      throw new ArchiveError('refused', '--archive-key-file must set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY')
    }
    return { ...where, accessKeyId, secretAccessKey, ...(sessionToken === undefined ? null : { sessionToken }) }
  }
}

function parseCredentialLine(line: string): [string, string][] {
  const [, name, value] = KEY_LINE.exec(line) ?? []
  return name === undefined ? [] : [[name, value]]
}

/** Converts an S3 error to an `ArchiveError`. Only the code and message are kept, because they contain no secrets. */
function archiveError(error: unknown): ArchiveError {
  if (error instanceof ArchiveError) return error
  const code = error instanceof Error && 'code' in error && typeof error.code === 'string' ? error.code : 'failed'
  const detail = error instanceof Error ? error.message : String(error)
  const message = `${code}: ${detail}`.slice(0, MESSAGE_CHARS_MAX)
  if (code === 'NoSuchKey') return new ArchiveError('not-found', message)
  return new ArchiveError(
    REJECTION_CODE_PREFIXES.some((begin) => code.startsWith(begin)) ? 'refused' : 'unavailable',
    message,
  )
}
