import { describe, expect, test } from 'bun:test'
import { DiskError } from '../../../../src/core/foundation/ports/index.ts'
import { bunCodec } from '../../../../src/edge/host/codec.ts'
import { loseAllUnsynced } from '../../../sim/disk.ts'
import { PARTITION_DIRECTORY, createIdempotencyEntry, PartitionRig } from './partition-bench.ts'

const HOUR_MS = 3_600_000

describe('appending to a partition', () => {
  test('assigns offsets immediately, and exposes and acknowledges records only once committed', () => {
    const bench = new PartitionRig().open()
    const { partition } = bench
    expect(bench.append(['a', 'b'])).toMatchObject({ kind: 'appended', baseOffset: 0, lastOffset: 1, count: 2 })
    expect(bench.append(['c'])).toMatchObject({ kind: 'appended', baseOffset: 2, lastOffset: 2 })
    expect(partition.endOffset).toBe(3)
    expect(partition.highWatermark).toBe(0)
    expect(partition.read(0, 1000)).toMatchObject({ kind: 'batches', nextOffset: 0 })
    const fates = [1, 2, 0].map((offset) => Promise.resolve(partition.whenCommitted(offset)))
    expect(bench.run(Promise.all(fates))).toEqual(['committed', 'committed', 'committed'])
    expect(partition.whenCommitted(2)).toBe('committed')
    expect(partition.highWatermark).toBe(3)
    expect(bench.advances).toBe(1)
    expect(bench.values()).toEqual(['a', 'b', 'c'])
    expect(partition.read(4, 1000)).toEqual({ kind: 'beyond-end', endOffset: 3 })
  })

  test('appendedAt does not decrease when the clock is set back', () => {
    const bench = new PartitionRig().open()
    bench.append(['a'])
    const was = bench.nowMs
    bench.clock.wallOffsetMs -= HOUR_MS
    expect(bench.append(['b'])).toMatchObject({ appendedAt: was })
    bench.settle()
    bench.reopen()
    expect(bench.append(['c'])).toMatchObject({ appendedAt: was })
  })

  test('a conditional append succeeds only if the expected offset is the log end offset', () => {
    const bench = new PartitionRig().open()
    expect(bench.append(['a'], {}, 0).kind).toBe('appended')
    expect(bench.append(['b'], {}, 0)).toEqual({ kind: 'offset-mismatch', nextOffset: 1 })
    expect(bench.append(['b'], {}, 1).kind).toBe('appended')
    bench.settle()
    expect(bench.values()).toEqual(['a', 'b'])
  })

  test('a retried conditional append is reported as a duplicate instead of an offset mismatch', () => {
    const bench = new PartitionRig().open()
    const producer = { producerId: 5, producerEpoch: 0, baseSequence: 0 }
    expect(bench.append(['a'], producer, 0).kind).toBe('appended')
    expect(bench.append(['a'], producer, 0)).toMatchObject({ kind: 'duplicate', baseOffset: 0 })
  })

  test('if the log contains a higher epoch than the assigned leader epoch, the partition stays offline and intact until it gets a newer epoch', () => {
    const bench = new PartitionRig().open()
    bench.leaderEpoch = 7
    bench.reopen()
    bench.append(['a'])
    bench.settle()
    bench.leaderEpoch = 2
    bench.reopen()
    expect(bench.append(['b'])).toMatchObject({ kind: 'damaged' })
    expect(bench.complaints).toContain('log-offline')
    expect(bench.run(bench.partition.trim(1))).toBe('uncommitted')
    expect(bench.append(['b'])).toMatchObject({ kind: 'damaged' })
    bench.leaderEpoch = 8
    bench.reopen()
    expect(bench.append(['b'])).toMatchObject({ kind: 'appended', baseOffset: 1 })
    bench.settle()
    expect(bench.values()).toEqual(['a', 'b'])
  })

  test('records appended after a restart carry the new leader epoch', () => {
    const bench = new PartitionRig().open()
    bench.append(['a'])
    bench.settle()
    bench.reopen()
    bench.append(['b'])
    bench.settle()
    expect([0, 1, 2].map((offset) => bench.partition.epochAt(offset))).toEqual([1, 2, 2])
    expect(bench.partition.endOffsetOfEpoch(1)).toEqual({ epoch: 1, endOffset: 1 })
  })
})

const restarts: [string, (bench: PartitionRig) => void][] = [
  ['a clean stop', (bench) => bench.reopen()],
  ['a process kill', (bench) => bench.crash()],
  ['a power loss', (bench) => bench.crash(loseAllUnsynced)],
]

