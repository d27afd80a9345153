// Tests partition retirement. A retiring partition rejects new records immediately, stays readable until its removal
// time and is then deleted. Other partitions keep their numbers, and retries are still deduplicated.

import { describe, expect, test } from 'bun:test'
import type { ProduceRefusal } from '../../../../src/core/data/contracts/index.ts'
import type { ProduceRequest } from '../../../../src/core/data/produce/index.ts'
import type { TopicRoutingTable } from '../../../../src/core/data/replicas/index.ts'
import { refusalToProblem } from '../../../../src/edge/wire/index.ts'
import { loseAllUnsynced } from '../../../sim/disk.ts'
import {
  addRecordsToSession,
  BrokerRig,
  type TestRecordInput,
  drainFetchSession,
  buildIdempotencyKey,
} from '../../../support/broker-rig.ts'

const HOUR_MS = 3_600_000

function createRigWithPartitions(partitions: number): BrokerRig {
  const rig = new BrokerRig().start().create('t', partitions)
  for (let partition = 0; partition < partitions; partition++) rig.produce('t', [`in ${partition}`], { partition })
  return rig
}

function retire(rig: BrokerRig, partition: number, afterMs: number): string {
  return rig.submit({ kind: 'retire-partition', name: 't', partition, afterMs })
}

function partitionNumbers(rig: BrokerRig): number[] {
  return (rig.broker.routeOf('t') as TopicRoutingTable).replicas.map(({ partition }) => partition)
}

function folders(rig: BrokerRig): string[] {
  return rig.disk.list(`topics/${rig.broker.image.topicNamed('t')!.id}`)
}

function produceError(
  rig: BrokerRig,
  fields: Partial<ProduceRequest>,
  records: readonly (TestRecordInput | string)[] = ['x'],
): ProduceRefusal | null {
  const session = rig.open('t', fields)
  addRecordsToSession(session, records)
  return rig.run(session.finish()).refusal
}

/** Produces records with many different keys and returns the partitions that received them. */
function findWritablePartitions(rig: BrokerRig): number[] {
  const records = Array.from({ length: 60 }, (_, i) => ({ key: `key ${i}`, value: 'x' }))
  return rig.produce('t', records).partitions.map(({ partition }) => partition)
}

test('a retiring partition rejects appends, stays readable until its removal time and is then deleted from disk', () => {
  const rig = createRigWithPartitions(3)
  expect(retire(rig, 1, HOUR_MS)).toBe('retiring')
  const states = rig.broker.image.topicNamed('t')!.partitions.map(({ state }) => state)
  expect(states).toEqual(['active', 'retiring', 'active'])
  expect(produceError(rig, { partition: 1 })).toEqual({ kind: 'partition-retiring', topic: 't', partition: 1 })
  expect(findWritablePartitions(rig)).toEqual([0, 2])
  expect(rig.values('t')).toContain('in 1')
  rig.pass(HOUR_MS - 2_000)
  expect(partitionNumbers(rig)).toEqual([0, 1, 2])
  rig.pass(3_000)
  expect(partitionNumbers(rig)).toEqual([0, 2])
  expect(rig.values('t')).not.toContain('in 1')
  expect(folders(rig)).toEqual(['0', '2'])
  expect(produceError(rig, { partition: 1 })).toMatchObject({ kind: 'unknown-partition', partition: 1 })
  expect(findWritablePartitions(rig)).toEqual([0, 2])
  expect(rig.produce('t', ['x'], { partition: 2 }).count).toBe(1)
})

test('added partitions never reuse the number of a removed partition', () => {
  const rig = createRigWithPartitions(3)
  retire(rig, 2, 0)
  rig.pass(10)
  expect(partitionNumbers(rig)).toEqual([0, 1])
  expect(rig.submit({ kind: 'add-partitions', name: 't', count: 2 })).toBe('grown')
  expect(partitionNumbers(rig)).toEqual([0, 1])
  rig.submit({ kind: 'add-partitions', name: 't', count: 4 })
  expect(partitionNumbers(rig)).toEqual([0, 1, 3, 4])
  expect(rig.produce('t', ['x'], { partition: 4 }).partitions[0]).toMatchObject({ baseOffset: 0 })
  expect(rig.restart().values('t').toSorted()).toEqual(['in 0', 'in 1', 'x'])
  expect(partitionNumbers(rig)).toEqual([0, 1, 3, 4])
})

