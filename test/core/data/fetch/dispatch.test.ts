// Tests reads through the partitions' dispatchers, at the leader and through another broker.

import { describe, expect, spyOn, test } from 'bun:test'
import type { BrokerSettings } from '../../../../src/core/broker/index.ts'
import {
  type DispatchFilter,
  type FetchRequest,
  type FetchStart,
  lastReadEpoch,
  type RecordFilter,
} from '../../../../src/core/data/contracts/index.ts'
import { DISPATCH_CACHE_BYTES_MAX } from '../../../../src/core/foundation/base/limits.ts'
import { type FetchService, FetchSession, skipHintOf } from '../../../../src/core/data/fetch/index.ts'
import type { DispatchedReader } from '../../../../src/core/data/fetch/dispatch/dispatched-reader.ts'
import { LastMatchFinder } from '../../../../src/core/data/fetch/last-matches.ts'
import { Log } from '../../../../src/core/storage/log/index.ts'
import {
  BatchAttribute,
  BatchBuilder,
  createTransactionMarker,
  NO_SEQUENCE,
  RecordFieldSpans,
} from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { ByteWriter, RecordMatcher, RecordsJsonWriter } from '../../../../src/edge/wire/index.ts'
import { fc } from '../../../fast-check.ts'
import { SimRandom } from '../../../sim/random.ts'
import { withLimits } from '../../../sim/small-limits.ts'
import { buildFetchRequest, drainFetchSession } from '../../../support/broker-rig.ts'
import { RemotePartitionRig } from '../forwarding/remote-partition-rig.ts'

const encoder = new TextEncoder()
const writer = new RecordsJsonWriter(bunCodec)
const builder = new BatchBuilder(bunCodec)
const out = new ByteWriter(1024)
const ALL: RecordFilter = { keys: null, tags: null }
const TINY_BLOCKS = { skipIndexShape: { blockBytes: 8, hashBits: 6 } }
const byKey = (...users: number[]): RecordFilter => ({ keys: new Set(users.map((user) => `u${user}`)), tags: null })
const byTag = (...tags: number[]): RecordFilter => ({ keys: null, tags: new Set(tags.map((tag) => `t${tag}`)) })
const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i)

interface ReadRecord {
  readonly partition: number
  readonly offset: number
  readonly key: string
  readonly tags: string[]
}

class DispatchRig extends RemotePartitionRig {
  readonly path: FetchService

  constructor(isRemote: boolean, partitions = 1, settings: Partial<BrokerSettings> = TINY_BLOCKS) {
    super(1, settings)
    this.create('t', partitions)
    this.path = isRemote ? this.fetchPath : this.leader.fetchPath
  }

  append(partition: number, batch: Uint8Array): void {
    this.leader.routes.route(this.topic('t').id)!.replica(partition)!.append(batch, null)
  }

  /** Appends one batch with a record for each user. */
  write(users: number[], partition = 0, options: Parameters<BatchBuilder['finish']>[0] = {}, valueBytes = 8): void {
    for (const user of users) {
      const record = new RecordFieldSpans()
      const [key, value] = [encoder.encode(`u${user}`), encoder.encode(String(user).padEnd(valueBytes, '.'))]
      Object.assign(record, { key, keyStart: 0, keyEnd: key.length, value, valueEnd: value.length })
      record.tags = [`t${user % 50}`]
      builder.add(record, this.clock.now() + user)
    }
    this.append(partition, builder.finish(options).slice())
  }

  /** Reads the topic without a dispatcher, and filters the result. */
  scan(mode: Partial<FetchRequest> = {}): (filter: RecordFilter) => ReadRecord[] {
    const reader = new Reader(this.leader.fetchPath, ALL, { ...mode, dispatch: null })
    this.pass(100)
    return ({ keys, tags }) =>
      reader.sorted.filter((one) => keys?.has(one.key) !== false && tags?.has(one.tags[0]) !== false)
  }
}

/** Follows the topic, as a subscription does. */
class Reader {
  readonly records: ReadRecord[] = []
  readonly problems: string[] = []
  session: FetchSession | null = null
  wakeCount = 0
  #resumed: PromiseWithResolvers<void> | null = null

  constructor(
    readonly path: FetchService,
    readonly filter: DispatchFilter,
    readonly fields: Partial<FetchRequest> = {},
    readonly recordsPerRead = Infinity,
  ) {
    void this.#follow(fields.start ?? { kind: 'earliest' })
  }

  get sorted(): ReadRecord[] {
    return this.records.toSorted((a, b) => a.partition - b.partition)
  }

