// Tests the decisions about leases and cancellations with commands that a race can make outdated.

import { expect, test } from 'bun:test'
import type { QueueSettings, QueueSettlement } from '../../../../../src/core/services/queues/index.ts'
import type { LeaseRecordsCommand } from '../../../../../src/core/services/queues/machine/commands.ts'
import { withLimits } from '../../../../sim/small-limits.ts'
import { QueueMachineRig, TEST_QUEUE_NAME } from './queue-machine-rig.ts'

const ONE_PER_KEY = { fair: true, inFlightPerKeyMax: 1 }
const unread = (from: number, ...keyHashes: (number | null)[]) => ({
  next: { from, nextOffset: from + keyHashes.length, offsets: keyHashes.map((_, i) => from + i), keyHashes },
})
const visibleIn = (leaseMs: number): QueueSettlement => ({ kind: 'set-visibility', leaseMs })
const commandOf = (fields: Partial<LeaseRecordsCommand>): LeaseRecordsCommand => ({
  ...{ kind: 'take', ...TEST_QUEUE_NAME, partition: 0, lease: 'lease', leaseMs: 1_000, isDone: false, recordsMax: 9 },
  ...{ redeliveries: [], gone: [], expired: [], logStartOffset: 0, next: null, ...fields },
})
const receiptsOf = (...offsets: number[]) => offsets.map((offset) => ({ partition: 0, offset, lease: 'lease' }))

class LeaseRig extends QueueMachineRig {
  static with(settings: Partial<QueueSettings> = {}): LeaseRig {
    return new LeaseRig().put({ backoffMs: [0], ...settings })
  }

  get queue() {
    return this.machine.queue(TEST_QUEUE_NAME)!
  }

  lease(fields: Partial<LeaseRecordsCommand>): number[] | string {
    const reply = this.ask(commandOf(fields))
    return reply.kind === 'taken' ? reply.records.map(({ offset }) => offset) : reply.kind
  }

  readAhead(...keyHashes: (number | null)[]): this {
    this.lease({ ...unread(0, ...keyHashes), recordsMax: 0 })
    return this
  }

  cancel(offset: number, fields = {}) {
    return this.ask({ kind: 'cancel', ...TEST_QUEUE_NAME, partition: 0, offset, keyHash: null, ...fields })
  }
}

test.each<[string, Partial<QueueSettings>, Partial<LeaseRecordsCommand>]>([
  ['another position', {}, unread(1, null)],
  ['a queue that needs keys', { order: 'key' }, { next: { ...unread(0, 1).next, keyHashes: [] } }],
  ['at most once, with results', { results: 'r' }, { ...unread(0, 1), isDone: true }],
  ['at most once, with a limit per key', ONE_PER_KEY, { ...unread(0, 1), isDone: true }],
])('a lease that was prepared for other circumstances takes nothing: %s', (_, settings, fields) => {
  const rig = LeaseRig.with(settings)
  expect([rig.lease(fields), rig.state()]).toEqual(['moved', 'untouched'])
})

test('a lease respects the limits of the queue and its keys, whichever records it names', () => {
  const all = { redeliveries: [0, 1, 2, 3, 4, 5] }
  const leaseTwice = (settings: Partial<QueueSettings>, fields = {}) => {
    const rig = LeaseRig.with(settings).readAhead(1, 1, 1, null, null)
    return [rig.lease({ ...all, ...fields }), rig.lease({ ...all, ...fields })]
  }
  expect(leaseTwice({}, { recordsMax: 2 })).toEqual([
    [0, 1],
    [2, 3],
  ])
  expect(leaseTwice({ inFlightMax: 2 })).toEqual([[0, 1], 'moved'])
  expect(leaseTwice({ order: 'key' })).toEqual([[0, 3, 4], []])
  expect(leaseTwice({ order: 'key', fair: true, ratePerKeyPerS: 9 }, { perKeyMax: 2 })).toEqual([[0, 1, 3, 4], []])
  expect(leaseTwice(ONE_PER_KEY)).toEqual([[0, 3, 4], []])
  expect(leaseTwice({ fair: true })).toEqual([[0, 1, 2, 3, 4], []])
  expect(LeaseRig.with().readAhead(1, 1).put(ONE_PER_KEY).lease(all)).toEqual([])
  expect(LeaseRig.with(ONE_PER_KEY).lease(unread(0, 1, 2, null))).toEqual([2])
  expect(LeaseRig.with({ order: 'key' }).lease({ ...unread(0, 1, 1, 1), perKeyMax: 2 })).toEqual([0, 1])
})

