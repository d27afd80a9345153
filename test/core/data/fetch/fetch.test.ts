// Tests fetch sessions: start positions, end bounds, round-robin over partitions, and waits that end on new records or
// topic deletion.

import { describe, expect, test } from 'bun:test'
import { FetchSession } from '../../../../src/core/data/fetch/index.ts'
import type { CursorEntry, FetchRequest, FetchStart } from '../../../../src/core/data/contracts/index.ts'
import {
  addRecordsToSession,
  BrokerRig,
  buildFetchRequest,
  drainFetchSession,
  decodeBatchRecords,
} from '../../../support/broker-rig.ts'

/** Creates the topic `t` with `count` single-record batches in each partition. */
function createFilledRig(count: number, partitions = 1, config = {}): BrokerRig {
  const rig = new BrokerRig().start().create('t', partitions, config)
  for (let partition = 0; partition < partitions; partition++) {
    for (let i = 0; i < count; i++) rig.produce('t', [`${partition}.${i}`], { partition })
  }
  return rig
}

const fetchValues = (rig: BrokerRig, fields: Partial<FetchRequest>): string[] => {
  const read = rig.run(drainFetchSession(rig.fetch('t', fields)))
  return [...read.values()].flat().map(({ value }) => value)
}

const cursorStart = (
  offset: number,
  fields: Partial<CursorEntry> = {},
): { kind: 'cursor'; entries: CursorEntry[] } => ({
  kind: 'cursor',
  entries: [{ topicId: null, partition: 0, offset, epoch: null, ...fields }],
})

describe('fetch start positions', () => {
  const cases: [string, FetchStart, string[]][] = [
    ['the first record', { kind: 'earliest' }, ['0.0', '0.1', '0.2', '0.3']],
    ['the end', { kind: 'latest' }, []],
    ['an offset', { kind: 'offset', offset: 2 }, ['0.2', '0.3']],
    ['the log end offset', { kind: 'offset', offset: 4 }, []],
    ['the last two records', { kind: 'last', count: 2 }, ['0.2', '0.3']],
    ['the last nine records of a log that has four', { kind: 'last', count: 9 }, ['0.0', '0.1', '0.2', '0.3']],
    ['a time before all records', { kind: 'time', ms: 0 }, ['0.0', '0.1', '0.2', '0.3']],
    ['a time after all records', { kind: 'time', ms: 9e12 }, []],
    ['a cursor', cursorStart(3), ['0.3']],
    ['a cursor that omits the partition', cursorStart(3, { partition: 5 }), ['0.0', '0.1', '0.2', '0.3']],
  ]

  test.each(cases)('a fetch returns the expected records when it starts at %s', (_, start, values) => {
    expect(fetchValues(createFilledRig(4), { start })).toEqual(values)
  })

  test('if a timestamp lies between two records, a fetch from that time starts at the later record, and a fetch until that time ends before it', () => {
    const rig = createFilledRig(2)
    rig.pass(1_000)
    const ms = rig.clock.now()
    rig.produce('t', ['late'])
    expect(fetchValues(rig, { start: { kind: 'time', ms } })).toEqual(['late'])
    expect(fetchValues(rig, { until: { kind: 'time', ms } })).toEqual(['0.0', '0.1'])
  })

  test.each([
    ['below the start', 0, { kind: 'below-start', offset: 0, logStartOffset: 2 }, ['0.2', '0.3']],
    ['beyond the end', 9, { kind: 'beyond-end', offset: 9, highWatermark: 4 }, []],
  ])(
    'rejects a fetch from an offset %s of the log, or clamps the offset if clamp is set',
    (_, offset, refusal, values) => {
      const rig = createFilledRig(4)
      rig.run(rig.broker.trim('t', 0, 2))
      for (const start of [{ kind: 'offset' as const, offset }, cursorStart(offset)]) {
        expect(rig.run(rig.broker.openFetch(buildFetchRequest('t', { start })))).toMatchObject(refusal)
        expect(fetchValues(rig, { start, clamp: true })).toEqual(values)
      }
    },
  )

  test('rejects a cursor of a recreated topic with topic-recreated unless clamp is set', () => {
    const rig = createFilledRig(1)
    const topicId = rig.broker.image.topicNamed('t')!.id
    rig.submit({ kind: 'delete-topic', name: 't' })
    rig.create('t')
    const start = cursorStart(1, { topicId })
    expect(rig.run(rig.broker.openFetch(buildFetchRequest('t', { start })))).toEqual({
      kind: 'topic-recreated',
      topic: 't',
    })
    rig.produce('t', ['new'])
    expect(fetchValues(rig, { start, clamp: true })).toEqual(['new'])
  })

  test.each([
    ['an unknown topic', { topics: ['none'] }, { kind: 'unknown-topic', topic: 'none' }],
    ['an invalid topic name', { topics: ['a/b'] }, { kind: 'invalid-name' }],
    ['an unknown partition', { partition: 1 }, { kind: 'unknown-partition', partition: 1, partitionCount: 1 }],
  ])('rejects a fetch of an invalid target: %s', (_, fields, refusal) => {
    expect(createFilledRig(1).run(createFilledRig(1).broker.openFetch(buildFetchRequest('t', fields)))).toMatchObject(
      refusal,
    )
  })
})

