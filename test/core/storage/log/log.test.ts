import { expect, spyOn, test } from 'bun:test'
import { baseOffsetOf, batchBytesOf } from '../../../../src/core/storage/record/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { TEST_LOG_CONFIG, LogRig, decodeBatchValues } from './log-rig.ts'

test('appended records are acknowledged after a sync and can be read back', () => {
  const rig = LogRig.fresh()
  rig.append('a', 'b')
  rig.append('c')
  expect(rig.log.endOffset).toBe(3)
  expect(rig.log.durableEnd).toBe(0)
  rig.settle()
  expect(rig.durableEnd).toBe(3)
  const read = rig.read(0)
  if (read.kind !== 'batches') throw new Error(read.kind)
  expect(decodeBatchValues(read.bytes).map(({ value }) => value)).toEqual(['a', 'b', 'c'])
  expect(read.nextOffset).toBe(3)
})

test('a read starts at the batch that contains the offset and returns only complete batches', () => {
  const rig = LogRig.fresh()
  rig.append('a', 'b')
  const second = rig.append('c')
  rig.append('d')
  rig.settle()
  const one = rig.read(1, 4, 1)
  expect(one.kind === 'batches' && decodeBatchValues(one.bytes).map(({ offset }) => offset)).toEqual([0, 1])
  const two = rig.read(2, 4, second.length)
  expect(two.kind === 'batches' && decodeBatchValues(two.bytes).map(({ offset }) => offset)).toEqual([2])
  expect(rig.read(4).kind).toBe('batches')
  expect(rig.read(5)).toEqual({ kind: 'beyond-end', endOffset: 4 })
  const bounded = rig.read(0, 3)
  expect(bounded.kind === 'batches' && bounded.nextOffset).toBe(3)
  const cutInside = rig.read(0, 1)
  expect(cutInside.kind === 'batches' && cutInside.nextOffset).toBe(0)
})

test('appended records are readable before they are synced', () => {
  const rig = LogRig.fresh()
  rig.append('a')
  const read = rig.read(0, 1)
  expect(read.kind === 'batches' && read.nextOffset).toBe(1)
  expect(rig.durableEnd).toBe(0)
})

test('a log read is synchronous for recently used data and asynchronous right after a reopen, and returns the same records in both cases', () => {
  const rig = LogRig.fresh()
  for (let i = 0; i < 100; i++) rig.append(`value ${i} ${'x'.repeat(i)}`)
  rig.settle()
  expect(rig.log.segments.list.length).toBeGreaterThan(3)
  const warm = rig.readAll(500).values
  expect(rig.log.read(50, 100, 10)).not.toBeInstanceOf(Promise)
  rig.clock.run(rig.log.close())
  const again = rig.next().open()
  expect(again.log.read(50, 100, 10)).toBeInstanceOf(Promise)
  expect(again.readAll(700).values).toEqual(warm)
  expect(again.log.read(50, 100, 10)).not.toBeInstanceOf(Promise)
  expect(again.log.durableEnd).toBe(100)
})

test('read() returns bytes that the caller owns, while borrowed bytes are valid only during the callback', () => {
  const rig = LogRig.fresh()
  for (let i = 0; i < 20; i++) rig.append(`value ${i}`)
  rig.settle()
  const first = rig.read(0, 10)
  const kept = first.kind === 'batches' ? first.bytes.slice() : new Uint8Array(0)
  let lent: Uint8Array = new Uint8Array(0)
  let copied: Uint8Array = lent
  const lending = rig.log.readBorrowed(0, 10, 1 << 20, (bytes): undefined => {
    lent = bytes
    copied = bytes.slice()
  })
  expect(lending).toEqual({ kind: 'lent' })
  expect(copied).toEqual(kept)
  expect(lent).not.toEqual(kept)
  rig.read(10, 20)
  expect(first).toMatchObject({ bytes: kept })
  expect(rig.log.readBorrowed(20, 30, 100, () => undefined)).toEqual({ kind: 'nothing' })
})

