// Tests debounced records on one broker in virtual time, from the request to the delivery.

import { expect, test } from 'bun:test'
import { batchBytesOf, lastOffsetOf } from '../../../../src/core/storage/record/index.ts'
import {
  scheduleDelayedRecords,
  BodyMemoryBudget,
  DeadlineList,
  Intake,
} from '../../../../src/edge/operations/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { readJsonBody, type RecordSink } from '../../../../src/edge/wire/index.ts'
import { BrokerRig, buildIdempotencyKey, buildProduceRequest } from '../../../support/broker-rig.ts'

type Result = Extract<Awaited<ReturnType<typeof scheduleDelayedRecords>>, { count: number }>

const SETTINGS = { debounce: 'user', delayMs: 10_000, delayMaxMs: 25_000 }

function send(rig: BrokerRig, records: readonly object[], key?: string, broker: object = rig.broker): Result {
  const request = buildProduceRequest('t', key === undefined ? {} : { idempotency: buildIdempotencyKey(key) })
  const body = new TextEncoder().encode(JSON.stringify({ records }))
  const intake = new Intake(new BodyMemoryBudget(new DeadlineList()), null)
  const read = (sink: RecordSink) => readJsonBody(body, sink, bunCodec) ?? 'records'
  return rig.run(scheduleDelayedRecords(broker as BrokerRig['broker'], intake, request, null, body, read)) as Result
}

function change(rig: BrokerRig, value: number, fields: object = {}, key?: string): Result {
  const result = send(rig, [{ value, ...SETTINGS, ...fields }], key)
  expect(result).toMatchObject({ count: 1 })
  return result
}

const topicIdOf = (rig: BrokerRig) => rig.broker.image.topicNamed('t')!.id

test('a change replaces the pending record and restarts the delay, and the id is free after delivery', () => {
  const rig = new BrokerRig().start().create('t')
  change(rig, 1)
  change(rig, 7, { debounce: 'other' })
  change(rig, 8, { debounce: null, delayMaxMs: null, scheduleId: 'user', delayMs: 11_000 })
  rig.pass(8_000)
  change(rig, 2)
  expect(rig.broker.schedules).toMatchObject({ count: 3, debouncedCount: 2 })
  rig.pass(8_000)
  expect(rig.values('t')).toEqual(['7', '8'])
  rig.pass(3_000)
  expect(rig.values('t')).toEqual(['7', '8', '2'])
  expect(change(rig, 3).moved).toEqual([])
  rig.pass(11_000)
  expect([rig.values('t'), rig.broker.schedules.count]).toEqual([['7', '8', '2', '3'], 0])
  expect(rig.broker.schedules.debouncedCount).toBe(0)
})

test('a reminder with a delivery time can be moved, cancelled and booked again under one id', () => {
  const rig = new BrokerRig().start().create('t')
  const book = (value: number, inMs: number) =>
    change(rig, value, { delayMs: null, delayMaxMs: null, deliverAt: Math.ceil(rig.broker.nowMs()) + inMs })
  book(1, 5_000)
  rig.run(rig.broker.schedules.cancel(topicIdOf(rig), { id: '~debounce-user' }))
  expect(rig.broker.schedules.count).toBe(0)
  book(2, 5_000)
  book(3, 20_000)
  rig.pass(19_000)
  expect(rig.values('t')).toEqual([])
  rig.pass(2_000)
  book(4, 60_000)
  book(5, 1_000)
  rig.pass(2_000)
  expect(rig.values('t')).toEqual(['3', '5'])
})

/** Restores a backup of all topics into a new broker whose clock shows the same time. */
function restoreBackup(rig: BrokerRig): BrokerRig {
  const backup = 'test'
  const cut = rig.run(rig.broker.backups.takeCut(backup))
  if ('kind' in cut) throw new Error(JSON.stringify(cut))
  const target = new BrokerRig({ seed: 2 }).start()
  target.pass(Math.max(0, rig.broker.nowMs() - target.broker.nowMs()))
  const { backups } = target.broker
  const topics = cut.topics.map(({ partitions, ...topic }) => {
    return { ...topic, begins: partitions.map(() => 0), defaults: {}, nextEpoch: cut.nextEpoch }
  })
  target.run(backups.restore({ backup, topics, metadata: [], finish: [] }))
  for (const { id: topicId, partitions } of cut.topics) {
    for (const { partition, endOffset: to } of partitions) {
      for (let from = 0; from < to;) {
        const read = rig.run(rig.broker.backups.read({ backup, topicId, partition, from, to, isProbe: false }))
        if (read.kind !== 'batches') throw new Error(JSON.stringify(read))
        const { bytes } = read
        for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) from = lastOffsetOf(bytes, at) + 1
        const appended = target.run(backups.append({ backup, topicId, partition, bytes, startOffset: 0 }))
        expect(appended).toMatchObject({ endOffset: from })
      }
    }
  }
  target.run(backups.restore({ backup, topics: [], metadata: [], finish: topics.map(({ id }) => id) }))
  return target
}