describe('fetch end bounds', () => {
  test('a fetch until a future time ends at the first batch appended at or after that time', () => {
    const rig = createFilledRig(1)
    const until = { kind: 'future' as const, ms: rig.clock.now() + 1_000 }
    const session = rig.run(rig.broker.openFetch(buildFetchRequest('t', { until })))
    if (!(session instanceof FetchSession)) throw new Error('refused')
    const [position] = session.positions
    expect(session.isComplete).toBe(false)
    rig.produce('t', ['before'])
    rig.pass(1_000)
    rig.produce('t', ['then'])
    rig.produce('t', ['later'])
    void session.read(session.ready()!, 1 << 20, (_, nextOffset): undefined => {
      expect(position.untilOffset).toBe(2)
      session.advance(position, { nextOffset: Math.min(nextOffset, position.untilOffset), corruptUntilOffset: -1 })
    })
    expect(position.offset).toBe(2)
    expect(session.isComplete).toBe(true)
  })

  test.each([
    ['latest', { kind: 'latest' as const }, ['0.0', '0.1', '0.2']],
    ['a cursor', cursorStart(2), ['0.0', '0.1']],
  ])('a fetch until %s excludes later records and reports completion', (_, until, values) => {
    const rig = createFilledRig(3)
    const session = rig.fetch('t', { until })
    rig.produce('t', ['later'])
    expect(session.isComplete).toBe(false)
    const slice = session.next(1 << 20)
    if (slice === null || slice instanceof Promise) throw new Error('not at once')
    const read = decodeBatchRecords(slice.bytes).filter(({ offset }) => offset < slice.position.untilOffset)
    expect(read.map(({ value }) => value)).toEqual(values)
    slice.position.offset = values.length
    expect(session.isComplete).toBe(true)
    expect(session.next(1 << 20)).toBeNull()
  })

  test('a fetch reads its partitions in round-robin order', () => {
    const rig = createFilledRig(3, 3)
    const session = rig.fetch('t')
    const turns: number[] = []
    for (;;) {
      const slice = session.next(1)
      if (slice === null || slice instanceof Promise) break
      turns.push(slice.position.reader.partition)
      slice.position.offset = slice.nextOffset
    }
    expect(turns).toEqual([0, 1, 2, 0, 1, 2, 0, 1, 2])
    expect(session.isCaughtUp).toBe(true)
  })

  test('a fetch does not return uncommitted records', () => {
    let syncMs = 1
    const rig = new BrokerRig({ syncMs: () => syncMs }).start().create('t')
    syncMs = 100
    const produce = rig.open('t')
    addRecordsToSession(produce, ['a'])
    const finished = produce.finish()
    rig.pass(50)
    const session = rig.fetch('t')
    expect(session.next(1 << 20)).toBeNull()
    expect(session.isCaughtUp).toBe(true)
    rig.run(finished)
    expect(session.next(1 << 20)).not.toBeNull()
  })
})

