// Tests the decisions about leases and cancellations with commands that a race can make outdated.

import { expect, test } from 'bun:test'
import { countUnpassedSpans } from '../../../../../src/core/services/queues/machine/decisions/cancelling.ts'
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
  kind: 'take',
  ...TEST_QUEUE_NAME,
  partition: 0,
  lease: 'lease',
  leaseMs: 1_000,
  isDone: false,
  recordsMax: 9,
  redeliveries: [],
  gone: [],
  expired: [],
  logStartOffset: 0,
  next: null,
  ...fields,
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

test.each<[string, Partial<QueueSettings>, object, room: number, [kept: number, evicted: number, moved: number]]>([
  ['were copied', { keepDead: false }, {}, 0, [0, 0, 2]],
  ['were copied and are kept', {}, {}, 0, [2, 0, 0]],
  ['were copied and exceed the memory', {}, {}, -1, [1, 1, 0]],
  ['were refused', { keepDead: false }, { wereCopied: false }, 0, [2, 0, 0]],
  ['were refused and exceed the memory', {}, { wereCopied: false }, -1, [1, 1, 0]],
  [
    'have no other copy and exceed the memory',
    { deadLetter: null, results: 'r' },
    { wereCopied: false },
    -1,
    [1, 1, 0],
  ],
  ['are gone', {}, { wereCopied: false, absence: { logStartOffset: 2 } }, 0, [0, 0, 0]],
  ['have died again since the copy', { keepDead: false }, { receipts: receiptsOf(0, 1, 2) }, 0, [2, 0, 0]],
])('dead jobs are forgotten only if they are elsewhere or gone: they %s', (_, settings, fields, room, expected) => {
  const rig = LeaseRig.with({ deadLetter: 'dead', keepDead: true, ...settings })
  rig.lease(unread(0, null, null, null))
  rig.nack(receiptsOf(0, 1), { isDead: true })
  for (const group of ['first', 'second'])
    rig.ask({ kind: 'group-dead', ...TEST_QUEUE_NAME, partition: 0, offsets: [0, 1, 2], group })
  const at = rig.queue.partition(0)
  const receipts = receiptsOf(0, 1).map((one) => ({ ...one, lease: at.at(0)!.lease! }))
  expect(receipts[0].lease).toContain('first')
  rig.queue.roomFor = () => room
  rig.ask({ kind: 'dead-copied', ...TEST_QUEUE_NAME, receipts, wereCopied: true, ...fields })
  const { deadMoved = 0, deadLost = 0 } = rig.queue.totals!
  expect([at.offsetsIn('dead', 9).length, at.evicted.count, deadMoved]).toEqual(expected)
  expect([deadLost, at.at(2)?.lease]).toEqual(['absence' in fields ? 2 : 0, 'lease'])
})

test('an evicted job cannot be acknowledged, but can be cancelled or trimmed', () => {
  const rig = LeaseRig.with()
  const receipts = rig.take(3)
  rig.queue.roomFor = () => -9
  rig.nack(receipts, { isDead: true })
  expect(rig.ack(receipts)).toEqual([0, 1, 2])
  rig.cancel(1)
  rig.lease({ gone: [0], logStartOffset: 1 })
  expect([rig.queue.partition(0).evicted.lowest(9), rig.queue.totals]).toMatchObject([[2], { deadLost: 1, lost: 0 }])
})

test('a queue without memory stops at the first job that it cannot track, and counts only the gaps before it', () => {
  const rig = LeaseRig.with()
  rig.queue.roomFor = (purpose) => (purpose === 'dead' ? 1 : 3)
  const gaps = [3, 5].map((from) => ({ from, until: from + 1, cause: 'ttl' as const }))
  const next = { from: 0, nextOffset: 6, offsets: [0, 1, 2, 4], keyHashes: [], gaps, epoch: 7 }
  expect([rig.lease({ next, expired: [0, 1] }), rig.state()]).toEqual([[2], 'next 4 ready 0 leased 1 waiting 0 dead 1'])
  expect([rig.queue.totals!.expired, rig.queue.partition(0).epoch]).toEqual([2, 7])
  rig.put({ deadLetter: 'dead' }).lease({ next: { ...unread(4, null, null).next, epoch: 8 }, expired: [4, 5] })
  rig.put({ deadLetter: null, results: 'r' })
  expect(rig.queue.partition(0).epoch).toBe(8)
  rig.lease({ ...unread(6, null, null), expired: [6, 7] })
  expect(rig.state()).toEndWith('dead 5')
})

test('an acknowledgement waits for its result, and a result needs a results topic', () => {
  const rig = LeaseRig.with()
  const receipts = rig.take(1)
  const settle = (settlement: QueueSettlement, fields = {}) =>
    rig.ask({ kind: 'settle', ...TEST_QUEUE_NAME, timer: 't', receipts, settlement, ...fields }).kind
  expect(settle({ kind: 'ack', values: ['1'] })).toBe('results-off')
  rig.put({ results: 'r' })
  expect([settle({ kind: 'ack' }), settle(visibleIn(5)), settle({ kind: 'ack' }, { areResultsStored: true })]).toEqual([
    'results-due',
    'settled',
    'settled',
  ])
})

