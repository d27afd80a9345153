// A read with a hint must return the same matches as a scan, whatever happens to the log.

import { expect, spyOn, test } from 'bun:test'
import {
  jobSkipHintOf,
  mayBeStandIn,
  type SkipHint,
  skipHintOf,
  SkipIndexPool,
} from '../../../../src/core/storage/log/index.ts'
import {
  appendedAtOf,
  baseOffsetOf,
  BatchBuilder,
  type BatchCompression,
  createEmptyBatch,
  lastOffsetOf,
  leaderEpochOf,
  markAsCleaned,
  RecordFieldSpans,
  setRecordHeaders,
  writeLeaderAssignedFields,
} from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { fc } from '../../../fast-check.ts'
import { SimClock } from '../../../sim/clock.ts'
import { SimDisk } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { decodeBatchValues, LogRig, TEST_LOG_CONFIG } from './log-rig.ts'

const builder = new BatchBuilder(bunCodec)
const byKey = (...keys: string[]): SkipHint => skipHintOf({ keys: new Set(keys), tags: null })!
const byTag = (...tags: string[]): SkipHint => skipHintOf({ keys: null, tags: new Set(tags) })!
const byJob = (id: string): SkipHint => jobSkipHintOf(id)!
const ABSENT = byKey('absent')

class SkipRig extends LogRig {
  override skipIndexes: SkipIndexPool

  constructor({ limitBytes = 1 << 20, blockBytes = 64, hashBits = 23, segmentBytes = 1 << 22 } = {}) {
    super(new SimDisk(new SimClock()), { ...TEST_LOG_CONFIG, segmentBytes, cleanup: 'compact' })
    this.skipIndexes = new SkipIndexPool(limitBytes, bunCodec, { blockBytes, hashBits })
    this.open()
  }

  /** Appends a batch. Each term is the key, tag, job id and value of one record. */
  write(
    terms: readonly string[],
    { compression = 'none' as BatchCompression, header = 'job-id', valueBytes = 0 } = {},
  ): this {
    for (const term of terms) {
      const [key, value] = [
        Buffer.from(term),
        Buffer.from(term + Array.from({ length: valueBytes / 5 }, (_, i) => i).join('')),
      ]
      const record = Object.assign(new RecordFieldSpans(), {
        key,
        keyStart: 0,
        keyEnd: key.length,
        value,
        valueEnd: value.length,
      })
      record.tags = terms.length > 50 ? [] : [term]
      setRecordHeaders(record, [[header, term]])
      builder.add(record, this.clock.now())
    }
    return this.store(builder.finish({ compression }).slice())
  }

  store(batch: Uint8Array): this {
    writeLeaderAssignedFields(batch, 0, this.log.endOffset, Math.floor(this.clock.now()), this.epoch)
    this.log.append(batch)
    this.settle()
    return this
  }

  fill(count: number, term = 'other'): this {
    for (let i = 0; i < count; i++) this.write([term])
    return this
  }

  /** Returns the results of the reads from `from` to `upTo`. */
  async load(
    hint: SkipHint | null,
    from = this.log.startOffset,
    upTo = this.log.endOffset,
    bytesMax = 1 << 20,
  ): Promise<Uint8Array[]> {
    const reads: Uint8Array[] = []
    const use = (bytes: Uint8Array, nextOffset: number): undefined => {
      expect(baseOffsetOf(bytes, 0)).toBeLessThanOrEqual(from)
      expect(nextOffset).toBeWithin(from + 1, upTo + 1)
      if (mayBeStandIn(bytes)) expect(lastOffsetOf(bytes, 0)).toBe(nextOffset - 1)
      reads.push(bytes.slice())
      from = nextOffset
    }
    for (;;) {
      const count = reads.length
      const { kind } = await this.log.readSkipping(from, upTo, bytesMax, use, hint)
      if (kind === 'nothing') return reads
      if (kind !== 'lent') throw new Error(kind)
      expect(reads).toHaveLength(count + 1)
    }
  }

  reads(...options: Parameters<SkipRig['load']>): Uint8Array[] {
    return this.clock.run(this.load(...options))
  }

  /** Returns the values that a repeated read still loads. */
  warmValues(...options: Parameters<SkipRig['load']>): string[] {
    this.reads(...options)
    return this.reads(...options)
      .flatMap(decodeBatchValues)
      .map(({ value }) => value)
  }

  /** Makes the next reads asynchronous. */
  cool(): void {
    for (const segment of this.log.segments.list) segment.warmTo = 0
  }
}

