// A reference model of a compacted log, built from plain lists. The real log must return the same records as the model,
// and its batches must cover contiguous offsets even after compaction has removed records from them.

import { expect } from 'bun:test'
import {
  appendedAtOf,
  baseOffsetOf,
  baseSequenceOf,
  BATCH_HEADER_BYTES,
  BatchBuilder,
  type BatchHeaderOptions,
  batchBytesOf,
  type BatchCompression,
  findMetaEntry,
  lastOffsetOf,
  leaderEpochOf,
  metaBytesOf,
  MetaEntryType,
  NO_PRODUCER,
  producerIdOf,
  readIdempotencyEntry,
  RecordAttribute,
  RecordReader,
  RecordFieldSpans,
  writeLeaderAssignedFields,
  validateStoredBatch,
} from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { createIdempotencyEntry } from '../partition/partition-bench.ts'
import type { LogRig } from './log-rig.ts'

export interface KeyedRecordInput {
  /** The record key, or null if the record has no key. */
  key: string | null
  /** The record value, or null for a tombstone. */
  value: string | null
  tags?: string[]
}

export interface KeyedModelRecord extends KeyedRecordInput {
  offset: number
  timestamp: number
  tags: string[]
}

export interface KeyedBatchInput {
  records: readonly KeyedRecordInput[]
  compression?: BatchCompression
  producer?: { id: number; sequence: number }
  /** A number from which the batch's Idempotency-Key entry is derived. */
  requestKey?: number
}

interface KeyedModelBatch {
  base: number
  last: number
  epoch: number
  appendedAt: number
  identity: string | null
  horizon: number | null
  records: KeyedModelRecord[]
}

const encoder = new TextEncoder()
const decoder = new TextDecoder()
const spans = new RecordFieldSpans()
const builder = new BatchBuilder(bunCodec)

export function buildKeyedBatch(
  { records, compression = 'none', producer, requestKey }: KeyedBatchInput,
  now: number,
  fields: BatchHeaderOptions = {},
): Uint8Array {
  for (const [i, { key, value, tags = [] }] of records.entries()) {
    spans.clear()
    spans.timestamp = now - i * 7
    spans.tags = tags
    if (key !== null) {
      spans.key = encoder.encode(key)
      spans.keyStart = 0
      spans.keyEnd = spans.key.length
    }
    if (value === null) spans.attributes = RecordAttribute.tombstone
    spans.value = encoder.encode(value ?? '')
    spans.valueEnd = spans.value.length
    expect(builder.add(spans, now)).toBe(true)
  }
  return builder.finish({
    compression,
    ...(producer === undefined ? null : { producerId: producer.id, producerEpoch: 1, baseSequence: producer.sequence }),
    ...(requestKey === undefined ? null : { idempotency: createIdempotencyEntry(requestKey, 0, BigInt(requestKey)) }),
    ...fields,
  })
}

export class KeyedLogModel {
  batches: KeyedModelBatch[] = []
  start = 0

  append(rig: LogRig, given: KeyedBatchInput): void {
    const { log } = rig
    const now = Math.max(rig.clock.now(), log.appendedAtMax)
    const batch = buildKeyedBatch(given, now)
    const base = log.endOffset
    writeLeaderAssignedFields(batch, 0, base, now, rig.epoch)
    log.append(batch)
    const records = given.records.map(({ key, value, tags = [] }, i) => {
      return { key, value, tags: [...tags].sort(), offset: base + i, timestamp: now - i * 7 }
    })
    this.batches.push({
      base,
      last: lastOffsetOf(batch, 0),
      epoch: rig.epoch,
      appendedAt: now,
      identity: identityOf(batch, 0),
      horizon: null,
      records,
    })
  }

  /** Applies one compaction pass, at time `now`, to all offsets below `upTo`. */
  compact(upTo: number, now: number, deleteRetentionMs: number): void {
    const latest = new Map<string, number>()
    for (const { key, offset } of this.records()) if (key !== null && offset < upTo) latest.set(key, offset)
    for (const batch of this.batches) {
      if (batch.base >= upTo) continue
      const { horizon } = batch
      batch.records = batch.records.filter(({ key, value, offset }) => {
        return key === null || (latest.get(key) === offset && !(value === null && horizon !== null && horizon <= now))
      })
      if (batch.records.some(({ value }) => value === null)) batch.horizon ??= now + deleteRetentionMs
    }
  }

  copy(): KeyedLogModel {
    const copy = new KeyedLogModel()
    copy.batches = [...this.batches]
    copy.start = this.start
    return copy
  }

  /** Mirrors a truncation by dropping every batch that contains an offset at or above `end`. */
  cut(end: number): void {
    this.batches = this.batches.filter(({ last }) => last < end)
  }

  *records(): Iterable<KeyedModelRecord> {
    for (const batch of this.batches) yield* batch.records
  }

  /** Returns the latest value of each key, as computed by a consumer that reads the given offset range. */
  view(from = this.start, upTo = Number.POSITIVE_INFINITY): Map<string, string> {
    return collectLatestValues([...this.records()].filter(({ offset }) => offset >= from && offset < upTo))
  }

