// Finds the records that a queue can deliver next: the selected ready records, and unread ones. The state
// machine makes the final decision. If it leases fewer than proposed, the prefetcher is reopened at the state machine's
// positions.
//
// Records that were read but not delivered stay buffered for later receivers, within a budget that all queues share.

import { type WeightedSemaphore, setStartOf } from '../../../foundation/base/index.ts'
import type { NextDeliverableRecords } from '../machine/commands.ts'
import { needsIsolation } from '../machine/failure-reasons.ts'
import type { QueueState } from '../machine/queue.ts'
import type { QueueSettings } from '../machine/settings.ts'
import type { RecordLocation } from '../requests.ts'
import { type ReadBounds, ReadyRecordReader } from './ready-record-reader.ts'
import {
  type FetchPosition,
  type FetchWaitList,
  type FetchRefusal,
  lastReadEpoch,
} from '../../../data/contracts/index.ts'
import { type FetchSessionDependencies, FetchSession } from '../../../data/fetch/index.ts'
import {
  type RecordSlice,
  type RecordSlicer,
  readIntoRecordSlicer,
  fetchRequestAtOffset,
} from '../../redelivery/index.ts'
import { GapClassifier, type StatusSource } from './gap-classifier.ts'
import { findReusedOffset } from './truncation-detector.ts'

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
/** How long reading ahead waits for records that are on their way from another broker. */
const REMOTE_READ_WAIT_MS = 50
const NO_RECORDS: RecordSlice = { offsets: [], keyHashes: [], batches: [], expired: [], bytes: 0 }

export interface QueueRecordPrefetcherContext {
  readonly fetchPath: StatusSource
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
  readonly #gaps: GapClassifier
  readonly #readyReader: ReadyRecordReader
  /** The selected ready records that have not been proposed yet, most deserving first. */
  #ready: readonly RecordLocation[] = []
  /** Whether any of the selected records could not be read. */
  hasUnread = false
  /**
   * Whether unread records are only tracked, and are leased once their key has its turn. A fair queue starts doing so at
   * its first record with a key, so that a queue without keys reads nothing twice.
   */
  readsAhead = false
  #isFair = false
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
    this.#readyReader = new ReadyRecordReader(queue, fetchPath, readAhead)
    this.#gaps = new GapClassifier(queue, fetchPath)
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
      const epoch = queue.partitions.get(partition)?.epoch
      const position = await host.positionIn(route, partition, fetchRequestAtOffset(route, partition, offset, epoch))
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
  syncWithQueue(queue: QueueState, { tags, order, deadLetterExpired, fair }: QueueSettings): void {
    this.#isFair = fair
    this.readsAhead = fair && (this.readsAhead || queue.rotatesKeys)
    this.#isOrdered = order === 'key'
    this.#session.keepsSetOrder = this.#isOrdered
    this.#takesExpired = deadLetterExpired
    this.#tags = tags.length === 0 ? null : new Set(tags)
    this.#session.dispatch(this.#tags && { keys: null, tags: this.#tags, storesPosition: true })
    this.full.clear()
    for (const position of this.#session.positions) {
      const { partition } = position.reader
      const isFull = queue.isFull(partition)
      if (isFull) this.full.add(partition)
      position.untilOffset = isFull ? position.offset : Infinity
    }
  }

  setReady(selected: readonly RecordLocation[]): void {
    this.#ready = selected
    this.hasUnread = false
  }