function runScenario(seed: number): void {
  const random = new SimRandom(seed, 'skip index')
  const rig = new SkipRig({
    limitBytes: random.pick([3_000, 1 << 20]),
    blockBytes: random.pick([16, 64, 300]),
    hashBits: random.pick([3, 23]),
    segmentBytes: random.pick([3_000, 50_000]),
  })
  const { log, clock, skipIndexes } = rig
  const term = (): string => `ü${random.int(0, 60)}`
  const anyOffset = (): number => random.int(log.startOffset, log.endOffset)
  const write = (): void => {
    for (let left = random.int(1, 25); left > 0; left--)
      rig.write(Array.from({ length: random.pick([1, 1, 6]) }, term), {
        compression: random.pick(['none', 'zstd'] as const),
      })
  }
  const compare = async (): Promise<void> => {
    const terms = random.chance(0.5) ? [term()] : [term(), term()]
    const hint = random.pick([byKey(...terms), terms.length === 1 ? byJob(terms[0]) : byTag(...terms)])
    const [from, upTo] = [random.pick([log.startOffset, anyOffset()]), random.pick([log.endOffset, anyOffset()])]
    const matchesIn = (reads: Uint8Array[]): unknown[] =>
      reads.flatMap(decodeBatchValues).filter(({ offset, value }) => offset >= from && terms.includes(value))
    const reads = await rig.load(hint, from, upTo, random.pick([700, 1 << 20]))
    expect(matchesIn(reads)).toEqual(matchesIn(await rig.load(null, from, upTo)))
    for (const standIn of reads.filter(mayBeStandIn))
      expect(leaderEpochOf(standIn, 0)).toBe(log.epochAt(lastOffsetOf(standIn, 0)))
  }
  const changes: (() => unknown)[] = [
    () => rig.epoch++,
    () => rig.cool(),
    () => clock.pass(61_000),
    () => clock.run(log.truncateTo(Math.max(anyOffset(), anyOffset(), log.startOffset + 6))),
    () => clock.run(log.trim(Math.min(anyOffset(), anyOffset()))),
    () => clock.run(log.compactor.run({ upTo: log.durableEnd, identityMs: 0 })),
  ]
  for (let i = 0; i < 15; i++) {
    write()
    random.pick(changes)()
    clock.run(Promise.all([compare(), compare(), compare()]))
    expect(skipIndexes.usedBytes).toBeLessThanOrEqual(skipIndexes.limitBytes)
  }
  clock.run(log.close())
  expect(skipIndexes.usedBytes).toBe(0)
}

test('reads with a hint match a scan despite truncation, trimming, compaction, collisions and eviction', async () => {
  await fc.assert(fc.property(fc.noShrink(fc.nat()), runScenario), { numRuns: 12 })
})

test.each([
  ['key', byKey],
  ['tag', byTag],
  ['job id', byJob],
])('a repeated read by %s loads only the blocks that have it', (_, hintOf) => {
  const rig = new SkipRig().fill(20).write(['a']).fill(20).write(['b', 'a']).fill(60)
  expect(rig.warmValues(hintOf('a'))).toEqual(['a', 'b', 'a'])
})

test('finds the key of a record that has no job id', () => {
  expect(new SkipRig().fill(20).write(['a'], { header: 'unrelated' }).warmValues(byKey('a'))).toEqual(['a'])
})

test('one read indexes a limited amount of decompressed records', () => {
  const rig = new SkipRig()
  for (let i = 0; i < 4; i++)
    rig.write(
      Array.from({ length: 500 }, () => 'other'),
      { compression: 'zstd' },
    )
  expect(rig.reads(ABSENT)).toHaveLength(4)
})

test('a read stops indexing where the index already begins', () => {
  const rig = new SkipRig().fill(20)
  rig.reads(ABSENT, 10)
  expect(rig.reads(ABSENT).flatMap(decodeBatchValues)).toHaveLength(10)
})

test('finds every key of a batch with thousands of them', () => {
  const keys = Array.from({ length: 2_100 }, (_, i) => `k${i}`)
  const rig = new SkipRig().write(keys)
  expect(rig.warmValues(ABSENT)).toEqual([])
  for (const i of [0, 1_023, 1_024, 2_099]) expect(rig.warmValues(byKey(keys[i]))).toHaveLength(keys.length)
})

test('the first search for a job decodes no batch that lacks the id', () => {
  expect(new SkipRig().fill(20).reads(byJob('a')).flatMap(decodeBatchValues)).toEqual([])
})

test.each(['sqs-id', 'sqs-deduplication-id'])(
  'a job search never skips a message with only the header %s',
  (header) => {
    const rig = new SkipRig().fill(20).write(['a'], { header }).write(['b'], { header: 'unrelated' }).fill(20)
    expect(rig.warmValues(byJob('derived'))).toEqual(['a'])
  },
)

test('a job search allows for the bytes that decoding its header changes', () => {
  expect(new SkipRig().fill(20).write(['\ufeffa']).warmValues(byJob('a'))).toEqual(['a'])
  expect(jobSkipHintOf('a\ufffd')).toBeNull()
})

test('a filter with more terms than a peer accepts gets no hint', () => {
  const tags = Array.from({ length: 65 }, (_, i) => `t${i}`)
  expect(byTag(...tags)).toBeNull()
  expect(byTag(...tags.slice(1)).hashes).toHaveLength(64)
})

test('a cleaned batch is never skipped', () => {
  const cleaned = markAsCleaned(createEmptyBatch(0, 9, 0, 0, bunCodec), [], bunCodec)
  const rig = new SkipRig().fill(10).store(cleaned).fill(10)
  rig.reads(ABSENT)
  expect(rig.reads(ABSENT).map((bytes) => [baseOffsetOf(bytes, 0), mayBeStandIn(bytes)])).toEqual([
    [0, true],
    [10, false],
    [20, true],
  ])
})

