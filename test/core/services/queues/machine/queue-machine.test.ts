import { describe, expect, test } from 'bun:test'
import { limits } from '../../../../../src/core/foundation/base/index.ts'
import { encodeBitmapPage } from '../../../../../src/core/services/queues/machine/stored/offset-bitmap.ts'
import { TEST_QUEUE_NAME, QueueMachineRig, TEST_TOPIC_ID } from './queue-machine-rig.ts'

const formatAttempts = (taken: { offset: number; attempt: number }[]): string =>
  taken.map(({ offset, attempt }) => `${offset}#${attempt}`).join(' ')

/** Groups the next dead records of the first partition, and returns the first group that awaits its copy. */
function groupDead(rig: QueueMachineRig) {
  const queue = rig.machine.queue(TEST_QUEUE_NAME)!
  const offsets = queue.partitions.get(0)!.offsetsIn('ungrouped', 400)
  rig.get({ kind: 'group-dead', ...TEST_QUEUE_NAME, partition: 0, offsets, group: `from${offsets[0]}` }, 'grouped')
  return queue.deaths(1).at(0)
}

describe('queue delivery', () => {
  test('a queue accepts acknowledgements in any order and retains no state for acknowledged records', () => {
    const rig = new QueueMachineRig().put()
    const [a, b, c] = rig.take(3)
    expect(rig.ack([c])).toEqual([])
    expect(rig.ack([a, b])).toEqual([])
    expect(rig.state()).toBe('next 3 ready 0 leased 0 waiting 0 dead 0')
    expect(rig.timerCount).toBe(0)
    rig.compact()
    const keys = rig.log
      .filter(({ value }) => value !== null)
      .map(({ key }) => Buffer.from(key!).toString().split('/')[0])
    expect(keys).toEqual(['queue', 'place', 'endings', 'totals'])
  })

  test('redelivers a released record immediately without counting an attempt', () => {
    const rig = new QueueMachineRig().put()
    rig.settle(rig.take(2), { kind: 'release' })
    expect(formatAttempts(rig.take(0))).toBe('0#1 1#1')
  })

  test('redelivers a nacked record after the backoff configured for that attempt, or after the delay given in the nack', () => {
    const rig = new QueueMachineRig().put({ backoffMs: [1_000, 5_000] })
    rig.nack(rig.take(1))
    rig.pass(999)
    expect(rig.take(0)).toEqual([])
    rig.pass(1)
    const second = rig.take(0)
    expect(formatAttempts(second)).toBe('0#2')
    rig.nack(second, { delayMs: 60_000 })
    rig.pass(59_999)
    expect(rig.take(0)).toEqual([])
    rig.pass(1)
    expect(formatAttempts(rig.take(0))).toBe('0#3')
  })

  test('redelivers a record when its lease expires, and extends the lease only for the specified records', () => {
    const rig = new QueueMachineRig().put({ backoffMs: [0] })
    const [a, b] = rig.take(2, { leaseMs: 10_000 })
    rig.pass(9_000)
    expect(rig.settle([b], { kind: 'extend', leaseMs: 10_000 })).toEqual([])
    rig.pass(1_000)
    expect(formatAttempts(rig.take(0))).toBe('0#2')
    expect(rig.ack([a])).toEqual([0])
    expect(rig.ack([b])).toEqual([])
  })

  test('completes an at-most-once record as soon as it is delivered', () => {
    const rig = new QueueMachineRig().put({ backoffMs: [0] })
    rig.nack(rig.take(1))
    expect(formatAttempts(rig.take(2, { isDone: true }))).toBe('0#2 1#1 2#1')
    expect(rig.state()).toBe('next 3 ready 0 leased 0 waiting 0 dead 0')
  })
})

