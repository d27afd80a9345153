// Finds the records that a queue can deliver next: first those ready for redelivery, then unread ones. The state
// machine makes the final decision. If it leases fewer than proposed, the prefetcher is reopened at the state machine's
// positions.
//
// Records that were read but not delivered stay buffered for later receivers, within a budget that all queues share.

import type { WeightedSemaphore } from '../base/index.ts'
import type { NextDeliverableRecords } from './machine/commands.ts'
import { needsIsolation } from './machine/failure-reasons.ts'
import type { QueueState } from './machine/queue.ts'
import type { QueueSettings } from './machine/settings.ts'
import type { SkippedRecords } from './requests.ts'
import type { FetchPosition, FetchWaitList, FetchRefusal } from '../contracts/index.ts'
import { type FetchSessionDependencies, FetchSession } from '../fetch/index.ts'
import {
  type RecordSlice,
  type RecordSlicer,
  type RecordSliceOptions,
  readIntoRecordSlicer,
  readRecordsAtOffsets,
  fetchRequestAtOffset,
} from '../redelivery/index.ts'

/** Candidate records of one partition to propose for a lease. */
export interface LeaseCandidates {
  readonly partition: number
  /** Maximum number of these records to lease. */
  readonly recordsMax: number
  readonly batches: readonly Uint8Array[]
  readonly count: number
  readonly bytes: number
  readonly redeliveries: readonly number[]
  /** Offsets that are ready for redelivery but no longer exist in the topic. */
  readonly gone: readonly number[]
  /** Offsets of records whose TTL has expired. Listed only if the queue treats expired records as dead. */
  readonly expired: readonly number[]
  readonly next: NextDeliverableRecords | null
  readonly logStartOffset: number
  /** Whether this is a single record that must not be delivered together with others. */
  readonly isAlone: boolean
}

/** After a search has skipped this many offsets, the queue's position is stored, even though the search continues. */
const SKIPPED_OFFSETS_MAX = 10_000
/** Maximum age of buffered records before they are read again. */
const READ_AHEAD_AGE_MS_MAX = 1_000
/** The search yields to the event loop after this many reads that found no matching record. */
const READS_PER_YIELD = 4
/**
 * In a key-ordered queue, all records of a scan may be blocked by earlier records with the same key. The next scan is
 * then larger by this factor.
 */
const SCAN_GROWTH_FACTOR = 8
const SCAN_RECORDS_MAX = 1_000
const NO_RECORDS: RecordSlice = { offsets: [], keyHashes: [], batches: [], expired: [], bytes: 0 }

export interface QueueRecordPrefetcherContext {
  readonly fetchPath: FetchSessionDependencies
  /** Budget for bytes that were read but not delivered, shared by all queues of this broker. */
  readonly readAhead: WeightedSemaphore
}

export class QueueRecordPrefetcher {
  /** The queue's state. This prefetcher was opened at the positions in that state. */
  readonly queue: QueueState
  /** The value of `queue.rewinds` when this prefetcher was opened. */
  readonly rewinds: number
  /** Partitions that deliver no new records because they have reached the limit of unacknowledged records. */
  readonly full = new Set<number>()
  readonly #host: FetchSessionDependencies
  readonly #session: FetchSession
  /**
   * For each partition, the position that the queue will have once the state machine has accepted all proposed records.
   */
  readonly #expectedOffsets: Map<number, number>
  /** The unconsumed remainder of the last read at each position. */
  readonly #buffers = new Map<FetchPosition, RecordSlicer>()
  readonly #readAhead: WeightedSemaphore
  /** For each partition, the offsets that are ready for redelivery and have not been proposed yet. */
  readonly #ready = new Map<number, number[]>()
  #tags: ReadonlySet<string> | null = null
  #isOrdered = false
  #takesExpired = false
  /** Minimum number of records per scan in a key-ordered queue. */
  #width = 1

  private constructor(
    queue: QueueState,
    { fetchPath, readAhead }: QueueRecordPrefetcherContext,
    session: FetchSession,
    expectedOffsets: Map<number, number>,
    rewinds: number,
  ) {
    this.rewinds = rewinds
    this.queue = queue
    this.#readAhead = readAhead
    this.#host = fetchPath
    this.#session = session
    this.#expectedOffsets = expectedOffsets
  }

  /**
   * Opens a prefetcher at the queue's positions. For events other than new records, the caller must wake `waitList`.
   */
  static async open(
    queue: QueueState,
    context: QueueRecordPrefetcherContext,
    waitList: FetchWaitList,
  ): Promise<QueueRecordPrefetcher | FetchRefusal> {
    const { fetchPath: host } = context
    const { rewinds } = queue
    const { topicId } = queue.name
    const route = host.route(topicId)
    if (route === null) return { kind: 'loading' }
    const positions: FetchPosition[] = []
    const expectedOffsets = new Map<number, number>()
    for (const { partition } of route.topic.partitions) {
      const offset = queue.partitions.get(partition)?.nextOffset ?? 0
      const position = await host.positionIn(route, partition, fetchRequestAtOffset(route, partition, offset))
      if (!('reader' in position)) {
        for (const { reader } of positions) reader.leave()
        return position
      }
      expectedOffsets.set(partition, offset)
      positions.push(position)
    }
    const session = new FetchSession(host, positions, [route], true, waitList)
    session.includesExpired = true
    return new QueueRecordPrefetcher(queue, context, session, expectedOffsets, rewinds)
  }

