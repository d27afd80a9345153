// Tests recovery from flipped bits and truncated files. Below the recovery checkpoint, data is never truncated
// silently. Above it, the log ends after its last intact batch.

import { describe, expect, test } from 'bun:test'
import { writeLeaderAssignedFields } from '../../../../src/core/storage/record/index.ts'
import { StorageRefusal } from '../../../../src/core/storage/volume/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { loseAllUnsynced, type SimDisk } from '../../../sim/disk.ts'
import { TEST_LOG_CONFIG, TEST_LOG_FOLDER, LogRig } from './log-rig.ts'

const CHECKPOINT_PATH = `${TEST_LOG_FOLDER}/durable`
const EPOCHS_PATH = `${TEST_LOG_FOLDER}/epochs`

interface LogFixture {
  rig: LogRig
  values: Map<number, string>
  epochs: number[]
}

/** Creates a closed log with three segments, two epochs and a trimmed start offset. */
function createLogFixture(): LogFixture {
  const rig = LogRig.fresh({ ...TEST_LOG_CONFIG, segmentBytes: 600 })
  for (let i = 0; i < 14; i++) {
    if (i === 5) rig.epoch = 4
    rig.append(`first of ${i}`, `second of ${i} ${'x'.repeat(i)}`)
    if (i % 2 === 0) rig.settle()
  }
  rig.settle()
  rig.clock.run(rig.log.trim(3))
  const { values } = rig.readAll()
  rig.clock.run(rig.log.close())
  return { rig, values, epochs: epochsOf(rig) }
}

function epochsOf({ log }: LogRig): number[] {
  return Array.from({ length: log.endOffset - log.startOffset }, (_, i) => log.epochAt(log.startOffset + i))
}

function segmentsOf(disk: SimDisk): string[] {
  return disk
    .paths()
    .filter((path) => path.endsWith('.log'))
    .sort()
}

/** Asserts that every record is either intact or inside a reported gap. Returns the number of records in gaps. */
function expectNoSilentLoss(found: LogRig, made: LogFixture): number {
  const { values, gaps } = found.readAll()
  expect([found.log.startOffset, found.log.endOffset]).toEqual([3, 28])
  let missing = 0
  for (const [offset, value] of made.values) {
    if (gaps.some(([from, to]) => offset >= from && offset < to)) missing++
    else expect(values.get(offset)).toBe(value)
  }
  if (gaps.length > 0) {
    expect(found.log.damage).not.toBeNull()
    expect(found.events.of('log-damaged')).not.toEqual([])
  }
  return missing
}

describe('log recovery with a flipped bit', () => {
  const made = createLogFixture()

  test('a flipped bit anywhere in a log segment makes at most one batch unreadable, and the loss is reported', () => {
    for (const path of segmentsOf(made.rig.disk)) {
      const bytes = made.rig.disk.contentOf(path).length
      for (let at = 0; at < bytes; at++) {
        const disk = made.rig.disk.kill()
        disk.flip(path, at, at % 8)
        const found = made.rig.next(disk).open()
        const missing = expectNoSilentLoss(found, made)
        // The first batch contains offsets below the log start offset, so losing it loses no visible record.
        expect(missing).toBeLessThanOrEqual(2)
        if (missing === 0) expect(path).toBe(segmentsOf(made.rig.disk)[0])
        else expect(() => found.append('x')).toThrow('damaged')
      }
    }
  })

  test('log recovery loses no records if a bit is flipped in an index, the leader epoch file or the recovery checkpoint', () => {
    for (const path of made.rig.disk.paths().filter((path) => !path.endsWith('.log'))) {
      const bytes = made.rig.disk.contentOf(path)
      for (let at = 0; at < bytes.length; at++) {
        // The checkpoint file is empty between its two slots.
        if (path === CHECKPOINT_PATH && bytes[at] === 0 && at > 100 && at < 4000) continue
        for (let bit = 0; bit < 8; bit += path === CHECKPOINT_PATH || path === EPOCHS_PATH ? 1 : 3) {
          const disk = made.rig.disk.kill()
          disk.flip(path, at, bit)
          const found = made.rig.next(disk).open()
          expect(expectNoSilentLoss(found, made)).toBe(0)
          expect(found.log.damage).toBeNull()
          expect(epochsOf(found)).toEqual(made.epochs)
        }
      }
    }
  })

  test('detects a corrupt synced batch after an unclean shutdown', () => {
    const rig = LogRig.fresh({ ...TEST_LOG_CONFIG, segmentBytes: 900 })
    for (let i = 0; i < 8; i++) rig.append(`${i}`)
    rig.settle()
    const { segments } = rig.log
    const { path, bytes } = segments.last!
    rig.append('not synced')
    rig.clock.pass(0.05)
    for (let at = 0; at < bytes; at++) {
      const disk = rig.disk.kill()
      disk.flip(path, at, 3)
      const found = rig.next(disk).open()
      const { gaps } = found.readAll()
      expect(gaps.length).toBe(1)
      expect(found.log.endOffset).toBe(9)
      expect(found.log.damage).not.toBeNull()
    }
  })
})

