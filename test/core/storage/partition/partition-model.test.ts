// Compares a partition with a reference model of plain lists, over random appends, retries, full disks, segment rolls,
// trims and restarts. Every append must have the same result, the final records must match, and the producer state must
// survive every restart.

import { expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import { keepAllUnsynced, loseAllUnsynced, randomPowerLossPolicy } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { createIdempotencyEntry, PartitionRig } from './partition-bench.ts'

interface ReferenceBatch {
  baseOffset: number
  values: string[]
  producer: { id: number; epoch: number; base: number } | null
  key: { key: number; first: number; digest: bigint } | null
}

class ReferencePartition {
  batches: ReferenceBatch[] = []
  committed = 0

  get end(): number {
    const last = this.batches.at(-1)
    return last === undefined ? 0 : last.baseOffset + last.values.length
  }

  /** Returns the expected result of appending a batch, and appends the batch if it is valid. */
  offer(batch: Omit<ReferenceBatch, 'baseOffset'>, expectOffset: number | null): string {
    const verdict = this.#producer(batch) ?? this.#key(batch)
    if (verdict !== null) return verdict
    if (expectOffset !== null && expectOffset !== this.end) return `offset-mismatch ${this.end}`
    this.batches.push({ ...batch, baseOffset: this.end })
    return `appended ${this.batches.at(-1)!.baseOffset}`
  }

  truncateTo(offset: number): void {
    this.batches = this.batches.filter((batch) => batch.baseOffset < offset)
  }

  values(from: number): string[] {
    return this.batches.flatMap((b) => b.values.filter((_, i) => b.baseOffset + i >= from))
  }

  nextOrdinal(key: number): number {
    return this.batches.reduce((sum, b) => sum + (b.key?.key === key ? b.values.length : 0), 0)
  }

  #producer({ producer, values }: Omit<ReferenceBatch, 'baseOffset'>): string | null {
    if (producer === null) return null
    const own = this.batches.filter((b) => b.producer?.id === producer.id)
    if (own.length === 0) return producer.base === 0 ? null : 'producer-unknown'
    const epoch = Math.max(...own.map((b) => b.producer!.epoch))
    if (producer.epoch < epoch) return `producer-fenced ${epoch}`
    const inEpoch = own.filter((b) => b.producer!.epoch === producer.epoch)
    const repeat = inEpoch
      .slice(-5)
      .find((b) => b.producer!.base === producer.base && b.values.length === values.length)
    if (repeat !== undefined) return `duplicate ${repeat.baseOffset}`
    const expected = inEpoch.reduce((sum, b) => sum + b.values.length, 0)
    return producer.base === expected ? null : `sequence-gap ${expected}`
  }

  #key({ key, values }: Omit<ReferenceBatch, 'baseOffset'>): string | null {
    if (key === null) return null
    const next = this.nextOrdinal(key.key)
    if (next === 0 || key.first === next) return null
    const own = this.batches.filter((b) => b.key?.key === key.key)
    const repeat = own.find(
      (b) => b.key!.first === key.first && b.key!.digest === key.digest && b.values.length === values.length,
    )
    return repeat === undefined ? `key-conflict ${next}` : `duplicate ${repeat.baseOffset}`
  }
}

function formatAppendOutcome(outcome: ReturnType<PartitionRig['append']>): string {
  switch (outcome.kind) {
    case 'appended':
    case 'duplicate':
      return `${outcome.kind} ${outcome.baseOffset}`
    case 'offset-mismatch':
      return `offset-mismatch ${outcome.nextOffset}`
    case 'producer-fenced':
      return `producer-fenced ${outcome.currentEpoch}`
    case 'sequence-gap':
      return `sequence-gap ${outcome.expectedSequence}`
    case 'key-conflict':
      return `key-conflict ${outcome.nextOrdinal}`
    default:
      return outcome.kind
  }
}

const recordCountArbitrary = fc.integer({ min: 1, max: 4 })
const appendArbitrary = fc.record({
  kind: fc.constant('append' as const),
  count: recordCountArbitrary,
  producer: fc.option(
    fc.record({ id: fc.integer({ min: 1, max: 3 }), epoch: fc.nat({ max: 2 }), base: fc.nat({ max: 6 }) }),
    { freq: 2 },
  ),
  key: fc.option(
    fc.record({
      key: fc.integer({ min: 1, max: 3 }),
      first: fc.nat({ max: 4 }),
      digest: fc.bigInt({ min: 0n, max: 1n }),
    }),
    { freq: 2 },
  ),
  isNext: fc.boolean(),
  expectOffset: fc.option(fc.nat({ max: 10 }), { freq: 20 }),
})
const stepArbitrary = fc.oneof(
  { weight: 12, arbitrary: appendArbitrary },
  { weight: 4, arbitrary: fc.constant({ kind: 'settle' as const }) },
  { weight: 1, arbitrary: fc.constant({ kind: 'fill' as const }) },
  {
    weight: 1,
    arbitrary: fc.record({ kind: fc.constant('trim' as const), share: fc.double({ min: 0, max: 1, noNaN: true }) }),
  },
  { weight: 1, arbitrary: fc.constant({ kind: 'maintain' as const }) },
  {
    weight: 2,
    arbitrary: fc.record({
      kind: fc.constant('restart' as const),
      how: fc.constantFrom('stop', 'kill', 'lost', 'kept', 'torn'),
      seed: fc.nat(),
    }),
  },
)