  setPaused(isPaused: boolean): void {
    this.#resumed?.resolve()
    this.#resumed = isPaused ? Promise.withResolvers<void>() : null
  }

  reconnect(): void {
    const { session } = this
    if (session === null) return
    session.skipExcluded()
    const entries = session.positions.map((position) => {
      const { reader, offset } = position
      return { topicId: reader.topicId, partition: reader.partition, offset, epoch: lastReadEpoch(position) }
    })
    this.close()
    void this.#follow({ kind: 'cursor', entries })
  }

  close(): void {
    this.session?.close()
    this.session = null
  }

  async #follow(start: FetchStart): Promise<void> {
    const fields = { isStanding: true, dispatch: this.filter, skipHint: skipHintOf(this.filter), ...this.fields, start }
    const session = await this.path.open(buildFetchRequest('t', fields))
    if (!(session instanceof FetchSession)) return void this.problems.push(session.kind)
    for (this.session = session; this.session === session; await this.#resumed?.promise) {
      const read = await session.next(5_000)
      if (this.session !== session) return
      for (const { problem } of session.positions) if (problem !== null) return void this.problems.push(problem.kind)
      if (read === null) {
        await session.wait(Infinity)
        this.wakeCount++
        continue
      }
      out.clear()
      const written = writer.write(out, read.bytes, {
        form: 'records',
        topic: null,
        partition: read.position.reader.partition,
        fromOffset: read.position.offset,
        untilOffset: Infinity,
        recordsMax: this.recordsPerRead,
        bytesMax: Infinity,
        recordsBefore: 0,
        inflatedBytesMax: Infinity,
        wantedTags: this.filter.tags,
        match: RecordMatcher.ofKeys(this.filter.keys),
      })
      this.records.push(...(JSON.parse(`[${new TextDecoder().decode(out.view())}]`) as ReadRecord[]))
      session.advance(read.position, written)
    }
  }
}

function runScenario(isRemote: boolean, seed: number): void {
  const random = new SimRandom(seed, 'dispatch')
  const rig = new DispatchRig(isRemote, 2)
  const filters = [ALL, byKey(1), byKey(1), byKey(1, 2, 3), byKey(99), byTag(1), byTag(...range(25))]
  filters.push({ keys: byKey(1, 2).keys, tags: byTag(2).tags })
  const readers: Reader[] = []
  const join = (filter = random.pick(filters)): unknown =>
    readers.push(new Reader(rig.path, filter, { isUncommitted: random.chance(0.2) }, random.pick([7, Infinity])))
  for (const filter of filters) join(filter)
  const write = (options: Parameters<DispatchRig['write']>[2] = {}): void => {
    const lastUser = random.pick([3, 70])
    const users = range(random.pick([1, 1, 5, 100])).map(() => random.int(0, lastUser))
    rig.write(users, random.int(0, 1), { compression: random.pick(['none', 'zstd'] as const), ...options })
  }
  const producer = { producerId: 1, producerEpoch: 0 }
  const endTransaction = (): void => {
    const marker = { ...producer, isCommitted: random.chance(0.5), atMs: 0 }
    for (const partition of [0, 1]) rig.append(partition, createTransactionMarker(bunCodec, marker))
    producer.producerId++
  }
  const heal = (): void => {
    rig.wire.heal()
    rig.lead(1, 't')
  }
  const steps: (() => unknown)[] = [
    write,
    write,
    write,
    () => write({ ...producer, attributes: BatchAttribute.transactional, baseSequence: NO_SEQUENCE }),
    endTransaction,
    join,
    () => random.pick(readers).reconnect(),
    () => random.pick(readers).setPaused(random.chance(0.5)),
    () => rig.path.dispatchers.cache.evict(Infinity),
    () => random.pick([() => rig.wire.cut(), () => rig.lead(null, 't'), heal, heal, heal])(),
  ]
  for (let i = 0; i < 50; i++) {
    random.pick(steps)()
    rig.pass(random.pick([0, 0.1, 1, 1, 10, 700]))
  }
  endTransaction()
  heal()
  for (const reader of readers) reader.setPaused(false)
  rig.pass(3_000)
  const [committed, uncommitted] = [rig.scan(), rig.scan({ isUncommitted: true })]
  for (const reader of readers) {
    expect(reader.problems).toEqual([])
    expect(reader.sorted).toEqual((reader.fields.isUncommitted === true ? uncommitted : committed)(reader.filter))
    reader.close()
  }
  rig.pass(10_000)
  expect([rig.path.dispatchers.cache.usedBytes, rig.reads.usedBytes, rig.served.readCount]).toEqual([0, 0, 0])
}

