// An S3 bucket in memory that enforces the rules in amazon-rules.ts. Its secret key is `secret`. It has Object Lock with a
// default retention period, so an upload needs a valid digest. It stores each key exactly as the request encodes it.

import { createHash } from 'node:crypto'
import {
  type BucketRules,
  ENCRYPTION_HEADER,
  KMS_KEY_HEADER,
  errorResponse,
  findRefusal,
  missingObjectResponse,
} from '../archive/amazon-rules.ts'

export const STRICT_BUCKET = 'locked'
const PAGE_KEYS = 1_000

const etagOf = (bytes: Uint8Array): string => `"${Bun.hash(bytes)}"`

export class StrictS3 {
  readonly objects = new Map<string, Uint8Array<ArrayBuffer>>()
  /** The `Host` header of each request. */
  readonly hosts = new Set<string>()
  /** The error codes with which the next uploads fail, each with status 400. */
  uploadErrors: string[] = []
  /** Requests for keys that start with this text are denied. */
  deniedPrefix: string | null = null
  /** The bytes of objects that were uploaded or downloaded. */
  objectBytes = 0
  /** The number of requests for a page of keys. */
  listings = 0
  /** The responses to the requests that have broken one of Amazon's rules. */
  readonly refusals: string[] = []
  /** If set, the bucket policy denies an upload that does not request this algorithm or KMS key. */
  requiredEncryption: string | null = null
  /** If set, every other session token has expired. */
  sessionToken: string | null = null
  beforeRequest: (() => Promise<void>) | null = null
  readonly #rules: BucketRules
  readonly #server = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: (request) => this.#handle(request) })

  constructor({ region = 'us-east-1', prefix = '' } = {}) {
    this.#rules = { bucket: STRICT_BUCKET, region, prefix, secretAccessKey: 'secret' }
  }

  get endpoint(): string {
    return this.#server.url.origin
  }

  [Symbol.dispose](): void {
    void this.#server.stop(true)
  }

  async #handle(request: Request): Promise<Response> {
    const url = new URL(request.url)
    const { hostname, pathname, searchParams } = url
    this.hosts.add(hostname)
    const path = hostname.startsWith(`${STRICT_BUCKET}.`) ? `/${STRICT_BUCKET}${pathname}` : pathname
    if (!path.startsWith(`/${STRICT_BUCKET}/`)) return errorResponse(404, 'NoSuchBucket')
    // A signature covers the path with everything but the unreserved characters encoded.
    if (!/^[\w.~/%-]*$/.test(path)) return errorResponse(403, 'SignatureDoesNotMatch')
    const key = decodeURIComponent(path.slice(STRICT_BUCKET.length + 2))
    const headers = Object.fromEntries(request.headers)
    const bytes = await request.bytes()
    const refusal = await findRefusal({ method: request.method, url, headers, key }, this.#rules)
    if (refusal !== null) {
      this.refusals.push(await refusal.clone().text())
      return refusal
    }
    await this.beforeRequest?.()
    if (this.sessionToken !== null && headers['x-amz-security-token'] !== this.sessionToken)
      return errorResponse(400, 'ExpiredToken', 'The provided token has expired.')
    const encryption = headers[KMS_KEY_HEADER] ?? headers[ENCRYPTION_HEADER]
    if (request.method === 'PUT' && encryption !== (this.requiredEncryption ?? encryption))
      return errorResponse(403, 'AccessDenied', 'Access Denied')
    if (key === '') return this.#list(searchParams.get('prefix') ?? '', searchParams.get('start-after') ?? '')
    if (this.deniedPrefix !== null && key.startsWith(this.deniedPrefix)) return errorResponse(403, 'AccessDenied')
    if (request.method === 'PUT') return this.#put(key, bytes, request.headers)
    if (request.method === 'GET') return this.#get(key, request.headers.get('range'))
    this.objects.delete(key)
    return new Response(null, { status: 204 })
  }

  #put(key: string, bytes: Uint8Array<ArrayBuffer>, headers: Headers): Response {
    const digest = headers.get('content-md5')
    const injected = this.uploadErrors.shift()
    if (injected !== undefined) return errorResponse(400, injected)
    if (digest === null) return errorResponse(400, 'InvalidRequest', 'Object Lock requires a digest')
    if (digest !== createHash('md5').update(bytes).digest('base64')) return errorResponse(400, 'BadDigest')
    const existing = this.objects.get(key)
    if (headers.has('if-match') && existing === undefined) return errorResponse(404, 'NoSuchKey')
    const isChanged = headers.has('if-match') && headers.get('if-match') !== etagOf(existing!)
    if (isChanged || (headers.has('if-none-match') && existing !== undefined))
      return errorResponse(412, 'PreconditionFailed')
    this.objectBytes += bytes.length
    this.objects.set(key, bytes)
    return new Response(null)
  }

  #get(key: string, range: string | null): Response {
    const bytes = this.objects.get(key)
    if (bytes === undefined) return missingObjectResponse(this.#rules)
    if (range === null) return new Response(bytes, { headers: { etag: etagOf(bytes), 'accept-ranges': 'bytes' } })
    const [first, last] = range.match(/\d+/g)!.map(Number)
    if (first >= bytes.length) return errorResponse(416, 'InvalidRange')
    this.objectBytes += Math.min(bytes.length, last + 1) - first
    return new Response(bytes.slice(first, last + 1), { status: 206, headers: { etag: etagOf(bytes) } })
  }

  #list(prefix: string, after: string): Response {
    const keys = [...this.objects.keys()].filter((key) => key.startsWith(prefix) && key > after).sort()
    this.listings++
    const contents = keys
      .slice(0, PAGE_KEYS)
      .map(
        (key) => `<Contents><Key>${Bun.escapeHTML(key)}</Key><Size>${this.objects.get(key)!.length}</Size></Contents>`,
      )
    return new Response(
      `<ListBucketResult><IsTruncated>${keys.length > PAGE_KEYS}</IsTruncated>${contents.join('')}</ListBucketResult>`,
    )
  }
}
