// Compares the signature of each kind of S3 request with that of Amazon's own signer.

import { SignatureV4 } from '@smithy/signature-v4'
import { afterAll, expect, test } from 'bun:test'
import { createHash, createHmac } from 'node:crypto'
import { S3Archive } from '../../../src/edge/host/archive/s3-archive.ts'

const CREDENTIALS = { accessKeyId: 'AKID', secretAccessKey: 'se/cr+et', sessionToken: 'to/ken=' }
/** Google's storage refuses a signed `Accept-Encoding`. `fetch` adds the others after the request is signed. */
const UNSIGNABLE_HEADERS = new Set(['accept-encoding', 'accept', 'content-length'])

class Sha256 {
  #hash
  constructor(secret) {
    this.#hash = secret === undefined ? createHash('sha256') : createHmac('sha256', secret)
  }
  update(data) {
    this.#hash.update(data)
  }
  async digest() {
    return this.#hash.digest()
  }
}

const amazon = new SignatureV4({
  credentials: CREDENTIALS,
  region: 'eu-west-1',
  service: 's3',
  sha256: Sha256,
  uriEscapePath: false,
})

let requests = []
const server = Bun.serve({
  hostname: '127.0.0.1',
  port: 0,
  fetch({ method, url, headers }) {
    requests.push({ method, url: new URL(url), headers: Object.fromEntries(headers) })
    if (url.includes('list-type'))
      return new Response('<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>')
    if (method !== 'GET') return new Response(null, { status: 204 })
    if (url.endsWith('/absent')) return new Response('<Error><Code>NoSuchKey</Code></Error>', { status: 404 })
    return new Response('ab', { status: 206, headers: { etag: '"1"' } })
  },
})
afterAll(() => server.stop(true))

const archive = new S3Archive(
  { archive: 's3://records/a (1)', archiveEndpoint: server.url.href, archiveRegion: 'eu-west-1', archiveKeyFile: '' },
  {
    AWS_ACCESS_KEY_ID: CREDENTIALS.accessKeyId,
    AWS_SECRET_ACCESS_KEY: CREDENTIALS.secretAccessKey,
    AWS_SESSION_TOKEN: CREDENTIALS.sessionToken,
  },
)
const BYTES = new Uint8Array([1, 2, 3])
const CALLS = {
  'an upload': () => archive.put('b*!.log', BYTES),
  'a conditional creation': () => archive.putIf('absent', BYTES, { headBytes: 2, accepts: () => true }),
  'a conditional replacement': () => archive.putIf('present', BYTES, { headBytes: 2, accepts: () => true }),
  'a read of a range': () => archive.read('b*!.log', 0, 2),
  'a listing': () => archive.list('a/', 'a/b'),
  'a deletion': () => archive.remove('b*!.log'),
}

test.each(Object.keys(CALLS))(
  "%s has the signed headers and the signature that Amazon's signer gives it",
  async (name) => {
    requests = []
    await CALLS[name]()
    expect(requests).not.toBeEmpty()
    for (const { method, url, headers } of requests) {
      const signingDate = new Date(headers['x-amz-date'].replace(/(....)(..)(..T..)(..)/, '$1-$2-$3:$4:'))
      const query = Object.fromEntries(url.searchParams)
      const expected = await amazon.sign(
        { method, protocol: url.protocol, hostname: url.hostname, path: url.pathname, query, headers },
        { signingDate, unsignableHeaders: UNSIGNABLE_HEADERS },
      )
      expect(headers.authorization).toBe(expected.headers.authorization)
    }
  },
)