test('appends in consecutive event-loop ticks share one fsync, and appends that arrive during an fsync share the next one', () => {
  const rig = LogRig.fresh()
  let syncs = 0
  rig.disk.onCall = (call) => {
    if (call.kind === 'sync') syncs++
  }
  for (let i = 0; i < 10; i++) rig.append(`${i}`)
  rig.clock.yieldToEventLoop(() => rig.append('one turn later'))
  rig.clock.pass(0.1)
  for (let i = 0; i < 10; i++) rig.append(`during ${i}`)
  rig.settle()
  expect(syncs).toBe(2)
  expect(rig.durableEnd).toBe(21)
})

test('a batch larger than segmentBytes gets its own segment', () => {
  const rig = LogRig.fresh()
  rig.append('a')
  rig.append('b'.repeat(10_000))
  rig.append('c'.repeat(200_000))
  rig.append('d')
  rig.settle()
  expect(rig.log.segments.list.length).toBe(4)
  expect([...rig.readAll(1).values.values()].map((value) => value[0])).toEqual(['a', 'b', 'c', 'd'])
})

test('offsetAtTime returns the first batch appended at or after the timestamp', () => {
  const rig = LogRig.fresh()
  const times: number[] = []
  for (let i = 0; i < 60; i++) {
    times.push(rig.clock.now())
    rig.append('x'.repeat(200))
    rig.settle()
    rig.clock.pass(10)
  }
  for (const reopened of [false, true]) {
    if (reopened) rig.clock.run(rig.log.close())
    const log = reopened ? rig.next().open() : rig
    const find = (ms: number) => log.clock.run(Promise.resolve(log.log.offsetAtTime(ms)))
    for (let i = 0; i < 60; i++) {
      expect(find(times[i])).toBe(i)
      expect(find(times[i] + 1)).toBe(i + 1)
    }
    expect(find(0)).toBe(0)
  }
})

test('the log reports the epoch of each offset and the end offset of each epoch, also after a restart', () => {
  const rig = LogRig.fresh()
  rig.append('a', 'b')
  rig.epoch = 3
  rig.append('c')
  rig.epoch = 7
  rig.append('d')
  rig.settle()
  for (const { log } of [rig, rig.next().open()]) {
    expect(log.latestEpoch).toBe(7)
    expect([0, 1, 2, 3].map((offset) => log.epochAt(offset))).toEqual([0, 0, 3, 7])
    expect(log.endOffsetOfEpoch(0)).toEqual({ epoch: 0, endOffset: 2 })
    expect(log.endOffsetOfEpoch(2)).toEqual({ epoch: 0, endOffset: 2 })
    expect(log.endOffsetOfEpoch(3)).toEqual({ epoch: 3, endOffset: 3 })
    expect(log.endOffsetOfEpoch(7)).toEqual({ epoch: 7, endOffset: 4 })
    expect(log.endOffsetOfEpoch(8)).toBeNull()
  }
})

test('with flush=os, the log acknowledges records once written and syncs only sealed segments', () => {
  const rig = LogRig.fresh({ ...TEST_LOG_CONFIG, flush: 'os' })
  let syncs = 0
  rig.disk.onCall = (call) => {
    if (call.kind === 'sync') syncs++
  }
  rig.append('a')
  rig.clock.runAll()
  expect(rig.durableEnd).toBe(1)
  expect(syncs).toBe(0)
  for (let i = 0; i < 50; i++) rig.append('x'.repeat(200))
  rig.clock.runAll()
  expect(rig.durableEnd).toBe(51)
  expect(syncs).toBe(1)
  rig.append('b')
  rig.clock.run(rig.log.close())
  expect(rig.next().open().readAll().values.size).toBe(52)
})