  /**
   * Updates this prefetcher from the queue's current state and settings. Call it only after the state machine has
   * processed all earlier lease proposals.
   */
  syncWithQueue(
    queue: QueueState,
    { tags, order, deadLetterExpired }: QueueSettings,
    recordsMax: number,
    perKeyMax: number,
    skipped?: SkippedRecords,
  ): void {
    this.#isOrdered = order === 'key'
    this.#takesExpired = deadLetterExpired
    this.#tags = tags.length === 0 ? null : new Set(tags)
    this.#ready.clear()
    for (const { partition, unacknowledgedCounts } of queue.partitions.values()) {
      if (unacknowledgedCounts.ready > 0)
        this.#ready.set(partition, queue.readyIn(queue.partition(partition), recordsMax, skipped?.has, perKeyMax))
    }
    this.full.clear()
    for (const position of this.#session.positions) {
      const { partition } = position.reader
      const isFull = queue.partitions.get(partition)?.isFull === true
      if (isFull) this.full.add(partition)
      position.untilOffset = isFull ? position.offset : Infinity
    }
  }

  /**
   * Returns the next candidate records, or null if there are none. A result without records only reports skipped
   * offsets. Some records must be the only record in their delivery. To exclude them, pass `mayBeAlone: false` when the
   * receiver is already getting other records.
   */
  async find(
    queue: QueueState,
    recordsMax: number,
    bytesMax: number,
    mayBeAlone: boolean,
  ): Promise<LeaseCandidates | null> {
    const takesExpired = this.#takesExpired
    const bounds = { recordsMax, bytesMax, takesExpired }
    for (const [partition, offsets] of this.#ready) {
      const found = await this.#findRedeliveries(queue, partition, offsets, bounds, mayBeAlone)
      if (found !== null) return found
    }
    const isKeyed = this.#isOrdered
    const scanMax = isKeyed ? Math.max(recordsMax, this.#width) : recordsMax
    const wanted = { ...bounds, recordsMax: scanMax, tags: this.#tags, offsets: null, isKeyed }
    return this.#findNext(wanted, recordsMax)
  }

  /**
   * Reports the offsets that were skipped since the last proposal. Returns one entry, without records, for each
   * affected partition.
   */
  takeSkipped(): LeaseCandidates[] {
    const skipped: LeaseCandidates[] = []
    for (const { reader, offset: nextOffset } of this.#session.positions) {
      const { partition, startOffset: logStartOffset } = reader
      const from = this.#expectedOffsets.get(partition) ?? 0
      if (nextOffset <= from) continue
      this.#expectedOffsets.set(partition, nextOffset)
      const next = { from, nextOffset, offsets: [], keyHashes: [] }
      skipped.push(foundOf(partition, NO_RECORDS, { recordsMax: 0, redeliveries: [], gone: [], next, logStartOffset }))
    }
    return skipped
  }

  /**
   * Counts the unread offsets and the records of deferred keys. Partitions that have reached their limit of
   * unacknowledged records are not counted.
   */
  backlogOf(queue: QueueState): number {
    let count = 0
    for (const { reader, offset } of this.#session.positions) {
      if (this.full.has(reader.partition)) continue
      // A purge moves the stored position past that of this prefetcher.
      const stored = queue.partitions.get(reader.partition)?.nextOffset ?? 0
      count += Math.max(0, reader.visibleEnd - Math.max(offset, stored, reader.startOffset))
      for (const key of queue.partitions.get(reader.partition)?.deferred ?? []) count += key.count
    }
    return count
  }

  /** Reports whether a receiver got any of the proposed records. If not, the next scan reads more records. */
  reportLeaseResult(isAny: boolean): void {
    this.#width = isAny ? 1 : Math.min(this.#width * SCAN_GROWTH_FACTOR, SCAN_RECORDS_MAX)
  }

  /** Whether any records that are ready for redelivery could not be read. */
  get hasUnread(): boolean {
    for (const offsets of this.#ready.values()) if (offsets.length > 0) return true
    return false
  }

  /** Waits until more records may be available or the deadline passes. */
  wait(deadlineMs: number): ReturnType<FetchSession['wait']> {
    return this.#session.wait(deadlineMs)
  }

  /** The first read error if every partition has failed, or null if some partition is readable. */
  get problem(): FetchRefusal | null {
    let first: FetchRefusal | null = null
    for (const { problem } of this.#session.positions) {
      if (problem === null) return null
      first ??= problem
    }
    return first
  }

  close(): void {
    this.#session.close()
    for (const position of this.#buffers.keys()) this.#releaseBuffer(position)
  }

  // --- unread records ------------------------------------------------------------------------------------------------

  async #findNext(wanted: RecordSliceOptions, recordsMax: number): Promise<LeaseCandidates | null> {
    const session = this.#session
    let reads = 0
    for (let position = session.ready(); position !== null || session.skipUnreadable(); position = session.ready()) {
      if (position === null) continue
      const slicer = await this.#bufferAt(position)
      if (slicer === null) continue
      const { partition, startOffset: logStartOffset } = position.reader
      const from = this.#expectedOffsets.get(partition) ?? 0
      const part = await slicer.take(wanted)
      session.advance(position, slicer)
      if (slicer.isExhausted || this.#readAhead.isFull) this.#releaseBuffer(position)
      const { nextOffset } = slicer
      if (part.offsets.length === 0 && nextOffset < from + SKIPPED_OFFSETS_MAX) {
        if (++reads % READS_PER_YIELD === 0) await session.yieldToEventLoop()
        continue
      }
      this.#expectedOffsets.set(partition, nextOffset)
      const { offsets, keyHashes } = part
      const next = { from, nextOffset, offsets, keyHashes }
      return foundOf(partition, part, { recordsMax, redeliveries: [], gone: [], next, logStartOffset })
    }
    return null
  }

  /** Returns the buffered remainder of the last read, or performs a new read. */
  async #bufferAt(position: FetchPosition): Promise<RecordSlicer | null> {
    const { reader, offset } = position
    const left = this.#buffers.get(position)
    // Discard the buffer if its records were trimmed. Compaction may also have removed buffered records. The age limit
    // bounds how long those can still be delivered.
    const isFresh = left !== undefined && this.#host.monotonicMs() - left.readAtMs < READ_AHEAD_AGE_MS_MAX
    if (isFresh && left.nextOffset === offset && offset >= reader.startOffset) {
      this.#session.rotatePartition()
      return left
    }
    this.#releaseBuffer(position)
    const slicer = await readIntoRecordSlicer(this.#host, this.#session, position)
    if (slicer === null) return null
    this.#buffers.set(position, slicer)
    this.#readAhead.take(slicer.sizeBytes)
    return slicer
  }

  #releaseBuffer(position: FetchPosition): void {
    const slicer = this.#buffers.get(position)
    if (slicer === undefined) return
    this.#buffers.delete(position)
    this.#readAhead.release(slicer.sizeBytes)
  }

  // --- redeliveries --------------------------------------------------------------------------------------------------

  /**
   * Reads the records that are ready for redelivery, starting at the lowest offset. Returns null if there are none or
   * they are currently unreadable. A record that needs isolation is returned without any other record.
   */
  async #findRedeliveries(
    queue: QueueState,
    partition: number,
    offsets: number[],
    bounds: Pick<RecordSliceOptions, 'recordsMax' | 'bytesMax' | 'takesExpired'>,
    mayBeAlone: boolean,
  ): Promise<LeaseCandidates | null> {
    const route = this.#host.route(queue.name.topicId)
    if (route?.has(partition) !== true || offsets.length === 0) return null
    const state = queue.partitions.get(partition)
    const wanted = offsets.slice(0, bounds.recordsMax)
    const firstAlone = wanted.findIndex((offset) => {
      const unacknowledged = state?.at(offset)
      return (
        unacknowledged !== undefined && queue.record !== null && needsIsolation(unacknowledged, queue.record.settings)
      )
    })
    if (firstAlone === 0 && !mayBeAlone) return null
    if (firstAlone >= 0) wanted.length = Math.max(1, firstAlone)
    const slicer = await readRecordsAtOffsets(this.#host, route, partition, wanted, bounds)
    if (slicer === null) return null
    const covered = offsets.splice(0, wanted.filter((offset) => offset < slicer.nextOffset).length)
    const redeliveries = new Set(slicer.offsets)
    const gone = covered.filter((offset) => !redeliveries.has(offset))
    const position = this.#session.positions.find(({ reader }) => reader.partition === partition)
    const proposal = { recordsMax: bounds.recordsMax, redeliveries: slicer.offsets, gone, next: null }
    const found = foundOf(partition, slicer, { ...proposal, logStartOffset: position?.reader.startOffset ?? 0 })
    return { ...found, isAlone: firstAlone === 0 && found.count > 0 }
  }
}

function foundOf(
  partition: number,
  { batches, offsets, expired, bytes }: RecordSlice,
  rest: Pick<LeaseCandidates, 'recordsMax' | 'redeliveries' | 'gone' | 'next' | 'logStartOffset'>,
): LeaseCandidates {
  return { partition, batches, count: offsets.length - expired.length, bytes, expired, isAlone: false, ...rest }
}
