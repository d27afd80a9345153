// Tests which transactional batches a partition accepts and which of them readers see.

import { describe, expect, spyOn, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import { Log } from '../../../../src/core/storage/log/index.ts'
import {
  restoreTransactions,
  encodeTransactionState,
} from '../../../../src/core/storage/partition/transactions/transaction-rows.ts'
import { PartitionTransactions } from '../../../../src/core/storage/partition/transactions/transactions.ts'
import {
  writeLeaderAssignedFields,
  BatchAttribute,
  type BatchHeaderOptions,
  NO_SEQUENCE,
  createTransactionMarker,
} from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/codec.ts'
import { loseAllUnsynced } from '../../../sim/disk.ts'
import { createIdempotencyEntry, PartitionRig } from './partition-bench.ts'
import {
  createLeaderAssignment,
  catchUpFollower,
  fetchOnceFromLeader,
  assignLeadership,
  openThreeReplicas,
} from './replica-bench.ts'

/**
 * Stored rows of `transaction-rows.ts`: the header, an open, a committed and an aborted transaction, and the row that
 * remembers the abort while its records may exist.
 */
const STORED_TRANSACTION_ROWS = [
  '0900000000000000060000000000000004000000',
  '0300000000010000010000000000000005000000000000000600000000000000',
  '070000000000000002000000020000000700000000000000006ee01ca2010000',
  '080000000000000000000000010000000800000000000000016ee01ca2010000',
  '0800000000000000000000000300000008000000000000000000000000000000',
]

const transactionalFields = (producerId: number, producerEpoch = 0, baseSequence = NO_SEQUENCE): BatchHeaderOptions => {
  return { attributes: BatchAttribute.transactional, producerId, producerEpoch, baseSequence }
}

function endTransaction(bench: PartitionRig, isCommitted: boolean, producerId: number, producerEpoch = 0) {
  const marker = createTransactionMarker(bunCodec, { producerId, producerEpoch, isCommitted, atMs: bench.nowMs })
  return bench.partition.append(marker, {})
}

describe('reading transactional records', () => {
  test('readers see a transaction and the records after it only once its commit marker is committed', () => {
    const bench = new PartitionRig().open()
    bench.append(['plain'])
    bench.append(['a', 'b'], transactionalFields(7))
    bench.append(['later'])
    bench.settle()
    const { partition } = bench
    expect([partition.highWatermark, partition.lastStableOffset]).toEqual([4, 1])
    expect(bench.values()).toEqual(['plain'])
    expect(bench.values(0, true)).toEqual(['plain', 'a', 'b', 'later'])
    endTransaction(bench, true, 7)
    expect(partition.lastStableOffset).toBe(1)
    bench.settle()
    expect(partition.lastStableOffset).toBe(5)
    expect(bench.values()).toEqual(['plain', 'a', 'b', 'later'])
  })

  test('readers skip the records of an aborted transaction', () => {
    const bench = new PartitionRig().open()
    bench.append(['a'], transactionalFields(7))
    bench.append(['b'], transactionalFields(8))
    bench.append(['c'], transactionalFields(7))
    endTransaction(bench, false, 7)
    endTransaction(bench, true, 8)
    bench.append(['next epoch'], transactionalFields(7, 1))
    endTransaction(bench, true, 7, 1)
    bench.settle()
    expect(bench.values()).toEqual(['b', 'next epoch'])
    expect(bench.values(0, true)).toEqual(['a', 'b', 'c', 'next epoch'])
    expect(bench.partition.lastStableOffset).toBe(7)
    expect(bench.run(Promise.resolve(bench.partition.offsetOfLast(1)))).toBe(5)
    expect(bench.run(Promise.resolve(bench.partition.offsetOfLast(2)))).toBe(1)
    expect(bench.run(Promise.resolve(bench.partition.offsetOfLast(2, true)))).toBe(2)
  })

  test('offsetOfLast does not scan trailing aborted transactions', () => {
    const bench = new PartitionRig().open()
    bench.append(['a'])
    bench.append(['b'], transactionalFields(7))
    endTransaction(bench, true, 7)
    for (let epoch = 0; epoch < 300; epoch++) {
      bench.append(['x'.repeat(1_000)], transactionalFields(8, epoch))
      endTransaction(bench, false, 8, epoch)
    }
    bench.settle()
    const { log } = bench.partition as unknown as { log: Log }
    const scanned: number[] = []
    const scan = spyOn(log, 'scan').mockImplementation((from, upTo, visit) => {
      scanned.push(upTo - from)
      return Log.prototype.scan.call(log, from, upTo, visit)
    })
    expect(bench.run(Promise.resolve(bench.partition.offsetOfLast(2)))).toBe(0)
    expect(Math.max(...scanned)).toBe(2)
    expect(bench.run(Promise.resolve(bench.partition.offsetOfLast(0)))).toBe(bench.partition.lastStableOffset)
    scan.mockRestore()
  })

  test('reads continue while producer state is reloaded, and expose no aborted or open records', () => {
    const bench = new PartitionRig({ segmentBytes: 300 }).open()
    bench.append(['a'], transactionalFields(7))
    endTransaction(bench, false, 7)
    bench.append(['b'], transactionalFields(8))
    bench.settle()
    bench.fill()
    bench.append(['x'.repeat(400)])
    let isSeen = false
    bench.onChange = (change) => {
      if (change !== 'committed' || !bench.partition.isLoading) return
      isSeen = true
      expect([bench.partition.highWatermark, bench.partition.lastStableOffset]).toEqual([3, 2])
      expect(bench.values()).toEqual([])
    }
    bench.settle()
    expect(isSeen).toBe(true)
    expect([bench.partition.isLoading, bench.partition.lastStableOffset]).toEqual([false, 2])
  })
})

describe('appending transactional batches', () => {
  test('rejects new batches of an ended transaction, but returns the original offset for a duplicate', () => {
    const bench = new PartitionRig().open()
    expect(bench.append(['a'], transactionalFields(7, 0, 0))).toMatchObject({ kind: 'appended', baseOffset: 0 })
    expect(bench.append(['gap'], transactionalFields(7, 0, 5))).toMatchObject({
      kind: 'sequence-gap',
      expectedSequence: 1,
    })
    expect(bench.append(['unnumbered'], transactionalFields(7))).toMatchObject({ kind: 'appended', baseOffset: 1 })
    expect(bench.append(['b'], transactionalFields(7, 0, 1))).toMatchObject({ kind: 'appended', baseOffset: 2 })
    expect(endTransaction(bench, true, 7)).toMatchObject({ kind: 'appended', baseOffset: 3 })
    expect(bench.append(['b'], transactionalFields(7, 0, 1))).toMatchObject({ kind: 'duplicate', baseOffset: 2 })
    expect(bench.append(['late'], transactionalFields(7, 0, 2))).toEqual({
      kind: 'transaction-ended',
      isCommitted: true,
      by: null,
    })
    expect(bench.append(['late'], transactionalFields(7))).toEqual({
      kind: 'transaction-ended',
      isCommitted: true,
      by: null,
    })
    expect(bench.append(['next'], transactionalFields(7, 1, 0))).toMatchObject({ kind: 'appended', baseOffset: 4 })
    expect(endTransaction(bench, false, 7, 1)).toMatchObject({ kind: 'appended', baseOffset: 5 })
    expect(bench.append(['late'], transactionalFields(7))).toEqual({ kind: 'producer-fenced', currentEpoch: 1 })
  })

  test('treats a repeated marker as a duplicate and rejects a conflicting marker', () => {
    const bench = new PartitionRig().open()
    bench.append(['a'], transactionalFields(7))
    endTransaction(bench, true, 7)
    const sum = bench.partition.stateChecksum()
    expect(endTransaction(bench, true, 7)).toMatchObject({ kind: 'duplicate', baseOffset: 1, lastOffset: 1, count: 1 })
    expect(endTransaction(bench, false, 7)).toEqual({ kind: 'transaction-ended', isCommitted: true, by: null })
    expect([bench.partition.endOffset, bench.partition.stateChecksum()]).toEqual([2, sum])
  })

  test("a partition rejects a transactional batch that arrives after the abort marker, even if it is the transaction's first batch in that partition", () => {
    const bench = new PartitionRig().open()
    expect(endTransaction(bench, false, 7, 3)).toMatchObject({ kind: 'appended', baseOffset: 0 })
    expect(bench.append(['late'], transactionalFields(7, 3))).toMatchObject({
      kind: 'transaction-ended',
      isCommitted: false,
    })
    expect(bench.reopen().append(['late'], transactionalFields(7, 3))).toMatchObject({ kind: 'transaction-ended' })
  })

  test('a transactional append is deduplicated by its Idempotency-Key, and the expectOffset check ignores transaction markers and aborted records', () => {
    const bench = new PartitionRig().open()
    bench.append(['plain'])
    const keyed = { ...transactionalFields(7), idempotency: createIdempotencyEntry(1, 0, 5n) }
    expect(bench.append(['a'], keyed)).toMatchObject({ kind: 'appended', baseOffset: 1 })
    expect(bench.append(['a'], keyed)).toMatchObject({ kind: 'duplicate', baseOffset: 1 })
    expect(bench.append(['b'], {}, 1)).toEqual({ kind: 'offset-mismatch', nextOffset: 2 })
    endTransaction(bench, false, 7)
    expect(bench.append(['b'], {}, 0)).toEqual({ kind: 'offset-mismatch', nextOffset: 3 })
    expect(bench.append(['b'], {}, 1)).toMatchObject({ kind: 'appended', baseOffset: 3 })
    expect(bench.append(['c'], {}, 3)).toEqual({ kind: 'offset-mismatch', nextOffset: 4 })
  })

  test('a partition that tracks the maximum number of transactions rejects new ones, and evicts none that could still receive batches', () => {
    const transactions = new PartitionTransactions(2)
    const marker = (producerId: number, appendedAt: number): Uint8Array => {
      const batch = createTransactionMarker(bunCodec, { producerId, producerEpoch: 0, isCommitted: true, atMs: 0 })
      writeLeaderAssignedFields(batch, 0, appendedAt, appendedAt, 1)
      return batch
    }
    transactions.apply(marker(1, 0), 0)
    transactions.apply(marker(2, 1), 0)
    const lateMs = limits.TRANSACTION_MS_MAX
    expect(transactions.validateBatch(3, 0, lateMs)).toEqual({ kind: 'too-many-transactions' })
    expect(transactions.validateMarker(marker(3, lateMs), 0, lateMs)).toEqual({ kind: 'too-many-transactions' })
    expect(transactions.validateBatch(1, 1, lateMs + 1)).toBeNull()
    transactions.apply(marker(3, lateMs + 1), 0)
    expect(transactions.validateBatch(1, 0, lateMs + 1)).toEqual({ kind: 'too-many-transactions' })
    expect(transactions.validateBatch(2, 0, lateMs + 1)).toMatchObject({ kind: 'transaction-ended' })
  })
})

test('remembers an aborted transaction until all of its records are deleted', () => {
  const transactions = new PartitionTransactions()
  let offset = 0
  const apply = (batch: Uint8Array): void => {
    writeLeaderAssignedFields(batch, 0, offset++, 0, 1)
    transactions.apply(batch, 0)
  }
  const of = (producerId: number, producerEpoch: number): Uint8Array => {
    return new PartitionRig().batch(['v'], transactionalFields(producerId, producerEpoch))
  }
  // The epochs of one producer may end in a different order than they began.
  for (const [id, epoch] of [
    [7, 0],
    [7, 2],
    [8, 0],
    [7, 1],
  ])
    apply(of(id, epoch))
  for (const [producerId, producerEpoch] of [
    [7, 2],
    [8, 0],
    [7, 0],
    [7, 1],
  ]) {
    apply(createTransactionMarker(bunCodec, { producerId, producerEpoch, isCommitted: false, atMs: 0 }))
  }
  const aborted = (): boolean[] =>
    [
      [7, 0],
      [7, 1],
      [7, 2],
      [8, 0],
      [8, 1],
    ].map(([id, epoch]) => {
      return transactions.isAborted(of(id, epoch), 0)
    })
  expect(aborted()).toEqual([true, true, true, true, false])
  transactions.forgetAborted(4)
  expect(transactions.abortedCount).toBe(4)
  transactions.forgetAborted(6)
  expect([transactions.abortedCount, ...aborted()]).toEqual([2, true, true, false, false, false])
  transactions.forgetAborted(8)
  expect(transactions.abortedCount).toBe(0)
})

test('trimming into an open transaction keeps its remaining records hidden', () => {
  const bench = new PartitionRig().open()
  bench.append(['a'], transactionalFields(7))
  bench.append(['b'], transactionalFields(7))
  bench.append(['plain'])
  bench.settle()
  expect(bench.run(bench.partition.trim(1))).toBe('trimmed')
  expect(bench.partition.lastStableOffset).toBe(1)
  expect(bench.values()).toEqual([])
  expect(bench.reopen().partition.lastStableOffset).toBe(1)
  endTransaction(bench, false, 7)
  bench.settle()
  expect(bench.values()).toEqual(['plain'])
})

test('old aborted records stay hidden after all snapshots are lost', () => {
  const bench = new PartitionRig({ idempotencyMs: 1_000 }).open()
  bench.append(['aborted'], transactionalFields(7))
  endTransaction(bench, false, 7)
  bench.append(['open'], transactionalFields(8))
  bench.settle()
  bench.clock.pass(3_600_000)
  bench.append(['later'])
  bench.settle()
  bench.run(bench.partition.close())
  bench.loseSnapshots()
  bench.crash(loseAllUnsynced)
  expect(bench.partition.lastStableOffset).toBe(2)
  endTransaction(bench, true, 8)
  bench.settle()
  expect(bench.values()).toEqual(['open', 'later'])
})

test('a replica that starts in the middle of a transaction restores it as open', () => {
  const [a, b] = openThreeReplicas()
  assignLeadership(a, createLeaderAssignment(5, [1]))
  a.append(['a'], transactionalFields(7))
  a.append(['b'], transactionalFields(8))
  endTransaction(a, false, 8)
  a.append(['c'], transactionalFields(8, 1))
  a.settle()
  expect(a.run(a.partition.trim(2))).toBe('trimmed')
  b.partition.becomeFollower(5)
  expect(fetchOnceFromLeader(a, b)).toBe('begun anew')
  catchUpFollower(a, b)
  expect([b.partition.startOffset, b.partition.stateChecksum()]).toEqual([2, a.partition.stateChecksum()])
  assignLeadership(b, createLeaderAssignment(6, [2]))
  b.settle()
  expect([b.partition.highWatermark, b.partition.lastStableOffset]).toEqual([4, 2])
  expect(b.append(['late'], transactionalFields(8))).toMatchObject({ kind: 'transaction-ended', isCommitted: false })
  endTransaction(b, true, 7)
  b.settle()
  expect(b.partition.lastStableOffset).toBe(3)
})

test('transaction state encodes to the fixed stored format and decodes to the same state', () => {
  const known = new PartitionTransactions()
  known.restore(9, 6)
  known.restoreOpen({ producerId: 2 ** 40 + 3, producerEpoch: 1, firstOffset: 5, endOffset: 6 })
  known.restoreEnded({ producerId: 7, producerEpoch: 2, isCommitted: true, offset: 7, appendedAt: 1_795_780_800_000 })
  known.restoreEnded({ producerId: 8, producerEpoch: 0, isCommitted: false, offset: 8, appendedAt: 1_795_780_800_001 })
  known.restoreAborted(8, 0, 8)
  const rows = Array.from(encodeTransactionState(known.capture()!), (row) => row.slice())
  expect(rows.map((row) => row.toHex())).toEqual(STORED_TRANSACTION_ROWS)
  const stored = Buffer.concat(rows)
  const again = new PartitionTransactions()
  for (const _ of restoreTransactions(stored, 0, again));
  expect(again.capture()).toEqual(known.capture())
})
