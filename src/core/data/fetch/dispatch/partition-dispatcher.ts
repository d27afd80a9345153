// Reads the new batches of one partition once for all waiting readers on this broker, and wakes only the readers for
// which a batch may have records. It follows the partition's leader. After any other problem it ends, and each reader
// meets that problem in its own read of the log.

import { type BorrowedBytesCallback, firstReusedOffset, limits, type TopicId } from '../../../foundation/base/index.ts'
import { findPartition, type TopicImage } from '../../../cluster/metadata/index.ts'
import {
  type FetchPosition,
  FetchWaitList,
  type FetchWaitManager,
  lastReadEpoch,
  type PartitionReader,
  type ReadMode,
  type WakeReason,
} from '../../contracts/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import {
  baseOffsetOf,
  batchBytesOf,
  cleanedRangesOf,
  CompressionCodecId,
  compressionCodecIdOf,
  inflateRecords,
  inflateRecordsAsync,
  lastOffsetOf,
  leaderEpochOf,
  needsAsyncInflate,
} from '../../../storage/record/index.ts'
import { RemoteFetch } from '../../forwarding/index.ts'
import type { TopicRoutingTable } from '../../replicas/index.ts'
import type { IndexTerm } from './indexed-span.ts'
import { PartitionSpans, type SpanCache } from './span-cache.ts'

const READ_BYTES = 256 * 1024
/** The size of the batches and index entries that are built in one event-loop tick. */
const TICK_BYTES = 1024 * 1024
const EPOCHS_MAX = 64
/** When all readers must act, they are woken in groups, because each may open a fetch on another broker. */
const WAKE_GROUP_READERS = 256
/** The number of idle readers that each sweep wakes to store their positions. */
const POSITION_STORES_PER_SWEEP = 20
/** A dispatcher outlives its last reader by this many sweeps, for clients that poll again or reconnect. */
const IDLE_SWEEPS_MAX = 5

/** The fetch session, of one position, through which a dispatcher reads. */
export interface DispatcherSource {
  ready(): FetchPosition | null
  read(position: FetchPosition, bytesMax: number, use: BorrowedBytesCallback<Uint8Array>): unknown
  wait(deadlineMs: number): Promise<WakeReason>
  close(): void
}

export interface DispatcherHost {
  readonly waiting: FetchWaitManager
  readonly codec: Codec
  monotonicMs(): number
  route(topicId: TopicId): TopicRoutingTable | null
  openSource(position: FetchPosition): DispatcherSource
  /** Opens a position at the current end of a partition. Resolves to null if that fails. */
  openAtEnd(topic: TopicImage, partition: number, mode: ReadMode): Promise<FetchPosition | null>
}

/** The state that all dispatchers of a broker share. */
export interface DispatcherPool {
  readonly host: DispatcherHost
  readonly cache: SpanCache
  readAheadBytes: number
}

export interface DispatchRecipient {
  /** Null if the reader has no filter. */
  readonly terms: readonly IndexTerm[] | null
  readonly waitList: FetchWaitList
  readonly storesPosition: boolean
  /** Reports a new record that has one of the terms. Returns false if the reader starts after it. */
  noteMatch(offset: number): boolean
}

export class PartitionDispatcher {
  /** All records below this position have been dispatched. */
  readonly position: FetchPosition
  readonly spans: PartitionSpans
  hasEnded = false
  readonly #pool: DispatcherPool
  readonly #source: DispatcherSource
  readonly #isIndexed: boolean
  readonly #recipients = new Set<DispatchRecipient>()
  readonly #recipientsByTerm = new Map<IndexTerm, Set<DispatchRecipient>>()
  /** The terms whose recipients have all been told of a match since any reader last ran. */
  readonly #notedTerms = new Set<IndexTerm>()
  /** The recipients to wake after the current round. */
  readonly #due = new Set<DispatchRecipient>()
  /** The recipients that store their position, with the offset at which each was last woken for it, lowest first. */
  readonly #storedOffsets = new Map<DispatchRecipient, number>()
  /** The leader epochs of the dispatched offsets, in ascending order. -1 stands for an unknown epoch. */
  readonly #epochs: { readonly from: number; readonly epoch: number }[]
  #nextPartition: number
  #idleSweeps = 0
  #runningProbe: Promise<unknown> = Promise.resolve()
  #nextProbe: Promise<PartitionReader | null> | null = null
  #probedStartOffset = 0

  /** Takes ownership of the position's reader. */
  constructor(pool: DispatcherPool, position: FetchPosition, isIndexed: boolean) {
    if (position.reader instanceof RemoteFetch) position.reader.dropSkipHint()
    this.#pool = pool
    this.position = { ...position, untilOffset: Infinity, jump: null }
    this.#source = pool.host.openSource(this.position)
    this.#isIndexed = isIndexed
    this.spans = new PartitionSpans(pool.cache, isIndexed)
    this.#epochs = [{ from: position.offset - 1, epoch: lastReadEpoch(position) ?? -1 }]
    this.#nextPartition = position.topic.nextPartition
  }