describe('queue receipts', () => {
  test('rejects a receipt that is stale, forged or for a record that was never delivered', () => {
    const rig = new QueueMachineRig().put({ backoffMs: [0] })
    const [first] = rig.take(1)
    rig.nack([first])
    const [second] = rig.take(0)
    for (const settlement of [{ kind: 'ack' }, { kind: 'release' }, { kind: 'extend', leaseMs: 9_000 }] as const) {
      expect(rig.settle([first, { ...second, offset: 7 }, { ...second, lease: 'x' }], settlement)).toEqual([0, 1, 2])
    }
    expect(rig.nack([first])).toEqual([0])
    expect(rig.state()).toBe('next 1 ready 0 leased 1 waiting 0 dead 0')
    expect(rig.ack([second])).toEqual([])
  })

  test('accepts a repeated ack but rejects a nack of an acknowledged record', () => {
    const rig = new QueueMachineRig().put()
    const taken = rig.take(1)
    rig.ack(taken)
    expect(rig.ack(taken)).toEqual([])
    expect(rig.nack(taken)).toEqual([0])
    expect(rig.state()).toBe('next 1 ready 0 leased 0 waiting 0 dead 0')
  })
})

describe('dead and unacknowledged queue records', () => {
  test('marks a record dead after attemptsMax nacks or lease expiries, and delivers it again after a redrive', () => {
    const rig = new QueueMachineRig().put({ attemptsMax: 3, backoffMs: [0] })
    rig.nack(rig.take(1))
    rig.take(0)
    rig.pass(30_000)
    rig.nack(rig.take(0), { reason: 'no such customer' })
    expect(rig.state()).toBe('next 1 ready 0 leased 0 waiting 0 dead 1')
    expect(rig.take(0)).toEqual([])
    expect(rig.machine.queue(TEST_QUEUE_NAME)!.partitions.get(0)!.at(0)!.reason).toBe('no such customer')
    expect(rig.settleDead('redrive')).toMatchObject({
      count: 1,
      isMore: false,
    })
    expect(formatAttempts(rig.take(0))).toBe('0#1')
  })

  test('redrives dead records within an offset range and reports whether more remain', () => {
    const rig = new QueueMachineRig().put({ attemptsMax: 1 })
    rig.nack(rig.take(6), { reason: 'no' })
    const redriven = (limit: number) => rig.settleDead('redrive', { limit, from: 1, until: 4 })
    expect(redriven(2)).toMatchObject({ count: 2, isMore: true })
    expect(redriven(2)).toMatchObject({ count: 1, isMore: false })
    expect(rig.take(0).map(({ offset }) => offset)).toEqual([1, 2, 3])
  })

  test('a redrive discards all dead records that are no longer in the log, regardless of its limit', () => {
    const rig = new QueueMachineRig().put({ attemptsMax: 1 })
    const taken = rig.take(1_000)
    for (const [i, receipt] of taken.entries()) rig.nack([receipt], { reason: `${i} ${'x'.repeat(190)}` })
    const gone = new Set(taken.map(({ offset }) => offset))
    const redriven = () => rig.settleDead('redrive', { gone })
    while (redriven().isMore);
    expect(rig.state()).toBe('next 1000 ready 0 leased 0 waiting 0 dead 0')
  })

  test('if a queue exceeds its limit of dead records, it evicts the surplus once its copies are written or rejected', () => {
    const counts = [true, false].map((areThere) => {
      const rig = new QueueMachineRig().put()
      const taken = rig.take(6_000)
      for (let at = 0; at < taken.length; at += 1_000) {
        rig.settle(taken.slice(at, at + 1_000), { kind: 'nack', delayMs: null, isDead: true, reason: null })
      }
      const queue = rig.machine.queue(TEST_QUEUE_NAME)!
      for (let death = groupDead(rig); death !== undefined; death = groupDead(rig)) {
        const { partition, lease, records } = death
        const receipts = Array.from(records.keys(), (offset) => ({ partition, offset, lease }))
        rig.get({ kind: 'dead-copied', ...TEST_QUEUE_NAME, receipts, wereCopied: areThere }, 'copies-kept')
      }
      return `${rig.state()} evicted ${queue.evictedCount}`
    })
    expect(counts).toEqual([
      'next 6000 ready 0 leased 0 waiting 0 dead 6000 evicted 1000',
      'next 6000 ready 0 leased 0 waiting 0 dead 6000 evicted 1000',
    ])
  })

  test('with unlimited attempts, a record becomes dead only if a nack requests it', () => {
    const rig = new QueueMachineRig().put({ attemptsMax: 0, backoffMs: [0] })
    const [a, b] = rig.take(2)
    rig.nack([a], { isDead: true })
    rig.nack([b])
    for (let attempt = 2; attempt < 50; attempt++) rig.nack(rig.take(0))
    expect(formatAttempts(rig.take(0))).toBe('1#50')
    expect(rig.settleDead('discard-dead').count).toBe(1)
    expect(rig.state()).toBe('next 2 ready 0 leased 1 waiting 0 dead 0')
  })

  test('an unacknowledged record does not block later records until the partition has QUEUE_HELD_MAX unacknowledged records', () => {
    const rig = new QueueMachineRig().put()
    rig.take(1, { leaseMs: 40_000_000 })
    for (let i = 0; i < 30; i++) rig.ack(rig.take(1_000))
    expect(rig.state()).toBe('next 30001 ready 0 leased 1 waiting 0 dead 0')
    let held = 1
    for (let taken = 1; taken > 0; held += taken) taken = rig.take(1_000).length
    expect(held).toBe(limits.QUEUE_HELD_MAX)
    expect(rig.state()).toBe(`next 40000 ready 0 leased ${limits.QUEUE_HELD_MAX} waiting 0 dead 0`)
  })
})

