// Tests the deletion of a topic while other operations use it. In any interleaving, every operation must complete, no
// invariant may break, and the data must be removed permanently.

import { describe, expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import type { TopicId } from '../../../../src/core/foundation/base/index.ts'
import { FetchSession } from '../../../../src/core/data/fetch/index.ts'
import { ProduceSession } from '../../../../src/core/data/produce/index.ts'
import { TopicRoutingTable } from '../../../../src/core/data/replicas/index.ts'
import { keepAllUnsynced, loseAllUnsynced } from '../../../sim/disk.ts'
import {
  addRecordsToSession,
  BrokerRig,
  buildFetchRequest,
  buildProduceRequest,
  buildIdempotencyKey,
} from '../../../support/broker-rig.ts'

type TopicOperation =
  'produce' | 'keyed' | 'numbered' | 'stream' | 'trim' | 'fetch' | 'time' | 'poll' | 'maintain' | 'alter' | 'grow'

const TOPIC_OPERATIONS: readonly TopicOperation[] = [
  ...([
    'produce',
    'keyed',
    'numbered',
    'stream',
    'trim',
    'fetch',
    'time',
    'poll',
    'maintain',
    'alter',
    'grow',
  ] as const),
]
const EXPECTED_ERRORS = [
  'unknown-topic',
  'closing',
  'below-start',
  'beyond-end',
  'no-space',
  'sequence-gap',
  'producer-unknown',
  'cannot-shrink',
]

/** Performs one operation on the topic and returns a label for its result. */
async function runOperation(rig: BrokerRig, what: TopicOperation, number: number): Promise<string> {
  const { broker } = rig
  switch (what) {
    case 'produce':
      return produceOnce(rig, {})
    case 'keyed':
      return produceOnce(rig, { idempotency: buildIdempotencyKey(`${number % 3}`) })
    case 'numbered': {
      const granted = await broker.newProducer()
      if (!('producerId' in granted)) return granted.kind
      const producer = { id: granted.producerId, epoch: granted.producerEpoch, sequence: number }
      return produceOnce(rig, { partition: 0, producer })
    }
    case 'stream':
      return produceStream(rig)
    case 'trim': {
      const reply = await broker.trim('t', 0, number % 4)
      return 'kind' in reply ? reply.kind : 'trimmed'
    }
    case 'fetch':
    case 'time': {
      const start = what === 'time' ? { kind: 'time' as const, ms: rig.clock.now() - 1 } : { kind: 'earliest' as const }
      const session = await broker.openFetch(buildFetchRequest('t', { start }))
      if (!(session instanceof FetchSession)) return session.kind
      for (let slice = await session.next(100); slice !== null; slice = await session.next(100)) {
        slice.position.offset = slice.nextOffset
      }
      return session.positions[0].problem?.kind ?? 'read'
    }
    case 'poll': {
      const session = await broker.openFetch(buildFetchRequest('t', { start: { kind: 'latest' } }))
      if (!(session instanceof FetchSession)) return session.kind
      // Acts as a long poll without a deadline, which only the deletion or one megabyte of data can end.
      while (!session.isComplete && session.availableBytes() < 1 << 20) await session.wait(Number.POSITIVE_INFINITY)
      return session.positions[0].problem?.kind ?? 'polled'
    }
    case 'maintain': {
      const route = broker.routeOf('t')
      if (!(route instanceof TopicRoutingTable)) return route.kind
      for (const replica of route.replicas) await replica.maintain()
      return 'maintained'
    }
    case 'alter': {
      const config = { retentionBytes: 1 << 20, segmentBytes: (1 + (number % 3)) << 20 }
      return (await broker.submit({ kind: 'alter-topic', name: 't', config })).kind
    }
    case 'grow':
      return (await broker.submit({ kind: 'add-partitions', name: 't', count: 4 + (number % 4) })).kind
  }
}

async function produceOnce(rig: BrokerRig, fields: Parameters<typeof buildProduceRequest>[1]): Promise<string> {
  const session = await rig.broker.openProduce(buildProduceRequest('t', fields))
  if (!(session instanceof ProduceSession)) return session.kind
  addRecordsToSession(session, ['a', 'b'])
  return (await session.finish()).refusal?.kind ?? 'kept'
}

async function produceStream(rig: BrokerRig): Promise<string> {
  const session = await rig.broker.openProduce(buildProduceRequest('t', { streaming: true }))
  if (!(session instanceof ProduceSession)) return session.kind
  for (let i = 0; i < 5 && session.refusal === null; i++) {
    addRecordsToSession(session, ['a', 'b'])
    session.flush()
    await session.drained()
  }
  return (await session.finish()).refusal?.kind ?? 'kept'
}

function foldersOf(rig: BrokerRig): string[] {
  return rig.disk.list('topics')
}

describe('during topic deletion', () => {
  test('if a topic is deleted, every concurrent operation on it completes with a known result', async () => {
    const told = new Set<string>()
    const schedule = fc.array(
      fc.record({ what: fc.constantFrom(...TOPIC_OPERATIONS), afterMs: fc.double({ min: 0, max: 2, noNaN: true }) }),
      {
        minLength: 1,
        maxLength: 12,
      },
    )
    const property = fc.property(
      schedule,
      fc.double({ min: 0, max: 3, noNaN: true }),
      fc.boolean(),
      (steps, deleteAfterMs, isCold) => {
        const rig = new BrokerRig({ settings: { autoCreateTopics: false } }).start()
        rig.create('t', 3, { segmentBytes: 1 << 20, retentionMs: 3_600_000 })
        const producer = rig.numbered()
        for (let sequence = 0; sequence < 4; sequence++) rig.produce('t', ['x'.repeat(2_000)], producer(sequence))
        if (isCold) rig.restart()
        const answers: Promise<string>[] = []
        const after = (ms: number, run: () => Promise<string>): void =>
          void answers.push(
            new Promise((resolve, reject) => rig.clock.after(ms, () => void run().then(resolve, reject))),
          )
        steps.forEach(({ what, afterMs }, number) => after(afterMs, () => runOperation(rig, what, number)))
        after(deleteAfterMs, async () => (await rig.broker.submit({ kind: 'delete-topic', name: 't' })).kind)
        const given = rig.run(Promise.all(answers))
        for (const answer of given) told.add(answer)
        rig.pass(20_000)
        expect(rig.halts).toEqual([])
        expect(rig.broker.status).toMatchObject({ topics: 0, partitions: 0, waiters: 0 })
        expect(foldersOf(rig)).toEqual([])
      },
    )
    await fc.assert(property, { numRuns: 150, seed: 11 })
    for (const answer of told) {
      const isFine = ['kept', 'read', 'trimmed', 'altered', 'grown', 'deleted', 'maintained', 'polled'].includes(answer)
      expect(isFine || EXPECTED_ERRORS.includes(answer) ? '' : answer).toBe('')
    }
    expect([...told]).toEqual(expect.arrayContaining(['kept', 'read', 'trimmed', 'unknown-topic']) as never)
  })

  test('housekeeping in progress does not write to the directory of a deleted topic', () => {
    for (let afterMs = 1_980; afterMs < 2_010; afterMs += 0.1) {
      const rig = new BrokerRig().start().create('t', 1, { retentionBytes: 0, segmentMs: 1_000 })
      rig.produce('t', ['a'], rig.numbered()(0))
      rig.pass(afterMs)
      rig.submit({ kind: 'delete-topic', name: 't' })
      rig.pass(100)
      expect(rig.halts).toEqual([])
      expect(foldersOf(rig)).toEqual([])
    }
  })

  test('appends in flight are synced and acknowledged when their topic is deleted', () => {
    const rig = new BrokerRig().start().create('t', 4)
    const sessions = Array.from({ length: 8 }, () => rig.open('t'))
    for (const session of sessions) addRecordsToSession(session, ['a'])
    const finished = sessions.map((session) => session.finish())
    const deleted = rig.broker.submit({ kind: 'delete-topic', name: 't' })
    for (const outcome of rig.run(Promise.all(finished))) expect(outcome).toMatchObject({ count: 1, refusal: null })
    expect(rig.run(deleted).kind).toBe('deleted')
  })

  test('deleting a topic on a full disk frees its space', () => {
    const rig = new BrokerRig().start().create('t', 2).create('u')
    for (let i = 0; i < 20; i++) rig.produce('t', ['x'.repeat(10_000)])
    rig.fill()
    expect(rig.produce('t', ['one too many']).refusal).toMatchObject({ kind: 'disk-low' })
    rig.disk.totalBytes += 400
    expect(rig.submit({ kind: 'delete-topic', name: 't' })).toBe('deleted')
    rig.pass(2_000)
    expect(rig.halts).toEqual([])
    expect(foldersOf(rig)).toHaveLength(1)
    expect(rig.disk.freeBytes).toBeGreaterThan(100_000)
  })
})

describe('after topic deletion', () => {
  test.each([
    ['a process kill', null],
    ['a power loss that drops directory changes', loseAllUnsynced],
    ['a power loss that keeps directory changes', keepAllUnsynced],
  ])('a restart removes the remaining files of a deleted topic after %s', (_, outcome) => {
    for (let calls = 0; calls < 12; calls++) {
      const rig = new BrokerRig().start().create('t', 2).create('other')
      rig.produce('t', ['a'])
      rig.produce('other', ['stays'])
      expect(rig.submit({ kind: 'delete-topic', name: 't' })).toBe('deleted')
      for (let i = 0; i < calls; i++) rig.clock.world.step()
      rig.crash(outcome)
      rig.pass(100)
      expect(rig.broker.image.names).toEqual(['other'])
      expect(foldersOf(rig)).toEqual([rig.broker.image.topicNamed('other')!.id])
      expect(rig.values('other')).toEqual(['stays'])
      expect(rig.complaints.filter((event) => event.startsWith('stray'))).toEqual([])
    }
  })

  test('a topic directory that is not in the metadata is moved to the "stray" folder without overwriting an earlier directory there', () => {
    const rig = new BrokerRig().start().create('t')
    const stray: TopicId = rig.broker.image.topicNamed('t')!.id
    for (const expected of [[stray], [stray, `${stray}.again`]]) {
      const path = `topics/${stray.replace(/^./, 'z')}/0`
      rig.disk.createFolder(path)
      rig.disk.open(`${path}/00000000000000000000.log`, 'create').write(new Uint8Array([1, 2, 3]), 0)
      rig.restart()
      expect(rig.disk.list('stray').map((name) => name.replace(/^z/, stray[0]))).toEqual(expected)
    }
    expect(rig.complaints).toContain('stray-topic-folder')
    expect(rig.disk.contentOf(`stray/${stray.replace(/^./, 'z')}/0/00000000000000000000.log`)).toHaveLength(3)
    expect(rig.values('t')).toEqual([])
  })

  test('the list of created partitions drops deleted topics and keeps the others', () => {
    const rig = new BrokerRig().start().create('stays', 2)
    const listed = () => new TextDecoder().decode(rig.disk.contentOf('partitions')).trimEnd().split('\n')
    const kept = listed()
    let longest = 0
    for (let i = 0; i < 11; i++) {
      rig.create('t', 100)
      longest = Math.max(longest, listed().length)
      expect(rig.submit({ kind: 'delete-topic', name: 't' })).toBe('deleted')
      rig.pass(1_000)
    }
    expect(longest).toBeGreaterThan(1_000)
    expect(listed()).toEqual(kept)

    rig.create('later')
    const all = [...kept, expect.stringContaining(`${rig.broker.image.topicNamed('later')!.id} 0 `)]
    expect(listed()).toEqual(all)
    rig.crash(loseAllUnsynced)
    expect(listed()).toEqual(all)
  })

  test('a topic recreated under the same name has a new id and none of the old records', () => {
    const rig = new BrokerRig().start().create('t')
    rig.produce('t', ['old'])
    const before = rig.broker.image.topicNamed('t')!.id
    rig.submit({ kind: 'delete-topic', name: 't' })
    rig.create('t')
    expect(rig.broker.image.topicNamed('t')!.id).not.toBe(before)
    rig.produce('t', ['new'])
    rig.restart()
    expect(rig.values('t')).toEqual(['new'])
  })
})
