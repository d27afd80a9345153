// Finds the records that a queue can deliver next: the selected ready records, and unread ones. The state
// machine makes the final decision. If it leases fewer than proposed, the prefetcher is reopened at the state machine's
// positions.
//
// Records that were read but not delivered stay buffered for later receivers, within a budget that all queues share.

import { type WeightedSemaphore, setStartOf } from '../../../foundation/base/index.ts'
import type { LeaseRecordsCommand, RecordScan } from '../machine/commands.ts'
import { needsIsolation } from '../machine/stored/failure-reasons.ts'
import type { QueueState } from '../machine/state/queue.ts'
import type { RecordLocation } from '../requests.ts'
import { ReadyRecordReader } from './ready-record-reader.ts'
import {
  type FetchPosition,
  type FetchWaitList,
  type FetchRefusal,
  lastReadEpoch,
} from '../../../data/contracts/index.ts'
import { FetchSession } from '../../../data/fetch/index.ts'
import {
  emptySlice,
  type RecordSlice,
  type RecordSlicer,
  readIntoRecordSlicer,
  fetchRequestAtOffset,
} from '../../redelivery/index.ts'
import { withdrawalTest } from '../erasure-tombstones.ts'
import { haveSameTags } from '../machine/decisions/endings.ts'
import { listMissed } from './absence.ts'
import { GapClassifier, type StatusSource } from './gap-classifier.ts'
import { findStart, listUnknownStarts } from './unknown-starts.ts'
import { findReusedOffset } from './truncation-detector.ts'
import type { TopicRoutingTable } from '../../../data/replicas/index.ts'

/** Candidate records of one partition to propose for a lease. */
export interface LeaseCandidates {
  readonly take: Pick<
    LeaseRecordsCommand,
    'partition' | 'recordsMax' | 'redeliveries' | 'gone' | 'next' | 'logStartOffset'
  >
  readonly slice: RecordSlice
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
const STARTS_LOOKUP_INTERVAL_MS = 1_000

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
  /** The leader epoch of each partition when this prefetcher was opened. */
  readonly leaderEpochs: ReadonlyMap<number, number>
  /** Partitions that deliver no new records because they have reached the limit of unacknowledged records. */
  readonly full = new Set<number>()
  readonly session: FetchSession
  /** The selected ready records that have not been proposed yet, most deserving first. */
  selected: readonly RecordLocation[] = []
  /** Whether a start is unknown, or a leader or selected record has failed since the last call of `syncWithQueue`. */
  hasUnreadable = false
  /**
   * Whether unread records are only tracked, and are leased once their key has its turn. A fair queue starts doing so at
   * its first record with a key, so that a queue without keys reads nothing twice. A merging queue always does.
   */
  readsAhead = false
  /**
   * For each partition, the position that the queue will have once the state machine has accepted all proposed records.
   */
  readonly #expectedOffsets = new Map<number, number>()
  /** The unconsumed remainder of the last read at each position. */
  readonly #buffers = new Map<FetchPosition, RecordSlicer>()
  readonly #readAhead: WeightedSemaphore
  readonly #gaps: GapClassifier
  readonly #readyReader: ReadyRecordReader
  /** The partitions that must not be read, because the end of their finished jobs is unknown. */
  readonly #unknownStarts: Set<number>
  #startsLookupAtMs = -Infinity
  #tags: ReadonlySet<string> | null = null
  #tagList: readonly string[] | null = null
  /** The offset that each partition had reached when the tags last changed. */
  readonly #retaggedUntil = new Map<number, number>()
  /** The missed offsets that have not been proposed yet, by partition. */
  readonly #missed = new Map<number, RecordScan['missed']>()
  /** Minimum number of records per scan in a key-ordered queue. */
  #width = 1

  /** For events other than new records, the caller must wake `waitList`. */
  constructor(
    queue: QueueState,
    route: TopicRoutingTable,
    context: QueueRecordPrefetcherContext,
    waitList: FetchWaitList,
  ) {
    this.queue = queue
    this.rewinds = queue.rewinds
    this.leaderEpochs = new Map(route.topic.partitions.map((one) => [one.partition, one.leaderEpoch]))
    this.#unknownStarts = new Set(listUnknownStarts(queue).filter((one) => route.has(one)))
    this.#readAhead = context.readAhead
    this.#readyReader = new ReadyRecordReader(queue, context.fetchPath, context.readAhead)
    this.#gaps = new GapClassifier(queue, context.fetchPath)
    this.session = new FetchSession(context.fetchPath, [], [route], true, waitList)
    this.session.includesExpired = true
  }