test('with flush=os, trimming segments that are not yet synced does not halt the log', () => {
  // Make the group commit's sync slower than the sync of the trim's recovery checkpoint.
  let syncs = 0
  const rig = LogRig.fresh({ ...TEST_LOG_CONFIG, flush: 'os' }, { syncMs: () => (syncs++ % 2 === 0 ? 5 : 0.1) })
  const turn = (): void => rig.clock.run(new Promise<void>((resolve) => rig.clock.yieldToEventLoop(resolve)))
  for (let round = 0; round < 20; round++) {
    for (let i = 0; i < 60; i++) rig.append('x'.repeat(200))
    turn()
    turn()
    for (let i = 0; i < 60; i++) rig.append('y'.repeat(200))
    turn()
    rig.clock.run(rig.log.trim(rig.durableEnd))
  }
  rig.append('last')
  rig.clock.runAll()
  expect(rig.halts).toEqual([])
  expect(rig.log.startOffset).toBe(2400)
  const { values, gaps } = rig.next().open().readAll()
  expect(gaps).toEqual([])
  expect(values).toEqual(new Map([[2400, 'last']]))
})

test('the log rolls a segment after segmentMs and deletes it after retentionMs', () => {
  const rig = LogRig.fresh({ ...TEST_LOG_CONFIG, segmentMs: 1000, retentionMs: 5000 })
  rig.append('a')
  rig.settle()
  rig.clock.pass(1500)
  rig.append('b')
  rig.settle()
  expect(rig.log.segments.list.length).toBe(2)
  rig.clock.pass(4000)
  rig.clock.run(rig.log.maintain())
  expect(rig.log.startOffset).toBe(1)
  rig.clock.pass(10_000)
  rig.clock.run(rig.log.maintain())
  expect(rig.log.startOffset).toBe(2)
  expect(rig.log.segments.list.length).toBe(0)
  const again = rig.next().open()
  expect([again.log.startOffset, again.log.endOffset]).toEqual([2, 2])
  again.append('c')
  again.settle()
  expect(again.readAll().values).toEqual(new Map([[2, 'c']]))
})

test('the log deletes its oldest segments when it exceeds retentionBytes', () => {
  const rig = LogRig.fresh({ ...TEST_LOG_CONFIG, retentionBytes: 10_000 })
  for (let i = 0; i < 200; i++) rig.append('x'.repeat(100))
  rig.settle()
  rig.clock.run(rig.log.maintain())
  expect(rig.log.bytes).toBeGreaterThanOrEqual(10_000)
  expect(rig.log.bytes).toBeLessThan(10_000 + TEST_LOG_CONFIG.segmentBytes)
  const { values } = rig.readAll()
  expect(values.size).toBe(200 - rig.log.startOffset)
})

test('the results of trim, truncate and reset persist across a restart', () => {
  const rig = LogRig.fresh()
  for (let i = 0; i < 100; i++) rig.append(`${i} ${'x'.repeat(100)}`)
  rig.settle()
  rig.clock.run(rig.log.trim(35))
  expect(rig.read(34)).toEqual({ kind: 'below-start', startOffset: 35 })
  rig.clock.run(rig.log.truncateTo(70))
  expect(rig.log.endOffset).toBe(70)
  rig.append('new 70')
  rig.settle()
  const again = rig.next().open()
  expect([again.log.startOffset, again.log.endOffset]).toEqual([35, 71])
  const { values, gaps } = again.readAll()
  expect(gaps).toEqual([])
  expect(values.size).toBe(36)
  expect(values.get(69)).toStartWith('69 ')
  expect(values.get(70)).toBe('new 70')
  again.clock.run(again.log.resetTo(500))
  expect([again.log.startOffset, again.log.endOffset, again.log.latestEpoch]).toEqual([500, 500, -1])
  const last = again.next().open()
  expect([last.log.startOffset, last.log.endOffset, last.log.latestEpoch]).toEqual([500, 500, -1])
  last.append('x')
  last.settle()
  expect(last.readAll().values).toEqual(new Map([[500, 'x']]))
})

test('truncation reports corruption and removes nothing if an earlier batch is corrupt', () => {
  const rig = LogRig.fresh()
  for (let i = 0; i < 10; i++) rig.append(`${i}`)
  rig.settle()
  const { path, bytes } = rig.log.segments.list[0]
  rig.disk.flip(path, Math.floor(bytes / 2), 3)
  expect(rig.clock.run(rig.log.truncateTo(9))).toBe('damaged')
  expect(rig.log.endOffset).toBe(10)
  expect(rig.log.damage?.offset).toBe(5)
})

