// Unit tests for a shared feed: how members join and drop out, and which cursor the feed reports.

import { expect, test } from 'bun:test'
import { MemoryPool } from '../../../../src/core/foundation/base/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SharedFeed, type SharedFeedSubscriber } from '../../../../src/edge/frontends/subscriptions/feed/feed.ts'
import { SharedFeedRegistry } from '../../../../src/edge/frontends/subscriptions/feed/feed-registry.ts'
import {
  type OpenedSubscriptionSession,
  openSubscriptionSession,
} from '../../../../src/edge/frontends/subscriptions/open-subscription.ts'
import {
  SharedChunkEncodingResources,
  type ChunkReadResult,
  ChunkReader,
} from '../../../../src/edge/frontends/subscriptions/feed/chunk-reader.ts'
import { Problem, RecordsJsonWriter } from '../../../../src/edge/wire/index.ts'
import { SubscriptionRig } from './subscription-rig.ts'

class FakeFeedMember implements SharedFeedSubscriber {
  taken = 0
  hasReportedEnd = true
  readers: ChunkReader[] = []
  constructor(readonly onTake: (step: ChunkReadResult) => boolean = () => true) {}

  offer(step: ChunkReadResult): boolean {
    const isTaken = this.onTake(step)
    if (isTaken) this.taken++
    return isTaken
  }

  reportEnd(): void {
    this.hasReportedEnd = true
  }

  continueWithOwnReader(reader: ChunkReader): void {
    this.readers.push(reader)
  }

  fail(error: unknown): void {
    throw error
  }
}

function createReader(rig: SubscriptionRig): ChunkReader {
  const asked = {
    topics: ['t'],
    partition: null,
    start: { kind: 'latest' as const },
    keys: null,
    tags: null,
    isNearest: false,
    isUncommitted: false,
  }
  const opened = rig.clock.run(openSubscriptionSession(rig.broker, asked))
  if (opened instanceof Problem) throw new Error(opened.detail)
  return new ChunkReader(
    new SharedChunkEncodingResources(new RecordsJsonWriter(bunCodec), 1 << 20, new MemoryPool(64 << 20, rig.clock)),
    (opened as OpenedSubscriptionSession).session,
    null,
    {
      key: 'k',
      sub: 's',
    },
  )
}

function createFeeds(rig: SubscriptionRig): SharedFeedRegistry {
  return new SharedFeedRegistry(() => new Promise((resolve) => rig.clock.yieldToEventLoop(resolve)))
}

test('a log reader shared by subscribers reports no cursor while it is delivering records to them', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const cursors: (string | null)[] = []
  const member = new FakeFeedMember(() => {
    cursors.push(feed.cursor)
    return true
  })
  const feed = createFeeds(rig).join(member, createReader(rig)) as SharedFeed
  rig.settle()
  const before = feed.cursor
  rig.produce('t', [1])
  expect(cursors).toEqual([null])
  expect([before, feed.cursor].map((cursor) => /_([0-9]+\.[0-9]+)/.exec(cursor!)?.[1])).toEqual(['0.0', '0.1'])
})

test('a shared log reader delivers a record once to each of 1,000 subscribers, spread over several event-loop ticks', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const feeds = createFeeds(rig)
  let turnsSeen = new Set<number>()
  const members = Array.from(
    { length: 1_000 },
    () =>
      new FakeFeedMember(() => {
        turnsSeen.add(rig.clock.world.events)
        return true
      }),
  )
  for (const member of members) {
    expect(feeds.join(member, createReader(rig))).toBeInstanceOf(SharedFeed)
    rig.settle()
  }
  expect(rig.broker.status.waiters).toBe(1)
  turnsSeen = new Set()
  rig.produce('t', [1])
  expect(new Set(members.map(({ taken }) => taken))).toEqual(new Set([1]))
  expect(turnsSeen.size).toBeGreaterThanOrEqual(4)
})

test('a subscriber that cannot accept records leaves the shared log reader and continues from the same position with its own reader', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const feeds = createFeeds(rig)
  const steady = new FakeFeedMember()
  const stuck = new FakeFeedMember(() => false)
  void feeds.join(steady, createReader(rig))
  rig.settle()
  void feeds.join(stuck, createReader(rig))
  rig.produce('t', ['a'])
  expect([steady.taken, stuck.taken, stuck.readers.length]).toEqual([1, 0, 1])
  const step = stuck.readers[0].next()
  expect(step).toMatchObject({ kind: 'unit', recordCount: 1 })
  expect(feeds.join(stuck, stuck.readers[0])).toBeInstanceOf(SharedFeed)
})

test('a subscriber that is ahead of the shared log reader waits for that reader to catch up and then joins it', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const feeds = createFeeds(rig)
  const first = new FakeFeedMember()
  void feeds.join(first, createReader(rig))
  rig.settle()
  const second = new FakeFeedMember()
  const reader = createReader(rig)
  let joined: SharedFeed | Promise<void> | null = null
  // Intercept the moment after the commit and before the waiters are woken.
  const { waiting } = rig.broker
  const wake = waiting.wake.bind(waiting)
  waiting.wake = (room) => {
    while (reader.next() !== null);
    joined = feeds.join(second, reader)
    wake(room)
  }
  rig.produce('t', [1])
  waiting.wake = wake
  expect(joined).toBeInstanceOf(Promise)
  expect([first.taken, second.taken]).toEqual([1, 0])
  expect(feeds.join(second, reader)).toBeInstanceOf(SharedFeed)
  rig.produce('t', [2])
  expect([first.taken, second.taken]).toEqual([2, 1])
  expect(rig.broker.status.waiters).toBe(1)
})

test('a shared log reader closes when its last subscriber leaves or the broker stops', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const feeds = createFeeds(rig)
  const member = new FakeFeedMember()
  const feed = feeds.join(member, createReader(rig)) as SharedFeed
  rig.settle()
  feed.leave(member)
  rig.settle()
  expect([feeds.count, rig.broker.status.waiters]).toEqual([0, 0])
  void feeds.join(member, createReader(rig))
  rig.settle()
  rig.broker.stopTakingWork()
  rig.settle()
  expect(feeds.count).toBe(0)
})

test('a shared log reader tells a subscriber that it has caught up, although no record arrives', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const member = Object.assign(new FakeFeedMember(), { hasReportedEnd: false })
  void new SharedFeedRegistry(() => Promise.resolve()).join(member, createReader(rig))
  rig.settle()
  expect(member).toMatchObject({ hasReportedEnd: true, taken: 0 })
})

test('a reader is not at the end before it has reported the reset of every partition', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t', 2)
  const reader = createReader(rig)
  for (const partition of [0, 1]) {
    rig.produce('t', [1, 2], partition)
    rig.clock.run(rig.broker.trim('t', partition, 2))
  }
  const steps = [0, 1].map(() => [rig.clock.run(Promise.resolve(reader.next()))?.kind, reader.isAtEnd])
  expect(steps).toEqual([
    ['reset', false],
    ['reset', true],
  ])
})
