// A test harness that runs a log on a simulated disk and clock and records the calls to its listener.

import { BufferOwners } from '../../../../src/core/foundation/base/index.ts'
import {
  type BatchMapPool,
  Log,
  RecentWritesCache,
  type LogConfig,
  type LogListener,
  type LogReadResult,
  type LogContext,
  type SkipIndexPool,
} from '../../../../src/core/storage/log/index.ts'
import type { Disk, EventFields, EventLogger, Meter } from '../../../../src/core/foundation/ports/index.ts'
import {
  appendedAtOf,
  baseOffsetOf,
  BatchBuilder,
  batchBytesOf,
  leaderEpochOf,
  RecordReader,
  RecordFieldSpans,
  writeLeaderAssignedFields,
} from '../../../../src/core/storage/record/index.ts'
import { GroupCommit } from '../../../../src/core/storage/volume/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { POISONING } from '../../../sim/buffer-poisoning.ts'
import { SimClock } from '../../../sim/clock.ts'
import { SimDisk, type SimDiskOptions } from '../../../sim/disk.ts'

export const TEST_LOG_FOLDER = 'topics/aaaaaaaaaaaaaaaaaaaa/0'

export const TEST_LOG_CONFIG: LogConfig = {
  segmentBytes: 4096,
  segmentMs: -1,
  retentionMs: -1,
  retentionBytes: -1,
  cleanup: 'delete',
  deleteRetentionMs: 0,
  flush: 'group',
}

export interface BatchHeaderSummary {
  base: number
  epoch: number
  appendedAt: number
}

export const noopMeter: Meter = {
  counter: () => ({ add: () => {} }),
  gauge: () => {},
  histogram: () => ({ observe: () => {} }),
}

export class EventRecorder implements EventLogger {
  readonly list: { event: string; fields: EventFields }[] = []

  info(event: string, fields: EventFields = {}): void {
    this.list.push({ event, fields })
  }

  warn(event: string, fields: EventFields = {}): void {
    this.list.push({ event, fields })
  }

  error(event: string, fields: EventFields = {}): void {
    this.list.push({ event, fields })
  }

  of(event: string): EventFields[] {
    return this.list.filter((entry) => entry.event === event).map((entry) => entry.fields)
  }
}

const builder = new BatchBuilder(bunCodec)
const spans = new RecordFieldSpans()

/** Builds a batch of `values` with the leader header already assigned. */
export function buildLogBatch(
  values: readonly string[],
  baseOffset: number,
  appendedAt: number,
  epoch: number,
): Uint8Array {
  for (const value of values) {
    spans.clear()
    spans.value = new TextEncoder().encode(value)
    spans.valueEnd = spans.value.length
    builder.add(spans, appendedAt)
  }
  const batch = builder.finish()
  writeLeaderAssignedFields(batch, 0, baseOffset, appendedAt, epoch)
  return batch
}

export function decodeBatchValues(bytes: Uint8Array): { offset: number; value: string }[] {
  const values: { offset: number; value: string }[] = []
  const reader = new RecordReader()
  for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
    if (!reader.open(bytes, at, bunCodec)) throw new Error(`a read gave a bad batch at ${baseOffsetOf(bytes, at)}`)
    for (let record = reader.next(); record !== null; record = reader.next()) {
      const value = new TextDecoder().decode(record.value.slice(record.valueStart, record.valueEnd))
      values.push({ offset: record.offset, value })
    }
  }
  return values
}

export type TestDiskFactory = (disk: SimDisk, events: EventLogger) => Promise<Disk>

export const openUnjournaledDisk: TestDiskFactory = async (disk) => disk

export class LogRig implements LogListener {
  readonly clock: SimClock
  readonly disk: SimDisk
  readonly events = new EventRecorder()
  commits!: GroupCommit
  world!: LogContext
  /** Creates the `Disk` that the log uses, optionally wrapping the simulated disk. */
  readonly port: TestDiskFactory
  config: LogConfig
  log!: Log
  epoch = 0
  durableEnd = 0
  refusedFrom: number[] = []
  halts: string[] = []
  whenRefused: (from: number) => void = () => {}
  /**
   * Size of the in-memory cache of recent writes. If it is 0, every read goes to the file, so reads see changes that a
   * test makes there.
   */
  recentBytesMax = 0
  skipIndexes: SkipIndexPool | null = null
  batchMaps: BatchMapPool | null = null