  get startOffset(): number {
    return Math.max(this.position.reader.startOffset, this.#probedStartOffset)
  }

  /** Whether the end of the partition is unknown, as it is while there is no leader. */
  get isStalled(): boolean {
    const { reader, offset, isUncommitted } = this.position
    return offset >= reader.readableEnd(isUncommitted) && reader.isPending(offset)
  }

  /** Whether a reader at this offset needs no read of its own. */
  serves(offset: number, storesPosition = false): boolean {
    if (this.hasEnded || (storesPosition && offset < this.spans.wholeFrom)) return false
    return offset >= this.position.offset || (offset >= this.startOffset && this.spans.at(offset) !== null)
  }

  /** Returns the leader epoch of a record that this dispatcher has seen, and otherwise -1. */
  epochAt(offset: number): number {
    if (offset >= this.position.offset) return -1
    for (let i = this.#epochs.length - 1; i >= 0; i--) if (this.#epochs[i].from <= offset) return this.#epochs[i].epoch
    return this.spans.at(offset)?.epochAt(offset) ?? -1
  }

  add(recipient: DispatchRecipient): void {
    this.#idleSweeps = 0
    this.#recipients.add(recipient)
    if (recipient.storesPosition) this.#storedOffsets.set(recipient, this.position.offset)
    for (const term of recipient.terms ?? [])
      this.#recipientsByTerm.set(
        term,
        (this.#recipientsByTerm.get(term) ?? new Set<DispatchRecipient>()).add(recipient),
      )
  }

  remove(recipient: DispatchRecipient): void {
    this.#recipients.delete(recipient)
    this.#due.delete(recipient)
    this.#storedOffsets.delete(recipient)
    for (const term of recipient.terms ?? []) {
      const recipients = this.#recipientsByTerm.get(term)
      recipients?.delete(recipient)
      if (recipients?.size === 0) this.#recipientsByTerm.delete(term)
    }
  }

  /** Wakes the recipient after the next round or sweep, even if there is no record for it. */
  wakeOnProgress(recipient: DispatchRecipient): void {
    this.#due.add(recipient)
  }

  /**
   * Asks the leader for the partition's offsets, and resolves to a released reader that holds them, or to null.
   * Concurrent callers share a request, but never one that was sent before their call.
   */
  probe(): Promise<PartitionReader | null> {
    this.#nextProbe ??= this.#runningProbe.then(async () => {
      this.#nextProbe = null
      const opening = this.#pool.host.openAtEnd(this.position.topic, this.position.reader.partition, this.position)
      this.#runningProbe = opening
      const reader = (await opening)?.reader ?? null
      reader?.leave()
      this.#probedStartOffset = Math.max(this.#probedStartOffset, reader?.startOffset ?? 0)
      return reader
    })
    return this.#nextProbe
  }

  /** Indexes older batches that one reader has read at `from`, for other readers that are catching up. */
  share(from: number, batches: Uint8Array): void {
    const nowMs = this.#pool.host.monotonicMs()
    for (let at = 0, bytes = 0; at < batches.length && bytes < TICK_BYTES; at += batchBytesOf(batches, at)) {
      const endOffset = lastOffsetOf(batches, at) + 1
      if (endOffset <= from) continue
      if (this.hasEnded || endOffset > this.position.offset || this.serves(from)) return
      // A reader must read a cleaned batch itself, because it would skip the gaps without a reset.
      if (needsAsyncInflate(batches, at) || cleanedRangesOf(batches, at) !== null) return
      const batch = batches.slice(at, at + batchBytesOf(batches, at))
      const records = this.#needsInflate(batch) ? inflateRecords(batch, 0, this.#pool.host.codec) : null
      if (records !== null && 'kind' in records) return
      const added = this.spans.add(Math.min(from, baseOffsetOf(batch, 0)), batch, records, nowMs, null)
      if (added < 0) return
      bytes += added
      from = endOffset
    }
  }

