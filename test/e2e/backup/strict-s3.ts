// An S3 bucket in memory that enforces documented rules which other test servers relax. It has Object Lock with a
// default retention period, so an upload needs a valid digest. It stores each key exactly as the request encodes it.

import { createHash } from 'node:crypto'

export const STRICT_BUCKET = 'locked'

function errorResponse(status: number, code: string, message = ''): Response {
  return new Response(`<Error><Code>${code}</Code><Message>${message}</Message></Error>`, { status })
}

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
  readonly #server = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: (request) => this.#handle(request) })

  get endpoint(): string {
    return this.#server.url.origin
  }

  [Symbol.dispose](): void {
    void this.#server.stop(true)
  }

  async #handle(request: Request): Promise<Response> {
    const { hostname, pathname, searchParams } = new URL(request.url)
    this.hosts.add(hostname)
    const path = hostname.startsWith(`${STRICT_BUCKET}.`) ? `/${STRICT_BUCKET}${pathname}` : pathname
    if (!path.startsWith(`/${STRICT_BUCKET}/`)) return errorResponse(404, 'NoSuchBucket')
    // A signature covers the path with everything but the unreserved characters encoded.
    if (!/^[\w.~/%-]*$/.test(path)) return errorResponse(403, 'SignatureDoesNotMatch')
    const key = decodeURIComponent(path.slice(STRICT_BUCKET.length + 2))
    if (key === '') return this.#list(searchParams.get('prefix') ?? '', searchParams.get('start-after') ?? '')
    if (this.deniedPrefix !== null && key.startsWith(this.deniedPrefix)) return errorResponse(403, 'AccessDenied')
    if (request.method === 'PUT') return this.#put(key, await request.bytes(), request.headers.get('content-md5'))
    if (request.method === 'GET') return this.#get(key, request.headers.get('range')!)
    this.objects.delete(key)
    return new Response(null, { status: 204 })
  }

  #put(key: string, bytes: Uint8Array<ArrayBuffer>, digest: string | null): Response {
    const injected = this.uploadErrors.shift()
    if (injected !== undefined) return errorResponse(400, injected)
    if (digest === null) return errorResponse(400, 'InvalidRequest', 'Object Lock requires a digest')
    if (digest !== createHash('md5').update(bytes).digest('base64')) return errorResponse(400, 'BadDigest')
    this.objectBytes += bytes.length
    this.objects.set(key, bytes)
    return new Response(null)
  }

  #get(key: string, range: string): Response {
    const bytes = this.objects.get(key)
    if (bytes === undefined) return errorResponse(404, 'NoSuchKey')
    const [first, last] = range.match(/\d+/g)!.map(Number)
    if (first >= bytes.length) return errorResponse(416, 'InvalidRange')
    this.objectBytes += Math.min(bytes.length, last + 1) - first
    return new Response(bytes.slice(first, last + 1), { status: 206 })
  }

  #list(prefix: string, after: string): Response {
    const keys = [...this.objects.keys()].filter((key) => key.startsWith(prefix) && key > after).sort()
    const contents = keys.map(
      (key) => `<Contents><Key>${Bun.escapeHTML(key)}</Key><Size>${this.objects.get(key)!.length}</Size></Contents>`,
    )
    return new Response(`<ListBucketResult><IsTruncated>false</IsTruncated>${contents.join('')}</ListBucketResult>`)
  }
}