test('a decision is written lazily only if losing it cannot lose or repeat anything', () => {
  const lazinessOf = (fields: Partial<LeaseRecordsCommand>, settings = {}) =>
    LeaseRig.with(settings)
      .readAhead(1)
      .machine.decide(commandOf({ ...unread(1, 1), ...fields }), 0).isLazy
  expect([lazinessOf({}), lazinessOf({ isDone: true }), lazinessOf({}, { ratePerS: 0.5 })]).toEqual([
    true,
    false,
    false,
  ])
  const reads = [
    {},
    { gone: [0] },
    { expired: [1] },
    { gone: [0], expired: [1] },
    { next: null },
    { next: { ...unread(1, 1).next, nextOffset: 5 } },
  ]
  expect(reads.map((fields) => lazinessOf({ ...fields, recordsMax: 0 }))).toEqual([
    'always',
    true,
    true,
    true,
    true,
    true,
  ])
  const rig = LeaseRig.with()
  const command = { kind: 'settle', ...TEST_QUEUE_NAME, timer: 't', receipts: rig.take(1) } as const
  const settlements: QueueSettlement[] = [{ kind: 'ack' }, { kind: 'extend', leaseMs: null }]
  expect(settlements.map((settlement) => rig.machine.decide({ ...command, settlement }, 0).isLazy)).toEqual([
    false,
    true,
  ])
})

test('deleted records count as lost, unless they are leased, cancelled or await their copy', () => {
  const rig = LeaseRig.with({ deadLetter: 'dead' })
  const receipts = rig.take(5)
  rig.nack([receipts[0]], { isDead: true })
  rig.nack([receipts[1]])
  for (const offset of [3, 4]) rig.cancel(offset)
  rig.lease({ gone: [0, 1, 2, 3, 4], logStartOffset: 4 })
  expect([rig.state(), rig.queue.totals!.lost, rig.queue.partition(0).cancelled.lowest(9)]).toEqual([
    'next 5 ready 0 leased 1 waiting 0 dead 1',
    1,
    [4],
  ])
  rig.lease({ next: { ...unread(9, null).next, from: 5 }, logStartOffset: 8 })
  expect(rig.queue.totals).toMatchObject({ lost: 4, completed: 0 })
})

test('an expired record dies without being delivered, even if the receiver is full', () => {
  const rig = LeaseRig.with().readAhead(null, null)
  expect(rig.lease({ ...unread(2, null), redeliveries: [0, 1], expired: [1, 2], recordsMax: 1 })).toEqual([0])
  expect([rig.state(), rig.queue.totals!.expired ?? 0]).toEqual(['next 3 ready 0 leased 1 waiting 0 dead 2', 0])
})

test.each<[Partial<QueueSettings>, number[]]>([
  [{}, []],
  [{ inFlightMax: 3 }, [3, 4]],
  [ONE_PER_KEY, [1]],
])('expired leases are renewed only within the limits %j', (settings, lost) => {
  const rig = LeaseRig.with({ fair: true }).readAhead(1, 1, 2, null, null)
  const receipts = rig.take(0)
  rig.pass(30_000)
  receipts.sort((a, b) => a.offset - b.offset)
  expect([rig.put(settings).settle(receipts, visibleIn(0)), rig.state()]).toEqual([
    [],
    'next 5 ready 5 leased 0 waiting 0 dead 0',
  ])
  expect(rig.settle(receipts, visibleIn(1_000))).toEqual(lost)
  expect(rig.state()).toContain(`leased ${5 - lost.length}`)
})

test('an expired lease is not renewed under key order, or under a limit for its unknown key', () => {
  for (const [before, after] of [
    [{ order: 'key' }, {}],
    [{}, ONE_PER_KEY],
  ] as const) {
    const rig = LeaseRig.with(before)
    rig.lease(unread(0, 1))
    rig.pass(1_000)
    expect(rig.put(after).settle(receiptsOf(0), visibleIn(1_000))).toEqual([0])
  }
})

test('an earlier receipt acknowledges a job only on request, and never one that was not delivered', () => {
  const rig = LeaseRig.with()
  const [first] = rig.take(2, { recordsMax: 1 })
  rig.pass(30_000)
  rig.take(0, { recordsMax: 1 })
  expect([rig.ack([first]), rig.nack([first])]).toEqual([[0], [0]])
  const receipts = [...receiptsOf(0), { ...first, offset: 1 }, { ...first, offset: 2 }, first, first, ...receiptsOf(0)]
  expect(rig.settle(receipts, { kind: 'ack', isAnyLease: true })).toEqual([0, 1, 2, 5])
  expect([rig.nack([first]), rig.queue.totals]).toMatchObject([[0], { completed: 1, failed: 1 }])
})

