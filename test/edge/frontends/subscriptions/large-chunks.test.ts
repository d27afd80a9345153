// Tests continuous reads of topics that have a large record among small ones.

import { expect, test } from 'bun:test'
import { MemoryPool } from '../../../../src/core/foundation/base/index.ts'
import type { FetchSession } from '../../../../src/core/data/fetch/index.ts'
import type { ProduceSession } from '../../../../src/core/data/produce/index.ts'
import { FetchResponseBuilder } from '../../../../src/edge/frontends/api/records/fetch/fetch-response-builder.ts'
import {
  ChunkReader,
  SharedChunkEncodingResources,
} from '../../../../src/edge/frontends/subscriptions/feed/chunk-reader.ts'
import type { RecordChunk } from '../../../../src/edge/frontends/subscriptions/feed/chunk.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { ByteWriter, RecordsJsonWriter } from '../../../../src/edge/wire/index.ts'
import { addRecordsToSession, buildProduceRequest } from '../../../support/broker-rig.ts'
import { SubscriptionRig } from './subscription-rig.ts'

const LARGE_BYTES = 3 << 20

/** Opens a reader of two partitions. The first has a large record, which small ones follow. */
function openReader(smallRecordsBefore: number, largeBytes = LARGE_BYTES) {
  const rig = new SubscriptionRig()
  const { broker, clock } = rig
  rig.createTopic('t', 2, { recordBytesMax: 2 * LARGE_BYTES })
  for (let i = 0; i < smallRecordsBefore; i++) rig.produce('t', [1])
  const write = clock.run(
    Promise.resolve(broker.openProduce(buildProduceRequest('t', { partition: 0 }))),
  ) as ProduceSession
  addRecordsToSession(write, [JSON.stringify('x'.repeat(largeBytes))])
  clock.run(write.finish())
  rig.produce('t', [1, 2, 3])
  const opening = broker.openFetch({
    topics: ['t'],
    partition: null,
    start: { kind: 'earliest' },
    until: null,
    clamp: false,
  })
  const session = clock.run(Promise.resolve(opening)) as FetchSession
  const resources = new SharedChunkEncodingResources(
    new RecordsJsonWriter(bunCodec),
    1 << 20,
    new MemoryPool(64 << 20, rig.clock),
  )
  const reader = new ChunkReader(resources, session, null, { key: 'k', sub: 's' })
  return { rig, reader, session, pool: resources.pool }
}

async function run<Result>(rig: SubscriptionRig, task: Result | Promise<Result>): Promise<Result> {
  let isDone = false
  const result = Promise.resolve(task).finally(() => (isDone = true))
  // Escaping a large text yields to the real event loop.
  for (;;) {
    await new Promise((resolve) => setImmediate(resolve))
    if (isDone) return result
    rig.settle()
  }
}

test('a large record waits for memory although the average record of its segment is small', async () => {
  const { rig, reader, pool } = openReader(0)
  const other = pool.reserve('t')
  other.tryGrow(pool.limitBytes)
  const next = reader.next()
  rig.pass(100)
  expect([pool.hasWaiters, reader.memory.bytes]).toEqual([true, 0])
  other.release()
  expect(((await run(rig, next)) as RecordChunk).event.length).toBeGreaterThan(LARGE_BYTES)
  expect(pool.usedBytes).toBeGreaterThan(LARGE_BYTES)
  reader.releaseChunk()
  expect(pool.usedBytes).toBe(0)
})

test.each([LARGE_BYTES / 2, LARGE_BYTES])(
  'a record of %d bytes is sent although another partition always has a small one',
  async (bytes) => {
    const { rig, reader } = openReader(1, bytes)
    for (let i = 0; i < 4; i++) {
      rig.produce('t', [i], 1)
      await run(rig, reader.next())
    }
    expect(reader.positions.map(({ offset }) => offset)).toEqual([5, 4])
  },
)

test('the next response of a session starts with the record that did not fit', async () => {
  const { rig, session, pool } = openReader(1)
  type Arguments = ConstructorParameters<typeof FetchResponseBuilder>
  const call = { form: 'records', tags: null, match: null, request: {} } as Arguments[1]
  const memory = pool.reserve('t')
  for (let i = 0; i < 4; i++) {
    rig.produce('t', [i], 1)
    const builder = new FetchResponseBuilder(session, call, new RecordsJsonWriter(bunCodec), new ByteWriter(), memory)
    await run(rig, builder.fill({ recordsMax: 100, bytesMax: 1 << 20 }))
  }
  expect(session.positions.map(({ offset }) => offset)).toEqual([5, 4])
})