describe('waiting in a fetch session', () => {
  const parked = (rig: BrokerRig, session: ReturnType<BrokerRig['fetch']>, ms = Number.POSITIVE_INFINITY) => {
    const told: string[] = []
    void session.wait(rig.clock.monotonic() + ms).then((wake) => told.push(wake))
    rig.pass(1)
    return told
  }

  test('a fetch wait ends on a new record, the deadline, cancellation or broker shutdown', () => {
    const rig = createFilledRig(0)
    const session = rig.fetch('t')
    const advanced = parked(rig, session)
    rig.produce('t', ['a'])
    rig.pass(1)
    expect(advanced).toEqual(['advanced'])
    expect(session.next(1 << 20)).not.toBeNull()
    const late = parked(rig, session, 100)
    expect(late).toEqual([])
    rig.pass(100)
    expect(late).toEqual(['deadline'])
    const cancelled = parked(rig, session)
    session.cancelWait()
    rig.pass(0)
    expect(cancelled).toEqual(['cancelled'])
    const closing = parked(rig, session)
    expect(rig.broker.status.waiters).toBe(1)
    rig.broker.stopTakingWork()
    rig.pass(0)
    expect(closing).toEqual(['closing'])
    expect(parked(rig, session)).toEqual(['closing'])
    expect(rig.broker.status.waiters).toBe(0)
  })

  test('a fetch wait returns immediately if a record arrived since the last read', () => {
    const rig = createFilledRig(0)
    const session = rig.fetch('t')
    expect(session.next(1 << 20)).toBeNull()
    rig.produce('t', ['a'])
    expect(parked(rig, session)).toEqual(['advanced'])
    expect(session.availableBytes()).toBeGreaterThan(0)
    expect(parked(rig, session, 10)).toEqual([])
  })

  test('adding a partition wakes a waiting fetch, which reads the new partition from its first record', () => {
    const rig = createFilledRig(1)
    const session = rig.fetch('t', { start: { kind: 'latest' } })
    const wakes = parked(rig, session)
    rig.submit({ kind: 'add-partitions', name: 't', count: 2 })
    rig.pass(1)
    expect(wakes).toEqual(['advanced'])
    rig.produce('t', ['grown'], { partition: 1 })
    expect([...rig.run(drainFetchSession(session))]).toEqual([[1, [{ offset: 0, key: null, value: 'grown' }]]])
  })

  test('a fetch includes a partition that is added while the session is opening', () => {
    const rig = createFilledRig(1)
    const opening = rig.broker.openFetch(buildFetchRequest('t', { start: { kind: 'time', ms: 0 } }))
    const growing = rig.broker.submit({ kind: 'add-partitions', name: 't', count: 2 })
    const session = rig.run(opening)
    rig.run(growing)
    rig.produce('t', ['grown'], { partition: 1 })
    if (!('positions' in session)) throw new Error(session.kind)
    expect([...rig.run(drainFetchSession(session)).keys()].sort((a, b) => a - b)).toEqual([0, 1])
  })

  test('a fetch ignores newly added partitions if it names one partition or ends at the latest offset', () => {
    const rig = createFilledRig(1)
    const sessions = [rig.fetch('t', { partition: 0 }), rig.fetch('t', { until: { kind: 'latest' } })]
    rig.submit({ kind: 'add-partitions', name: 't', count: 2 })
    for (const session of sessions) {
      session.availableBytes()
      expect(session.positions).toHaveLength(1)
    }
  })

  test('deleting a topic wakes a waiting fetch and completes it with unknown-topic', () => {
    const rig = createFilledRig(1, 2)
    const session = rig.fetch('t', { start: { kind: 'latest' } })
    const wakes = parked(rig, session)
    rig.submit({ kind: 'delete-topic', name: 't' })
    expect(wakes).toEqual(['advanced'])
    // A long poll checks the available bytes, and would wait again if the session were not complete.
    expect(session.availableBytes()).toBe(0)
    expect(session.isComplete).toBe(true)
    for (const position of session.positions) expect(position.problem).toMatchObject({ kind: 'unknown-topic' })
    expect(parked(rig, session)).toEqual(['advanced'])
    expect(session.next(1 << 20)).toBeNull()
  })

  test('an append wakes each of 5,000 waiting fetches once, at most 128 per event-loop tick', () => {
    const rig = createFilledRig(0)
    const wakes: string[] = []
    for (let i = 0; i < 5_000; i++)
      void rig
        .fetch('t')
        .wait(Number.POSITIVE_INFINITY)
        .then((wake) => wakes.push(wake))
    let wokenAtOnceMax = 0
    rig.produce('t', ['a'])
    for (let before = wakes.length; ; before = wakes.length) {
      if (!rig.clock.world.step()) break
      rig.run(Promise.resolve())
      wokenAtOnceMax = Math.max(wokenAtOnceMax, wakes.length - before)
      if (wakes.length === 5_000) break
    }
    expect(wokenAtOnceMax).toBeLessThanOrEqual(128)
    expect(wakes).toHaveLength(5_000)
    expect(rig.broker.status.waiters).toBe(0)
  })

  test('if each waiting fetch covers 400 partitions, an append wakes at most 10 per event-loop tick and removes them from all wait lists', () => {
    const rig = createFilledRig(0, 400)
    const wakes: string[] = []
    for (let i = 0; i < 100; i++)
      void rig
        .fetch('t')
        .wait(Number.POSITIVE_INFINITY)
        .then((wake) => wakes.push(wake))
    let wokenAtOnceMax = 0
    rig.produce('t', ['a'])
    for (let before = wakes.length; wakes.length < 100; before = wakes.length) {
      if (!rig.clock.world.step()) break
      rig.run(Promise.resolve())
      wokenAtOnceMax = Math.max(wokenAtOnceMax, wakes.length - before)
    }
    expect(wokenAtOnceMax).toBeLessThanOrEqual(10)
    expect(wakes).toEqual(Array(100).fill('advanced'))
    const route = rig.broker.routeOf('t')
    if (!('replicas' in route)) throw new Error(route.kind)
    expect(route.replicas.map(({ waitList: room }) => room.waiters.size)).toEqual(Array(400).fill(0))
  })

  test('a waiting fetch that is cancelled after its wake-up was scheduled completes once, as cancelled', () => {
    const rig = createFilledRig(0)
    const session = rig.fetch('t')
    const wakes = parked(rig, session)
    const route = rig.broker.routeOf('t')
    if (!('replicas' in route)) throw new Error(route.kind)
    rig.broker.waiting.wake(route.replicas[0].waitList)
    session.cancelWait()
    rig.pass(10)
    expect(wakes).toEqual(['cancelled'])
  })
})