  /**
   * Returns the next of the selected ready records, or null if there are none. Some records must be the only record in
   * their delivery. To exclude them, pass `mayBeAlone: false` when the receiver is already getting other records.
   */
  async findReady(recordsMax: number, bytesMax: number, mayBeAlone: boolean): Promise<LeaseCandidates | null> {
    while (this.#ready.length > 0) {
      const first = this.#ready[0]
      if (!mayBeAlone && this.#needsIsolation(first)) return null
      const found = await this.#readReady({ recordsMax, bytesMax, takesExpired: this.#takesExpired })
      if (found !== null) return found
      this.hasUnread = true
      this.#ready = this.#ready.filter(({ partition }) => partition !== first.partition)
    }
    return null
  }

  /** Returns the next unread records, or null if there are none. A result without records only reports skipped offsets. */
  findUnread(recordsMax: number, bytesMax: number): Promise<LeaseCandidates | null> {
    const scanMax = this.#isOrdered || this.readsAhead ? Math.max(recordsMax, this.#width) : recordsMax
    return this.#findNext(scanMax, bytesMax, recordsMax)
  }

  /** Returns unread records for the queue to track without leasing them, or null if there are none or it has no room. */
  async findAhead(): Promise<LeaseCandidates | null> {
    const session = this.#session
    for (const position of session.positions)
      if (this.queue.roomFor('read-ahead', position.reader.partition) <= 0) position.untilOffset = position.offset
    await this.waitForRemoteRecords()
    return this.#findNext(SCAN_RECORDS_MAX, Infinity, 0)
  }

  /** Waits briefly if the only unread records are on their way from another broker. */
  async waitForRemoteRecords(): Promise<void> {
    const session = this.#session
    if (session.ready() === null && session.isPending)
      await session.wait(this.#host.monotonicMs() + REMOTE_READ_WAIT_MS)
  }

  /** Number of offsets that have not been read. */
  get unreadCount(): number {
    let count = 0
    for (const { reader, offset } of this.#session.positions) count += Math.max(0, reader.visibleEnd - offset)
    return count
  }

  /** Returns where a partition has lost records that the queue has read or cancelled, or else null. */
  findTruncation(): RecordLocation | null {
    for (const position of this.#session.positions) {
      const offset = this.#truncationAt(position)
      if (offset !== Infinity) return { partition: position.reader.partition, offset }
    }
    return null
  }

  #truncationAt(position: FetchPosition): number {
    const { partition } = position.reader
    if (position.offset < (this.#expectedOffsets.get(partition) ?? 0)) return position.offset
    const slicer = this.#buffers.get(position)
    return slicer === undefined ? Infinity : findReusedOffset(this.queue.partitions.get(partition), slicer)
  }

  /**
   * Reports the offsets that were skipped since the last proposal. Returns one entry, without records, for each
   * affected partition.
   */
  takeSkipped(): LeaseCandidates[] {
    return this.#session.positions.flatMap((position) => this.#takeSkippedAt(position) ?? [])
  }

  #takeSkippedAt(position: FetchPosition): LeaseCandidates | null {
    const { reader, offset: nextOffset } = position
    const { partition } = reader
    const from = this.#expectedOffsets.get(partition) ?? 0
    if (nextOffset <= from) return null
    this.#expectedOffsets.set(partition, nextOffset)
    const logStartOffset = this.#takeLostUntil(position)
    const next = {
      from,
      nextOffset,
      offsets: [],
      keyHashes: [],
      epoch: lastReadEpoch(position) ?? undefined,
      gaps: this.#gaps.take(partition),
    }
    return foundOf(partition, NO_RECORDS, { recordsMax: 0, redeliveries: [], gone: [], next, logStartOffset })
  }

  /** With key order, the state machine must know that the earlier sets are finished before it accepts a later one. */
  #takeSkippedBefore({ topic, reader }: FetchPosition): LeaseCandidates | null {
    const start = this.#isOrdered ? setStartOf(topic, reader.partition) : 0
    for (const position of this.#session.positions) {
      if (position.reader.partition >= start) break
      const skipped = this.#takeSkippedAt(position)
      if (skipped !== null) return skipped
    }
    return null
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

  /** Waits until more records may be available or the deadline passes. */
  wait(deadlineMs: number): ReturnType<FetchSession['wait']> {
    return this.#session.wait(deadlineMs)
  }

  /** The first read error if every partition has failed, or null if some partition is readable. */
  get problem(): FetchRefusal | null {
    let first: FetchRefusal | null = null
    for (const { problem } of this.#session.positions) {
      if (problem === null) return this.#session.blockingProblem
      first ??= problem
    }
    return first
  }

  close(): void {
    this.#session.close()
    this.#readyReader.close()
    for (const position of this.#buffers.keys()) this.#releaseBuffer(position)
  }

  // --- unread records ------------------------------------------------------------------------------------------------

  async #findNext(scanMax: number, bytesMax: number, recordsMax: number): Promise<LeaseCandidates | null> {
    const session = this.#session
    let reads = 0
    for (let position = session.ready(); position !== null || session.skipUnreadable(); position = session.ready()) {
      if (position === null) continue
      const skipped = this.#takeSkippedBefore(position)
      if (skipped !== null) return skipped
      const slicer = await this.#bufferAt(position)
      if (this.#truncationAt(position) !== Infinity) return null
      if (slicer === null) continue
      const { partition } = position.reader
      const from = this.#expectedOffsets.get(partition) ?? 0
      const isKeyed = this.queue.record !== null && this.queue.needsKeys(partition)
      slicer.gaps ??= []
      const part = await slicer.take({
        recordsMax: scanMax,
        bytesMax,
        takesExpired: this.#takesExpired,
        tags: this.#tags,
        offsets: null,
        isKeyed,
      })
      session.advance(position, slicer)
      if (slicer.isExhausted || this.#readAhead.isFull) this.#releaseBuffer(position)
      if (slicer.gaps.length > 0) await this.#gaps.add(partition, slicer.gaps.splice(0))
      const { nextOffset } = slicer
      if (part.offsets.length === 0 && nextOffset < from + SKIPPED_OFFSETS_MAX) {
        if (++reads % READS_PER_YIELD === 0) await session.yieldToEventLoop()
        continue
      }
      this.#expectedOffsets.set(partition, nextOffset)
      const logStartOffset = this.#takeLostUntil(position)
      const { offsets, keyHashes } = part
      const next = {
        from,
        nextOffset,
        offsets,
        keyHashes,
        epoch: lastReadEpoch(position) ?? undefined,
        gaps: this.#gaps.take(partition),
      }
      this.readsAhead ||= this.#isFair && keyHashes.some((keyHash) => keyHash !== null)
      return foundOf(partition, part, {
        recordsMax: this.readsAhead ? 0 : recordsMax,
        redeliveries: [],
        gone: [],
        next,
        logStartOffset,
      })
    }
    return null
  }

  /**
   * Returns the offset below which the records that a position has passed count as lost. A queue with tags stores its
   * position late, so the records that it has skipped may have been deleted since.
   */
  #takeLostUntil(position: FetchPosition): number {
    const hasSeenAll = this.#tags !== null && position.jump === null
    position.jump = null
    return hasSeenAll ? 0 : position.reader.startOffset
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

  #needsIsolation({ partition, offset }: RecordLocation): boolean {
    const { partitions, record } = this.queue
    const state = partitions.get(partition)?.at(offset)
    return state !== undefined && record !== null && needsIsolation(state, record.settings)
  }

  /**
   * Reads the first selected record, and those that follow it in its partition. Starting at a lower offset could use up
   * `bytesMax` before that record. Returns null if it is unreadable.
   */
  async #readReady(bounds: ReadBounds): Promise<LeaseCandidates | null> {
    const { partition, offset: first } = this.#ready[0]
    const route = this.#host.route(this.queue.name.topicId)
    const reader = this.#session.positions.find((position) => position.reader.partition === partition)?.reader
    if (route?.has(partition) !== true || reader === undefined) return null
    const next = this.#ready.slice(0, bounds.recordsMax)
    const firstAlone = next.findIndex((location) => this.#needsIsolation(location))
    if (firstAlone >= 0) next.length = Math.max(1, firstAlone)
    const wanted = next.filter((one) => one.partition === partition && one.offset >= first).map(({ offset }) => offset)
    wanted.sort((a, b) => a - b)
    const slice = await this.#readyReader.read(route, reader, wanted, bounds)
    if (slice.coveredCount === 0) return null
    const last = wanted[slice.coveredCount - 1]
    this.#ready = next
      .filter((one) => one.partition !== partition || one.offset < first || one.offset > last)
      .concat(this.#ready.slice(next.length))
    const gone =
      slice.offsets.length === slice.coveredCount
        ? []
        : [...new Set(wanted.slice(0, slice.coveredCount)).difference(new Set(slice.offsets))]
    const proposal = { recordsMax: bounds.recordsMax, redeliveries: slice.offsets, gone, next: null }
    const found = foundOf(partition, slice, { ...proposal, logStartOffset: reader.startOffset })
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
