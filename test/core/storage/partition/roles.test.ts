// Tests role changes of an open partition. Followers copy the leader's batches byte for byte and truncate divergent
// records by leader epoch, without closing or reloading the log. The tests copy batches directly instead of using peer
// connections.

import { describe, expect, test } from 'bun:test'
import { loseAllUnsynced } from '../../../sim/disk.ts'
import { createIdempotencyEntry, PartitionRig } from './partition-bench.ts'
import {
  createLeaderAssignment,
  catchUpFollower,
  fetchOnceFromLeader,
  assignLeadership,
  openThreeReplicas,
} from './replica-bench.ts'

function readLogAsHex(bench: PartitionRig): string {
  const { partition } = bench
  let hex = ''
  for (let offset = partition.startOffset; offset < partition.endOffset;) {
    const read = bench.run(Promise.resolve(partition.readForFollower(offset, 1 << 20)))
    if (read.kind !== 'batches') throw new Error(read.kind)
    hex += Buffer.from(read.bytes).toString('hex')
    offset = read.nextOffset
  }
  return hex
}

describe('replication between a leader and its followers', () => {
  test('a record is committed when every in-sync replica has synced it', () => {
    const [a, b, c] = openThreeReplicas()
    assignLeadership(a, createLeaderAssignment(5, [1, 2]))
    b.partition.becomeFollower(5)
    a.append(['one', 'two'])
    a.settle()
    expect(a.partition.highWatermark).toBe(0)
    expect(fetchOnceFromLeader(a, b)).toBe('taken')
    // The follower cannot fetch again before it has synced the batch, so the leader does not count it yet.
    expect(fetchOnceFromLeader(a, b)).toBe('not-ready')
    expect(a.partition.highWatermark).toBe(0)
    b.settle()
    expect(fetchOnceFromLeader(a, b)).toBe('nothing')
    expect(a.partition.highWatermark).toBe(2)
    expect(b.partition.highWatermark).toBe(2)
    expect(readLogAsHex(b)).toBe(readLogAsHex(a))
    expect(b.partition.stateChecksum()).toBe(a.partition.stateChecksum())
    expect(c.partition.highWatermark).toBe(0)
  })

  test('the end offset of a divergent follower does not advance the high watermark', () => {
    const [a] = openThreeReplicas()
    assignLeadership(a, createLeaderAssignment(5, [1, 2]))
    a.append(['one'])
    a.settle()
    a.partition.recordFollowerProgress(3, { syncedEnd: 1, startOffset: 0 }, 1)
    a.partition.recordFollowerProgress(2, { syncedEnd: 2, startOffset: 0, divergentEpoch: 1 }, 1)
    expect([a.partition.highWatermark, a.partition.stableEnd]).toEqual([0, 0])
    expect(a.partition.inSync!.syncedEndOf(2)).toBe(2)
    a.partition.recordFollowerProgress(2, { syncedEnd: 1, startOffset: 0 }, 1)
    expect([a.partition.highWatermark, a.partition.stableEnd]).toEqual([1, 1])
  })

  test('while the ISR is below its minimum size, no record is committed and callers waiting for a commit receive too-few-in-sync', async () => {
    const [a, b] = openThreeReplicas()
    assignLeadership(a, createLeaderAssignment(5, [1, 2], 2))
    b.partition.becomeFollower(5)
    a.append(['one'])
    a.settle()
    const waiting = a.partition.whenCommitted(0)
    assignLeadership(a, createLeaderAssignment(5, [1], 2, 6))
    expect(await waiting).toBe('too-few-in-sync')
    expect(await a.partition.whenCommitted(0)).toBe('too-few-in-sync')
    expect(a.partition.highWatermark).toBe(0)
    assignLeadership(a, createLeaderAssignment(5, [1, 2], 2, 7))
    catchUpFollower(a, b)
    expect(a.partition.highWatermark).toBe(1)
  })

  test('a trim is not acknowledged while the ISR is below its minimum size, and the next leader learns the new log start offset from a follower', () => {
    const [leader, follower] = openThreeReplicas()
    assignLeadership(leader, createLeaderAssignment(1, [1, 2], 2))
    follower.partition.becomeFollower(1)
    leader.append(['a', 'b', 'c'])
    catchUpFollower(leader, follower)
    assignLeadership(leader, createLeaderAssignment(1, [1], 2, 2))
    let fate = 'not told'
    leader.run(leader.partition.trim(2))
    leader.partition.notifyWhenTrimmed({ lastOffset: 1, settle: (told) => (fate = told) })
    expect(fate).toBe('not told')
    // The follower becomes the leader without having received the trim.
    assignLeadership(follower, createLeaderAssignment(3, [2, 1], 2))
    leader.partition.becomeFollower(3)
    expect(fate).toBe('lead-ended')
    catchUpFollower(follower, leader)
    follower.settle()
    expect(follower.partition.startOffset).toBe(2)
  })

  test('a trim deletes no record until the producer state and the idempotency keys have been saved', () => {
    const [leader, follower] = openThreeReplicas()
    assignLeadership(leader, createLeaderAssignment(1, [1, 2], 2))
    follower.partition.becomeFollower(1)
    leader.append(['a'], { idempotency: createIdempotencyEntry(0, 0, 1n) })
    leader.append(['b', 'c'])
    catchUpFollower(leader, follower)
    leader.append(['not committed'])
    const trimmed = leader.partition.trim(2)
    leader.settle()
    leader.partition.becomeFollower(2)
    expect(leader.run(trimmed)).toBe('uncommitted')
    expect(leader.partition.startOffset).toBe(0)
    leader.reopen()
    expect(leader.partition.keyRangeCount).toBe(1)
  })

  test('a caller waiting for a record to commit receives the error lead-ended if a new leader truncates that record', async () => {
    const [old, leader] = openThreeReplicas()
    assignLeadership(old, createLeaderAssignment(1, [1, 2]))
    old.append(['overruled'])
    old.settle()
    assignLeadership(leader, createLeaderAssignment(2, [2, 1]))
    old.partition.becomeFollower(2)
    const fate = Promise.resolve(old.partition.whenCommitted(0))
    leader.append(['x'])
    expect(fetchOnceFromLeader(leader, old)).toBe('truncated')
    expect(old.run(fate)).toBe('lead-ended')
  })

  test('rejects role changes with a stale epoch, and fails commit waiters when leadership ends', async () => {
    const [a] = openThreeReplicas()
    expect(assignLeadership(a, createLeaderAssignment(5, [1, 2]))).toBe('leads')
    a.append(['one'])
    a.settle()
    const waiting = a.partition.whenCommitted(0)
    expect(a.partition.becomeFollower(4)).toBe('stale-epoch')
    expect(a.partition.isLeading).toBe(true)
    expect(a.partition.becomeFollower(6)).toBe('follows')
    expect(await waiting).toBe('lead-ended')
    expect(assignLeadership(a, createLeaderAssignment(6, [1, 2]))).toBe('stale-epoch')
    expect(assignLeadership(a, createLeaderAssignment(5, [1, 2]))).toBe('stale-epoch')
    expect(assignLeadership(a, createLeaderAssignment(7, [1]))).toBe('leads')
    expect(a.partition.highWatermark).toBe(1)
  })

  test('a former leader uses leader epochs to find and truncate the records that the new leader lacks', () => {
    const [a, b, c] = openThreeReplicas()
    assignLeadership(a, createLeaderAssignment(1, [1, 2]))
    for (const one of [b, c]) one.partition.becomeFollower(1)
    a.append(['kept'])
    for (const one of [b, c]) catchUpFollower(a, one)
    a.append(['lost 1'])
    a.append(['lost 2'])
    a.settle()
    assignLeadership(b, createLeaderAssignment(2, [2, 3]))
    c.partition.becomeFollower(2)
    b.append(['other'])
    b.settle()
    catchUpFollower(b, c)
    a.partition.becomeFollower(2)
    expect(fetchOnceFromLeader(b, a)).toBe('truncated')
    catchUpFollower(b, a)
    expect(a.values()).toEqual(['kept', 'other'])
    expect(readLogAsHex(a)).toBe(readLogAsHex(b))
    expect(a.partition.stateChecksum()).toBe(b.partition.stateChecksum())
  })

  test('a follower truncates a batch that the new leader could not write to its full disk', () => {
    const [a, b, c] = openThreeReplicas()
    assignLeadership(a, createLeaderAssignment(1, [1, 2, 3]))
    for (const one of [b, c]) one.partition.becomeFollower(1)
    a.append(['kept'])
    for (const one of [b, c]) catchUpFollower(a, one)
    b.fill()
    a.append(['no room'])
    for (const one of [c, b]) expect(fetchOnceFromLeader(a, one)).toBe('taken')
    c.settle()
    assignLeadership(b, createLeaderAssignment(2, [2, 3]))
    c.partition.becomeFollower(2)
    expect(fetchOnceFromLeader(b, c)).toBe('truncated')
    b.settle()
    b.makeRoom()
    b.append(['other'])
    b.settle()
    expect(b.partition.highWatermark).toBe(1)
    catchUpFollower(b, c)
    expect([b.values(), c.values()]).toEqual([
      ['kept', 'other'],
      ['kept', 'other'],
    ])
  })

  test('followers find the divergence point after two consecutive failovers (KIP-279)', () => {
    const [a, b, c] = openThreeReplicas()
    assignLeadership(a, createLeaderAssignment(1, [1, 2, 3]))
    for (const one of [b, c]) one.partition.becomeFollower(1)
    a.append(['m1'])
    for (const one of [b, c]) catchUpFollower(a, one)
    // `b` leads epoch 2 without `c` noticing. `a` and `b` each end up with a record that no other replica has.
    a.append(['a only'])
    a.settle()
    assignLeadership(b, createLeaderAssignment(2, [2, 3]))
    b.append(['b only'])
    b.settle()
    assignLeadership(c, createLeaderAssignment(3, [3]))
    c.append(['c 1'])
    c.append(['c 2'])
    c.settle()
    for (const one of [a, b]) {
      one.partition.becomeFollower(3)
      catchUpFollower(c, one)
      expect(one.values()).toEqual(['m1', 'c 1', 'c 2'])
      expect(readLogAsHex(one)).toBe(readLogAsHex(c))
    }
  })

  test('a follower stops replicating from a leader that lacks committed records', () => {
    const [a, b] = openThreeReplicas()
    assignLeadership(a, createLeaderAssignment(1, [1, 2]))
    b.partition.becomeFollower(1)
    a.append(['one'])
    catchUpFollower(a, b)
    expect(b.partition.highWatermark).toBe(1)
    const empty = new PartitionRig({}, { nodeId: 3, isAlone: false }).open()
    assignLeadership(empty, createLeaderAssignment(2, [3]))
    empty.append(['else'])
    empty.settle()
    b.partition.becomeFollower(2)
    fetchOnceFromLeader(empty, b)
    expect(b.partition.following?.stopped).toContain('the high watermark is 1')
    expect(b.complaints).toContain('leader-lacks-committed-records')
    expect(b.values()).toEqual(['one'])
  })

  test('a follower rejects batches that are corrupted in transit or at the wrong offset', () => {
    const [a, b] = openThreeReplicas()
    assignLeadership(a, createLeaderAssignment(3, [1, 2]))
    b.partition.becomeFollower(3)
    a.append(['one'])
    a.settle()
    const read = a.run(Promise.resolve(a.partition.readForFollower(0, 1 << 20)))
    if (read.kind !== 'batches') throw new Error(read.kind)
    for (const at of [0, 16, 20, 24, 60, read.bytes.length - 1]) {
      const changed = read.bytes.slice()
      changed[at] ^= 1
      expect(b.partition.appendFromLeader(changed, a.partition.leaderEnds)).not.toBeNull()
      expect(b.partition.endOffset).toBe(0)
    }
    expect(b.partition.appendFromLeader(read.bytes.slice(), a.partition.leaderEnds)).toBeNull()
    b.settle()
    expect(b.partition.appendFromLeader(read.bytes.slice(), a.partition.leaderEnds)).not.toBeNull()
    expect(b.partition.endOffset).toBe(1)
  })

  test('a follower refetches unsynced records after a power loss', () => {
    const [a, b] = openThreeReplicas()
    assignLeadership(a, createLeaderAssignment(1, [1, 2]))
    b.partition.becomeFollower(1)
    a.append(['one'])
    catchUpFollower(a, b)
    a.append(['two'])
    a.settle()
    fetchOnceFromLeader(a, b)
    b.crash(loseAllUnsynced)
    expect(b.partition.endOffset).toBe(1)
    b.partition.becomeFollower(1)
    expect(a.partition.highWatermark).toBe(1)
    catchUpFollower(a, b)
    expect(a.partition.highWatermark).toBe(2)
    expect(readLogAsHex(b)).toBe(readLogAsHex(a))
  })

  test("if a follower's log ends below the leader's log start offset, the follower resets its log to that offset and applies later trims", () => {
    const [a, b] = openThreeReplicas()
    assignLeadership(a, createLeaderAssignment(1, [1]))
    for (let i = 0; i < 5; i++) a.append([`value ${i}`])
    a.settle()
    a.run(a.partition.trim(3))
    b.partition.becomeFollower(1)
    expect(fetchOnceFromLeader(a, b)).toBe('begun anew')
    catchUpFollower(a, b)
    expect(b.partition.startOffset).toBe(3)
    expect(b.values()).toEqual(['value 3', 'value 4'])
    a.run(a.partition.trim(4))
    fetchOnceFromLeader(a, b)
    b.settle()
    expect(b.partition.startOffset).toBe(4)
  })

  test('a follower that resets its log during a pending trim can still trim and close', () => {
    const [leader, follower] = openThreeReplicas()
    assignLeadership(leader, createLeaderAssignment(1, [1, 2]))
    follower.partition.becomeFollower(1)
    leader.append(['a', 'b', 'c'], { idempotency: createIdempotencyEntry(0, 0, 1n) })
    catchUpFollower(leader, follower)
    leader.run(leader.partition.trim(2))
    // The follower receives the trim together with a record, and never learns that the record was committed.
    leader.append(['d'])
    expect(fetchOnceFromLeader(leader, follower)).toBe('taken')
    follower.settle()
    assignLeadership(leader, createLeaderAssignment(1, [1], 1, 2))
    leader.append(['e', 'f'])
    leader.settle()
    leader.run(leader.partition.trim(5))
    expect(fetchOnceFromLeader(leader, follower)).toBe('begun anew')
    catchUpFollower(leader, follower)
    leader.run(leader.partition.trim(6))
    catchUpFollower(leader, follower)
    follower.settle()
    expect(follower.partition.startOffset).toBe(6)
    follower.run(follower.partition.close())
  })

  test('a pending trim does not block housekeeping on a follower whose leader stops responding', () => {
    const [leader, follower] = openThreeReplicas()
    assignLeadership(leader, createLeaderAssignment(1, [1, 2]))
    follower.partition.becomeFollower(1)
    leader.append(['a', 'b', 'c'], { idempotency: createIdempotencyEntry(0, 0, 1n) })
    catchUpFollower(leader, follower)
    leader.run(leader.partition.trim(2))
    leader.append(['d'])
    fetchOnceFromLeader(leader, follower)
    follower.clock.pass(100)
    follower.run(follower.partition.maintain())
    expect(follower.partition.startOffset).toBe(0)
    leader.settle()
    catchUpFollower(leader, follower)
    follower.settle()
    expect(follower.partition.startOffset).toBe(2)
  })

  test('a follower with older records can follow a new leader that started from an empty, trimmed log', () => {
    const [old, follower, fresh] = openThreeReplicas()
    assignLeadership(old, createLeaderAssignment(1, [1, 2]))
    follower.partition.becomeFollower(1)
    old.append(['a', 'b'])
    catchUpFollower(old, follower)
    old.run(old.partition.trim(2))
    fresh.partition.becomeFollower(1)
    expect(fetchOnceFromLeader(old, fresh)).toBe('begun anew')
    old.append(['not committed'])
    expect(fetchOnceFromLeader(old, follower)).toBe('taken')
    follower.settle()
    assignLeadership(fresh, createLeaderAssignment(2, [2, 3]))
    follower.partition.becomeFollower(2)
    expect(fetchOnceFromLeader(fresh, follower)).toBe('truncated')
    fresh.append(['c'])
    catchUpFollower(fresh, follower)
    expect(follower.values()).toEqual(['c'])
    expect(fresh.partition.highWatermark).toBe(3)
    expect(follower.complaints).toEqual([])
  })

  test('a follower discards a divergent record even if the leader has trimmed the divergence point', () => {
    const [old, next, fresh] = openThreeReplicas()
    const keyed = { idempotency: createIdempotencyEntry(7, 0, 1n) }
    assignLeadership(old, createLeaderAssignment(1, [1, 2]))
    next.partition.becomeFollower(1)
    old.append(['a'])
    catchUpFollower(old, next)
    old.append(['overruled'], keyed)
    old.settle()
    assignLeadership(next, createLeaderAssignment(2, [2]))
    next.append(['b'])
    next.append(['c'])
    next.settle()
    next.run(next.partition.trim(2))
    fresh.partition.becomeFollower(2)
    catchUpFollower(next, fresh)
    assignLeadership(fresh, createLeaderAssignment(3, [3]))
    old.partition.becomeFollower(3)
    catchUpFollower(fresh, old)
    expect(old.partition.stateChecksum()).toBe(fresh.partition.stateChecksum())
    assignLeadership(old, createLeaderAssignment(4, [1]))
    expect(old.append(['overruled'], keyed)).toMatchObject({ kind: 'appended', baseOffset: 3 })
  })

  test("a follower that resets to a fully trimmed log receives the leader's producer state", () => {
    const [a, b] = openThreeReplicas()
    assignLeadership(a, createLeaderAssignment(1, [1]))
    a.append(['gone'], { producerId: 9, producerEpoch: 0, baseSequence: 0 })
    a.settle()
    a.run(a.partition.trim(1))
    b.partition.becomeFollower(1)
    expect(fetchOnceFromLeader(a, b)).toBe('begun anew')
    expect(b.partition.stateChecksum()).toBe(a.partition.stateChecksum())
    b.crash()
    expect(b.partition.stateChecksum()).toBe(a.partition.stateChecksum())
  })

  test('a follower whose disk is full after a log reset refetches the first batch once space is free, and can be closed while it waits', () => {
    const [leader, follower, closed] = openThreeReplicas()
    assignLeadership(leader, createLeaderAssignment(1, [1]))
    leader.append(['a', 'b', 'c'])
    leader.settle()
    leader.run(leader.partition.trim(1))
    for (const one of [follower, closed]) {
      one.partition.becomeFollower(1)
      expect(fetchOnceFromLeader(leader, one)).toBe('begun anew')
      one.fill()
      expect(fetchOnceFromLeader(leader, one)).toBe('taken')
    }
    closed.run(closed.partition.close())
    follower.settle()
    expect([follower.partition.startOffset, follower.partition.endOffset]).toEqual([1, 1])
    follower.makeRoom()
    catchUpFollower(leader, follower)
    expect(follower.values()).toEqual(['b', 'c'])
  })

  test('a follower whose log started above offset 0 detects duplicates of trimmed records after it becomes leader', () => {
    const [a, b] = openThreeReplicas()
    assignLeadership(a, createLeaderAssignment(1, [1]))
    const keyed = { idempotency: createIdempotencyEntry(7, 0, 1n) }
    const numbered = { producerId: 9, producerEpoch: 0, baseSequence: 0 }
    a.append(['under a key'], keyed)
    a.append(['by a producer'], numbered)
    a.append(['later'])
    a.settle()
    a.run(a.partition.trim(2))
    b.partition.becomeFollower(1)
    catchUpFollower(a, b)
    expect(b.partition.startOffset).toBe(2)
    expect(b.partition.stateChecksum()).toBe(a.partition.stateChecksum())
    b.crash()
    expect(assignLeadership(b, createLeaderAssignment(3, [2]))).toBe('leads')
    expect(b.append(['under a key'], keyed)).toMatchObject({ kind: 'duplicate', baseOffset: 0 })
    expect(b.append(['by a producer'], numbered)).toMatchObject({ kind: 'duplicate', baseOffset: 1 })
  })
})

test('a leader that missed a trim adopts the log start offset of its followers, even if no more records are appended', () => {
  const [bench] = openThreeReplicas()
  assignLeadership(bench, createLeaderAssignment(1, [1], 1))
  for (let i = 0; i < 10; i++) bench.append([`${i}`])
  bench.settle()
  bench.crash()
  // The ISR is below its minimum size, so the leader cannot tell which records are committed.
  assignLeadership(bench, createLeaderAssignment(2, [1], 2))
  for (const nodeId of [2, 3]) {
    bench.partition.recordFollowerProgress(nodeId, { syncedEnd: 10, startOffset: 5 }, 1)
  }
  bench.settle()
  expect([bench.partition.highWatermark, bench.partition.startOffset]).toEqual([0, 0])
  assignLeadership(bench, createLeaderAssignment(2, [1, 2, 3], 2, 3))
  bench.settle()
  expect([bench.partition.highWatermark, bench.partition.startOffset]).toEqual([10, 5])
})
