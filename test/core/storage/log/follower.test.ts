// Tests replication into a follower's log. The follower either appends the leader's bytes unchanged or rejects them.
// After it truncates to the divergence point and catches up, both logs are byte-identical.

import { expect, test } from 'bun:test'
import { concatBytes } from '../../../../src/core/foundation/base/index.ts'
import { batchBytesOf, lastOffsetOf } from '../../../../src/core/storage/record/index.ts'
import { SimRandom } from '../../../sim/random.ts'
import { buildLogBatch, TEST_LOG_CONFIG, LogRig } from './log-rig.ts'

/** Returns the batches between two offsets as a leader sends them to a follower, including unsynced ones. */
function readRawBatches(rig: LogRig, from: number, upTo = rig.log.endOffset): Uint8Array {
  const parts: Uint8Array[] = []
  while (from < upTo) {
    const read = rig.read(from, upTo)
    if (read.kind !== 'batches') throw new Error(read.kind)
    parts.push(read.bytes.slice())
    from = read.nextOffset
  }
  return concatBytes(parts)
}

function fill(rig: LogRig, batches: number, bytes = 300): void {
  for (let i = 0; i < batches; i++) rig.append(`${rig.epoch} ${rig.log.endOffset} ${'x'.repeat(bytes)}`, 'second')
}

test('a follower log stays identical to the leader log across segment rolls, epochs and a power loss', () => {
  const leader = LogRig.fresh()
  const follower = LogRig.fresh()
  for (const batches of [1, 40, 3, 20]) {
    fill(leader, batches)
    const bytes = readRawBatches(leader, follower.log.endOffset)
    expect(follower.log.appendReplicated(bytes)).toEqual({ kind: 'appended', endOffset: leader.log.endOffset })
    leader.epoch += 2
  }
  follower.settle()
  const again = follower.next().open()
  expect(readRawBatches(again, 0)).toEqual(readRawBatches(leader, 0))
  expect(again.log.segments.list.length).toBeGreaterThan(3)
  for (let offset = 0; offset < leader.log.endOffset; offset++)
    expect(again.log.epochAt(offset)).toBe(leader.log.epochAt(offset))
})

test('a follower writes large replicated batches with one write per segment and rolls at the same offsets as the leader', () => {
  const config = { ...TEST_LOG_CONFIG, segmentBytes: 300_000 }
  const leader = LogRig.fresh(config)
  const follower = LogRig.fresh(config)
  fill(leader, 12, 70_000)
  const bytes = readRawBatches(leader, 0)
  follower.log.appendReplicated(bytes)
  let writes = 0
  follower.disk.onCall = ({ kind, path }) => void (writes += kind === 'write' && path.endsWith('.log') ? 1 : 0)
  follower.settle()
  const basesOf = ({ log }: LogRig): number[] => log.segments.list.map(({ base }) => base)
  expect(basesOf(follower)).toEqual(basesOf(leader))
  expect(writes).toBe(basesOf(follower).length)
  expect(readRawBatches(follower.next().open(), 0)).toEqual(bytes)
})

test('appendReplicated accepts the batches before a corrupt batch and rejects the rest', () => {
  const leader = LogRig.fresh()
  for (let i = 0; i < 3; i++) leader.append(`value ${i}`)
  const bytes = readRawBatches(leader, 0)
  const second = batchBytesOf(bytes, 0)
  const third = second + batchBytesOf(bytes, second)
  for (let at = second; at < third; at++) {
    const follower = LogRig.fresh()
    const flipped = bytes.slice()
    flipped[at] ^= 1 << (at % 8)
    const taken = follower.log.appendReplicated(flipped)
    expect(taken).toMatchObject({ kind: 'refused', endOffset: 1, why: 'damaged' })
    // The intact batches are resent and appended at the log end offset.
    expect(follower.log.appendReplicated(bytes.slice(second))).toEqual({ kind: 'appended', endOffset: 3 })
    expect(readRawBatches(follower, 0)).toEqual(bytes)
  }
})

test('appendReplicated rejects truncated, out-of-order and stale-epoch batches with the reason', () => {
  const leader = LogRig.fresh()
  leader.epoch = 5
  fill(leader, 4, 10)
  const bytes = readRawBatches(leader, 0)
  const one = batchBytesOf(bytes, 0)
  const follower = LogRig.fresh()
  const endOf = (sent: Uint8Array): unknown => follower.log.appendReplicated(sent)
  expect(endOf(bytes.slice(0, one - 1))).toMatchObject({ kind: 'refused', why: 'damaged', endOffset: 0 })
  expect(endOf(bytes.slice(one))).toMatchObject({ kind: 'refused', why: 'misplaced', endOffset: 0 })
  expect(endOf(bytes.slice(0, one + 7))).toMatchObject({ kind: 'refused', why: 'damaged', endOffset: 2 })
  expect(endOf(bytes.slice(0, one))).toMatchObject({ kind: 'refused', why: 'misplaced', endOffset: 2 })
  expect(endOf(buildLogBatch(['older'], 2, 0, 4))).toMatchObject({ kind: 'refused', why: 'older-epoch', endOffset: 2 })
  expect(endOf(new Uint8Array(0))).toEqual({ kind: 'appended', endOffset: 2 })
  expect(endOf(bytes.slice(one))).toEqual({ kind: 'appended', endOffset: 8 })
  follower.clock.run(follower.log.close())
  expect(endOf(buildLogBatch(['late'], 8, 0, 5))).toEqual({ kind: 'unavailable', why: 'closed' })
})