describe.each([
  ['at the leader', false],
  ['through another broker', true],
])('dispatched reads %s', (_, isRemote) => {
  test('each reader receives what a plain scan gives, despite reconnects, transactions, pauses and leader loss', async () => {
    await fc.assert(
      fc.property(fc.noShrink(fc.nat()), (seed) => runScenario(isRemote, seed)),
      { numRuns: 25 },
    )
  })

  test.each([
    ['key', byKey],
    ['tag', byTag],
  ])('a record is read once and wakes only the reader of its %s', (_name, filterOf) => {
    const rig = new DispatchRig(isRemote)
    const readers = range(50).map((user) => new Reader(rig.path, filterOf(user)))
    rig.pass(100)
    for (const reader of readers) reader.wakeCount = 0
    using reads = spyOn(Log.prototype, 'readBorrowed')
    rig.write([7])
    rig.pass(3_000)
    expect(reads).toHaveBeenCalledTimes(1)
    expect(range(50).filter((user) => readers[user].wakeCount > 0)).toEqual([7])
    expect(readers[7].records).toMatchObject([{ key: 'u7' }])
  })

  test('readers that catch up together share their reads', () => {
    const rig = new DispatchRig(isRemote)
    rig.write(range(100))
    rig.pass(100)
    using reads = spyOn(Log.prototype, 'readBorrowed')
    const start: FetchStart = { kind: 'cursor', entries: [{ topicId: null, partition: 0, offset: 0, epoch: null }] }
    for (const user of range(100)) {
      const reader = new Reader(rig.path, byKey(user), { start })
      rig.pass(8)
      expect(reader.records).toMatchObject([{ offset: user }])
    }
    expect(reads.mock.calls.length).toBeLessThan(5)
  })

  test('a trim is a gap only for the reader that has lost a record', () => {
    const rig = new DispatchRig(isRemote)
    const [idle, slow] = [new Reader(rig.path, byKey(1)), new Reader(rig.path, byKey(2))]
    rig.pass(100)
    slow.setPaused(true)
    rig.write([2, 3])
    rig.pass(60_000)
    rig.run(rig.leader.fetchPath.trim('t', 0, 2))
    rig.write([1])
    slow.setPaused(false)
    rig.pass(100)
    expect([idle.problems, idle.records.length, slow.problems]).toEqual([[], 1, ['below-start']])
  })

  test('idle readers that store their position are woken in turn, and only after it has moved', () => {
    const rig = new DispatchRig(isRemote)
    const readers = range(30).map(() => new Reader(rig.path, { ...byTag(1), storesPosition: true }))
    rig.pass(100)
    for (const reader of readers) reader.wakeCount = 0
    rig.write([2])
    rig.pass(1_100)
    expect(readers.filter(({ session }) => session!.positions[0].offset === 1)).toHaveLength(20)
    rig.pass(10_000)
    expect(readers.map(({ wakeCount }) => wakeCount)).toEqual(readers.map(() => 1))
  })

  test('a paused reader holds no memory beyond the limit, and loses nothing', () => {
    const rig = new DispatchRig(isRemote)
    const reader = new Reader(rig.path, byKey(1))
    rig.pass(100)
    reader.setPaused(true)
    for (const i of range(45)) {
      rig.write([i % 40], 0, {}, 900_000)
      rig.pass(20)
    }
    expect(rig.path.dispatchers.cache.usedBytes).toBeWithin(DISPATCH_CACHE_BYTES_MAX / 2, DISPATCH_CACHE_BYTES_MAX + 1)
    reader.setPaused(false)
    rig.pass(1_000)
    expect(reader.records.map(({ offset }) => offset)).toEqual([1, 41])
  })

  test('the last matches are the newest records of a plain scan', () => {
    const rig = new DispatchRig(isRemote, 3)
    const random = new SimRandom(1, 'last')
    for (let i = 0; i < 60; i++) {
      rig.write(
        range(random.pick([1, 30])).map(() => random.int(0, 60)),
        random.int(0, 2),
      )
      rig.pass(5)
    }
    const scan = rig.scan() as (filter: RecordFilter) => (ReadRecord & { appendedAt: number })[]
    const source = { openFetch: (request: FetchRequest) => rig.path.open(request) }
    for (const filter of [ALL, byKey(1), byKey(99), byTag(2, 3)]) {
      for (const count of [1, 7, 5_000]) {
        const found = rig.run(new LastMatchFinder(source, buildFetchRequest('t'), filter).find(count))
        if ('kind' in found) throw new Error(found.kind)
        const matches = scan(filter).sort((a, b) => +new Date(a.appendedAt) - +new Date(b.appendedAt))
        expect(matches.filter(({ partition, offset }) => offset >= found.start[partition].offset)).toEqual(
          matches.slice(-count),
        )
      }
    }
  })
})

