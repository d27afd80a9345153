// Tests compaction of transactional records. Aborted records are removed, committed records stay visible to every
// reader, and transaction markers are eventually removed too.

import { describe, expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import {
  BatchAttribute,
  batchBytesOf,
  type BatchHeaderOptions,
  isControlBatch,
  isTransactional,
  NO_SEQUENCE,
  createTransactionMarker,
} from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/codec.ts'
import { loseAllUnsynced } from '../../../sim/disk.ts'
import { buildKeyedBatch } from '../log/keyed-log-model.ts'
import { PartitionRig } from './partition-bench.ts'
import { catchUpFollower } from './replica-bench.ts'

const HOUR_MS = 3_600_000
const CONFIG = { cleanup: 'compact', deleteRetentionMs: HOUR_MS, segmentBytes: 900, idempotencyMs: HOUR_MS } as const

interface WrittenRecord {
  readonly key: string
  readonly value: string
  /** Null if the record is not part of a transaction. */
  readonly producerId: number | null
  readonly producerEpoch: number
  readonly isNumbered: boolean
}

class CompactedLogRig {
  readonly bench = new PartitionRig(CONFIG).open()
  readonly written: WrittenRecord[] = []
  readonly outcomes = new Map<string, boolean>()

  write(key: string, producerId: number | null = null, producerEpoch = 0, isNumbered = false): void {
    const value = `${this.written.length} ${'x'.repeat(20)}`
    const fields = this.#fieldsOf(producerId, producerEpoch, isNumbered)
    const batch = buildKeyedBatch({ records: [{ key, value }] }, this.bench.nowMs, fields)
    const { kind } = this.bench.partition.append(batch, {})
    // The producer was idle for so long that its sequence state expired.
    if (isNumbered && kind === 'producer-unknown') return
    expect(kind).toBe('appended')
    this.written.push({ key, value, producerId, producerEpoch, isNumbered })
  }

  #fieldsOf(producerId: number | null, producerEpoch: number, isNumbered: boolean): BatchHeaderOptions {
    if (producerId === null) return {}
    const isBefore = (one: WrittenRecord): boolean =>
      one.isNumbered && one.producerId === producerId && one.producerEpoch === producerEpoch
    const baseSequence = isNumbered ? this.written.filter(isBefore).length : NO_SEQUENCE
    return { attributes: BatchAttribute.transactional, producerId, producerEpoch, baseSequence }
  }

  end(isCommitted: boolean, producerId: number, producerEpoch = 0): void {
    const marker = createTransactionMarker(bunCodec, {
      producerId,
      producerEpoch,
      isCommitted,
      atMs: this.bench.nowMs,
    })
    expect(this.bench.partition.append(marker, {}).kind).toBe('appended')
    this.outcomes.set(`${producerId} ${producerEpoch}`, isCommitted)
  }

  /** The committed records before the first record of an open transaction. */
  get committed(): WrittenRecord[] {
    const outcomeOf = ({ producerId, producerEpoch }: WrittenRecord): boolean | undefined =>
      producerId === null ? true : this.outcomes.get(`${producerId} ${producerEpoch}`)
    const open = this.written.findIndex((one) => outcomeOf(one) === undefined)
    return this.written.slice(0, open < 0 ? this.written.length : open).filter((one) => outcomeOf(one) === true)
  }

  compact(): void {
    this.bench.settle()
    if (this.bench.partition.isCompactionDue) this.bench.run(this.bench.partition.compact())
  }

  /** Asserts that readers see only committed records, in order, including the latest record of each key. */
  check(bench = this.bench): void {
    const { committed } = this
    const seen = bench.values()
    const places = seen.map((value) => committed.findIndex((one) => one.value === value))
    expect(places).not.toContain(-1)
    expect(places).toEqual(places.toSorted((a, b) => a - b))
    const latest = new Map(committed.map(({ key, value }) => [key, value]))
    for (const value of latest.values()) expect(seen).toContain(value)
  }
}

function classifyBatches(bench: PartitionRig): { isMarker: boolean; isOfTransaction: boolean }[] {
  const { partition } = bench
  const found: ReturnType<typeof classifyBatches> = []
  bench.run(
    partition.scan(partition.startOffset, partition.endOffset, (bytes, at) => {
      expect(batchBytesOf(bytes, at)).toBeGreaterThan(0)
      found.push({ isMarker: isControlBatch(bytes, at), isOfTransaction: isTransactional(bytes, at) })
    }),
  )
  return found
}