test('appendReplicated is unavailable during truncation and on a corrupt log', () => {
  const rig = LogRig.fresh()
  fill(rig, 6)
  rig.settle()
  const truncating = rig.log.truncateTo(4)
  rig.clock.world.step()
  while (rig.log.appendReplicated(new Uint8Array(0)).kind === 'unavailable') {
    expect(rig.log.appendReplicated(buildLogBatch(['x'], rig.log.endOffset, 0, 0)).kind).toBe('unavailable')
    rig.clock.world.step()
  }
  expect(rig.clock.run(truncating)).toBe('truncated')
  expect(rig.log.endOffset).toBe(4)
  rig.log.noteDamage({ offset: 0, nextReadableOffset: 2, path: 'x', detail: 'x' })
  const more = buildLogBatch(['x'], 4, 0, 0)
  expect(rig.log.appendReplicated(more)).toEqual({ kind: 'unavailable', why: 'damaged' })
})

test('startAt adopts the log start offset of the leader, even if it is beyond the end of the follower log', () => {
  const leader = LogRig.fresh()
  fill(leader, 40)
  leader.settle()
  const follower = LogRig.fresh()
  follower.log.appendReplicated(readRawBatches(leader, 0, 30))
  expect(follower.clock.run(follower.log.startAt(21))).toBe('started')
  expect([follower.log.startOffset, follower.log.endOffset]).toEqual([21, 30])
  expect(follower.clock.run(follower.log.startAt(7))).toBe('started')
  expect(follower.log.startOffset).toBe(21)
  expect(follower.clock.run(follower.log.truncateTo(20))).toBe('below-start')
  const behind = follower.next().open()
  expect([behind.log.startOffset, behind.log.endOffset]).toEqual([21, 30])
  expect(behind.clock.run(behind.log.startAt(50))).toBe('started')
  const empty = behind.next().open()
  expect([empty.log.startOffset, empty.log.endOffset, empty.log.latestEpoch]).toEqual([50, 50, -1])
  expect(empty.log.appendReplicated(readRawBatches(leader, 50)).kind).toBe('appended')
  empty.settle()
  expect(readRawBatches(empty.next().open(), 50)).toEqual(readRawBatches(leader, 50))
})

/**
 * Truncates the follower as it would before fetching. Looks up the leader's end offset for the follower's latest epoch
 * and truncates to it, until the logs agree.
 */
function truncateToLeader(follower: LogRig, leader: LogRig): void {
  for (let rounds = 0; ; rounds++) {
    if (rounds > 50) throw new Error('the logs do not come to agree')
    const { log } = leader
    const answer = log.endOffsetOfEpoch(follower.log.latestEpoch) ?? {
      epoch: log.latestEpoch,
      endOffset: log.endOffset,
    }
    const end = follower.log.agreedEnd(answer)
    if (end >= follower.log.endOffset) return
    follower.clock.run(follower.log.truncateTo(Math.max(end, follower.log.startOffset)))
  }
}

test('replicas with divergent tails converge after repeated leader changes', () => {
  for (let seed = 1; seed <= 40; seed++) {
    const random = new SimRandom(seed, 'reigns')
    let rigs = [LogRig.fresh(), LogRig.fresh(), LogRig.fresh()]
    let epoch = 0
    for (let reign = 0; reign < 8; reign++) {
      // Any replica may become leader, even one that lacks records. The test only requires the followers to match it
      // afterwards.
      const leader = rigs[random.int(0, 2)]
      leader.epoch = epoch += random.int(1, 3)
      for (const follower of rigs) {
        if (follower === leader || random.chance(0.3)) continue
        truncateToLeader(follower, leader)
        fill(leader, random.int(0, 12), random.int(1, 400))
        const taken = follower.log.appendReplicated(readRawBatches(leader, follower.log.endOffset))
        expect(taken.kind).toBe('appended')
      }
      fill(leader, random.int(0, 4))
      for (const rig of rigs) rig.settle()
      if (random.chance(0.4)) rigs = rigs.map((rig) => (random.chance(0.5) ? rig.next().open() : rig))
    }
    const leader = rigs[0]
    leader.epoch = epoch + 1
    fill(leader, 1)
    for (const follower of rigs.slice(1)) {
      truncateToLeader(follower, leader)
      expect(follower.log.appendReplicated(readRawBatches(leader, follower.log.endOffset)).kind).toBe('appended')
      expect(readRawBatches(follower, 0)).toEqual(readRawBatches(leader, 0))
      expect(lastOffsetOf(readRawBatches(follower, 0), 0)).toBe(lastOffsetOf(readRawBatches(leader, 0), 0))
    }
  }
})
