// Test harness for one partition on the simulated disk and clock, with helpers to build batches. It never waits in real
// time.

import { expect } from 'bun:test'
import type { LogContext } from '../../../../src/core/storage/log/index.ts'
import {
  singleReplicaAssignment,
  Partition,
  type PartitionChange,
  type PartitionConfig,
} from '../../../../src/core/storage/partition/index.ts'
import type { EventLogger, Meter } from '../../../../src/core/foundation/ports/index.ts'
import {
  BatchBuilder,
  batchBytesOf,
  type BatchHeaderOptions,
  type IdempotencyEntry,
  RecordReader,
  RecordFieldSpans,
} from '../../../../src/core/storage/record/index.ts'
import { DiskSpaceMonitor, GroupCommit } from '../../../../src/core/storage/volume/index.ts'
import { bunCodec } from '../../../../src/edge/host/codec.ts'
import { SimClock } from '../../../sim/clock.ts'
import { type PowerLossPolicy, SimDisk } from '../../../sim/disk.ts'

export const PARTITION_DIRECTORY = 'topics/t/0'

const HOUR_MS = 3_600_000

const meter: Meter = {
  counter: () => ({ add: () => {} }),
  gauge: () => {},
  histogram: () => ({ observe: () => {} }),
}

export class PartitionRig {
  disk = new SimDisk(new SimClock())
  leaderEpoch = 1
  config: PartitionConfig = {
    segmentBytes: 64 * 1024 * 1024,
    segmentMs: 24 * HOUR_MS,
    retentionMs: -1,
    retentionBytes: -1,
    cleanup: 'delete',
    deleteRetentionMs: 24 * HOUR_MS,
    flush: 'group',
    idempotencyMs: 24 * HOUR_MS,
  }
  /** Names of the logged warnings and errors, in order. */
  readonly complaints: string[] = []
  space!: DiskSpaceMonitor
  commits!: GroupCommit
  advances = 0
  onChange: (change: PartitionChange) => void = () => {}
  partition!: Partition
  readonly #builder = new BatchBuilder(bunCodec)

  readonly nodeId: number
  /** If true, the partition becomes the leader when it opens. Otherwise the test assigns its role. */
  readonly #isAlone: boolean

  constructor(config: Partial<PartitionConfig> = {}, { nodeId = 1, isAlone = true } = {}) {
    Object.assign(this.config, config)
    this.nodeId = nodeId
    this.#isAlone = isAlone
  }

  /** The clock of the current simulated process. */
  get clock(): SimClock {
    return this.disk.clock
  }

  get nowMs(): number {
    return this.clock.now()
  }

  open(): this {
    return this.run(this.opening().then(() => this))
  }

  async opening(): Promise<void> {
    this.partition = await Partition.open({
      nodeId: this.nodeId,
      folder: PARTITION_DIRECTORY,
      config: this.config,
      context: this.#world(),
      leaderEpoch: this.leaderEpoch,
      onChange: (change) => {
        this.advances++
        this.onChange(change)
      },
    })
    if (this.#isAlone) await this.partition.becomeLeader(singleReplicaAssignment(this.nodeId, this.leaderEpoch))
  }

  run<T>(promise: Promise<T>): T {
    return this.clock.run(promise)
  }

  reopen(): this {
    this.run(this.partition.close())
    this.leaderEpoch++
    return this.open()
  }

  /**
   * Kills the process, or simulates a power loss if `outcome` is given. Then reopens the partition from the remaining
   * data.
   */
  crash(outcome: PowerLossPolicy | null = null): this {
    this.disk = outcome === null ? this.disk.kill() : this.disk.powerLoss(outcome)
    this.leaderEpoch++
    return this.open()
  }

  batch(values: readonly string[], fields: BatchHeaderOptions = {}): Uint8Array {
    const record = new RecordFieldSpans()
    for (const value of values) {
      record.clear()
      record.value = new TextEncoder().encode(value)
      record.valueEnd = record.value.length
      expect(this.#builder.add(record, this.nowMs)).toBe(true)
    }
    return this.#builder.finish(fields)
  }

  append(
    values: readonly string[],
    fields: BatchHeaderOptions = {},
    expectOffset?: number,
  ): ReturnType<Partition['append']> {
    return this.partition.append(this.batch(values, fields), expectOffset === undefined ? {} : { expectOffset })
  }

  /** Runs all pending work, so that every append is committed or rejected and snapshots are written. */
  settle(): void {
    this.clock.runAll()
  }

  fill(): void {
    this.disk.totalBytes = this.disk.paths().reduce((sum, path) => sum + this.disk.contentOf(path).length, 0)
  }

  makeRoom(): void {
    this.disk.totalBytes = Number.POSITIVE_INFINITY
  }

  /** Returns the record values that are visible to readers, starting at `from`. */
  values(from = this.partition.startOffset, isUncommitted = false): string[] {
    const values: string[] = []
    const reader = new RecordReader()
    for (let offset = from; offset < this.partition.readableEnd(isUncommitted);) {
      const reading = this.partition.read(offset, 1 << 20, isUncommitted)
      const read = reading instanceof Promise ? this.run(reading) : reading
      // A trim completed during the read.
      if (read.kind === 'below-start') return this.values(read.startOffset, isUncommitted)
      if (read.kind !== 'batches') throw new Error(read.kind)
      for (let at = 0; at < read.bytes.length; at += batchBytesOf(read.bytes, at)) {
        expect(reader.open(read.bytes, at, bunCodec)).toBe(true)
        for (let r = reader.next(); r !== null; r = reader.next()) {
          if (r.offset >= offset) values.push(new TextDecoder().decode(r.value.subarray(r.valueStart, r.valueEnd)))
        }
      }
      offset = read.nextOffset
    }
    return values
  }

  snapshots(): string[] {
    return this.disk.list(PARTITION_DIRECTORY).filter((name) => name.endsWith('.producers'))
  }

  /** Deletes all producer snapshots, including their backup copies. */
  loseSnapshots(): void {
    for (const name of this.disk.list(PARTITION_DIRECTORY)) {
      if (name.includes('.producers')) this.disk.lose(`${PARTITION_DIRECTORY}/${name}`)
    }
  }

  #world(): LogContext {
    const complain = (event: string): void => {
      this.complaints.push(event)
    }
    const events: EventLogger = { info: () => {}, warn: complain, error: complain }
    const halt = (why: string): void => complain(why)
    const { disk, clock } = this
    this.space = new DiskSpaceMonitor(disk, events)
    return {
      disk,
      codec: bunCodec,
      clock,
      events,
      commits: (this.commits = new GroupCommit(disk, clock, meter, halt)),
      space: this.space,
    }
  }
}

export function createIdempotencyEntry(key: number, firstOrdinal: number, digest: bigint): IdempotencyEntry {
  return { keyHash: new Uint8Array(16).fill(key), firstOrdinal, partitionCount: 1, digest }
}