test('truncating to an offset inside a batch removes the entire batch', () => {
  const rig = LogRig.fresh()
  rig.append('a', 'b')
  rig.append('c', 'd')
  rig.settle()
  rig.clock.run(rig.log.truncateTo(3))
  expect(rig.log.endOffset).toBe(2)
  rig.clock.run(rig.log.truncateTo(0))
  expect(rig.log.endOffset).toBe(0)
  rig.append('e')
  rig.settle()
  expect(rig.readAll().values).toEqual(new Map([[0, 'e']]))
})

test('on a full disk, the log rejects the batches that it could not write, and they do not reappear after a restart', () => {
  const rig = LogRig.fresh(TEST_LOG_CONFIG, { totalBytes: 40_000 })
  const kept: string[] = []
  for (let i = 0; rig.refusedFrom.length === 0; i++) {
    const value = `${i} ${'x'.repeat(900)}`
    rig.append(value)
    rig.append(`${value} second`)
    rig.settle()
    if (rig.refusedFrom.length === 0) kept.push(value, `${value} second`)
  }
  expect(rig.refusedFrom).toEqual([kept.length])
  expect(rig.log.endOffset).toBe(kept.length)
  expect(rig.durableEnd).toBe(kept.length)
  expect([...rig.readAll().values.values()]).toEqual(kept)
  expect([...rig.next().open().readAll().values.values()]).toEqual(kept)
  // The log accepts appends again once space is available.
  const again = rig.next(rig.disk.kill()).open()
  again.disk.totalBytes = 80_000
  again.append('after')
  again.settle()
  expect([...again.readAll().values.values()]).toEqual([...kept, 'after'])
})

test('a failed fsync halts the log, and no later append is acknowledged', () => {
  const rig = LogRig.fresh()
  rig.append('a')
  rig.settle()
  rig.disk.syncsUntilFailure = 1
  rig.append('b')
  expect(() => rig.settle()).toThrow('input/output error')
  expect(rig.halts).toEqual(['an fsync failed'])
  rig.append('c')
  rig.clock.runAll()
  expect(rig.durableEnd).toBe(1)
  expect(() => rig.clock.run(rig.log.close())).toThrow('input/output error')
})

test('after a failed fsync, recovery rewrites data that exists only in the page cache', () => {
  const rig = LogRig.fresh()
  rig.append('a')
  rig.settle()
  rig.disk.syncsUntilFailure = 1
  rig.append('b')
  expect(() => rig.settle()).toThrow()
  const again = rig.next().open()
  expect(again.log.durableEnd).toBe(2)
  // If recovery had not rewritten the data, this power loss would lose it.
  const last = again.next(
    again.disk.powerLoss({
      write: () => 'lost',
      growth: () => 'none',
      truncate: () => 'lost',
      name: () => 'lost',
      sector: () => 'lost',
    }),
  )
  expect([...last.open().readAll().values.values()]).toEqual(['a', 'b'])
})

test('a read returns exactly the bytes of the appended batch', () => {
  const rig = LogRig.fresh()
  const batch = rig.append('a', 'b').slice()
  rig.settle()
  const read = rig.read(0)
  if (read.kind !== 'batches') throw new Error(read.kind)
  expect(read.bytes.slice()).toEqual(batch)
  expect(batchBytesOf(read.bytes, 0)).toBe(batch.length)
})

test('an uncached read that races with a trim or truncation returns batches or an out-of-range result, and never reports corruption', () => {
  const made = LogRig.fresh()
  for (let i = 0; i < 60; i++) made.append('x'.repeat(300))
  made.clock.run(made.log.close())
  for (const steps of [0, 1, 2, 3, 4, 5, 8]) {
    for (const change of ['trim', 'truncate'] as const) {
      const rig = made.next(made.disk.kill()).open()
      const from = change === 'trim' ? 5 : 55
      const reading = rig.log.read(from, 60, 1000)
      for (let i = 0; i < steps; i++) rig.clock.world.step()
      const changing: Promise<unknown> = change === 'trim' ? rig.log.trim(40) : rig.log.truncateTo(20)
      const read = rig.clock.run(Promise.resolve(reading))
      rig.clock.run(changing)
      if (read.kind === 'batches') expect(read.nextOffset).toBeGreaterThanOrEqual(from)
      else expect(read.kind).toBe(change === 'trim' ? 'below-start' : 'beyond-end')
      expect(rig.log.damage).toBeNull()
    }
  }
})