test('loads unpacked blocks without due times, and restarts their lease and backoff timers', () => {
  const rig = new QueueMachineRig().loadOldLog('level 6: jobs in every state')
  const before = rig.state()
  rig.pass(900)
  rig.compact()
  rig.reload()
  expect(rig.state()).toBe(before)
  rig.pass(999)
  expect(rig.take(0)).toEqual([])
  rig.pass(1)
  expect(formatAttempts(rig.take(0))).toBe('1#3')
  rig.pass(18_999)
  expect(rig.take(0)).toEqual([])
  rig.pass(1)
  expect(rig.take(0)).toHaveLength(196)
})

test('redelivers all nacked records even if their failure reasons do not fit one batch', () => {
  const rig = new QueueMachineRig().put({ backoffMs: [0] })
  const taken = rig.take(1_000)
  const reason = (i: number): string => `${'\u0001'.repeat(limits.QUEUE_REASON_CHARS_MAX - 4)}${1_000 + i}`
  for (const [i, receipt] of taken.entries()) rig.nack([receipt], { reason: reason(i) })
  const again: unknown[] = []
  for (let some = rig.take(0); some.length > 0; some = rig.take(0)) again.push(...some)
  expect(again).toHaveLength(1_000)
})

test('put-queue creates or updates a queue, and delete-queue removes all its state and timers', () => {
  const rig = new QueueMachineRig().put()
  const again = rig.get(
    { kind: 'put-queue', ...TEST_QUEUE_NAME, settings: { leaseMs: 5_000 }, deadLetterIfNew: null, starts: [] },
    'put',
  )
  expect([again.isNew, again.view.settings.leaseMs, again.view.settings.attemptsMax]).toEqual([false, 5_000, 5])
  rig.take(100)
  rig.get({ kind: 'delete-queue', ...TEST_QUEUE_NAME }, 'deleted')
  rig.get({ kind: 'describe', ...TEST_QUEUE_NAME }, 'unknown-queue')
  rig.get({ kind: 'delete-queue', ...TEST_QUEUE_NAME }, 'unknown-queue')
  expect([rig.machine.count, rig.timerCount]).toEqual([0, 0])
  rig.put()
  expect(rig.state()).toBe('untouched')
})

test('discards the queue state of removed partitions and deleted topics', () => {
  const rig = new QueueMachineRig().put()
  rig.take(3)
  rig.take(3, { partition: 1 })
  rig.removed.add(1)
  rig.get({ kind: 'refresh' }, 'refreshed')
  expect([rig.state(), rig.state(1)]).toEqual(['next 3 ready 0 leased 3 waiting 0 dead 0', 'untouched'])
  rig.deleted.add(TEST_TOPIC_ID)
  rig.get({ kind: 'refresh' }, 'refreshed')
  expect([rig.machine.count, rig.timerCount]).toEqual([0, 0])
})