describe.each([
  ['at the leader', false],
  ['through another broker', true],
])('the skip index %s', (_, isRemote) => {
  /** Indexes the keys of the topic at its leader. */
  function index(rig: DispatchRig): void {
    const session = rig.run(rig.leader.fetchPath.open(buildFetchRequest('t', { skipHint: skipHintOf(byKey(99)) })))
    rig.run(drainFetchSession(session as FetchSession))
  }

  test.each(['a lost connection', 'a backlog'])('hides nothing from a reader that shares a fetch after %s', (cause) => {
    const rig = new DispatchRig(isRemote)
    const first = new Reader(rig.path, byKey(1))
    rig.pass(100)
    const second = new Reader(rig.path, byKey(2))
    rig.pass(100)
    if (cause === 'a backlog') rig.wire.delayMs = () => 200
    else rig.wire.cut()
    for (let i = 0; i < 20; i++) rig.write([2], 0, {}, 100_000)
    rig.pass(50)
    index(rig)
    rig.wire.heal()
    rig.pass(10_000)
    expect([first.records.length, second.records.length]).toEqual([0, 20])
  })

  test('hides nothing from readers that catch up after others', () => {
    const rig = new DispatchRig(isRemote)
    for (const user of range(10)) rig.write([user])
    rig.pass(100)
    index(rig)
    for (const user of range(10)) {
      const reader = new Reader(rig.path, byKey(user))
      rig.pass(20)
      expect(reader.records).toMatchObject([{ offset: user }])
    }
  })

  test('still helps a private fetch after it has reconnected', () => {
    const rig = new DispatchRig(isRemote)
    const session = rig.run(rig.path.open(buildFetchRequest('t', { skipHint: skipHintOf(byKey(1)) })))
    rig.wire.cut()
    for (const user of [2, 2, 1]) rig.write([user])
    rig.pass(100)
    index(rig)
    rig.wire.heal()
    expect(rig.run(drainFetchSession(session as FetchSession)).get(0)).toMatchObject([{ key: 'u1' }])
  })

  test('does not move the end of a read until a future time', () => {
    const rig = new DispatchRig(isRemote)
    const until = { kind: 'future', ms: Math.floor(rig.clock.now()) + 1_000 } as const
    const session = rig.run(
      rig.path.open(buildFetchRequest('t', { until, skipHint: skipHintOf(byKey(1)) })),
    ) as FetchSession
    for (let i = 0; i < 3; i++) {
      rig.write([2])
      rig.pass(700)
    }
    index(rig)
    while (!session.isComplete) session.positions[0].offset = rig.run(Promise.resolve(session.next(5_000)))!.nextOffset
    expect(session.positions[0].untilOffset).toBe(2)
  })

  /** Writes one record of user 1, and then 12 MB of other records. */
  function buryRecord(settings: Partial<BrokerSettings> = {}): DispatchRig {
    const rig = new DispatchRig(isRemote, 1, settings)
    rig.write([1])
    for (let i = 0; i < 120; i++) rig.write([2, 3, 4, 5, 6, 7, 8, 9, 10, 11], 0, {}, 10_000)
    rig.pass(500)
    return rig
  }

  /** Returns the start of the last match. Each window takes `windowMs`. */
  async function findLast(rig: DispatchRig, user: number, windowMs = 0): Promise<number | 'truncated'> {
    const openFetch: FetchService['open'] = async (request) => {
      await rig.leader.timers.sleep(windowMs)
      return rig.path.open(request)
    }
    const finder = new LastMatchFinder({ openFetch }, buildFetchRequest('t'), byKey(user))
    const found = await finder.find(1)
    if ('kind' in found) throw new Error(found.kind)
    return finder.isTruncated ? 'truncated' : found.start[0].offset
  }

  const withScanLimit = (bytes: number, run: () => void): void =>
    withLimits({ LAST_MATCHES_SCAN_BYTES_MAX: bytes }, run)

  test('lets a search for the last matches pass its limit until the index is full', () => {
    withScanLimit(1 << 20, () => {
      const [roomy, full] = [buryRecord(), buryRecord({ budgets: { skipIndexBytesMax: 8_000 } })]
      expect(roomy.run(findLast(roomy, 1))).toBe(0)
      expect(full.run(findLast(full, 1))).toBe('truncated')
      expect(full.path.backgroundSearches.size).toBe(0)
    })
  })

  test('is completed in the background after a slow search was truncated', () => {
    withScanLimit(1 << 20, () => {
      const rig = buryRecord()
      expect(rig.run(findLast(rig, 1, 1_000))).toBe('truncated')
      expect(rig.path.backgroundSearches.size).toBe(1)
      rig.pass(59_000)
      expect([rig.path.backgroundSearches.size, rig.reads.usedBytes]).toEqual([0, 0])
      expect(rig.run(findLast(rig, 1, 1_000))).toBe(0)
    })
  })

  test('does not keep a slow search that scans nothing from responding', () => {
    const rig = buryRecord()
    index(rig)
    expect(rig.run(findLast(rig, 1, 6_000))).toBe('truncated')
  })

  test('does not make a search spend its limit on old records before it has seen newer ones', () => {
    const rig = buryRecord({ budgets: { skipIndexBytesMax: 1_000 } })
    rig.write([50])
    const offset = 1_201
    for (let i = 0; i < 6; i++) rig.write(range(1_000).fill(2))
    rig.pass(500)
    const start = { kind: 'offset', offset: offset + 1 } as const
    const tail = rig.run(
      rig.leader.fetchPath.open(buildFetchRequest('t', { partition: 0, start, skipHint: skipHintOf(byKey(99)) })),
    )
    rig.run(drainFetchSession(tail as FetchSession))
    withScanLimit(3 << 20, () => expect(rig.run(findLast(rig, 50))).toBe(offset))
  })
})