  /** Asserts that the log contains exactly the model's records. */
  check(rig: LogRig, identityFromMs: number): void {
    const found = readKeyedBatches(rig)
    const start = rig.log.startOffset
    const isKept = ({ offset }: { offset: number }) => offset >= start
    expect(found.flatMap(({ records }) => records).filter(isKept)).toEqual([...this.records()].filter(isKept))
    const horizons = (batches: readonly KeyedModelBatch[]) =>
      batches
        .filter(({ horizon, records }) => horizon !== null && records.some((r) => r.value === null && isKept(r)))
        .map(({ base, horizon }) => [base, horizon])
    expect(horizons(found)).toEqual(horizons(this.batches))
    this.checkShape(rig, found, identityFromMs)
  }

  /**
   * Asserts that batch offsets are contiguous, that leader epochs are correct, and that batches appended since
   * `identityFromMs` keep their producer and idempotency identity.
   */
  checkShape(rig: LogRig, found: readonly KeyedModelBatch[], identityFromMs: number): void {
    const { log } = rig
    let end = found[0]?.base ?? log.endOffset
    expect(end).toBeLessThanOrEqual(log.startOffset)
    for (const { base, last, epoch } of found) {
      if (base !== end) throw new Error(`a batch begins at ${base} where ${end} should be`)
      end = last + 1
      if (log.epochAt(base) !== epoch) throw new Error(`epoch of ${base} is ${log.epochAt(base)}, not ${epoch}`)
    }
    expect(end).toBe(log.endOffset)
    // The epochs of batches that compaction removed must also be correct.
    for (const { base, epoch } of this.batches) {
      if (base >= log.startOffset && log.epochAt(base) !== epoch) throw new Error(`another epoch at ${base}`)
    }
    const named = (batches: readonly KeyedModelBatch[]) =>
      batches
        .filter((b) => b.identity !== null && b.appendedAt >= identityFromMs && b.base >= log.startOffset)
        .map(({ base, last, appendedAt, identity }) => [base, last, appendedAt, identity])
    expect(named(found)).toEqual(named(this.batches))
  }
}

export function collectLatestValues(records: readonly KeyedModelRecord[]): Map<string, string> {
  const view = new Map<string, string>()
  for (const { key, value, offset } of records) {
    if (key === null) view.set(`offset ${offset}`, value ?? '')
    else if (value === null) view.delete(key)
    else view.set(key, `${offset} ${value}`)
  }
  return view
}

export function readKeyedBatches(rig: LogRig, from = rig.log.startOffset): KeyedModelBatch[] {
  const batches: KeyedModelBatch[] = []
  while (from < rig.log.endOffset) {
    const read = rig.read(from)
    if (read.kind !== 'batches' || read.nextOffset <= from) throw new Error(`${JSON.stringify(read)} at ${from}`)
    batches.push(...decodeKeyedBatches(read.bytes))
    from = read.nextOffset
  }
  return batches
}

export function decodeKeyedRecords(bytes: Uint8Array): KeyedModelRecord[] {
  return decodeKeyedBatches(bytes).flatMap(({ records }) => records)
}

function decodeKeyedBatches(bytes: Uint8Array): KeyedModelBatch[] {
  const batches: KeyedModelBatch[] = []
  const reader = new RecordReader()
  for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
    expect(validateStoredBatch(bytes, at, bytes.length, bunCodec)).toBeNull()
    expect(reader.open(bytes, at, bunCodec)).toBe(true)
    const records: KeyedModelRecord[] = []
    for (let record = reader.next(); record !== null; record = reader.next()) {
      const { key, keyStart, keyEnd, value, valueStart, valueEnd, attributes } = record
      const isTombstone = (attributes & RecordAttribute.tombstone) !== 0
      records.push({
        key: keyStart < 0 ? null : decoder.decode(key.subarray(keyStart, keyEnd)),
        value: isTombstone ? null : decoder.decode(value.subarray(valueStart, valueEnd)),
        tags: reader.tags?.tagsOf(reader.ordinal).sort() ?? [],
        offset: record.offset,
        timestamp: record.timestamp,
      })
    }
    expect(reader.isDamaged).toBe(false)
    const metaAt = at + BATCH_HEADER_BYTES
    const horizonAt = findMetaEntry(bytes, metaAt, metaAt + metaBytesOf(bytes, at), MetaEntryType.deleteHorizon)
    batches.push({
      base: baseOffsetOf(bytes, at),
      last: lastOffsetOf(bytes, at),
      epoch: leaderEpochOf(bytes, at),
      appendedAt: appendedAtOf(bytes, at),
      identity: identityOf(bytes, at),
      horizon: horizonAt < 0 ? null : Number(new DataView(bytes.slice(horizonAt).buffer).getBigInt64(0, true)),
      records,
    })
  }
  return batches
}

function identityOf(bytes: Uint8Array, at: number): string | null {
  const metaAt = at + BATCH_HEADER_BYTES
  const keyAt = findMetaEntry(bytes, metaAt, metaAt + metaBytesOf(bytes, at), MetaEntryType.idempotency)
  const producerId = producerIdOf(bytes, at)
  if (keyAt < 0 && producerId === NO_PRODUCER) return null
  const key =
    keyAt < 0
      ? ''
      : `${readIdempotencyEntry(bytes, keyAt).keyHash.toHex()} ${readIdempotencyEntry(bytes, keyAt).digest}`
  return `${producerId} ${baseSequenceOf(bytes, at)} ${key}`
}