  /** Ends the dispatcher if records that it has read were lost. Wakes all readers if the topic has new partitions. */
  checkTopic(): void {
    const { topic: known, reader, offset } = this.position
    const topic = this.#pool.host.route(known.id)?.topic
    if (topic === undefined) return
    const { epoch } = this.#epochs.at(-1)!
    if (epoch >= 0 && firstReusedOffset(findPartition(topic, reader.partition)?.losses, epoch) < offset) this.end()
    else if (topic.nextPartition !== this.#nextPartition) void this.#wakeAll()
    this.#nextPartition = topic.nextPartition
  }

  /** Does the periodic work. */
  sweep(): void {
    if (this.#recipients.size === 0 && ++this.#idleSweeps > IDLE_SWEEPS_MAX) return this.end()
    this.checkTopic()
    const { offset } = this.position
    let count = 0
    for (const [recipient, storedOffset] of this.#storedOffsets) {
      if (storedOffset === offset || ++count > POSITION_STORES_PER_SWEEP) break
      this.#storedOffsets.delete(recipient)
      this.#storedOffsets.set(recipient, offset)
      this.#due.add(recipient)
    }
    this.#wakeDue()
  }

  end(): void {
    if (this.hasEnded) return
    this.hasEnded = true
    this.spans.clear()
    this.#source.close()
    void this.#wakeAll()
  }

  /** Dispatches until the dispatcher ends. Resolves to true if the reason is that the broker is closing. */
  async run(): Promise<boolean> {
    try {
      for (;;) {
        const isMore = await this.#runRound()
        if (this.hasEnded || this.position.problem !== null) return false
        if (!isMore && (await this.#source.wait(Infinity)) === 'closing') return true
      }
    } finally {
      this.end()
    }
  }

  /** Reads what is available, and lets the recipients run. Returns false if there was nothing to read. */
  async #runRound(): Promise<boolean> {
    const pool = this.#pool
    let roundBytes = 0
    try {
      do {
        const bytes = await this.#readOnce()
        if (bytes === 0) break
        roundBytes += bytes
        pool.readAheadBytes += bytes
        if (this.hasEnded || this.#source.ready() === null) break
        await pool.host.waiting.yieldToEventLoop()
      } while (pool.readAheadBytes < limits.DISPATCH_BACKLOG_BYTES_MAX)
      if (roundBytes > 0 && !this.#isIndexed) for (const recipient of this.#recipients) this.#due.add(recipient)
      this.#wakeDue()
      return roundBytes > 0 && (await this.#afterWokenReaders()) === 'advanced'
    } finally {
      pool.readAheadBytes -= roundBytes
    }
  }

  /** Dispatches the batches of one read, and returns the memory that they take. */
  async #readOnce(): Promise<number> {
    this.checkTopic()
    if (this.hasEnded || this.#source.ready() === null) return 0
    const { host } = this.#pool
    const batches: Uint8Array[] = []
    const outcome = await this.#source.read(this.position, READ_BYTES, (borrowed): undefined => {
      for (let at = 0; at < borrowed.length; at += batchBytesOf(borrowed, at))
        batches.push(borrowed.slice(at, at + batchBytesOf(borrowed, at)))
    })
    // The source may have moved to a new leader during the read.
    if (outcome === 'problem') return this.#readOnce()
    let bytes = 0
    for (const batch of batches) {
      const inflate = needsAsyncInflate(batch, 0) ? inflateRecordsAsync : inflateRecords
      const inflating = this.#needsInflate(batch) ? inflate(batch, 0, host.codec) : null
      const records = inflating instanceof Promise ? await inflating : inflating
      if (bytes === 0 || inflating instanceof Promise) this.#notedTerms.clear()
      const added = this.hasEnded || (records !== null && 'kind' in records) ? -1 : this.#dispatch(batch, records)
      if (added < 0) this.end()
      else bytes += added
      if (added < 0 || bytes >= TICK_BYTES) break
    }
    return bytes
  }

  #dispatch(batch: Uint8Array, records: Uint8Array | null): number {
    if (cleanedRangesOf(batch, 0) !== null) return -1
    const { position } = this
    const added = this.spans.add(position.offset, batch, records, this.#pool.host.monotonicMs(), this.#noteTerm)
    if (added < 0) return added
    const [from, epoch] = [baseOffsetOf(batch, 0), leaderEpochOf(batch, 0)]
    if (this.#epochs.at(-1)!.epoch !== epoch) {
      if (from > position.offset) this.#epochs.push({ from: position.offset, epoch: -1 })
      this.#epochs.push({ from, epoch })
      this.#epochs.splice(0, this.#epochs.length - EPOCHS_MAX)
    }
    position.offset = lastOffsetOf(batch, 0) + 1
    position.readBefore = { offset: position.offset, epoch }
    return added
  }

  readonly #noteTerm = (term: IndexTerm, offset: number): void => {
    const recipients = this.#recipientsByTerm.get(term)
    if (recipients === undefined || offset < this.position.offset || this.#notedTerms.has(term)) return
    let isNoted = true
    for (const recipient of recipients) {
      if (recipient.noteMatch(offset)) this.#due.add(recipient)
      else isNoted = false
    }
    if (isNoted && recipients.size > 1) this.#notedTerms.add(term)
  }

  #needsInflate(batch: Uint8Array): boolean {
    return this.#isIndexed && compressionCodecIdOf(batch, 0) !== CompressionCodecId.none
  }

  #wakeDue(): void {
    if (this.#due.size === 0) return
    for (const { waitList } of this.#due) this.#pool.host.waiting.wake(waitList)
    this.#due.clear()
  }

  async #wakeAll(): Promise<void> {
    for (const [i, { waitList }] of [...this.#recipients].entries()) {
      this.#pool.host.waiting.wake(waitList)
      if ((i + 1) % WAKE_GROUP_READERS === 0) await this.#afterWokenReaders()
    }
  }

  /** Resolves when every reader that has been woken so far has had its turn. */
  #afterWokenReaders(): Promise<WakeReason> {
    const { waiting } = this.#pool.host
    const waitList = new FetchWaitList()
    const turn = waiting.wait([waitList], Infinity, () => {})
    waiting.wake(waitList)
    return turn
  }
}