describe.each(restarts)('deduplication state after %s', (_, restart) => {
  test('detects duplicates, sequence gaps and fenced epochs of an idempotent producer', () => {
    const bench = new PartitionRig().open()
    const sent = (baseSequence: number, epoch = 0): unknown =>
      bench.append(['v'], { producerId: 9, producerEpoch: epoch, baseSequence })
    expect(sent(1)).toEqual({ kind: 'producer-unknown' })
    expect(sent(0)).toMatchObject({ kind: 'appended', baseOffset: 0 })
    expect(sent(1)).toMatchObject({ kind: 'appended', baseOffset: 1 })
    bench.settle()
    restart(bench)
    expect(sent(0)).toMatchObject({ kind: 'duplicate', baseOffset: 0, lastOffset: 0, count: 1 })
    expect(sent(3)).toEqual({ kind: 'sequence-gap', expectedSequence: 2, isAhead: true })
    expect(sent(2)).toMatchObject({ kind: 'appended', baseOffset: 2 })
    expect(sent(0, 1)).toMatchObject({ kind: 'appended', baseOffset: 3 })
    expect(sent(3)).toEqual({ kind: 'producer-fenced', currentEpoch: 1 })
    bench.settle()
    expect(bench.values()).toHaveLength(4)
  })

  test('detects retries and conflicting requests that reuse an idempotency key, until the key expires', () => {
    const bench = new PartitionRig().open()
    const appendedAt = bench.nowMs
    bench.append(['a', 'b'], { idempotency: createIdempotencyEntry(1, 0, 7n) })
    bench.append(['other'])
    bench.append(['c'], { idempotency: createIdempotencyEntry(1, 2, 8n) })
    bench.settle()
    restart(bench)
    expect(bench.partition.lookupIdempotencyKey(createIdempotencyEntry(1, 0, 0n).keyHash)).toEqual({
      partitionCount: 1,
      nextOrdinal: 3,
      ranges: [
        { firstOrdinal: 0, count: 2, baseOffset: 0, lastOffset: 1, appendedAt, digest: 7n },
        { firstOrdinal: 2, count: 1, baseOffset: 3, lastOffset: 3, appendedAt, digest: 8n },
      ],
    })
    const repeat = bench.append(['a', 'b'], { idempotency: createIdempotencyEntry(1, 0, 7n) })
    expect(repeat).toMatchObject({ kind: 'duplicate', baseOffset: 0 })
    const other = bench.append(['x'], { idempotency: createIdempotencyEntry(1, 0, 9n) })
    expect(other).toEqual({ kind: 'key-conflict', nextOrdinal: 3 })
    const rest = bench.append(['d'], { idempotency: createIdempotencyEntry(1, 3, 9n) })
    expect(rest).toMatchObject({ kind: 'appended', baseOffset: 4 })
    bench.clock.pass(25 * HOUR_MS)
    expect(bench.append(['later'], { idempotency: createIdempotencyEntry(2, 0, 1n) }).kind).toBe('appended')
    expect(bench.partition.lookupIdempotencyKey(createIdempotencyEntry(1, 0, 0n).keyHash)).toBeNull()
  })
})

describe('a partition on a full disk', () => {
  test('on a full disk, unwritten appends fail with disk-full and can be retried, and committed records are kept', () => {
    const bench = new PartitionRig().open()
    const { partition } = bench
    const first = { producerId: 9, producerEpoch: 0, baseSequence: 0 }
    const second = { ...first, baseSequence: 1, idempotency: createIdempotencyEntry(3, 0, 1n) }
    bench.append(['a'], first)
    bench.settle()
    bench.fill()
    expect(bench.append(['b'], second)).toMatchObject({ kind: 'appended', baseOffset: 1 })
    expect(bench.append(['c'])).toMatchObject({ kind: 'appended', baseOffset: 2 })
    const fates = [1, 2].map((offset) => Promise.resolve(partition.whenCommitted(offset)))
    expect(bench.run(Promise.all(fates))).toEqual(['disk-full', 'disk-full'])
    expect(partition.endOffset).toBe(1)
    expect(partition.highWatermark).toBe(1)
    expect(bench.values()).toEqual(['a'])

    bench.makeRoom()
    bench.settle()
    expect(bench.append(['b'], second)).toMatchObject({ kind: 'appended', baseOffset: 1 })
    bench.settle()
    expect(partition.lookupIdempotencyKey(second.idempotency.keyHash)).toMatchObject({ ranges: [{ baseOffset: 1 }] })
    expect(bench.append(['a'], first)).toMatchObject({ kind: 'duplicate', baseOffset: 0 })
    bench.reopen()
    expect(bench.append(['b'], second)).toMatchObject({ kind: 'duplicate', baseOffset: 1 })
    expect(bench.values()).toEqual(['a', 'b'])
  })

  test('rejects appends with the error "loading" while producer state is reloaded after a failed write', () => {
    const bench = new PartitionRig().open()
    bench.append(['a'])
    bench.settle()
    bench.fill()
    bench.append(['b'])
    const duringLoad = Promise.resolve(bench.partition.whenCommitted(1)).then((fate) => [
      fate,
      bench.append(['c']),
      bench.partition.lookupIdempotencyKey(new Uint8Array(16)),
    ])
    expect(bench.run(duringLoad)).toEqual(['disk-full', { kind: 'loading' }, null])
    bench.makeRoom()
    bench.settle()
    expect(bench.append(['c'])).toMatchObject({ kind: 'appended', baseOffset: 1 })
    bench.settle()
    expect(bench.values()).toEqual(['a', 'c'])
  })

  test('a partition skips the producer snapshot on a full disk and rebuilds the producer state from the log at the next start', () => {
    const bench = new PartitionRig().open()
    bench.append(['a'], { producerId: 9, producerEpoch: 0, baseSequence: 0 })
    bench.settle()
    bench.fill()
    bench.reopen()
    expect(bench.snapshots()).toEqual([])
    expect(bench.partition.producerCount).toBe(1)
  })
})