describe('compaction of transactional records', () => {
  test('compaction keeps a committed record even if a later aborted record has the same key', () => {
    const log = new CompactedLogRig()
    log.write('k', 7)
    log.end(true, 7)
    log.write('k', 8, 0, true)
    log.end(false, 8)
    for (let i = 0; i < 20; i++) log.write('other')
    log.compact()
    log.check()
    expect(log.bench.values()[0]).toBe(log.written[0].value)
    expect(classifyBatches(log.bench).filter(({ isMarker, isOfTransaction }) => isOfTransaction && !isMarker)).toEqual(
      [],
    )
  })

  test('compaction stops at the first open transaction', () => {
    const log = new CompactedLogRig()
    for (let i = 0; i < 20; i++) log.write('k')
    log.write('k', 7)
    for (let i = 0; i < 20; i++) log.write('k')
    log.compact()
    log.check()
    expect(log.bench.values(0, true).length).toBeGreaterThan(20)
    log.end(true, 7)
    for (let i = 0; i < 10; i++) log.write('k')
    log.compact()
    log.check()
    expect(log.bench.values().length).toBeLessThan(20)
  })

  test('compaction removes expired transaction markers, and the state can still be rebuilt from the log', () => {
    const log = new CompactedLogRig()
    for (let epoch = 0; epoch < 10; epoch++) {
      log.write('k', 7, epoch)
      log.end(epoch % 2 === 0, 7, epoch)
    }
    for (let round = 0; round < 4; round++) {
      for (let i = 0; i < 20; i++) log.write('k')
      log.compact()
      log.check()
      const markers = classifyBatches(log.bench).filter(({ isMarker }) => isMarker).length
      expect(markers).toBe(round < 2 ? 10 : 0)
      log.bench.run(log.bench.partition.maintain())
      log.bench.clock.pass(0.7 * HOUR_MS)
    }
    const live = log.bench.partition.stateChecksum()
    log.bench.loseSnapshots()
    log.bench.crash(loseAllUnsynced)
    expect(log.bench.partition.stateChecksum()).toBe(live)
    log.check()
  })

  test('compaction keeps the commit marker of a transaction that the newest producer snapshot still lists as open', () => {
    const log = new CompactedLogRig()
    const { bench } = log
    // A snapshot this large delays the next one for a long time.
    for (let producer = 100; producer < 250; producer++) log.write('k', producer, 0, true)
    log.write('k', 7)
    for (let producer = 100; producer < 250; producer++) log.end(true, producer)
    bench.settle()
    expect(bench.snapshots()).toHaveLength(1)
    log.end(true, 7)
    for (let round = 0; round < 5; round++) {
      for (let i = 0; i < 8; i++) log.write('other')
      log.compact()
      bench.run(bench.partition.maintain())
      bench.clock.pass(0.7 * HOUR_MS)
    }
    expect(classifyBatches(bench).filter(({ isMarker }) => isMarker)).toHaveLength(1)
    bench.crash()
    expect(bench.partition.lastStableOffset).toBe(bench.partition.endOffset)
    log.check()
  })
})

const stepArbitrary = fc.oneof(
  {
    weight: 12,
    arbitrary: fc.record({
      kind: fc.constant('write' as const),
      key: fc.constantFrom('a', 'b', 'c'),
      producer: fc.option(fc.nat({ max: 2 })),
      isNumbered: fc.boolean(),
    }),
  },
  {
    weight: 4,
    arbitrary: fc.record({
      kind: fc.constant('end' as const),
      producer: fc.nat({ max: 2 }),
      isCommitted: fc.boolean(),
    }),
  },
  { weight: 2, arbitrary: fc.constant({ kind: 'compact' as const }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('pass' as const), hours: fc.constantFrom(0.3, 2) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('restart' as const), isForgetful: fc.boolean() }) },
)

type Step = typeof stepArbitrary extends fc.Arbitrary<infer One> ? One : never

function runSteps(steps: readonly Step[]): void {
  const log = new CompactedLogRig()
  const { bench } = log
  const epochs = [0, 0, 0]
  for (const s of steps) {
    if (s.kind === 'write') log.write(s.key, s.producer, s.producer === null ? 0 : epochs[s.producer], s.isNumbered)
    else if (s.kind === 'end') log.end(s.isCommitted, s.producer, epochs[s.producer]++)
    else if (s.kind === 'compact') log.compact()
    else if (s.kind === 'pass') {
      bench.settle()
      bench.run(bench.partition.maintain())
      bench.clock.pass(s.hours * HOUR_MS)
    } else {
      bench.settle()
      // A leader also expires state by its clock, so run that expiry before comparing.
      bench.run(bench.partition.maintain())
      const sum = bench.partition.stateChecksum()
      if (s.isForgetful) bench.loseSnapshots()
      bench.crash(loseAllUnsynced)
      bench.run(bench.partition.maintain())
      expect(bench.partition.stateChecksum()).toBe(sum)
    }
    bench.settle()
    log.check()
  }
  // The follower has a different clock. This batch makes both replicas expire the same state.
  log.write('a')
  bench.settle()
  log.compact()
  const follower = new PartitionRig(CONFIG, { nodeId: 2, isAlone: false }).open()
  follower.partition.becomeFollower(bench.partition.leaderEpoch)
  catchUpFollower(bench, follower)
  log.check(follower)
  expect(follower.partition.stateChecksum()).toBe(bench.partition.stateChecksum())
}

test('readers see the latest committed value of each key after any writes, compactions and restarts', async () => {
  await fc.assert(fc.property(fc.array(stepArbitrary, { maxLength: 120, size: 'max' }), runSteps), { numRuns: 40 })
})

test('a new replica of a compacted log has the same producer state as the leader, even for a producer that has long been idle', () => {
  const write = (producer: number | null): Step => ({
    kind: 'write',
    key: 'a',
    producer,
    isNumbered: producer !== null,
  })
  const end = (producer: number): Step => ({ kind: 'end', producer, isCommitted: false })
  const pass: Step = { kind: 'pass', hours: 0.3 }
  const plain = write(null)
  runSteps([write(1), pass, pass, write(1), pass, pass, end(1), end(0), plain, plain, plain, end(0), plain])
})
