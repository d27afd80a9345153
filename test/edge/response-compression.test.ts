// Tests response compression in process, because only a client outside the loopback interface gets it.

import { gunzipSync, zstdDecompressSync } from 'node:zlib'
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { sendPost } from '../conformance/client.ts'
import { startInProcessTarget } from '../conformance/target.ts'

const RECORDS = '/v1/topics/t/records?limit=5000'
/** A page that is compressed in one call. */
const SMALL_PAGE = '/v1/topics/t/records?limit=600'
let target: Awaited<ReturnType<typeof startInProcessTarget>>

beforeAll(async () => {
  target = await startInProcessTarget()
  await sendPost(target, '/v1/topics/t/records?split=lines', 'a line of text\n'.repeat(5_000))
})

afterAll(() => target.stop())

/** Requests `path` as a client at `address`. No connection is opened. */
function get(path: string, headers: Record<string, string>, address = '192.0.2.1'): Promise<Response> {
  const connection = { pendingRequests: 0, requestIP: () => ({ address, port: 1 }), timeout() {}, upgrade: () => false }
  return target.fetchFrom(connection, path, { headers })
}

test.each([RECORDS, SMALL_PAGE, '/openapi.json', '/docs/manual/producing'])(
  'compresses %s without changing it',
  async (path) => {
    const plain = await (await get(path, {})).text()
    for (const [accepted, coding, decompress] of [
      ['gzip, deflate, br, zstd', 'zstd', zstdDecompressSync],
      ['GZIP, zstd;q=0', 'gzip', gunzipSync],
    ] as const) {
      const response = await get(path, { 'accept-encoding': accepted })
      const bytes = await response.bytes()
      expect([response.headers.get('content-encoding'), response.headers.get('vary')]).toEqual([
        coding,
        'Accept-Encoding',
      ])
      expect(decompress(bytes).toString()).toBe(plain)
      expect(bytes.length).toBeLessThan(plain.length)
    }
  },
)

test.each([
  ['a loopback client', RECORDS, 'gzip', '::ffff:127.0.0.1'],
  ['a loopback client with a small page', SMALL_PAGE, 'gzip', '::1'],
  ['a client that accepts only identity', RECORDS, 'identity', '192.0.2.1'],
  ['a small response', '/v1/topics/t/records?limit=1', 'gzip', '192.0.2.1'],
])('does not compress for %s', async (_, path, accepted, address) => {
  const response = await get(path, { 'accept-encoding': accepted }, address)
  expect(response.headers.get('content-encoding')).toBeNull()
  expect(await response.json()).toHaveProperty('records')
})

test('revalidates a compressed page by its weak ETag', async () => {
  const headers = { 'accept-encoding': 'gzip' }
  const etag = (await get('/docs/manual/producing', headers)).headers.get('etag')!
  expect(etag).toStartWith('W/"')
  expect((await get('/docs/manual/producing', { ...headers, 'if-none-match': etag })).status).toBe(304)
})

test('keeps the headers of a compressed NDJSON page', async () => {
  const accept = 'application/x-ndjson'
  const plain = await get(SMALL_PAGE, { accept })
  const compressed = await get(SMALL_PAGE, { accept, 'accept-encoding': 'gzip' })
  expect(compressed.headers.toJSON()).toEqual({ ...plain.headers.toJSON(), 'content-encoding': 'gzip' })
  expect(gunzipSync(await compressed.bytes()).toString()).toBe(await plain.text())
})