function restart(bench: PartitionRig, how: string, seed: number): void {
  bench.makeRoom()
  if (how === 'stop') bench.reopen()
  else if (how === 'kill') bench.crash()
  else
    bench.crash(
      how === 'lost'
        ? loseAllUnsynced
        : how === 'kept'
          ? keepAllUnsynced
          : randomPowerLossPolicy(new SimRandom(seed, 'power')),
    )
}

test('a partition matches the reference model for any sequence of appends, trims, full disks and restarts', async () => {
  await fc.assert(
    fc.property(fc.array(stepArbitrary, { maxLength: 60, size: 'max' }), (steps) => {
      const bench = new PartitionRig({ segmentBytes: 700 }).open()
      const twin = new ReferencePartition()
      let serial = 0
      const follow = (): void => {
        bench.settle()
        twin.truncateTo(bench.partition.endOffset)
        twin.committed = bench.partition.highWatermark
        expect(twin.end).toBe(bench.partition.endOffset)
        expect(bench.partition.highWatermark).toBe(bench.partition.endOffset)
      }
      for (const s of steps) {
        if (s.kind === 'append') {
          const producer = s.producer === null ? null : { ...s.producer }
          const key = s.key === null ? null : { ...s.key }
          if (s.isNext && producer !== null) {
            const own = twin.batches.filter(
              (b) => b.producer?.id === producer.id && b.producer.epoch === producer.epoch,
            )
            producer.base = own.reduce((sum, b) => sum + b.values.length, 0)
          }
          if (s.isNext && key !== null) key.first = twin.nextOrdinal(key.key)
          // The partition accepts any first ordinal for an unknown key, so start at 0 to match the model.
          if (key !== null && twin.nextOrdinal(key.key) === 0) key.first = 0
          const values = Array.from({ length: s.count }, () => `value ${serial++}`)
          const sumBefore = bench.partition.stateChecksum()
          const outcome = bench.append(
            values,
            {
              ...(producer === null
                ? {}
                : { producerId: producer.id, producerEpoch: producer.epoch, baseSequence: producer.base }),
              ...(key === null ? {} : { idempotency: createIdempotencyEntry(key.key, key.first, key.digest) }),
            },
            s.expectOffset ?? undefined,
          )
          expect(formatAppendOutcome(outcome)).toBe(twin.offer({ values, producer, key }, s.expectOffset))
          if (outcome.kind !== 'appended') expect(bench.partition.stateChecksum()).toBe(sumBefore)
        } else if (s.kind === 'settle') {
          follow()
        } else if (s.kind === 'fill') {
          bench.fill()
          follow()
          bench.makeRoom()
        } else if (s.kind === 'trim') {
          follow()
          const { startOffset, highWatermark } = bench.partition
          bench.run(bench.partition.trim(startOffset + Math.round((highWatermark - startOffset) * s.share)))
        } else if (s.kind === 'maintain') {
          bench.run(bench.partition.maintain())
          follow()
        } else {
          const settled = bench.partition.endOffset === bench.partition.highWatermark
          const sum = bench.partition.stateChecksum()
          const before = twin.committed
          restart(bench, s.how, s.seed)
          follow()
          expect(bench.partition.endOffset).toBeGreaterThanOrEqual(before)
          if (settled) expect(bench.partition.stateChecksum()).toBe(sum)
        }
      }
      follow()
      expect(bench.values()).toEqual(twin.values(bench.partition.startOffset))
      const live = bench.partition.stateChecksum()
      bench.crash(loseAllUnsynced)
      expect(bench.partition.stateChecksum()).toBe(live)
      bench.loseSnapshots()
      bench.crash(loseAllUnsynced)
      if (bench.partition.startOffset === 0) expect(bench.partition.stateChecksum()).toBe(live)
      // An empty snapshot is not synced before records are deleted. If it is lost, the broker cannot tell that it was
      // empty.
      const expected = [
        'disk-space',
        'log-no-space',
        'log-tail-cut',
        'producer-snapshot-unreadable',
        'producer-state-lost',
      ]
      expect(bench.complaints.filter((event) => !expected.includes(event))).toEqual([])
    }),
    { numRuns: 60 },
  )
})