describe('producer snapshots', () => {
  test.each([
    ['a producer without batches', 44, 0, 48],
    ['a wrong producer count', 24, 9, 72],
    ['a wrong range count', 28, 9, 72],
    ['a wrong batch count', 44, 9, 72],
    ['missing transactions', 4, 2, 72],
  ])('rebuilds the producer state if a snapshot has a valid checksum but %s', (_, at, word, end) => {
    const bench = new PartitionRig().open()
    bench.append(['a'], { producerId: 9, producerEpoch: 0, baseSequence: 0 })
    bench.settle()
    bench.reopen()
    const path = `${PARTITION_DIRECTORY}/${bench.snapshots()[0]}`
    const bytes = Buffer.from(bench.disk.contentOf(path).slice(0, end + 4))
    bytes.writeUInt32LE(word, at)
    bytes.writeUInt32LE(bunCodec.crc32(bytes.subarray(0, end)), end)
    bench.disk.remove(path)
    bench.disk.open(path, 'create').write(bytes, 0)
    bench.crash()
    expect(bench.complaints).toEqual(['producer-snapshot-unreadable'])
    expect(bench.append(['b'], { producerId: 9, producerEpoch: 0, baseSequence: 1 })).toMatchObject({ baseOffset: 1 })
  })

  test('a clean stop writes a producer snapshot, so that the next start reads no log segment', () => {
    const bench = new PartitionRig().open()
    bench.append(['a'], { producerId: 9, producerEpoch: 0, baseSequence: 0 })
    bench.settle()
    bench.reopen()
    expect(bench.snapshots()).toEqual(['00000000000000000001.producers'])
    const reads: string[] = []
    bench.run(bench.partition.close())
    bench.disk.onCall = ({ kind, path }) => {
      if (kind.startsWith('read') && path.endsWith('.log')) reads.push(path)
    }
    bench.leaderEpoch++
    bench.open()
    expect(bench.partition.producerCount).toBe(1)
    expect(reads).toEqual([])
    bench.reopen()
    expect(bench.snapshots()).toHaveLength(1)
  })

  test('writes a producer snapshot at each segment roll and keeps the newest two', () => {
    const bench = new PartitionRig({ segmentBytes: 2_000 }).open()
    for (let i = 0; i < 60; i++) {
      bench.append(['x'.repeat(100)], { producerId: 9, producerEpoch: 0, baseSequence: i })
      bench.settle()
    }
    expect(bench.snapshots()).toHaveLength(2)
    bench.crash()
    const sent = (baseSequence: number): unknown =>
      bench.append(['y'], { producerId: 9, producerEpoch: 0, baseSequence })
    expect(sent(59)).toMatchObject({ kind: 'duplicate' })
    expect(sent(60)).toMatchObject({ baseOffset: 60 })
  })

  test('falls back to an older snapshot or the log if a producer snapshot is corrupt', () => {
    const bench = new PartitionRig().open()
    const sent = (baseSequence: number): unknown =>
      bench.append(['x'], { producerId: 9, producerEpoch: 0, baseSequence })
    for (let i = 0; i < 3; i++) {
      sent(i)
      bench.settle()
      bench.reopen()
    }
    const [older, newest] = bench.snapshots()
    bench.disk.flip(`${PARTITION_DIRECTORY}/${newest}`, 70, 2)
    bench.crash()
    expect(bench.complaints).toEqual(['producer-snapshot-unreadable'])
    expect(bench.snapshots()).toEqual([older])
    expect(sent(1)).toMatchObject({ kind: 'duplicate', baseOffset: 1 })
    bench.disk.flip(`${PARTITION_DIRECTORY}/${older}`, 3, 7)
    bench.crash()
    expect(bench.complaints).toHaveLength(2)
    expect(bench.snapshots()).toEqual([])
    expect(sent(2)).toMatchObject({ kind: 'duplicate', baseOffset: 2 })
  })

  test('discards a producer snapshot that belongs to a divergent log', () => {
    const bench = new PartitionRig().open()
    bench.append(['a'])
    bench.settle()
    const early = bench.disk.kill()
    bench.disk = early.kill()
    bench.leaderEpoch++
    bench.open()
    bench.append(['b'], { producerId: 9, producerEpoch: 0, baseSequence: 0 })
    bench.settle()
    bench.run(bench.partition.close())
    const path = `${PARTITION_DIRECTORY}/${bench.snapshots().at(-1)}`
    const stale = bench.disk.contentOf(path)

    bench.disk = early
    bench.crash()
    bench.append(['c'])
    bench.settle()
    bench.disk.open(path, 'create').write(stale, 0)
    bench.crash()
    expect(bench.partition.endOffset).toBe(2)
    expect(bench.partition.producerCount).toBe(0)
    expect(bench.snapshots()).toEqual([])
  })
})