test('an extension without a duration restarts each lease with its own duration', () => {
  const rig = new QueueMachineRig().put({ backoffMs: [0] })
  const receipts = [...rig.take(1, { leaseMs: 5_000 }), ...rig.take(1, { leaseMs: 60_000 })]
  rig.pass(4_000)
  expect(rig.settle(receipts, { kind: 'extend', leaseMs: null })).toEqual([])
  rig.pass(4_999)
  expect(rig.state()).toContain('leased 2')
  rig.pass(1)
  expect(rig.state()).toContain('leased 1')
  rig.pass(54_999)
  expect(rig.state()).toContain('leased 1')
  rig.pass(1)
  expect(rig.state()).toContain('leased 0')
})

test('without keepDead, a queue removes a dead record once it is copied, and keeps it if the copy is rejected', () => {
  const rig = new QueueMachineRig().put({ keepDead: false, deadLetter: 'dead' })
  rig.nack(rig.take(3), { isDead: true })
  const { partition, lease } = groupDead(rig)!
  for (const [offset, wereCopied] of [true, false].entries())
    rig.ask({ kind: 'dead-copied', ...TEST_QUEUE_NAME, receipts: [{ partition, offset, lease }], wereCopied })
  expect(rig.machine.queue(TEST_QUEUE_NAME)!.partitions.get(0)!.offsetsIn('dead', 9)).toEqual([1, 2])
})

test('an SQS receipt from before a redrive does not delete the redriven record', () => {
  const rig = new QueueMachineRig().put()
  const receipts = rig.take(1)
  rig.nack(receipts, { isDead: true })
  rig.settleDead('redrive')
  expect(rig.settle(receipts, { kind: 'ack', isAnyLease: true })).toEqual([0])
})

test('a redrive stops at an evicted record whose key could not be read', () => {
  const rig = new QueueMachineRig().put({ order: 'key' })
  rig.machine.apply({ kind: 'evicted', ...TEST_QUEUE_NAME, partition: 0, page: 0, bits: encodeBitmapPage([0, 1]) })
  const operation = { id: 'id', action: 'redrive', count: 0, ranges: [{ partition: 0, from: 0, until: 2 }] } as const
  const read = { offsets: [0, 1], end: 2, gone: new Set<number>(), keyHashes: new Map([[0, 7]]) }
  const reply = rig.get({ kind: 'bulk-step', ...TEST_QUEUE_NAME, operation, isStored: true, ...read }, 'bulk-stepped')
  expect(reply.operation).toMatchObject({ count: 1, waitingFor: 'topic', ranges: [{ from: 1 }] })
})

