// Tests HTTP caching headers. Only archived batches are cacheable, and only if their topic allows caching.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { waitUntilArchived, fillArchivedTopic } from './archived-topic.ts'

const WAIT_TIMEOUT_MS = 90_000
const scratch = createScratchFolder('archive-caching')
const archive = join(scratch.folder, 'archive')
let broker: BrokerProcess

beforeAll(async () => {
  mkdirSync(archive)
  broker = await BrokerProcess.start({
    data: join(scratch.folder, 'data'),
    flags: ['--archive', `file://${archive}`],
  })
  await fillArchivedTopic(broker, 't', 0, 1_000)
  await waitUntilArchived(broker, 't', 250)
})

afterAll(async () => {
  await broker?.kill()
  scratch.remove()
})

test('a range of archived records is served with an ETag and marked immutable only if archiveCaching is public', async () => {
  const read = (from: number | string, headers: Record<string, string> = {}): Promise<Response> =>
    fetch(`${broker.url}/v1/topics/t/partitions/0/batches?from=${from}&maxBytes=16KiB`, { headers })
  expect((await read(0)).headers.get('cache-control')).toStartWith('no-store')
  await broker.call('PATCH', '/v1/topics/t', { config: { archiveCaching: 'public' } })
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await read(0)).headers.has('etag'))
  const first = await read(0)
  expect(first.headers.get('cache-control')).toBe('public, max-age=31536000, immutable')
  const etag = first.headers.get('etag')!
  const again = await read(0, { 'if-none-match': etag })
  expect([again.status, (await again.arrayBuffer()).byteLength]).toEqual([304, 0])
  expect((await read(0, { 'if-none-match': '"other"' })).status).toBe(200)
  for (const moving of ['earliest', 999])
    expect((await read(moving)).headers.get('cache-control')).toStartWith('no-store')
})
