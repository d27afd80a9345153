// Crashes a scripted partition workload at every disk call, with unsynced data lost, kept or randomly torn. After each
// crash:
// - every acknowledged record is present or was trimmed;
// - a retry returns the original offset, by producer id or by key, even if the record was trimmed;
// - the next sequence number is accepted.

import { expect, test } from 'bun:test'
import { SimDeadlockError } from '../../../sim/clock.ts'
import { keepAllUnsynced, loseAllUnsynced, type PowerLossPolicy, randomPowerLossPolicy } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { sampledCrashPoints } from '../../../sim/seeds.ts'
import { createIdempotencyEntry, PartitionRig } from './partition-bench.ts'

const HOUR_MS = 3_600_000

class CrashWorkload {
  readonly bench = new PartitionRig({ segmentBytes: 900, segmentMs: HOUR_MS, retentionMs: 5 * HOUR_MS })
  /** Number of acknowledged records. Each record uses the same number as its sequence, key and offset. */
  acknowledged = 0
  sent = 0
  trimmedTo = 0
  calls = 0

  constructor(readonly dieAt: number) {
    this.#count()
  }

  #count(): void {
    this.bench.disk.onCall = () => {
      if (++this.calls === this.dieAt) this.bench.disk.die()
    }
  }

  send(count: number): void {
    for (let i = 0; i < count; i++) {
      const sequence = this.sent++
      expect(this.offer(sequence)).toMatchObject({ kind: 'appended', baseOffset: sequence })
      void Promise.resolve(this.bench.partition.whenCommitted(sequence)).then((fate) => {
        if (fate === 'committed') this.acknowledged = Math.max(this.acknowledged, sequence + 1)
      })
    }
    this.bench.settle()
    if (this.bench.disk.isDead) throw new SimDeadlockError('dead')
  }

  offer(sequence: number): unknown {
    const idempotency = createIdempotencyEntry(sequence, 0, BigInt(sequence))
    return this.bench.append([`${sequence} ${'x'.repeat(100)}`], {
      producerId: 9,
      producerEpoch: 0,
      baseSequence: sequence,
      idempotency,
    })
  }

  trim(offset: number): void {
    this.trimmedTo = offset
    this.bench.run(this.bench.partition.trim(offset))
  }

  run(): void {
    const { bench } = this
    bench.open()
    this.send(3)
    this.send(9)
    this.trim(5)
    this.send(4)
    bench.reopen()
    this.send(8)
    bench.clock.pass(2 * HOUR_MS)
    this.send(2)
    bench.run(bench.partition.maintain())
    bench.clock.pass(4 * HOUR_MS)
    this.trimmedTo = 24
    bench.run(bench.partition.maintain())
    bench.clock.pass(9 * HOUR_MS)
    this.trimmedTo = 26
    bench.run(bench.partition.maintain())
    expect(bench.partition.startOffset).toBe(26)
    this.send(2)
    bench.run(bench.partition.close())
  }

  check(outcome: PowerLossPolicy | null): void {
    const { bench } = this
    bench.disk.onCall = null
    bench.crash(outcome)
    const { startOffset, endOffset } = bench.partition
    expect(startOffset).toBeLessThanOrEqual(this.trimmedTo)
    expect(endOffset).toBeGreaterThanOrEqual(this.acknowledged)
    expect(endOffset).toBeLessThanOrEqual(this.sent)
    const numbers = bench.values().map((value) => Number.parseInt(value, 10))
    expect(numbers).toEqual(Array.from({ length: endOffset - startOffset }, (_, i) => startOffset + i))
    for (let sequence = 0; sequence < endOffset; sequence++) {
      const held = bench.partition.lookupIdempotencyKey(createIdempotencyEntry(sequence, 0, 0n).keyHash)
      expect(held).toMatchObject({ nextOrdinal: 1, ranges: [{ baseOffset: sequence, digest: BigInt(sequence) }] })
    }
    for (let sequence = Math.max(0, endOffset - 5); sequence < endOffset; sequence++) {
      expect(this.offer(sequence)).toMatchObject({ kind: 'duplicate', baseOffset: sequence })
    }
    expect(this.offer(endOffset)).toMatchObject({ kind: 'appended', baseOffset: endOffset })
    bench.settle()
    expect(bench.partition.highWatermark).toBe(endOffset + 1)
  }
}

/** Runs the workload and crashes at disk call `dieAt`. The workload completes if it makes fewer calls. */
function runUntilCrash(dieAt: number): CrashWorkload {
  const life = new CrashWorkload(dieAt)
  try {
    life.run()
  } catch (error) {
    if (!life.bench.disk.isDead || !(error instanceof SimDeadlockError)) throw error
  }
  return life
}

const outcomes: [string, (seed: number) => PowerLossPolicy | null][] = [
  ['only the process is killed', () => null],
  ['all unsynced data is lost', () => loseAllUnsynced],
  ['all unsynced data survives', () => keepAllUnsynced],
  ['unsynced data is randomly lost, kept or torn', (seed) => randomPowerLossPolicy(new SimRandom(seed, 'power'))],
]

test.each(outcomes)(
  'acknowledged records and deduplication state survive a crash at any disk call when %s',
  (_, outcome) => {
    const { calls } = runUntilCrash(Number.POSITIVE_INFINITY)
    expect(calls).toBeGreaterThan(150)
    for (const dieAt of sampledCrashPoints(calls)) runUntilCrash(dieAt).check(outcome(dieAt))
  },
)