test.each([
  ['with keys', true],
  ['without keys', false],
])('a produce stream (%s) skips a retiring partition and uses added ones', (_, isKeyed) => {
  const rig = createRigWithPartitions(2)
  const session = rig.open('t', { streaming: true })
  const some = (from: number) =>
    Array.from({ length: 50 }, (__, i) => ({ ...(isKeyed ? { key: `key ${from + i}` } : null), value: 'x' }))
  addRecordsToSession(session, some(0))
  session.flush()
  retire(rig, 0, HOUR_MS)
  rig.submit({ kind: 'add-partitions', name: 't', count: 2 })
  session.flush()
  for (let from = 50; from < 550; from += 50) {
    addRecordsToSession(session, some(from))
    session.flush()
  }
  const outcome = rig.run(session.finish())
  expect(outcome).toMatchObject({ count: 550, refusal: null })
  const before = rig.records('t')[0].length
  expect(outcome.partitions.map(({ partition }) => partition)).toContain(2)
  expect(produceError(rig, { partition: 0 })).toMatchObject({ kind: 'partition-retiring' })
  expect(rig.records('t')[0]).toHaveLength(before)
})

test('a restart does not change the removal time of a retiring partition', () => {
  const rig = createRigWithPartitions(2)
  retire(rig, 0, HOUR_MS)
  rig.pass(HOUR_MS / 2)
  rig.restart()
  expect(produceError(rig, { partition: 0 })).toMatchObject({ kind: 'partition-retiring' })
  rig.pass(HOUR_MS / 2 - 5_000)
  expect(partitionNumbers(rig)).toEqual([0, 1])
  rig.pass(6_000)
  expect(partitionNumbers(rig)).toEqual([1])
})

test.each([
  ['process kill', null],
  ['power loss', loseAllUnsynced],
])('a restart deletes the files of a removed partition after a crash (%s)', (_, outcome) => {
  const rig = createRigWithPartitions(2)
  retire(rig, 0, 0)
  rig.disk.onCall = () => {
    if (rig.broker.image.topicNamed('t')!.partitions.length === 1) rig.disk.die()
  }
  rig.pass(1_000)
  expect(rig.disk.isDead).toBe(true)
  rig.crash(outcome)
  rig.pass(1_000)
  expect(partitionNumbers(rig)).toEqual([1])
  expect(folders(rig)).toEqual(['1'])
  expect(rig.complaints).not.toContain('stray-topic-folder')
})

describe('retire-partition validation', () => {
  test('rejects retiring the last active partition or an unknown one, or with a negative delay', () => {
    const rig = createRigWithPartitions(2)
    expect(retire(rig, 7, 0)).toBe('no-such-partition')
    expect(retire(rig, 0, -1)).toBe('invalid-topic')
    expect(retire(rig, 0, HOUR_MS)).toBe('retiring')
    expect(retire(rig, 1, HOUR_MS)).toBe('last-active-partition')
    rig.submit({ kind: 'add-partitions', name: 't', count: 2 })
    expect(retire(rig, 1, HOUR_MS)).toBe('retiring')
    expect(findWritablePartitions(rig)).toEqual([2])
  })

  test('repeating retire-partition can move the removal to an earlier time', () => {
    const rig = createRigWithPartitions(2)
    retire(rig, 0, HOUR_MS)
    rig.pass(1_000)
    expect(retire(rig, 0, 2 * HOUR_MS)).toBe('retiring')
    expect(retire(rig, 0, 0)).toBe('retiring')
    rig.pass(1_000)
    expect(partitionNumbers(rig)).toEqual([1])
  })
})