  /** Opens the partitions at the queue's positions. Resolves to null on success. */
  async open(route: TopicRoutingTable): Promise<FetchRefusal | null> {
    for (const { partition } of route.topic.partitions) {
      const { nextOffset, epoch } = this.queue.partitions.get(partition) ?? {}
      const request = fetchRequestAtOffset(route, partition, nextOffset ?? 0, epoch)
      const position = await this.session.host.positionIn(route, partition, request)
      if (!('reader' in position)) return position
      this.#expectedOffsets.set(partition, nextOffset ?? 0)
      this.session.positions.push(position)
    }
    this.session.chooseFirstPartition()
    return null
  }

  get hasNewLeader(): boolean {
    const partitions = this.session.host.route(this.queue.name.topicId)?.topic.partitions ?? []
    return partitions.some(({ partition, leaderEpoch }) => this.leaderEpochs.get(partition) !== leaderEpoch)
  }

  /** Returns the partitions whose leader does not respond. Reading one would delay the jobs of all other partitions. */
  listUnanswered(): number[] {
    return this.session.positions
      .filter(({ reader }) => reader.isUnanswered === true)
      .map(({ reader }) => reader.partition)
  }

  get needsStarts(): boolean {
    return this.#unknownStarts.size > 0 && this.session.host.monotonicMs() >= this.#startsLookupAtMs
  }