test('a batch that is too large to decompress on the event loop is skipped only by tag', () => {
  const rig = new SkipRig().write(['a', 'b'], { compression: 'zstd', valueBytes: 600_000 })
  expect(rig.warmValues(ABSENT)).toHaveLength(2)
  expect(rig.warmValues(byTag('absent'))).toEqual([])
})

test('a batch that cannot be decoded is never skipped', () => {
  const rig = new SkipRig().fill(10).write(['a'], { compression: 'zstd', valueBytes: 5_000 })
  const inflate = spyOn(bunCodec, 'inflate').mockReturnValue(null)
  rig.reads(ABSENT)
  inflate.mockRestore()
  expect(rig.warmValues(ABSENT)).toHaveLength(1)
})

test('a stand-in has no more offsets than a batch can, and the append time of its first batch', () => {
  const rig = new SkipRig()
  for (let i = 0; i < 20; i++) {
    rig.store(createEmptyBatch(0, 39_999, 0, 0, bunCodec))
    rig.clock.wallOffsetMs += i === 5 ? 2 ** 33 : 1_000
  }
  rig.reads(ABSENT)
  expect(rig.reads(ABSENT).map((bytes) => appendedAtOf(bytes, 0))).toEqual(
    rig.readAll().batches.map(({ appendedAt }) => appendedAt),
  )
})

test('a read of trimmed records fails although they are indexed', () => {
  const rig = new SkipRig().fill(20)
  rig.reads(ABSENT)
  rig.clock.run(rig.log.trim(5))
  expect(() => rig.reads(ABSENT, 4)).toThrow('below-start')
})

test('known damage is not skipped, and a repair drops the index', () => {
  const rig = new SkipRig().fill(20)
  const { log, clock } = rig
  const [bytes] = rig.reads(ABSENT)
  rig.disk.flip(log.segments.list[0].path, 85, 0)
  clock.run(log.repairer.verify(0))
  expect(() => rig.reads(ABSENT)).toThrow('damaged')
  const source = { nodeId: 2, read: () => Promise.resolve({ bytes, anchorEpoch: rig.epoch }) }
  expect(clock.run(log.repairer.repair(log.damage!, [source], () => {}))).toBe(true)
  expect(rig.skipIndexes.usedBytes).toBe(0)
})

test('records that replace truncated ones are found', () => {
  const rig = new SkipRig().fill(20)
  rig.reads(ABSENT)
  rig.clock.run(rig.log.truncateTo(10))
  expect(rig.fill(10, 'a').warmValues(byKey('a'))).toHaveLength(10)
})

test('a read that is in flight while its index is dropped, or that follows the close, takes no memory', () => {
  const rig = new SkipRig().fill(20)
  rig.cool()
  const loading = rig.load(ABSENT)
  rig.log.segments.list[0].dropRecordIndexes()
  rig.clock.run(loading)
  rig.clock.run(rig.log.close())
  rig.reads(ABSENT)
  expect(rig.skipIndexes.usedBytes).toBe(0)
})

test('concurrent readers load a batch once', () => {
  const rig = new SkipRig().fill(20)
  rig.cool()
  using loads = spyOn(rig.log.segments.list[0], 'readCold')
  rig.clock.run(Promise.all([rig.load(ABSENT), rig.load(byKey('b')), rig.load(byKey('c'))]))
  expect(loads).toHaveBeenCalledTimes(1)
})

test('a full index keeps what is in use without building more, and replaces what has been idle for a minute', () => {
  const rig = new SkipRig({ limitBytes: 1_000 }).fill(60)
  expect(rig.warmValues(ABSENT, 0, 30)).toEqual([])
  rig.reads(ABSENT, 30)
  using builds = spyOn(rig.skipIndexes.builder, 'build')
  for (let i = 0; i < 3; i++) {
    rig.clock.pass(40_000)
    expect(rig.warmValues(ABSENT)).toHaveLength(30)
  }
  expect(builds).not.toHaveBeenCalled()
  rig.clock.pass(61_000)
  expect(rig.warmValues(ABSENT, 30)).toEqual([])
})

test('a filter gets no hint if the stored bytes of any of its keys are unknown', () => {
  expect(byKey('a', 'b\ufffd')).toBeNull()
})

test('a span that exceeds the whole budget does not keep smaller ones out', () => {
  const rig = new SkipRig({ limitBytes: 1_000 }).write(Array.from({ length: 500 }, (_, i) => `k${i}`)).fill(20)
  expect(rig.warmValues(ABSENT)).toHaveLength(500)
})

test('a slow read does not index a batch again that another read has indexed meanwhile', () => {
  const rig = new SkipRig().fill(20)
  const [bytes] = rig.reads(ABSENT)
  const { usedBytes } = rig.skipIndexes
  rig.log.segments.list[0].skipIndexOf('key', rig.skipIndexes).add(0, bytes, Infinity, 0)
  expect(rig.skipIndexes.usedBytes).toBe(usedBytes)
})