describe('the retry of a discard of two dead records', () => {
  function start(settings = {}, deadCount = 2) {
    const rig = new QueueMachineRig().put(settings)
    rig.nack(rig.take(deadCount), { isDead: true })
    return (id: string, more = {}) => {
      const operation = { id, action: 'discard-dead', count: 0, ranges: [{ partition: 0, from: 0, until: 2 }] } as const
      const step = { operation, isStored: false, offsets: [0, 1], end: 2, gone: new Set<number>(), mark: 'm', ...more }
      return rig.get({ kind: 'bulk-step', ...TEST_QUEUE_NAME, ...step }, 'bulk-stepped')
    }
  }

  const rangeOf = (from: number, until: number, partition = 0) => ({ partition, from, until })
  const over = (id: string, ...ranges: object[]) => ({ operation: { id, action: 'discard-dead', count: 0, ranges } })

  test.each([
    ['stopped before its end', {}, { offsets: [0], end: 1 }, { count: 1, ranges: [rangeOf(1, 2)] }],
    ['left records that await their copy', { deadLetter: 'dead' }, {}, { count: 0, ranges: [rangeOf(0, 2)] }],
  ])('does the rest if the first request has %s', (_, settings, step, rest) => {
    const discard = start(settings)
    discard('first', step)
    expect(discard('retry')).toMatchObject({ isContinuation: true, operation: { id: 'retry', ...rest } })
  })

  test('takes over the skipped records of a stored operation once that has ended', () => {
    const discard = start({ deadLetter: 'dead' })
    discard('first', { isStored: true, offsets: [0], end: 1 })
    expect(discard('retry')).toMatchObject({ operation: { id: 'retry', count: 0, waitingFor: 'copies' } })
    const last = discard('first', { ...over('first', rangeOf(1, 2)), isStored: true, offsets: [], hasSkipped: true })
    expect(last).toMatchObject({ operation: { id: 'first', ranges: [] } })
    expect(discard('third')).toMatchObject({ isContinuation: true, operation: { ranges: [rangeOf(0, 1)] } })
  })

  test('runs again if the first request has left more ranges than a mark holds', () => {
    const discard = start({ deadLetter: 'dead' })
    discard('first', over('first', ...Array.from({ length: 65 }, (_, partition) => rangeOf(0, 2, partition))))
    discard('first', { hasSkipped: true, offsets: [] })
    expect(discard('retry')).toEqual({
      kind: 'bulk-stepped',
      operation: expect.anything(),
      uncopied: [0, 1],
      expired: 0,
    })
  })

  test('visits neither the records between skipped ones that were handled, nor those before and after them', () => {
    const discard = start({ deadLetter: 'dead' }, 10)
    discard('first', { ...over('first', rangeOf(0, 10)), offsets: [1, 3, 5, 7], expired: [2, 4, 8], end: 10 })
    expect(discard('retry').operation.ranges).toEqual([rangeOf(1, 2), rangeOf(3, 4), rangeOf(5, 8)])
  })

  test('omits what a stored operation has visited after it skipped a record', () => {
    const discard = start({ deadLetter: 'dead' }, 3)
    for (const from of [0, 1, 2]) {
      const offsets = from === 0 ? [0] : []
      discard('first', { ...over('first', rangeOf(from, 3)), isStored: true, offsets, end: from + 1 })
    }
    expect(discard('retry').operation.ranges).toEqual([rangeOf(0, 1)])
  })

  test('counts the expired records of every step of a stored operation', () => {
    const discard = start({}, 3)
    discard('first', { ...over('first', rangeOf(0, 3)), isStored: true, offsets: [0], end: 1 })
    discard('first', { ...over('first', rangeOf(1, 3)), isStored: true, offsets: [], expired: [1], end: 2 })
    expect(discard('retry')).toMatchObject({ isRepeat: true, expired: 1 })
  })

  test('runs again if a later step has split the rest into more ranges than a mark holds', () => {
    const discard = start({ deadLetter: 'dead' }, 4)
    discard('other', { mark: 'n', offsets: [] })
    const others = Array.from({ length: 63 }, (_, i) => rangeOf(0, 2, i + 1))
    discard('first', { ...over('first', rangeOf(0, 4), ...others), offsets: [0], end: 1 })
    discard('first', { ...over('first', rangeOf(1, 4), ...others), offsets: [2], expired: [1], end: 3 })
    expect(discard('repeat', { mark: 'n' }).isRepeat).toBe(true)
    expect(discard('retry')).toEqual({
      kind: 'bulk-stepped',
      operation: expect.anything(),
      uncopied: [0, 1],
      expired: 0,
    })
  })

  test('reports a stored operation that is still running', () => {
    const discard = start()
    discard('first', { isStored: true, offsets: [0], end: 1 })
    expect(discard('retry')).toMatchObject({ isRepeat: true, operation: { id: 'first', ranges: [{ from: 1 }] } })
  })

  test('is recognized after other operations have ended', () => {
    const discard = start()
    discard('first')
    discard('other', { mark: 'n', isStored: true, offsets: [], end: 1 })
    discard('other', { mark: 'n', isStored: true, hasSkipped: true })
    discard('unmarked', { mark: undefined })
    expect(discard('retry')).toMatchObject({ isRepeat: true, operation: { id: 'first', count: 2 } })
  })

  test('is not recognized without a mark', () => {
    const discard = start()
    discard('first', { mark: undefined })
    expect(discard('retry', { mark: undefined }).isRepeat).toBeUndefined()
  })
})