describe('log recovery with a missing file', () => {
  const made = createLogFixture()

  test('log recovery rebuilds a missing index, leader epoch file or recovery checkpoint', () => {
    for (const path of made.rig.disk.paths().filter((path) => !path.endsWith('.log'))) {
      const disk = made.rig.disk.kill()
      disk.lose(path)
      const found = made.rig.next(disk).open()
      // Only the checkpoint stores the trimmed start offset. Without it, the log starts at its first segment.
      if (path === CHECKPOINT_PATH) {
        expect(found.events.of('log-mark-lost').length).toBe(1)
        expect(found.log.startOffset).toBeLessThanOrEqual(3)
        expect(found.log.endOffset).toBe(28)
        for (const [offset, value] of made.values) expect(found.readAll().values.get(offset)).toBe(value)
      } else {
        expect(expectNoSilentLoss(found, made)).toBe(0)
        expect(epochsOf(found)).toEqual(made.epochs)
      }
      expect(found.log.damage).toBeNull()
      found.append('goes on')
      found.settle()
    }
  })

  test('reports the offsets of a missing segment as corrupt', () => {
    const paths = segmentsOf(made.rig.disk)
    expect(paths.length).toBeGreaterThanOrEqual(3)
    for (const path of paths) {
      const disk = made.rig.disk.kill()
      disk.lose(path)
      const found = made.rig.next(disk).open()
      expect(found.log.damage).not.toBeNull()
      expect(expectNoSilentLoss(found, made)).toBeGreaterThan(0)
    }
  })

  test('reports the entire log as corrupt if all segments are missing', () => {
    const disk = made.rig.disk.kill()
    for (const path of segmentsOf(disk)) disk.lose(path)
    const found = made.rig.next(disk).open()
    expect(found.log.damage).toMatchObject({ offset: 3, nextReadableOffset: 28 })
    expect(expectNoSilentLoss(found, made)).toBe(25)
  })

  test('if all segments are missing and both checkpoint copies are invalid, log recovery reports corruption instead of creating an empty log', () => {
    const disk = made.rig.disk.kill()
    for (const path of segmentsOf(disk)) disk.lose(path)
    disk.replace(CHECKPOINT_PATH, new Uint8Array(5000).fill(7))
    expect(made.rig.next(disk).open().log.damage).not.toBeNull()
  })
})