describe('trim and retention', () => {
  const owed = { producerId: 9, producerEpoch: 0, baseSequence: 0, idempotency: createIdempotencyEntry(1, 0, 7n) }

  test('a trim on a full disk warns that the deduplication state is not saved, and the next maintenance saves it', () => {
    const bench = new PartitionRig().open()
    bench.append(['a', 'b', 'c'], owed)
    bench.append(['d'])
    bench.settle()
    bench.fill()
    expect(bench.run(bench.partition.trim(3))).toBe('trimmed')
    expect(bench.complaints).toContain('producer-snapshot-unwritable')
    bench.makeRoom()
    bench.run(bench.partition.maintain())
    bench.crash(loseAllUnsynced)
    expect(bench.append(['a', 'b', 'c'], owed)).toMatchObject({ kind: 'duplicate', baseOffset: 0 })
  })

  test('deduplication state survives a trim of its records', () => {
    const bench = new PartitionRig().open()
    bench.append(['a', 'b', 'c'], owed)
    bench.append(['d'])
    bench.settle()
    bench.run(bench.partition.trim(2))
    expect(bench.partition.startOffset).toBe(2)
    expect(bench.values()).toEqual(['c', 'd'])
    expect(bench.partition.read(0, 100)).toEqual({ kind: 'below-start', startOffset: 2 })
    bench.run(bench.partition.trim(4))
    bench.crash(loseAllUnsynced)
    expect(bench.partition.startOffset).toBe(4)
    expect(bench.append(['a', 'b', 'c'], owed)).toMatchObject({ kind: 'duplicate', baseOffset: 0 })
    expect(bench.partition.lookupIdempotencyKey(owed.idempotency.keyHash)).toMatchObject({ nextOrdinal: 3 })
  })

  test.each(['damaged', 'lost'])(
    'deduplication state survives a trim if the producer snapshot is %s and has to be restored from its backup file',
    (how) => {
      const bench = new PartitionRig().open()
      bench.append(['a', 'b', 'c'], owed)
      bench.settle()
      bench.run(bench.partition.trim(1))
      const path = `${PARTITION_DIRECTORY}/${bench.snapshots().at(-1)}`
      if (how === 'damaged') bench.disk.flip(path, 70, 2)
      else bench.disk.lose(path)
      bench.crash(loseAllUnsynced)
      bench.run(bench.partition.trim(3))
      bench.disk.lose(path)
      bench.crash(loseAllUnsynced)
      expect(bench.partition.startOffset).toBe(3)
      expect(bench.append(['a', 'b', 'c'], owed)).toMatchObject({ kind: 'duplicate', baseOffset: 0 })
    },
  )

  test('deduplication state survives if the snapshot becomes corrupt between two trims', () => {
    const bench = new PartitionRig().open()
    bench.append(['a', 'b', 'c'], owed)
    bench.append(['d', 'e'])
    bench.settle()
    bench.run(bench.partition.trim(3))
    bench.crash(loseAllUnsynced)
    bench.disk.flip(`${PARTITION_DIRECTORY}/${bench.snapshots().at(-1)}`, 70, 2)
    bench.run(bench.partition.trim(4))
    bench.crash(loseAllUnsynced)
    expect(bench.append(['a', 'b', 'c'], owed)).toMatchObject({ kind: 'duplicate', baseOffset: 0 })
  })

  test('deduplication state survives a trim and a power loss with flush set to os', () => {
    const bench = new PartitionRig({ flush: 'os' }).open()
    bench.append(['a', 'b', 'c'], owed)
    bench.settle()
    bench.reopen()
    bench.append(['d', 'e'])
    bench.settle()
    bench.run(bench.partition.trim(3))
    bench.crash(loseAllUnsynced)
    expect(bench.append(['a', 'b', 'c'], owed)).toMatchObject({ kind: 'duplicate', baseOffset: 0 })
  })

  test('deduplication state survives a power loss while the only intact snapshot is being copied', () => {
    const bench = new PartitionRig().open()
    bench.append(['a', 'b', 'c'], owed)
    bench.append(['d', 'e'])
    bench.settle()
    bench.run(bench.partition.trim(3))
    bench.disk.flip(`${PARTITION_DIRECTORY}/${bench.snapshots().at(-1)}`, 70, 2)
    bench.crash(loseAllUnsynced)
    bench.disk.onCall = ({ kind, path }) => {
      if (kind === 'write' && path.endsWith('.copy')) bench.disk.die()
    }
    expect(() => bench.run(bench.partition.trim(4))).toThrow()
    let names = 0
    bench.crash({ ...loseAllUnsynced, name: () => (names++ === 0 ? 'lost' : 'kept') })
    expect(bench.append(['a', 'b', 'c'], owed)).toMatchObject({ kind: 'duplicate', baseOffset: 0 })
  })

  test('rejects a trim while the producer state cannot be loaded', () => {
    const bench = new PartitionRig().open()
    bench.append(['a', 'b', 'c'], owed)
    bench.settle()
    bench.fill()
    bench.disk.onCall = ({ kind }) => {
      if (kind === 'list') throw new DiskError('io', 'input/output error')
    }
    bench.append(['no room'])
    bench.settle()
    bench.makeRoom()
    expect(bench.run(bench.partition.trim(3))).toBe('uncommitted')
    bench.disk.onCall = null
    bench.run(bench.partition.maintain())
    expect(bench.run(bench.partition.trim(3))).toBe('trimmed')
    bench.crash(loseAllUnsynced)
    expect(bench.append(['a', 'b', 'c'], owed)).toMatchObject({ kind: 'duplicate', baseOffset: 0 })
  })

  test('deduplication state is kept until idempotencyMs has passed, even if retention deletes its records', () => {
    const bench = new PartitionRig({ retentionMs: HOUR_MS, segmentMs: HOUR_MS }).open()
    bench.append(['a', 'b', 'c'], owed)
    bench.settle()
    bench.clock.pass(3 * HOUR_MS)
    bench.run(bench.partition.maintain())
    expect(bench.partition.startOffset).toBe(3)
    bench.crash(loseAllUnsynced)
    expect(bench.append(['a', 'b', 'c'], owed)).toMatchObject({ kind: 'duplicate', baseOffset: 0 })
    bench.clock.pass(25 * HOUR_MS)
    bench.run(bench.partition.maintain())
    expect([bench.partition.producerCount, bench.partition.keyRangeCount]).toEqual([0, 0])
  })

  test('rebuilds producer state without a snapshot if the log start offset is inside a batch', () => {
    const bench = new PartitionRig().open()
    bench.append(['a', 'b', 'c'], owed)
    bench.settle()
    bench.run(bench.partition.trim(1))
    bench.loseSnapshots()
    bench.crash()
    expect(bench.partition.producerCount).toBe(1)
    expect(bench.values()).toEqual(['b', 'c'])
  })
})

test('a corrupt batch is reported by the read and blocks further appends', () => {
  const bench = new PartitionRig().open()
  bench.append(['x'.repeat(300)])
  bench.append(['y'.repeat(300)])
  bench.settle()
  bench.reopen()
  bench.disk.flip(`${PARTITION_DIRECTORY}/00000000000000000000.log`, 200, 1)
  const read = bench.run(Promise.resolve(bench.partition.read(0, 1_000)))
  expect(read).toMatchObject({ kind: 'damaged', offset: 0 })
  expect(bench.append(['z'])).toMatchObject({ kind: 'damaged', offset: 0 })
})
