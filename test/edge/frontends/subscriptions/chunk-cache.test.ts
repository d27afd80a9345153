// Measures the heap that the chunk cache retains. Small chunks are the worst case, because their cursors, keys and
// objects are larger than their records.

import { heapStats } from 'bun:jsc'
import { expect, test } from 'bun:test'
import { limits, MemoryPool } from '../../../../src/core/foundation/base/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import {
  ChunkReader,
  SharedChunkEncodingResources,
} from '../../../../src/edge/frontends/subscriptions/feed/chunk-reader.ts'
import { openSubscriptionSession } from '../../../../src/edge/frontends/subscriptions/open-subscription.ts'
import { RecordsJsonWriter } from '../../../../src/edge/wire/index.ts'
import { SubscriptionRig } from './subscription-rig.ts'
import { repetitions } from '../../../support/repetitions.ts'

function measureHeap() {
  Bun.gc(true)
  return heapStats().heapSize
}

test.each([
  ...repetitions([
    ['many partitions', 200, 10, 3_000],
    ['few partitions', 6, 10, 12_000],
    ['a packed cursor', 500, 10, 3_000],
  ]),
  ['a long filter', 1, 10_000, 3_000],
])('the cache stays near its byte limit for subscriptions with %s', (_, partitions, keyLength, chunkCount) => {
  const rig = new SubscriptionRig()
  rig.createTopic('t', partitions)
  const request = { topics: ['t'], partition: null, start: { kind: 'latest' }, keys: null, tags: null }
  const { session } = rig.clock.run(openSubscriptionSession(rig.broker, request))
  const resources = new SharedChunkEncodingResources(
    new RecordsJsonWriter(bunCodec),
    1 << 20,
    new MemoryPool(64 << 20, rig.clock),
  )
  const key = 'k'.repeat(keyLength)
  const reader = new ChunkReader(resources, session, null, { key, sub: 'first' })
  resources.chunkCache.join(key)
  resources.chunkCache.join(key)
  for (let i = 0; i < chunkCount; i++) {
    rig.produce('t', [1], i % partitions)
    const chunk = rig.clock.run(Promise.resolve(reader.next()))
    // Another subscriber gets the chunk under its own name, and a third one as an event.
    expect(Buffer.byteLength(chunk.frame('second')) + chunk.event.length).toBeGreaterThan(0)
  }
  const withCache = measureHeap()
  // Evict every entry with ones that only claim to be large.
  for (let i = 0; i < 20; i++)
    resources.chunkCache.put(key, `${i}`, { chunk: { memoryBytes: limits.CHUNK_CACHE_BYTES_MAX / 16 }, moves: [] })
  const retained = withCache - measureHeap()
  expect(retained).toBeGreaterThan(0.25 * limits.CHUNK_CACHE_BYTES_MAX)
  expect(retained).toBeLessThan(1.5 * limits.CHUNK_CACHE_BYTES_MAX)
})