test('a failure is reported for the history once, with its attempt and whether the job has died', () => {
  const rig = LeaseRig.with({ attemptsMax: 2 })
  const fail = (fields = {}) =>
    rig.ask({
      kind: 'settle',
      ...TEST_QUEUE_NAME,
      timer: 't',
      receipts: rig.take(1, { recordsMax: 1 }),
      settlement: visibleIn(0),
      ...fields,
    })
  expect([fail(), fail()]).toMatchObject(
    [1, 2].map((attempt) => ({ failed: { deliveries: [{ attempt, isDead: attempt === 2 }] } })),
  )
  for (const fields of [{ isInHistory: true }, { settlement: { kind: 'ack' } }])
    expect(fail(fields)).not.toHaveProperty('failed')
})

test('the lease of a cancelled job ends without a retry, and leaves its neighbour alone', () => {
  const rig = LeaseRig.with({ order: 'key' })
  rig.lease(unread(0, 1, 2))
  rig.cancel(0)
  rig.settle(receiptsOf(0, 1), { kind: 'extend', leaseMs: 5_000 })
  expect(rig.state()).toContain('leased 2')
  rig.pass(1_000)
  expect([rig.state(), rig.queue.totals]).toMatchObject([
    'next 2 ready 0 leased 1 waiting 0 dead 0',
    { cancelled: 1, failed: 0 },
  ])
  expect(rig.cancel(0)).toMatchObject({ state: 'finished', isCancelled: true })
  rig.ack(receiptsOf(1))
  expect(rig.cancel(1)).toMatchObject({ state: 'finished', isCancelled: false })
})

for (const isRenewed of [false, true])
  test.each([false, true])(
    `a failover restarts a ${isRenewed ? 'renewed' : 'new'} lease unless it keeps its deadline: %p`,
    (keepsDeadline) => {
      const rig = LeaseRig.with()
      rig.lease({ ...unread(0, null), keepsDeadline, leaseMs: 60_000 })
      if (isRenewed) rig.settle(receiptsOf(0), visibleIn(60_000))
      rig.pass(30_000)
      rig.reload()
      rig.pass(29_999)
      expect(rig.state()).toContain('leased 1')
      rig.pass(1)
      expect(rig.state()).toContain(keepsDeadline ? 'ready 1' : 'leased 1')
    },
  )

test('a redelivery remembers only the failures that no worker has explained', () => {
  const rig = LeaseRig.with()
  rig.take(2)
  rig.pass(30_000)
  rig.nack(rig.take(0).slice(1), { reason: 'explained' })
  rig.pass(30_000)
  rig.take(0)
  expect([0, 1].map((offset) => rig.queue.partition(0).at(offset))).toMatchObject([
    { unexplainedCount: 2, reason: expect.any(String) },
    { unexplainedCount: 1, reason: null },
  ])
})

test('only a fair queue remembers that it has read a key', () => {
  const rigs = [
    LeaseRig.with({ fair: true }).readAhead(null, 1),
    LeaseRig.with({ fair: true }).readAhead(null),
    LeaseRig.with().readAhead(1),
  ]
  expect(rigs.map(({ queue }) => queue.totals!.hadKeys)).toEqual([true, undefined, undefined])
})

test('among very many timers, retries share one that is never early and at most 1% late', () => {
  const rig = LeaseRig.with()
  const receipts = rig.take(2)
  Object.defineProperty(rig.queue.timers, 'size', { value: 1_000 })
  for (const [i, receipt] of receipts.entries()) rig.nack([receipt], { delayMs: 100_000 + i })
  expect(rig.timerCount).toBe(1)
  rig.pass(100_000)
  expect(rig.state()).toContain('waiting 2')
  rig.pass(1_000)
  expect(rig.state()).toContain('ready 2')
})

test('a cancelled job of a deferred key is not forgotten to make room for another cancellation', () => {
  withLimits({ QUEUE_CANCELLED_SPANS_MAX: 1 }, () => {
    const rig = LeaseRig.with({ order: 'key' }).readAhead(...Array<number>(3_000).fill(1))
    rig.cancel(1_500, { keyHash: 1 })
    expect([rig.cancel(5_000).kind, countUnpassedSpans(rig.queue.partition(0))]).toEqual(['too-many-cancelled', 1])
    const passed = LeaseRig.with()
    passed.cancel(0)
    expect(countUnpassedSpans(passed.queue.partition(0))).toBe(1)
    passed.take(1_100)
    expect(countUnpassedSpans(passed.queue.partition(0))).toBe(0)
  })
})

test.each(['ack', 'release'] as const)('a cancelled job frees its key as soon as its worker sends %s', (kind) => {
  const rig = LeaseRig.with({ order: 'key' })
  rig.lease(unread(0, 1, 1))
  rig.cancel(0)
  rig.settle(receiptsOf(0), { kind })
  expect(rig.lease({ redeliveries: [0, 1] })).toEqual([1])
})