test('a read by key finds its records at the edges of the key groups of a large batch', () => {
  const rig = new DispatchRig(false)
  const offsets = [127, 256, 257, 640]
  rig.write(range(641).map((offset) => (offsets.includes(offset) ? 1 : 2)))
  const reader = new Reader(rig.path, { ...byKey(1), tags: byTag(1).tags }, { dispatch: null })
  rig.pass(100)
  expect(reader.records.map(({ offset }) => offset)).toEqual(offsets)
})

test('many idle readers wait on one fetch per partition, which holds no memory', () => {
  const rig = new DispatchRig(true, 16)
  const readers = range(200).map(() => new Reader(rig.path, ALL, { isStanding: false }))
  rig.pass(500)
  expect([rig.served.readCount, rig.reads.usedBytes]).toEqual([16, 0])
  rig.write([1], 5)
  rig.pass(100)
  expect(readers.map(({ records }) => records.length)).toEqual(readers.map(() => 1))
})

test('a poll holds no memory for a partition whose leader did not respond', () => {
  const rig = new DispatchRig(true, 2)
  rig.wire.cut()
  const reader = new Reader(rig.path, ALL, { isStanding: false })
  rig.pass(3_000)
  expect([reader.problems, rig.reads.usedBytes]).toEqual([['not-leader'], 0])
})

test('many polls resume on one fetch when their leader returns', () => {
  const rig = new DispatchRig(true)
  rig.wire.cut()
  const count = 100
  const request = buildFetchRequest('t', { dispatch: ALL, start: { kind: 'earliest' } })
  const sessions = range(count).map(() => rig.clock.run(Promise.resolve(rig.path.open(request))) as FetchSession)
  const readAll = () => sessions.map((session) => rig.clock.run(Promise.resolve(session.next(5_000))))
  expect(rig.reads.usedBytes).toBe(0)
  rig.wire.heal()
  for (let round = 0; round < 2; round++) {
    rig.pass(1_000)
    expect(rig.reads.usedBytes).toBeLessThanOrEqual(rig.reads.limitBytes)
    readAll()
  }
  expect(rig.reads.fetchCount).toBe(1)
  rig.write([1])
  rig.pass(100)
  expect(readAll()).not.toContain(null)
})

test('a dispatcher ends only if a recovery has lost a record that it has read', () => {
  const rig = new DispatchRig(true)
  const reader = new Reader(rig.path, byKey(1))
  rig.pass(100)
  rig.write([1, 2])
  rig.pass(100)
  const { dispatcher } = reader.session!.positions[0].reader as DispatchedReader
  const topic = rig.topic('t')
  const endsAfterLossAt = (offset: number): boolean => {
    const partitions = [{ ...topic.partitions[0], losses: [{ epoch: 99, offset }] }]
    spyOn(rig.path, 'route').mockReturnValueOnce({ topic: { ...topic, partitions } } as never)
    dispatcher.checkTopic()
    return dispatcher.hasEnded
  }
  expect([2, 1].map(endsAfterLossAt)).toEqual([false, true])
})