test.each<[QueueSettlement, failed: number, state: string]>([
  [{ kind: 'release' }, 0, 'ready 1'],
  [{ kind: 'postpone', delayMs: 0 }, 0, 'ready 1'],
  [{ kind: 'postpone', delayMs: 5 }, 0, 'waiting 1'],
  [visibleIn(0), 1, 'ready 1'],
  [visibleIn(5), 0, 'leased 1'],
])('%j counts %d failures, and leaves %s', (settlement, failed, state) => {
  const rig = LeaseRig.with()
  rig.settle(rig.take(1), settlement)
  expect([rig.queue.totals, rig.state()]).toMatchObject([{ failed, completed: 0 }, expect.stringContaining(state)])
  rig.pass(5)
  expect(rig.take(0)[0].attempt).toBe(settlement.kind === 'set-visibility' ? 2 : 1)
})

test('a cancelled job holds its key until its own worker has stopped, and a job without a limit holds nothing', () => {
  const rig = LeaseRig.with({ order: 'key' })
  rig.lease(unread(0, 1, 1, null))
  for (const offset of [0, 1, 2]) rig.cancel(offset)
  const [receipt] = receiptsOf(0)
  expect([rig.settle([receipt], visibleIn(5)), rig.ack([{ ...receipt, lease: 'other' }])]).toEqual([[0], [0]])
  expect([rig.state(), rig.queue.totals!.cancelled]).toEqual(['next 3 ready 0 leased 1 waiting 0 dead 0', 2])
  rig.settle([receipt], visibleIn(0))
  expect(rig.queue.totals!.cancelled).toBe(3)
  const fair = LeaseRig.with({ fair: true }).readAhead(1)
  const receipts = fair.take(0)
  fair.cancel(0)
  expect([fair.state(), fair.ack(receipts)]).toEqual(['next 1 ready 0 leased 0 waiting 0 dead 0', [0]])
})

test('a cancellation waits for the copy of a dead job, and displaces only spans that the queue has passed', () => {
  withLimits({ QUEUE_CANCELLED_SPANS_MAX: 1 }, () => {
    const rig = LeaseRig.with({ deadLetter: 'dead' })
    rig.nack(rig.take(1), { isDead: true })
    expect([0, 1, 2, 2_000].map((offset) => rig.cancel(offset).kind)).toEqual([
      'uncopied',
      'cancelled',
      'cancelled',
      'too-many-cancelled',
    ])
    expect(rig.take(1_100)).toHaveLength(1_098)
    rig.cancel(2_000)
    expect(rig.queue.partition(0).cancelled.lowest(9)).toEqual([2_000])
  })
})

test('cancelling keeps the deferred keys, their counts and the highest epoch of the unread jobs', () => {
  const rig = LeaseRig.with({ order: 'key' }).readAhead(...Array.from({ length: 3_000 }, (_, i) => 1 + (i % 2)))
  const partition = rig.queue.partition(0)
  const [first, second] = partition.deferred
  for (const [offset, epoch] of [
    [3_000, 7],
    [3_001, 3],
    [0, 9],
    [2_996, 9],
    [2_998, 9],
  ])
    rig.cancel(offset, { keyHash: 1, epoch })
  expect([partition.deferred, partition.cancelledEpoch]).toEqual([[{ ...first, count: first.count - 2 }, second], 7])
})

test('a job that is passed over is never cancelled, and older levels store no order', () => {
  const rig = LeaseRig.with()
  rig.featureLevel = 10
  expect(rig.cancel(0, { isPassedOver: true })).toMatchObject({ isCancelled: false })
  rig.cancel(1)
  expect([rig.lease(unread(0, null, null)), rig.queue.cancellations.size]).toEqual([[0], 0])
})

test('a lease that covers more jobs than fit in one decision expires in steps', () => {
  const rig = LeaseRig.with({ order: 'key' })
  for (let partition = 0; partition < 40; partition++)
    rig.lease({
      ...unread(0, ...Array.from({ length: 500 }, (_, i) => 500 * partition + i)),
      partition,
      recordsMax: 500,
    })
  const { reply, timers } = rig.machine.decide({ kind: 'time-up', ...TEST_QUEUE_NAME, timer: 'lease' }, 1_000)
  expect([reply.kind, timers?.length]).toEqual(['time-taken', 1])
  rig.pass(1_001)
  expect(rig.queue.totals!.failed).toBe(20_000)
})