test.each([
  ['trim', (log) => log.trim(58), 'below-start'],
  ['truncation', (log) => log.truncateTo(20), 'beyond-end'],
  ['reset', (log) => log.resetTo(100), 'below-start'],
])('a read or search that begins at any step of a %s reports no corruption in a removed segment', (_, change, kind) => {
  const made = LogRig.fresh()
  for (let i = 0; i < 60; i++) made.append('x'.repeat(300))
  made.clock.run(made.log.close())
  for (let steps = 0, isDone = false; !isDone; steps++) {
    const rig = made.next(made.disk.kill().snapshot(new SimClock())).open()
    const changing = change(rig.log).then(() => (isDone = true))
    rig.clock.pass(steps * 0.05)
    const wasDone = isDone
    const [read] = rig.clock.run(Promise.all([rig.log.read(40, 60, 1000), rig.log.offsetAtTime(Infinity), changing]))
    expect(['batches', kind]).toContain(read.kind)
    expect(rig.log.damage).toBeNull()
    isDone = wasDone
  }
})

test('a scan with a slow visitor yields within its time slice, and visits every batch once', () => {
  const rig = LogRig.fresh()
  const offsets = Array.from({ length: 100 }, (_, i) => 2 * i)
  for (const offset of offsets) rig.append(`${offset}`, `${offset + 1}`)
  rig.settle()
  const visited = []
  const monotonic = rig.clock.monotonic.bind(rig.clock)
  const yieldToEventLoop = rig.clock.yieldToEventLoop.bind(rig.clock)
  const visitsAtYields = [0]
  // Each visit takes one millisecond.
  spyOn(rig.clock, 'monotonic').mockImplementation(() => monotonic() + visited.length)
  spyOn(rig.clock, 'yieldToEventLoop').mockImplementation((run) => {
    visitsAtYields.push(visited.length)
    yieldToEventLoop(run)
  })
  rig.clock.run(rig.log.scan(0, 200, (bytes, at) => void visited.push(baseOffsetOf(bytes, at))))
  expect(visited).toEqual(offsets)
  const stepsMs = [...visitsAtYields.slice(1), visited.length].map((visits, i) => visits - visitsAtYields[i])
  expect(Math.max(...stepsMs)).toBeLessThanOrEqual(10)
})

function appendMegabytes(rig: LogRig, count: number): void {
  for (let i = 0; i < count; i++) rig.append(`${i}`.padEnd(1_000_000))
}

test('a large append is written over several ticks, but only a bounded part of it waits', () => {
  const rig = LogRig.fresh({ ...TEST_LOG_CONFIG, segmentBytes: 1 << 30, flush: 'os' })
  const acknowledged = spyOn(rig, 'onDurable')
  appendMegabytes(rig, 14)
  rig.settle()
  expect(acknowledged.mock.calls.flat()).toEqual([4, 6, 8, 10, 12, 14])
})

test.each([4_096, 1 << 30])(
  'a disk that fills up rejects the deferred batches too, with segments of %d bytes',
  (segmentBytes) => {
    const rig = LogRig.fresh({ ...TEST_LOG_CONFIG, segmentBytes }, { totalBytes: 2_500_000 })
    appendMegabytes(rig, 8)
    rig.settle()
    expect([rig.refusedFrom, rig.durableEnd, rig.log.endOffset]).toEqual([[2], 2, 2])
    rig.disk.totalBytes = 20_000_000
    appendMegabytes(rig, 10)
    rig.settle()
    expect([rig.durableEnd, rig.next().open().log.endOffset]).toEqual([12, 12])
  },
)