  constructor(disk: SimDisk, config: LogConfig = TEST_LOG_CONFIG, port: TestDiskFactory = openUnjournaledDisk) {
    this.disk = disk
    this.clock = disk.clock
    this.config = config
    this.port = port
  }

  static fresh(config: LogConfig = TEST_LOG_CONFIG, options: SimDiskOptions = {}): LogRig {
    return new LogRig(new SimDisk(new SimClock(), options), config).open()
  }

  open(): this {
    const disk = this.clock.run(this.port(this.disk, this.events))
    this.commits = new GroupCommit(
      disk,
      this.clock,
      noopMeter,
      (why) => this.halts.push(why),
      new BufferOwners(POISONING),
    )
    // Overwrite returned buffers, so that code that keeps a borrowed view after its callback fails immediately.
    this.commits.readBuffer.onReturned = (bytes) => bytes.fill(0xdd)
    this.world = { disk, codec: bunCodec, clock: this.clock, events: this.events, commits: this.commits }
    if (this.recentBytesMax > 0)
      this.world = { ...this.world, recent: new RecentWritesCache(this.recentBytesMax, this.commits.buffers) }
    if (this.skipIndexes !== null) this.world = { ...this.world, skipIndexes: this.skipIndexes }
    if (this.batchMaps !== null) this.world = { ...this.world, batchMaps: this.batchMaps }
    this.log = this.clock.run(Log.open(TEST_LOG_FOLDER, this.config, this.world, this))
    this.durableEnd = this.log.durableEnd
    this.epoch = this.log.latestEpoch + 1
    return this
  }

  /** Returns a rig for a new process on `disk`, which defaults to the current disk after a process kill. */
  next(disk: SimDisk = this.disk.kill()): LogRig {
    const next = new LogRig(disk, this.config, this.port)
    next.recentBytesMax = this.recentBytesMax
    return next
  }

  onDurable(end: number): void {
    if (this.disk.isDead) return
    this.durableEnd = end
  }

  onRefused(from: number): void {
    if (this.disk.isDead) return
    this.refusedFrom.push(from)
    this.whenRefused(from)
  }

  append(...values: string[]): Uint8Array {
    const { log } = this
    const batch = buildLogBatch(values, log.endOffset, Math.max(this.clock.now(), log.appendedAtMax), this.epoch)
    log.append(batch)
    return batch
  }

  /** Runs the clock until all appended batches are synced. */
  settle(): void {
    this.clock.run(this.commits.idle())
  }

  read(from: number, upTo = this.log.endOffset, bytesMax = 1 << 20): LogReadResult {
    const read = this.log.read(from, upTo, bytesMax)
    return read instanceof Promise ? this.clock.run(read) : read
  }

  /** Reads the entire log. Returns its records, its batch headers and the unreadable offset ranges. */
  readAll(bytesMax = 1 << 20): {
    values: Map<number, string>
    batches: BatchHeaderSummary[]
    gaps: [number, number][]
  } {
    const values = new Map<number, string>()
    const batches: BatchHeaderSummary[] = []
    const gaps: [number, number][] = []
    let from = this.log.startOffset
    while (from < this.log.endOffset) {
      const read = this.read(from, this.log.endOffset, bytesMax)
      if (read.kind === 'damaged') {
        if (read.nextReadableOffset <= from) throw new Error(`no way on from ${from}: ${JSON.stringify(read)}`)
        gaps.push([from, read.nextReadableOffset])
        from = read.nextReadableOffset
        continue
      }
      if (read.kind !== 'batches') throw new Error(`unexpected ${JSON.stringify(read)}`)
      if (read.nextOffset <= from) throw new Error(`no progress at ${from}`)
      for (const { offset, value } of decodeBatchValues(read.bytes))
        if (offset >= this.log.startOffset) values.set(offset, value)
      const { bytes } = read
      for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
        batches.push({
          base: baseOffsetOf(bytes, at),
          epoch: leaderEpochOf(bytes, at),
          appendedAt: appendedAtOf(bytes, at),
        })
      }
      from = read.nextOffset
    }
    return { values, batches, gaps }
  }
}