  /** Returns the proposals that skip finished jobs. If there are any, the prefetcher must be reopened after them. */
  async findStarts(host: StatusSource): Promise<LeaseCandidates[]> {
    const route = host.route(this.queue.name.topicId)
    const statuses = route && (await host.statuses(route.topic))
    this.#startsLookupAtMs = host.monotonicMs() + STARTS_LOOKUP_INTERVAL_MS
    return [...this.#unknownStarts].flatMap((partition) => {
      const nextOffset = findStart(statuses, partition)
      if (nextOffset === 0) this.#unknownStarts.delete(partition)
      if (nextOffset === undefined || nextOffset === 0) return []
      const next = { from: 0, nextOffset, offsets: [], keyHashes: [], epoch: statuses!.get(partition)!.leaderEpoch }
      const take = { partition, recordsMax: 0, redeliveries: [], gone: [], next, logStartOffset: 0 }
      return { take, slice: emptySlice(), isAlone: false }
    })
  }

  /**
   * Updates this prefetcher from the queue's current state and settings. Call it only after the state machine has
   * processed all earlier lease proposals.
   */
  syncWithQueue(): void {
    const { tags, order, fair, merge } = this.queue.record!.settings
    this.hasUnreadable = this.#unknownStarts.size > 0 || this.listUnanswered().length > 0
    this.readsAhead =
      merge || (fair && (this.readsAhead || this.queue.rotatesKeys || this.queue.totals?.hadKeys === true))
    this.session.keepsSetOrder = order === 'key'
    this.#tags = tags.length === 0 ? null : new Set(tags)
    this.session.dispatch(this.#tags && { keys: null, tags: this.#tags, storesPosition: true })
    if (!haveSameTags(tags, this.#tagList ?? tags)) {
      for (const { reader, offset } of this.session.positions) this.#retaggedUntil.set(reader.partition, offset)
      // A dispatched read omits the records that the earlier tags have excluded.
      for (const position of this.#buffers.keys()) this.#releaseBuffer(position)
    }
    this.#tagList = tags
    this.full.clear()
    for (const position of this.session.positions) {
      const isFull = this.queue.isFull(position.reader.partition)
      if (isFull) this.full.add(position.reader.partition)
      position.untilOffset = isFull || this.#unknownStarts.has(position.reader.partition) ? position.offset : Infinity
    }
  }

  /**
   * Returns the next of the selected ready records, or null if there are none. Some records must be the only record in
   * their delivery. To exclude them, pass `mayBeAlone: false` when the receiver is already getting other records.
   */
  async findReady(recordsMax: number, bytesMax: number, mayBeAlone: boolean): Promise<LeaseCandidates | null> {
    while (this.selected.length > 0) {
      const next = this.selected.slice(0, recordsMax)
      const firstAlone = next.findIndex((location) => this.#needsIsolation(location))
      if (firstAlone === 0 && !mayBeAlone) return null
      if (firstAlone >= 0) next.length = Math.max(1, firstAlone)
      // Starting at a lower offset could use up `bytesMax` before the most deserving record.
      const { partition, offset: first } = next[0]
      const wanted = next.filter((one) => one.partition === partition && one.offset >= first)
      const offsets = wanted.sort((a, b) => a.offset - b.offset).map(({ offset }) => offset)
      const reader = this.session.positions.find((position) => position.reader.partition === partition)?.reader
      const slice = reader && (await this.#readyReader.read(reader, offsets, bytesMax))
      if (slice !== undefined && slice.offsets.length + slice.gone.length > 0) {
        const { offsets: redeliveries, gone, expired } = slice
        const covered = new Set(wanted.slice(0, redeliveries.length + gone.length))
        this.selected = next.filter((one) => !covered.has(one)).concat(this.selected.slice(next.length))
        const take = { partition, recordsMax, redeliveries, gone, next: null, logStartOffset: reader!.startOffset }
        return { take, slice, isAlone: firstAlone === 0 && redeliveries.length > expired.length }
      }
      this.hasUnreadable = true
      this.selected = this.selected.filter((one) => one.partition !== partition)
    }
    return null
  }

  #needsIsolation({ partition, offset }: RecordLocation): boolean {
    const { partitions, record } = this.queue
    const state = partitions.get(partition)?.at(offset)
    return state !== undefined && record !== null && needsIsolation(state, this.queue.settingsOf(partition, offset))
  }

  /** Whether a partition is known to have unread offsets that the queue may read. */
  hasUnreadIn(partition: number): boolean {
    const position = this.session.positions.find(({ reader }) => reader.partition === partition)
    return position !== undefined && position.offset < Math.min(position.untilOffset, position.reader.visibleEnd)
  }

  /** Runs a search that reads no other partition. */
  async searchOnly<Found>(partition: number, search: () => Promise<Found>): Promise<Found> {
    const others = this.session.positions.filter(({ reader }) => reader.partition !== partition)
    const ends = others.map(({ untilOffset }) => untilOffset)
    for (const position of others) position.untilOffset = position.offset
    try {
      return await search()
    } finally {
      for (const [i, position] of others.entries()) position.untilOffset = ends[i]
    }
  }

  /** Returns unread records for the queue to track without leasing them, or null if there are none or it has no room. */
  async findAhead(): Promise<LeaseCandidates | null> {
    for (const position of this.session.positions)
      if (this.queue.roomFor('read-ahead', position.reader.partition) <= 0) position.untilOffset = position.offset
    await this.waitForRemoteRecords()
    return this.findUnread(0, Infinity, SCAN_RECORDS_MAX)
  }

  /** Waits briefly if the only unread records are on their way from another broker. */
  async waitForRemoteRecords(): Promise<void> {
    const { session } = this
    if (session.ready() === null && session.isPending)
      await session.wait(this.session.host.monotonicMs() + REMOTE_READ_WAIT_MS)
  }

  /** Returns where a partition has lost records that the queue has read or cancelled, or else null. */
  findTruncation(positions = this.session.positions): RecordLocation | null {
    for (const position of positions) {
      const { partition } = position.reader
      const reused = findReusedOffset(this.queue.partitions.get(partition), this.#buffers.get(position))
      const offset = position.offset < this.#expectedAt(position) ? position.offset : reused
      if (offset !== Infinity) return { partition, offset }
    }
    return null
  }

  /** Reports the offsets that were skipped since the last proposal, in the first partition below `end` that has any. */
  takeSkipped(end = Infinity): LeaseCandidates | null {
    for (const position of this.session.positions) {
      if (position.reader.partition >= end) break
      if (this.#unknownStarts.has(position.reader.partition)) continue
      if (position.offset > this.#expectedAt(position)) return this.#takeUnread(position, emptySlice(), 0)
    }
    return null
  }

  #expectedAt({ reader }: FetchPosition): number {
    return this.#expectedOffsets.get(reader.partition) ?? 0
  }

  /** The number of unread offsets, apart from those in partitions that have reached their limit of unacknowledged records. */
  get unreadCount(): number {
    let count = 0
    for (const { reader, offset } of this.session.positions) {
      if (this.full.has(reader.partition)) continue
      // A purge moves the stored position past that of this prefetcher.
      const stored = this.queue.partitions.get(reader.partition)?.nextOffset ?? 0
      count += Math.max(0, reader.visibleEnd - Math.max(offset, stored, reader.startOffset))
    }
    return count
  }

  /** Estimates the stored size of the next unread record, without reading it. */
  get nextRecordBytes(): number {
    const position = this.session.ready()
    return position?.reader.bytesBetween(position.offset, position.offset + 1) ?? 0
  }

  /** Reports whether a receiver got any of the proposed records. If not, the next scan reads more records. */
  reportLeaseResult(isAny: boolean): void {
    this.#width = isAny ? 1 : Math.min(this.#width * SCAN_GROWTH_FACTOR, SCAN_RECORDS_MAX)
  }

  close(): void {
    this.session.close()
    this.#readyReader.clear(true)
    for (const position of this.#buffers.keys()) this.#releaseBuffer(position)
  }

  /** Returns the next unread records, or null if there are none. A result without records only reports skipped offsets. */
  async findUnread(recordsMax: number, bytesMax: number, width = this.#width): Promise<LeaseCandidates | null> {
    const { session, queue } = this
    let reads = 0
    for (let position = session.ready(); position !== null || session.skipUnreadable(); position = session.ready()) {
      if (position === null) continue
      const { partition } = position.reader
      // With key order, the state machine must know that the earlier sets are finished before it accepts a later one.
      const skipped = session.keepsSetOrder ? this.takeSkipped(setStartOf(position.topic, partition)) : null
      if (skipped !== null) return skipped
      const slicer = await this.#bufferAt(position)
      if (queue.record === null || this.findTruncation([position]) !== null) return null
      if (slicer === null) continue
      const { fair, deadLetterExpired: takesExpired } = queue.record.settings
      const scanMax = session.keepsSetOrder || this.readsAhead ? Math.max(recordsMax, width) : recordsMax
      const wanted = { recordsMax: scanMax, bytesMax, takesExpired, tags: this.#tags, offsets: null }
      slicer.gaps ??= []
      const slice = await slicer.take({
        ...wanted,
        isKeyed: queue.needsKeys(partition),
        isCancelled: withdrawalTest(queue.name),
      })
      session.advance(position, slicer)
      if (slicer.isExhausted || this.#readAhead.isFull) this.#releaseBuffer(position)
      if (slicer.gaps.length + slicer.sparseBatches.length > 0)
        this.#missed.set(partition, (this.#missed.get(partition) ?? []).concat(listMissed(slicer)))
      if (slicer.gaps.length > 0) await this.#gaps.add(partition, slicer.gaps.splice(0))
      this.readsAhead ||= fair && slice.keyHashes.some((keyHash) => keyHash !== null)
      if (slice.offsets.length > 0 || position.offset >= this.#expectedAt(position) + SKIPPED_OFFSETS_MAX)
        return this.#takeUnread(position, slice, this.readsAhead ? 0 : recordsMax)
      if (++reads % READS_PER_YIELD === 0) await session.yieldToEventLoop()
    }
    return null
  }

  /** Proposes the offsets that a position has passed since its last proposal, of which `slice` has the jobs. */
  #takeUnread(position: FetchPosition, slice: RecordSlice, recordsMax: number): LeaseCandidates {
    const { partition, startOffset } = position.reader
    const { offsets, keyHashes } = slice
    const [epoch, gaps] = [lastReadEpoch(position) ?? undefined, this.#gaps.take(partition)]
    const next = {
      from: this.#expectedAt(position),
      nextOffset: position.offset,
      offsets,
      keyHashes,
      epoch,
      gaps,
      scan: this.#takeScan(position),
    }
    this.#expectedOffsets.set(partition, position.offset)
    // A queue with tags stores its position late. The records that it has skipped may have been deleted, but are not lost.
    const logStartOffset = this.#tags !== null && position.jump === null ? 0 : startOffset
    position.jump = null
    return { take: { partition, recordsMax, redeliveries: [], gone: [], next, logStartOffset }, slice, isAlone: false }
  }

  #takeScan(position: FetchPosition): RecordScan {
    const {
      reader: { partition },
      jump,
    } = position
    const missed = this.#missed.get(partition) ?? []
    this.#missed.delete(partition)
    return {
      tags: this.#tagList ?? [],
      retaggedUntil: this.#retaggedUntil.get(partition),
      missed:
        jump === null ? missed : [...missed, { from: this.#expectedAt(position), until: jump.to ?? position.offset }],
    }
  }

  /** Returns the buffered remainder of the last read, or performs a new read. */
  async #bufferAt(position: FetchPosition): Promise<RecordSlicer | null> {
    const { reader, offset } = position
    const left = this.#buffers.get(position)
    // Discard the buffer if its records were trimmed. Compaction may also have removed buffered records. The age limit
    // bounds how long those can still be delivered.
    const isFresh = left !== undefined && this.session.host.monotonicMs() - left.readAtMs < READ_AHEAD_AGE_MS_MAX
    if (isFresh && left.nextOffset === offset && offset >= reader.startOffset) {
      this.session.rotatePartition()
      return left
    }
    this.#releaseBuffer(position)
    const slicer = await readIntoRecordSlicer(this.session.host, this.session, position)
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
}
