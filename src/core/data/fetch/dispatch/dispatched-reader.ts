// One session's view of a partition through its dispatcher. It holds no buffer and no fetch on another broker.

import type { BorrowedBytesCallback, TopicId } from '../../../foundation/base/index.ts'
import type {
  FetchRefusal,
  FetchWaitList,
  FetchWaitManager,
  PartitionReader,
  PartitionReadResult,
} from '../../contracts/index.ts'
import type { IndexTerm } from './indexed-span.ts'
import type { DispatchRecipient, PartitionDispatcher } from './partition-dispatcher.ts'

/** What the readers of one session have in common. */
export interface ReaderInterest extends Omit<DispatchRecipient, 'noteMatch'> {
  readonly waiting: FetchWaitManager
}

export class DispatchedReader implements PartitionReader, DispatchRecipient {
  readonly dispatcher: PartitionDispatcher
  readonly #interest: ReaderInterest
  /** The readable end when the reader was opened. It is not caught up before that, even if the dispatcher is. */
  readonly #openedEnd: number
  /** No dispatched record from `#quietFrom` up to `#firstMatch` has one of the terms. This outlives the spans. */
  #quietFrom = Infinity
  #firstMatch = Infinity
  /** The end of the latest read. The caller may have buffered it, so the position is not moved within it. */
  #lentEnd = 0

  constructor(dispatcher: PartitionDispatcher, interest: ReaderInterest, offset: number, openedEnd: number) {
    this.dispatcher = dispatcher
    this.#interest = interest
    this.#openedEnd = openedEnd
    dispatcher.add(this)
    this.skipFrom(offset)
  }

  get terms(): readonly IndexTerm[] | null {
    return this.#interest.terms
  }

  get isFiltered(): boolean {
    return this.terms !== null
  }

  get waitList(): FetchWaitList {
    return this.#interest.waitList
  }

  get storesPosition(): boolean {
    return this.#interest.storesPosition
  }

  /** The offset at which the reader is caught up. */
  get endOffset(): number {
    return Math.max(this.#dispatchedEnd, this.#openedEnd)
  }

  /** Whether the dispatcher has yet to reach the end that the partition had when this reader was opened. */
  get isAhead(): boolean {
    return this.#dispatchedEnd < this.#openedEnd
  }

  noteMatch(offset: number): boolean {
    if (offset >= this.#quietFrom) this.#firstMatch = Math.min(this.#firstMatch, offset)
    return offset >= this.#quietFrom
  }

  /** Returns the offset to which a reader at `offset` can move without missing a record that it wants. */
  skipFrom(offset: number): number {
    if (this.isAhead) this.dispatcher.wakeOnProgress(this)
    const { terms } = this
    if (terms === null || (this.storesPosition && offset < this.dispatcher.spans.wholeFrom)) return offset
    const end = this.#dispatchedEnd
    if (offset < this.#quietFrom || offset > this.#firstMatch) {
      let match = Infinity
      for (let from = offset; from < end && match === Infinity;) {
        const span = this.dispatcher.spans.at(from)
        if (span === null) return from
        match = span.firstMatch(terms, from)
        from = span.endOffset
      }
      this.#quietFrom = offset
      this.#firstMatch = match
    }
    return this.#firstMatch < this.#lentEnd ? offset : Math.max(offset, Math.min(this.#firstMatch, end))
  }

  /** Passes batches that contain all wanted records from `from` on. They need not be consecutive. */
  readBorrowed(from: number, bytesMax: number, use: BorrowedBytesCallback<Uint8Array>): PartitionReadResult {
    const { bytes, endOffset } = this.dispatcher.spans.read(this.terms, from, bytesMax)
    if (bytes.length === 0) {
      // The span has been dropped, so the session must not wait before it has looked at its readers again.
      this.#lentEnd = 0
      this.#interest.waiting.wake(this.waitList)
      return { kind: 'nothing' }
    }
    this.#lentEnd = endOffset
    use(bytes as Parameters<typeof use>[0], endOffset)
    return { kind: 'lent' }
  }

  isAvailable(offset: number): boolean {
    return offset < this.#dispatchedEnd && this.dispatcher.serves(offset, this.storesPosition)
  }

  isPending(offset: number): boolean {
    const isPending = !this.isAvailable(offset) && (offset < this.endOffset || this.dispatcher.isStalled)
    if (isPending) this.dispatcher.wakeOnProgress(this)
    return isPending
  }

  bytesBetween(from: number, to: number): number {
    let bytes = 0
    while (from < to) {
      const span = this.dispatcher.spans.at(from)
      if (span === null) break
      bytes += span.bytesBetween(from, to)
      from = span.endOffset
    }
    return bytes
  }

  epochAt(offset: number): number {
    return this.dispatcher.epochAt(offset)
  }

  /** The new reader shares this one's wait list. */
  fork(_topic: unknown, offset: number): DispatchedReader {
    return new DispatchedReader(this.dispatcher, this.#interest, offset, this.#openedEnd)
  }

  leave(): void {
    this.dispatcher.remove(this)
  }

  get #dispatchedEnd(): number {
    return this.dispatcher.position.offset
  }

  // --- Facts about the partition ---

  get #source(): PartitionReader {
    return this.dispatcher.position.reader
  }

  get topicId(): TopicId {
    return this.#source.topicId
  }

  get partition(): number {
    return this.#source.partition
  }

  get servedBy(): number | null {
    return this.#source.servedBy
  }

  get startOffset(): number {
    return this.dispatcher.startOffset
  }

  get highWatermark(): number {
    return Math.max(this.#source.highWatermark, this.endOffset)
  }

  get visibleEnd(): number {
    return this.#source.visibleEnd
  }

  get sealedEnd(): number {
    return this.#source.sealedEnd
  }

  readableEnd(isUncommitted: boolean): number {
    return Math.max(this.#source.readableEnd(isUncommitted), this.endOffset)
  }

  wallMsOf(appendedAt: number): number {
    return this.#source.wallMsOf(appendedAt)
  }

  get isDelayed(): boolean {
    return this.#source.isDelayed === true
  }

  get isUnanswered(): boolean {
    return this.#source.isUnanswered === true
  }

  timeoutRefusal(): FetchRefusal {
    return this.#source.timeoutRefusal()
  }

  // --- A problem ends the dispatcher, and the session then replaces this reader ---

  readonly isPositioned = true
  readonly isRemoved = false
  readonly isRetired = false

  removal(): null {
    return null
  }

  problemAt(): null {
    return null
  }
}
