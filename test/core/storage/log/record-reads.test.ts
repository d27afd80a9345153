// Tests reads of one record, which load only a piece of a large batch that an earlier read has mapped.

import { expect, spyOn, test } from 'bun:test'
import { BatchMapPool } from '../../../../src/core/storage/log/index.ts'
import { readRecordBatches } from '../../../../src/core/storage/partition/index.ts'
import {
  BatchBuilder,
  type BatchCompression,
  RecordFieldSpans,
  setRecordHeaders,
  writeLeaderAssignedFields,
} from '../../../../src/core/storage/record/index.ts'
import { RecordExtractor } from '../../../../src/core/services/keys/record-extractor.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { fc } from '../../../fast-check.ts'
import { SimClock } from '../../../sim/clock.ts'
import { SimDisk } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { decodeBatchValues, LogRig, TEST_LOG_CONFIG } from './log-rig.ts'
import { byTier } from '../../../support/repetitions.ts'

const builder = new BatchBuilder(bunCodec)
const extractor = new RecordExtractor(bunCodec)
const valuesOf = (prefix: string, count = 20): string[] => Array.from({ length: count }, (_, i) => `${prefix}${i}`)

class RecordRig extends LogRig {
  override batchMaps: BatchMapPool

  constructor({ limitBytes = 1 << 22, pieceBytes = 64, segmentBytes = 1 << 22, recentBytes = 0 } = {}) {
    super(new SimDisk(new SimClock()), { ...TEST_LOG_CONFIG, segmentBytes, cleanup: 'compact' })
    this.batchMaps = new BatchMapPool(limitBytes, bunCodec, pieceBytes)
    this.recentBytesMax = recentBytes
    this.open()
  }

  /** Appends a batch. The key, the tag and the header of each record derive from its value. */
  write(values: readonly string[], compression: BatchCompression = 'none'): this {
    for (const [i, text] of values.entries()) {
      const value = Buffer.from(text)
      const fields = { key: value, keyStart: 0, keyEnd: Math.min(3, value.length), value, valueEnd: value.length }
      const record = Object.assign(new RecordFieldSpans(), fields, { tags: [`t${text[1]}`], timestamp: 1_000 + i })
      setRecordHeaders(record, [['h', text.slice(0, 5)]])
      builder.add(record, 0)
    }
    const batch = builder.finish({ compression })
    writeLeaderAssignedFields(batch, 0, this.log.endOffset, Math.floor(this.clock.now()), this.epoch)
    this.log.append(batch)
    this.settle()
    return this
  }

  /** Returns a batch with only the record, or the kind of the result. */
  async load(offset: number): Promise<Uint8Array | string> {
    let found: Uint8Array | undefined
    const { kind } = await this.log.readRecord(offset, extractor.reader, (record, head) => {
      found = extractor.copy(head, 0, record, true)
    })
    return found ?? kind
  }

  /** The reference for `load`. */
  async loadFromWholeBatch(offset: number): Promise<Uint8Array | string> {
    let found: Uint8Array | undefined
    const { reader } = extractor
    const range = { from: offset, upTo: this.log.endOffset, bytesMax: 1 }
    const { kind } = await readRecordBatches(this.log, bunCodec, range, (bytes, at, records) => {
      reader.open(bytes, at, bunCodec, records)
      for (let record = reader.next(); record !== null; record = reader.next())
        if (record.offset === offset) found = extractor.copy(bytes, at, record, true)
      return false
    })
    return found ?? kind
  }

  get(offset: number): string {
    const found = this.clock.run(this.load(offset))
    return typeof found === 'string' ? found : decodeBatchValues(found)[0].value
  }

  /** Makes the next reads asynchronous. */
  cool(): void {
    for (const segment of this.log.segments.list) {
      segment.warmTo = 0
      segment.clearCache()
    }
  }

  isMapped(offset: number): boolean {
    return this.log.segments.list[0].batchMapsIn(this.batchMaps).find(offset) !== null
  }
}

function runScenario(seed: number): void {
  const random = new SimRandom(seed, 'record reads')
  const rig = new RecordRig({
    limitBytes: random.pick([4_000, 1 << 22]),
    pieceBytes: random.pick([8, 64, 200]),
    segmentBytes: random.pick([3_000, 20_000]),
    recentBytes: random.pick([0, 20_000, 1 << 22]),
  })
  const { log, clock, batchMaps } = rig
  const anyOffset = (): number => random.int(log.startOffset, log.endOffset)
  const value = (): string => `${random.int(100, 300)}-${random.int(0, 1e6)}`.padEnd(random.pick([0, 0, 200]), 'x')
  const compare = async (): Promise<void> => {
    for (let i = 0; i < 40; i++) {
      const offset = random.int(Math.max(0, log.startOffset - 5), log.endOffset + 2)
      expect(await rig.load(offset)).toEqual(await rig.loadFromWholeBatch(offset))
    }
  }
  const changes: (() => unknown)[] = [
    () => rig.epoch++,
    () => rig.cool(),
    () => clock.run(log.truncateTo(Math.max(anyOffset(), anyOffset(), log.startOffset + 60))),
    () => clock.run(log.trim(Math.min(anyOffset(), anyOffset()))),
    () => clock.run(log.compactor.run({ upTo: log.durableEnd, identityMs: 0 })),
  ]
  for (let i = 0; i < 20; i++) {
    for (let left = random.int(1, 4); left > 0; left--)
      rig.write(
        Array.from({ length: random.pick([1, 7, 60]) }, value),
        random.pick(['none', 'none', 'zstd', 'gzip'] as const),
      )
    random.pick(changes)()
    clock.run(Promise.all([compare(), compare(), compare()]))
    expect(batchMaps.usedBytes).toBeLessThanOrEqual(batchMaps.limitBytes)
  }
  clock.run(log.close())
  expect(batchMaps.usedBytes).toBe(0)
}