describe('retries during partition retirement', () => {
  const records = Array.from({ length: 20 }, (_, i) => ({ key: `key ${i}`, value: `value ${i}` }))

  test('a retry with the same Idempotency-Key returns the original result even if one of its partitions is retiring', () => {
    const rig = createRigWithPartitions(3)
    const first = rig.produce('t', records, { idempotency: buildIdempotencyKey('once') })
    expect(first.partitions).toHaveLength(3)
    retire(rig, 1, HOUR_MS)
    const again = rig.produce('t', records, { idempotency: buildIdempotencyKey('once') })
    expect(again).toMatchObject({ replayed: true, partitions: first.partitions })
    expect(rig.restart().produce('t', records, { idempotency: buildIdempotencyKey('once') }).replayed).toBe(true)
    expect(rig.values('t')).toHaveLength(23)
  })

  test.each([
    ['retirements', (rig: BrokerRig, step: number) => retire(rig, step, HOUR_MS)],
    ['resizes', (rig: BrokerRig, step: number) => rig.submit({ kind: 'resize-topic', name: 't', count: 8 - 3 * step })],
    [
      'a retirement and resizes',
      (rig: BrokerRig, step: number) =>
        step === 0 ? retire(rig, 1, HOUR_MS) : rig.submit({ kind: 'resize-topic', name: 't', count: step }),
    ],
  ])('an upload that is interrupted repeatedly is completed across %s', (_, change) => {
    const rig = new BrokerRig().start().create('t', 5)
    retire(rig, 4, 0)
    rig.pass(1_000)
    const upload = (count: number) =>
      rig.produce('t', records.slice(0, count), { idempotency: buildIdempotencyKey('upload') })
    for (const [step, count] of [2, 9, 15].entries()) {
      expect(upload(count)).toMatchObject({ refusal: null, count })
      change(rig, step)
      rig.pass(30_000)
    }
    const whole = upload(20)
    expect(whole).toMatchObject({ refusal: null, count: 20, replayed: false })
    rig.restart()
    expect(upload(20)).toMatchObject({ replayed: true, partitions: whole.partitions })
    expect(produceError(rig, { idempotency: buildIdempotencyKey('upload') })).toMatchObject({ kind: 'key-conflict' })
    expect(rig.values('t').sort()).toEqual(records.map(({ value }) => value).sort())
  })

  test('a conflict blames the body only if no partition was removed since the first attempt', () => {
    const rig = createRigWithPartitions(3)
    const send = (key: string, body = records) => produceError(rig, { idempotency: buildIdempotencyKey(key) }, body)
    send('before')
    retire(rig, 1, 10)
    rig.pass(1_000)
    expect(refusalToProblem(send('before')!).detail).toContain('cannot be compared')
    send('after')
    expect(refusalToProblem(send('after', records.slice(1))!).detail).toContain('a different body')
  })

  test('a request with a new Idempotency-Key writes no records to a retiring partition', () => {
    const rig = createRigWithPartitions(3)
    retire(rig, 1, HOUR_MS)
    rig.pass(1)
    for (let i = 0; i < 2; i++) {
      const { partitions } = rig.produce('t', records, { idempotency: buildIdempotencyKey('late') })
      expect(partitions.map(({ partition }) => partition)).toEqual([0, 2])
    }
    expect(rig.values('t')).toHaveLength(23)
  })

  test("a retiring partition returns the original offsets for a producer's retry and rejects new batches", () => {
    const rig = createRigWithPartitions(2)
    const numbered = rig.numbered()
    const first = rig.produce('t', ['a', 'b'], numbered(0))
    retire(rig, 0, HOUR_MS)
    expect(rig.produce('t', ['a', 'b'], numbered(0)).partitions).toEqual(first.partitions)
    expect(produceError(rig, numbered(2))).toMatchObject({ kind: 'partition-retiring' })
  })
})

describe('fetches during partition retirement', () => {
  test('a topic-wide fetch silently drops a removed partition and picks up added ones', () => {
    const rig = createRigWithPartitions(3)
    const session = rig.fetch('t')
    rig.run(drainFetchSession(session))
    retire(rig, 1, 0)
    const woken = session.wait(Infinity)
    rig.pass(10)
    expect(rig.run(woken)).toBe('advanced')
    rig.submit({ kind: 'add-partitions', name: 't', count: 3 })
    rig.produce('t', ['new'], { partition: 3 })
    const read = rig.run(drainFetchSession(session))
    expect([...read]).toMatchObject([[3, [{ value: 'new' }]]])
    session.refreshPartitions()
    expect(session.positions.map(({ reader: place }) => place.partition)).toEqual([0, 2, 3])
    expect(session.isCaughtUp).toBe(true)
  })

  test('a fetch that names a removed partition fails with unknown-partition, but a fetch from a cursor continues with the other partitions', () => {
    const rig = createRigWithPartitions(2)
    const session = rig.fetch('t', { partition: 0 })
    retire(rig, 0, 0)
    rig.pass(10)
    session.refreshPartitions()
    expect(session.positions[0].problem).toEqual({
      kind: 'unknown-partition',
      topic: 't',
      partition: 0,
      partitionCount: 1,
    })
    const entries = [0, 1].map((partition) => ({ topicId: null, partition, offset: 1, epoch: null }))
    expect(rig.run(drainFetchSession(rig.fetch('t', { start: { kind: 'cursor', entries } }))).size).toBe(0)
    expect(rig.values('t')).toEqual(['in 1'])
  })
})