describe('log recovery without a valid checkpoint', () => {
  const made = createLogFixture()

  test('without a valid checkpoint, log recovery reports an invalid batch as corruption if an intact batch follows, and otherwise truncates it', () => {
    const paths = segmentsOf(made.rig.disk)
    for (const path of paths) {
      const bytes = made.rig.disk.contentOf(path).length
      for (let at = 0; at < bytes; at += 7) {
        const disk = made.rig.disk.kill()
        disk.replace(CHECKPOINT_PATH, new Uint8Array(5000).fill(7))
        disk.flip(path, at, at % 8)
        const found = made.rig.next(disk).open()
        const { values, gaps } = found.readAll()
        const cut = found.events.of('log-tail-cut')
        if (found.log.endOffset < 28) {
          expect(cut.length).toBe(1)
          expect(found.log.endOffset).toBe(26)
        }
        for (const [offset, value] of made.values) {
          if (offset >= found.log.endOffset || gaps.some(([from, to]) => offset >= from && offset < to)) continue
          expect(values.get(offset)).toBe(value)
        }
        if (gaps.length > 0) expect(found.log.damage).not.toBeNull()
      }
    }
  })
})

test.each(['lost', 'truncated'])(
  'log recovery keeps later segments if an outdated recovery checkpoint points to a segment that was %s',
  (how) => {
    const rig = LogRig.fresh({ ...TEST_LOG_CONFIG, segmentBytes: 600 })
    const append = (from: number, to: number): void => {
      for (let i = from; i < to; i++) {
        rig.append(`${i} ${'x'.repeat(60)}`)
        rig.settle()
      }
    }
    append(0, 10)
    const { path } = rig.log.segments.last!
    rig.clock.pass(1)
    const mark = rig.disk.contentOf(CHECKPOINT_PATH)
    append(10, 30)
    const disk = rig.disk.kill()
    disk.replace(CHECKPOINT_PATH, mark)
    if (how === 'lost') disk.lose(path)
    else disk.replace(path, disk.contentOf(path).slice(0, 100))
    let found = rig.next(disk)
    for (let starts = 0; starts < 2; starts++) {
      found = found.next(found.disk.powerLoss(loseAllUnsynced)).open()
      const { values } = found.readAll()
      expect(values.get(29)).toStartWith('29 ')
      expect(30 - values.size).toBeLessThanOrEqual(4)
      expect(found.log.damage).not.toBeNull()
      expect(found.log.endOffset).toBeGreaterThanOrEqual(30)
    }
  },
)

describe('log recovery of an unsynced tail', () => {
  /** Creates a log that is synced up to `durableEnd`, followed by batches that are only in the page cache. */
  function makeTail(): { rig: LogRig; durableEnd: number; path: string; markedBytes: number } {
    const rig = LogRig.fresh({ ...TEST_LOG_CONFIG, segmentBytes: 100_000 })
    for (let i = 0; i < 4; i++) rig.append(`durable ${i}`)
    rig.settle()
    const last = rig.log.segments.last!
    const markedBytes = last.bytes
    for (let i = 0; i < 4; i++) rig.append(`written ${i}`, 'x'.repeat(i))
    rig.clock.pass(0.05)
    return { rig, durableEnd: rig.durableEnd, path: last.path, markedBytes }
  }

  test('log recovery truncates a partial last batch, but reports corruption if the segment ends before the recovery checkpoint', () => {
    const { rig, durableEnd, path, markedBytes } = makeTail()
    const bytes = rig.disk.contentOf(path)
    expect(bytes.length).toBeGreaterThan(markedBytes + 400)
    const all = new Map(Array.from({ length: 12 }, (_, i) => [i, true]))
    expect(all.size).toBe(rig.log.endOffset)
    let end = -1
    for (let length = 0; length <= bytes.length; length++) {
      const disk = rig.disk.kill()
      disk.replace(path, bytes.slice(0, length))
      const found = rig.next(disk).open()
      if (length < markedBytes) {
        expect(found.log.endOffset).toBe(durableEnd)
        expect(found.log.damage).not.toBeNull()
        expect(found.readAll().gaps.length).toBe(1)
        if (length > 0) expect(disk.contentOf(path).length).toBe(length)
        continue
      }
      expect(found.log.damage).toBeNull()
      expect(found.log.endOffset).toBeGreaterThanOrEqual(Math.max(durableEnd, end))
      end = found.log.endOffset
      expect(found.readAll().values.size).toBe(end)
      found.append('goes on')
      found.settle()
      expect(found.next(found.disk.powerLoss(loseAllUnsynced)).open().log.endOffset).toBe(end + 1)
    }
    expect(end).toBe(12)
  })

  test('log recovery truncates at a corrupt batch after the recovery checkpoint and reports how many intact batches it dropped', () => {
    const { rig, durableEnd, path, markedBytes } = makeTail()
    const bytes = rig.disk.contentOf(path)
    for (let at = markedBytes; at < bytes.length; at++) {
      const disk = rig.disk.kill()
      disk.flip(path, at, at % 8)
      const found = rig.next(disk).open()
      expect(found.log.damage).toBeNull()
      expect(found.log.endOffset).toBeLessThan(12)
      const [event] = found.events.of('log-tail-cut')
      const batchesKept = (found.log.endOffset - durableEnd) / 2
      const droppedBatches = 4 - batchesKept - 1
      expect(event).toMatchObject({ endOffset: found.log.endOffset, droppedBatches })
      // This also holds if the flipped bit is in the batch's length field.
      expect(found.log.wasTruncatedByRecovery).toBe(true)
      expect(found.readAll().gaps).toEqual([])
    }
  })
})

