// Tests that deduplication state survives compaction. A batch with no remaining records is still recognized by producer
// id and by Idempotency-Key, after any restart and without a snapshot, until the state expires. Also tests that a
// sealed segment becomes available to compaction.

import { drainMicrotasks } from 'bun:jsc'
import { expect, test } from 'bun:test'
import { keepAllUnsynced, loseAllUnsynced } from '../../../sim/disk.ts'
import { type KeyedBatchInput, buildKeyedBatch } from '../log/keyed-log-model.ts'
import { createIdempotencyEntry, PartitionRig } from './partition-bench.ts'

const HOUR_MS = 3_600_000

function openCompactedPartition(): PartitionRig {
  return new PartitionRig({
    cleanup: 'compact',
    deleteRetentionMs: HOUR_MS,
    segmentBytes: 1_500,
    segmentMs: HOUR_MS,
    // Has no effect on a compacted topic.
    retentionMs: HOUR_MS,
    idempotencyMs: 10 * HOUR_MS,
  }).open()
}

const batchSpecFor = (serial: number): KeyedBatchInput => ({
  records: [{ key: `k${serial % 3}`, value: `${serial} ${'x'.repeat(30)}` }],
  producer: { id: 9, sequence: serial },
  requestKey: serial,
})

const appendSerial = (bench: PartitionRig, serial: number) =>
  bench.partition.append(buildKeyedBatch(batchSpecFor(serial), bench.nowMs), {})

function appendSerials(bench: PartitionRig, from: number, count: number): void {
  for (let serial = from; serial < from + count; serial++) {
    expect(appendSerial(bench, serial)).toMatchObject({ kind: 'appended', baseOffset: serial })
  }
  bench.settle()
}

function compact(bench: PartitionRig): void {
  expect(bench.partition.isCompactionDue).toBe(true)
  bench.run(bench.partition.compact())
  expect(bench.partition.isCompactionDue).toBe(false)
}

function forgetSnapshots(bench: PartitionRig): void {
  bench.loseSnapshots()
}

test('detects duplicates of compacted records after a restart, a crash or the loss of all snapshots', () => {
  const bench = openCompactedPartition()
  appendSerials(bench, 0, 60)
  const sum = bench.partition.stateChecksum()
  compact(bench)
  expect(bench.values().length).toBeLessThan(20)
  expect(
    bench
      .values()
      .slice(-3)
      .map((value) => Number.parseInt(value, 10)),
  ).toEqual([57, 58, 59])
  for (const again of [
    () => bench.reopen(),
    () => bench.crash(),
    () => bench.crash(loseAllUnsynced),
    () => {
      forgetSnapshots(bench)
      bench.crash(keepAllUnsynced)
    },
  ]) {
    again()
    expect(bench.partition.stateChecksum()).toBe(sum)
    for (let serial = 0; serial < 60; serial++) {
      expect(bench.partition.lookupIdempotencyKey(createIdempotencyEntry(serial, 0, 0n).keyHash)).toMatchObject({
        nextOrdinal: 1,
        ranges: [{ baseOffset: serial, digest: BigInt(serial) }],
      })
      if (serial >= 55) expect(appendSerial(bench, serial)).toMatchObject({ kind: 'duplicate', baseOffset: serial })
    }
  }
  appendSerials(bench, 60, 1)
})

test('compaction removes expired deduplication state, and recovery does not restore it', () => {
  const bench = openCompactedPartition()
  appendSerials(bench, 0, 60)
  compact(bench)
  const { bytes } = bench.partition
  bench.clock.pass(6 * HOUR_MS)
  appendSerials(bench, 60, 20)
  bench.clock.pass(6 * HOUR_MS)
  appendSerials(bench, 80, 20)
  bench.clock.pass(2 * HOUR_MS)
  bench.run(bench.partition.maintain())
  expect(bench.partition.startOffset).toBe(0)
  const sum = bench.partition.stateChecksum()
  compact(bench)
  expect(bench.partition.bytes).toBeLessThan(bytes + 40 * 140)
  forgetSnapshots(bench)
  bench.crash(loseAllUnsynced)
  expect(bench.partition.stateChecksum()).toBe(sum)
  expect(bench.partition.lookupIdempotencyKey(createIdempotencyEntry(7, 0, 0n).keyHash)).toBeNull()
  expect(bench.partition.lookupIdempotencyKey(createIdempotencyEntry(70, 0, 0n).keyHash)).not.toBeNull()
  expect(appendSerial(bench, 99)).toMatchObject({ kind: 'duplicate', baseOffset: 99 })
  expect(bench.values().map((value) => Number.parseInt(value, 10))).toEqual([97, 98, 99])
})

test('closing a partition aborts compaction, which completes after the next start', () => {
  const bench = openCompactedPartition()
  appendSerials(bench, 0, 200)
  let calls = 0
  const running = bench.partition.compact()
  let closing: Promise<void> | null = null
  bench.disk.onCall = () => {
    if (++calls === 12) closing = bench.partition.close()
  }
  bench.run(running)
  bench.run(closing!)
  bench.disk.onCall = null
  bench.leaderEpoch++
  bench.open()
  expect(bench.values().length).toBeGreaterThan(10)
  compact(bench)
  expect(
    bench
      .values()
      .slice(-3)
      .map((value) => Number.parseInt(value, 10)),
  ).toEqual([197, 198, 199])
  expect(bench.complaints).toEqual([])
})

test('in a compacted log, the lookup of the last N records counts records instead of offsets', () => {
  const bench = openCompactedPartition()
  appendSerials(bench, 0, 60)
  const lastOf = (count: number) => bench.run(Promise.resolve(bench.partition.offsetOfLast(count)))
  expect([lastOf(0), lastOf(1), lastOf(7), lastOf(60), lastOf(100)]).toEqual([60, 59, 53, 0, 0])
  compact(bench)
  const left = bench.values().map((value) => Number.parseInt(value, 10))
  expect(left.length).toBeLessThan(20)
  for (let count = 1; count <= left.length; count++) expect(lastOf(count)).toBe(left.at(-count)!)
  expect(lastOf(0)).toBe(60)
  expect(bench.values(lastOf(left.length + 5)).length).toBe(left.length)
})

test.each(['group', 'os'] as const)(
  'with flush %s, a sealed segment can be rewritten whenever the next write arrives',
  (flush) => {
    for (let steps = 0, hasEnded = false; !hasEnded; steps++) {
      const bench = new PartitionRig({ cleanup: 'compact', flush, segmentMs: 1_000 }).open()
      bench.append(['a'])
      bench.settle()
      bench.clock.pass(2_000)
      let isDone = false
      const maintenance = bench.partition.maintain().then(() => (isDone = true))
      for (let step = 0; step < steps; step++) {
        if (step > 0) bench.clock.world.step()
        drainMicrotasks()
      }
      hasEnded = isDone
      bench.append(['b'])
      bench.run(maintenance)
      bench.settle()
      bench.run(bench.partition.maintain())
      expect(bench.partition.log.swappableEnd).toBe(1)
    }
  },
)