test('a record read matches a read of the whole batch despite truncation, trimming, compaction and eviction', async () => {
  await fc.assert(fc.property(fc.noShrink(fc.nat()), runScenario), { numRuns: byTier(15, 4) })
})

test.each(['warm', 'cold'])('a flipped bit in a mapped batch is reported or has no effect (%s)', (state) => {
  const values = valuesOf('a')
  const { bytes } = new RecordRig().write(values).log
  for (let byte = 0; byte < bytes; byte += 3) {
    const rig = new RecordRig().write(values)
    const intact = values.map((_, offset) => rig.clock.run(rig.load(offset)))
    rig.disk.flip(rig.log.segments.list[0].path, byte, byte % 8)
    for (const [offset, record] of intact.entries()) {
      if (state === 'cold') rig.cool()
      const found = rig.clock.run(rig.load(offset))
      expect(found).toEqual(rig.log.damage === null ? record : 'damaged')
    }
    rig.clock.run(rig.log.repairer.verify(0))
    expect(rig.get(0)).toBe('damaged')
  }
})

test.each(['warm', 'cold'])('an I/O error in a piece is reported as corruption (%s)', (state) => {
  const rig = new RecordRig().write(valuesOf('a'))
  rig.get(0)
  if (state === 'cold') rig.cool()
  rig.disk.refuse(rig.log.segments.list[0].path)
  expect(rig.get(9)).toBe('damaged')
})

test('a cold piece is loaded once, off the event loop', () => {
  const rig = new RecordRig({ recentBytes: 1 << 20 }).write(valuesOf('a')).write(valuesOf('b'))
  rig.get(20)
  rig.cool()
  using loads = spyOn(rig.log.segments.list[0], 'readCold')
  expect([rig.get(29), rig.get(29)]).toEqual(['b9', 'b9'])
  expect(loads.mock.calls.map(([{ length }]) => length < 128)).toEqual([true])
})

test('a read that is in flight while its segment changes leaves nothing in memory', () => {
  const rig = new RecordRig({ recentBytes: 1 << 20 }).write(valuesOf('a'))
  const readDuringChange = (): void => {
    rig.cool()
    const loading = rig.load(9)
    rig.log.segments.list[0].dropRecordIndexes()
    rig.clock.run(loading)
  }
  rig.get(0)
  readDuringChange()
  expect(rig.world.recent!.usedBytes).toBe(0)
  readDuringChange()
  expect(rig.batchMaps.usedBytes).toBe(0)
})

test('concurrent reads map a batch once', () => {
  const [one, two] = [[0], [0, 9]].map((offsets) => {
    const rig = new RecordRig().write(valuesOf('a'))
    rig.cool()
    rig.clock.run(Promise.all(offsets.map((offset) => rig.load(offset))))
    return rig.batchMaps.usedBytes
  })
  expect(two).toBe(one)
})

test('a full pool replaces only its oldest map, and only after many reads of an unmapped batch', () => {
  const rig = new RecordRig({ limitBytes: 1_500 }).write(valuesOf('a')).write(valuesOf('b')).write(valuesOf('c'))
  const offsets = [20, 0, 40]
  for (const offset of offsets) rig.get(offset)
  expect(offsets.map((offset) => rig.isMapped(offset))).toEqual([true, true, false])
  for (let i = 0; i < 16; i++) rig.get(40)
  expect(offsets.map((offset) => rig.isMapped(offset))).toEqual([false, true, true])
})

test('does not map a small batch, a single record, or decompressed records that exceed the budget', () => {
  const rig = new RecordRig({ limitBytes: 4_000 })
  rig
    .write(valuesOf('a', 2))
    .write(['b'.repeat(1_000)])
    .write(valuesOf('c'.repeat(200)), 'zstd')
  for (let i = 0; i < 100; i++) rig.get(i % 4)
  expect(rig.batchMaps.usedBytes).toBe(0)
})

test('decompresses a very large batch once, off the event loop', () => {
  const values = valuesOf('a', 6_000).map((value) => `${value}-${Bun.hash(value)}`.padEnd(200, 'x'))
  const rig = new RecordRig({ pieceBytes: 4_096 }).write(values, 'zstd')
  using inflations = spyOn(bunCodec, 'inflateAsync').mockImplementation(async (...input) => {
    await new Promise<void>((resolve) => rig.clock.after(1, resolve))
    return bunCodec.inflate(...input)
  })
  for (const isCold of [false, true]) {
    rig.log.segments.list[0].dropRecordIndexes()
    if (isCold) rig.cool()
    expect([rig.get(7), rig.get(5_999)]).toEqual([values[7], values[5_999]])
  }
  expect(inflations.mock.calls.length).toBe(2)
})

test('a map counts its tags and its pieces against the budget', () => {
  const usedBytesWith = (pieceBytes: number): number => {
    const rig = new RecordRig({ pieceBytes }).write(valuesOf('a', 5_000))
    rig.get(0)
    return rig.batchMaps.usedBytes
  }
  // Each record has a tag mask of two bytes, and is larger than 16 bytes.
  expect(usedBytesWith(4_096)).toBeWithin(2 * 5_000, 3 * 5_000)
  expect(usedBytesWith(16)).toBeGreaterThan(16 * 5_000)
})