describe('fetching deleted records', () => {
  test('if the log start offset of one partition passes the fetch position, the fetch reports below-start for that partition and reads the others', () => {
    const rig = createFilledRig(3, 2)
    const session = rig.fetch('t')
    rig.run(rig.broker.trim('t', 0, 2))
    const values: string[] = []
    for (let slice = session.next(1); slice !== null; slice = session.next(1)) {
      if (slice instanceof Promise) throw new Error('not at once')
      values.push(...decodeBatchRecords(slice.bytes, slice.position.offset).map(({ value }) => value))
      slice.position.offset = slice.nextOffset
    }
    expect(values).toEqual(['1.0', '1.1', '1.2'])
    expect(session.positions[0].problem).toMatchObject({ kind: 'below-start', offset: 0, logStartOffset: 2 })
  })

  test('deleting a topic during an asynchronous read ends the fetch with unknown-topic', () => {
    const rig = createFilledRig(3, 1).restart()
    const session = rig.fetch('t')
    const reading = session.next(1 << 20)
    if (!(reading instanceof Promise)) throw new Error('read at once: nothing to be seen here')
    const deleting = rig.broker.submit({ kind: 'delete-topic', name: 't' })
    const slice = rig.run(reading)
    rig.run(deleting)
    rig.pass(100)
    if (slice !== null) slice.position.offset = slice.nextOffset
    expect(session.next(1 << 20)).toBeNull()
    expect(session.positions[0].problem).toMatchObject({ kind: 'unknown-topic', recentlyDeleted: true })
    expect(rig.halts).toEqual([])
  })

  test.each([0.05, 0.5, 1, 2, 5])(
    'if records are deleted %d ms after a read of them starts, the read returns either the records or a below-start error',
    (untilDeleteMs) => {
      const rig = createFilledRig(0, 1, { segmentBytes: 1 << 20 })
      for (let i = 0; i < 8; i++) rig.produce('t', [`${i} ${'x'.repeat(400_000)}`])
      rig.restart()
      const session = rig.fetch('t')
      const reading = session.next(1 << 20)
      if (!(reading instanceof Promise)) throw new Error('read at once: nothing to be seen here')
      rig.pass(untilDeleteMs)
      const trimming = rig.broker.trim('t', 0, 8)
      const slice = rig.run(reading)
      rig.run(trimming)
      if (slice === null) expect(session.positions[0].problem?.kind).toBe('below-start')
      else expect(decodeBatchRecords(slice.bytes)[0].offset).toBe(0)
    },
  )
})
