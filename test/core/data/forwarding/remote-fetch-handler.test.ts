// Tests that the leader's handler of a remote fetch does not miss a batch that is committed between its check and its
// wait.

import { expect, test } from 'bun:test'
import { FetchWaitManager, FetchWaitList } from '../../../../src/core/data/contracts/fetch-wait-manager.ts'
import { MemoryPool } from '../../../../src/core/foundation/base/index.ts'
import { LargeBatchHeaders } from '../../../../src/core/data/fetch/large-batch-headers.ts'
import { RemoteFetchHandler } from '../../../../src/core/data/fetch/remote-fetch-handler.ts'
import type { Replica } from '../../../../src/core/data/replicas/replica.ts'
import type { TopicId } from '../../../../src/core/foundation/base/index.ts'
import type { TopicImage } from '../../../../src/core/cluster/metadata/index.ts'
import { Timers } from '../../../../src/core/foundation/timers/index.ts'
import type { PeerDataTransport } from '../../../../src/core/data/forwarding/peer-data-transport.ts'
import { SimClock } from '../../../sim/clock.ts'

const topic = { id: 'aaaaaaaaaaaaaaaaaaaa' as TopicId, name: 't' } as TopicImage

test('sends a batch that is committed just before the remote fetch starts waiting', async () => {
  const clock = new SimClock()
  const waiting = new FetchWaitManager(clock, new Timers(clock), {
    quietSinceMs: -Infinity,
    afterRound: () => () => {},
  })
  const waitList = new FetchWaitList()
  let looks = 0
  const replica = {
    partition: 0,
    startOffsetLoad: null,
    waitList,
    trimListeners: new Set(),
    startOffset: 0,
    highWatermark: 0,
    visibleEnd: 0,
    endOffset: 0,
    logVersion: Symbol(),
    epochAt: () => 1,
    bytesBetween: () => 100,
    readableEnd: () => replica.highWatermark,
    removal() {
      // The first call resolves the start position and the second checks for batches. Commit a batch right after the
      // second, before the wait begins.
      if (++looks === 2)
        queueMicrotask(() => {
          replica.highWatermark = 1
          waiting.wake(waitList)
        })
      return null
    },
    readBorrowed(offset: number, _: number, use: (bytes: Uint8Array, nextOffset: number) => undefined) {
      use(new Uint8Array(100), offset + 1)
      return { kind: 'lent' }
    },
  }
  const sent: string[] = []
  const peers = {
    reserve: () => new MemoryPool(1 << 20, new SimClock()).reserve('t'),
    send: (_: number, { kind }: { kind: string }) => void sent.push(kind),
  }
  const read = new RemoteFetchHandler(
    {
      peers: peers as unknown as PeerDataTransport,
      waiting,
      largeHeaders: new LargeBatchHeaders(),
      yieldToEventLoop: (run) => queueMicrotask(run),
      onEnd: () => {},
      onFailure: (error) => {
        throw error
      },
    },
    2,
    topic,
    replica as unknown as Replica,
    {
      kind: 'open',
      id: 1,
      topicId: topic.id,
      partition: 0,
      start: { kind: 'earliest' },
      until: null,
      clamp: false,
      isNearest: false,
      creditBytes: 1_000,
    },
  )
  read.start()
  await new Promise((resolve) => setImmediate(resolve))
  read.onTrimmed()
  expect(sent).toEqual(['placed', 'batches', 'ends'])
  read.end()
  expect(replica.trimListeners.size).toBe(0)
})