test('if recovery truncates synced batches, wasTruncatedByRecovery stays true across restarts until it is explicitly cleared', () => {
  const rig = LogRig.fresh()
  for (const value of ['a', 'b', 'c']) {
    rig.append(value)
    rig.settle()
  }
  const disk = rig.disk.powerLoss(loseAllUnsynced)
  disk.flip(rig.log.segments.last!.path, 0, 0)
  let found = rig.next(disk).open()
  expect([found.log.endOffset, found.log.wasTruncatedByRecovery]).toEqual([0, true])
  for (const after of [found.disk.kill(), found.disk.powerLoss(loseAllUnsynced)]) {
    found = found.next(after).open()
    expect([found.log.endOffset, found.log.wasTruncatedByRecovery]).toEqual([0, true])
  }
  found.log.clearTruncationFlag()
  found = found.next(found.disk.kill()).open()
  expect(found.log.wasTruncatedByRecovery).toBe(false)
})

test('with syncsCheckpoint, recovery after a power loss reports an invalid batch as corrupt instead of truncating it, unless it is from the last sync', () => {
  const rig = LogRig.fresh({ ...TEST_LOG_CONFIG, syncsCheckpoint: true })
  for (const value of ['a', 'b', 'c']) {
    rig.append(value)
    rig.settle()
  }
  const { path, bytes } = rig.log.segments.last!
  for (const [at, isDamage] of [
    [0, true],
    [bytes - 1, false],
  ] as const) {
    const disk = rig.disk.powerLoss(loseAllUnsynced)
    disk.flip(path, at, 0)
    const found = rig.next(disk).open()
    found.readAll()
    expect([found.log.damage?.offset, found.log.endOffset]).toEqual(isDamage ? [0, 3] : [undefined, 2])
  }
})

test('recovery rejects a batch with a newer format version instead of truncating it', () => {
  const rig = LogRig.fresh()
  rig.append('a')
  rig.settle()
  const batch = rig.append('b').slice()
  rig.clock.pass(0.05)
  const { path } = rig.log.segments.last!
  const bytes = rig.disk.contentOf(path)
  const at = bytes.length - batch.length
  bytes[at + 32] = 2
  const body = bunCodec.crc32(bytes.subarray(at + 28))
  new DataView(bytes.buffer).setUint32(at + 24, body, true)
  writeLeaderAssignedFields(bytes, at, 1, rig.clock.now(), 0)
  const disk = rig.disk.kill()
  disk.replace(path, bytes)
  expect(() => rig.next(disk).open()).toThrow(StorageRefusal)
  expect(disk.contentOf(path)).toEqual(bytes)
})