test.each([
  ['no interruption', 1e9, (rig: BrokerRig) => rig],
  ['a replay of the log', 1e9, (rig: BrokerRig) => (rig.crash(), rig)],
  ['a restart from a snapshot', 1, (rig: BrokerRig) => (rig.crash(), rig)],
  ['a backup and restore', 1e9, restoreBackup],
])('changes do not postpone the delivery beyond the maximum delay after %s', (_, scheduleSnapshotBytes, interrupt) => {
  let rig = new BrokerRig({ scheduleSnapshotBytes }).start().create('t')
  const fields = { delayMs: 100_000, delayMaxMs: 250_000, ttlMs: 3_600_000 }
  const deadline = change(rig, 1, fields).askedAt + fields.delayMaxMs
  rig.pass(90_000)
  change(rig, 2, fields)
  rig.pass(1_000)
  expect(rig.disk.paths().some((path) => path.endsWith('.machine'))).toBe(scheduleSnapshotBytes === 1)
  rig = interrupt(rig)
  rig.pass(80_000)
  expect(change(rig, 3, fields).moved).toEqual([{ index: 0, deliverAt: deadline }])
  rig.pass(deadline - rig.broker.nowMs() - 10)
  expect(rig.values('t')).toEqual([])
  rig.pass(500)
  expect([rig.values('t'), rig.complaints]).toEqual([['3'], []])
})

test('a change does not replace a record that has reached its deadline, even if its delivery has not started', () => {
  const rig = new BrokerRig().start().create('t')
  const fields = { delayMs: 1_000, delayMaxMs: 1_000 }
  change(rig, 1, fields)
  const schedules = Array.from({ length: 16 }, (_, partition) => partition)
  const pause = { kind: 'backup-pause', backup: 'test', attempt: 1, transactions: [], schedules } as const
  rig.run(rig.broker.backups.handlePeerCommand(pause))
  rig.pass(2_000)
  change(rig, 2, fields)
  expect(rig.values('t')).toEqual([])
  rig.pass(10_000)
  expect(rig.values('t')).toEqual(['1', '2'])
})

test.each([true, false])('a retry does not overwrite a later change (Idempotency-Key committed: %p)', (isCommitted) => {
  const rig = new BrokerRig().start().create('t')
  const { transactions } = rig.broker
  const end = transactions.end.bind(transactions)
  change(rig, 0, { delayMaxMs: 10_000 })
  rig.pass(1_000)
  transactions.end = async (coordinator, ask) => {
    if (!isCommitted) await end(coordinator, { ...ask, isCommitted, result: null, waitMs: 0 })
    return end(coordinator, ask)
  }
  const first = send(rig, [{ value: 1, ...SETTINGS }], 'once')
  expect(first).toMatchObject(isCommitted ? { moved: [{ index: 0 }] } : { code: 'outcome-unknown' })
  transactions.end = end
  change(rig, 2)
  expect(change(rig, 1, {}, 'once')).toMatchObject({ replayed: isCommitted, moved: isCommitted ? first.moved : [] })
  rig.pass(60_000)
  expect(rig.values('t')).toEqual(['2'])
})

test.each([
  ['its debounce id', (rig: BrokerRig) => rig.broker.schedules.cancel(topicIdOf(rig), { id: '~debounce-user' })],
  ['its own id', (rig: BrokerRig) => rig.broker.schedules.cancel(topicIdOf(rig), { id: 'second' })],
  ['its topic', (rig: BrokerRig) => rig.broker.schedules.cancelAll(topicIdOf(rig))],
])('cancelling a record by %s frees the debounce id and forgets the deadline', (_, cancel) => {
  const rig = new BrokerRig().start().create('t')
  const [place] = change(rig, 1, { delayMaxMs: 10_000 }).places
  change(rig, 2, { scheduleId: 'second' })
  expect(rig.run(rig.broker.schedules.cancel(topicIdOf(rig), { place }))).toEqual({ kind: 'unknown-scheduled' })
  rig.run<unknown>(cancel(rig))
  expect(rig.broker.schedules.count).toBe(0)
  expect(send(rig, [{ value: 2, ...SETTINGS, scheduleId: 'second' }])).toMatchObject({ code: 'already-cancelled' })
  rig.pass(5_000)
  expect(change(rig, 3).moved).toEqual([])
  rig.pass(60_000)
  expect(rig.values('t')).toEqual(['3'])
})

test('a request of several batches replaces each record and reports each changed delivery time', () => {
  const rig = new BrokerRig().start().create('t')
  const round = (n: number) =>
    Array.from({ length: 2_000 }, (_, i) => ({
      value: n,
      debounce: `u${i}`,
      delayMs: 9_000,
      delayMaxMs: 9_000 + (i % 2) * 9_000,
    }))
  send(rig, round(1), 'first')
  rig.pass(1_000)
  const { parts, moved } = send(rig, round(2), 'second')
  expect(parts.length).toBeGreaterThan(1)
  expect(moved.map(({ index }) => index)).toEqual(Array.from({ length: 1_000 }, (_, i) => 2 * i))
  rig.pass(60_000)
  expect(rig.values('t')).toEqual(Array(2_000).fill('2'))
})

test('rejects invalid debounce fields without creating the topic', () => {
  const rig = new BrokerRig().start()
  const invalid = [
    ...['', 'a/b', 'x'.repeat(201), 7, null].map((debounce) => [{ debounce }]),
    ...[9_999, -1, '1m', 1e12].map((delayMaxMs) => [{ delayMaxMs }]),
    [{ delayMs: null }],
    [{ delayMs: null, deliverAt: rig.broker.nowMs() + 30_000 }],
    [{}, {}],
  ]
  for (const records of invalid)
    expect(
      send(
        rig,
        records.map((fields) => ({ value: 1, ...SETTINGS, ...fields })),
      ),
    ).toMatchObject({ code: 'invalid' })
  expect(rig.broker.image.topicNamed('t')).toBeNull()
})