test.each([0, 4096])(
  'if the checkpoint copy at byte %d is unreadable, log recovery uses the other copy and recreates the checkpoint file',
  (at) => {
    const rig = LogRig.fresh()
    for (const value of ['a', 'b', 'c']) rig.append(value)
    rig.settle()
    rig.clock.run(rig.log.close())
    const disk = rig.disk.kill()
    disk.refuse(CHECKPOINT_PATH, at, at + 512)
    const found = rig.next(disk).open()
    found.append('d')
    found.settle()
    const last = found.next(found.disk.powerLoss(loseAllUnsynced)).open()
    expect([last.log.damage, [...last.readAll().values.values()]]).toEqual([null, ['a', 'b', 'c', 'd']])
    expect(last.disk.open(CHECKPOINT_PATH, 'read').read(new Uint8Array(5000), 0)).toBe(
      last.disk.contentOf(CHECKPOINT_PATH).length,
    )
  },
)

test('recovery rejects a checkpoint with a newer format version', () => {
  const rig = LogRig.fresh()
  rig.append('a')
  rig.clock.run(rig.log.close())
  const disk = rig.disk.kill()
  const bytes = disk.contentOf(CHECKPOINT_PATH)
  const view = new DataView(bytes.buffer)
  for (const slot of [0, 4096]) {
    view.setUint32(slot + 4, 2, true)
    view.setUint32(slot + 72, bunCodec.crc32(bytes.subarray(slot, slot + 72)), true)
  }
  disk.replace(CHECKPOINT_PATH, bytes)
  expect(() => rig.next(disk).open()).toThrow(StorageRefusal)
})

test('opening a cleanly closed log reads only the checkpoint and epochs files, regardless of segment count', () => {
  const rig = LogRig.fresh({ ...TEST_LOG_CONFIG, segmentBytes: 500 })
  for (let i = 0; i < 300; i++) rig.append('x'.repeat(300))
  rig.clock.run(rig.log.close())
  expect(rig.log.segments.list.length).toBe(300)
  const disk = rig.disk.kill()
  const reads: string[] = []
  disk.onCall = (call) => {
    if (call.kind === 'read' || call.kind === 'read-cold') reads.push(call.path)
  }
  rig.next(disk).open()
  expect(reads).toEqual([CHECKPOINT_PATH, EPOCHS_PATH])
})

test('if corrupt bytes are followed by a batch with an older epoch, recovery ignores that batch and still opens the log', () => {
  for (const isMarkLost of [true, false]) {
    const made = LogRig.fresh()
    made.epoch = 5
    for (const value of ['a', 'b', 'c', 'd']) made.append(value)
    made.settle()
    made.clock.run(made.log.close())
    const disk = made.disk.kill()
    const [path] = segmentsOf(disk)
    const bytes = disk.contentOf(path)
    const batchBytes = bytes.length / 4
    bytes[batchBytes + 60] ^= 1
    // Simulate a leftover block from an earlier epoch that has a valid checksum.
    writeLeaderAssignedFields(bytes, 2 * batchBytes, 2, 0, 3)
    disk.replace(path, bytes)
    if (isMarkLost) disk.lose(CHECKPOINT_PATH)
    disk.lose(EPOCHS_PATH)
    const found = new LogRig(disk, TEST_LOG_CONFIG).open()
    const { values, gaps } = found.readAll()
    expect(found.log.damage).not.toBeNull()
    expect(values.get(0)).toBe('a')
    expect(values.get(3)).toBe('d')
    expect(gaps[0]?.[0]).toBe(1)
    expect(found.log.latestEpoch).toBe(5)
  }
})
