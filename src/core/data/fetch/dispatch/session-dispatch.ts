// Moves the positions of a session between the partitions' dispatchers and readers of their own. A position uses the
// dispatcher whenever that has its offset. An unfiltered read of a local replica has nothing to gain, and never does.

import { limits } from '../../../foundation/base/index.ts'
import type { TopicImage } from '../../../cluster/metadata/index.ts'
import type { SkipHint } from '../../../storage/log/index.ts'
import {
  type CursorEntry,
  type DispatchFilter,
  type FetchPosition,
  FetchWaitList,
  type FetchWaitManager,
  lastReadEpoch,
  type PartitionReader,
  type ReadMode,
} from '../../contracts/index.ts'
import { RemoteFetch } from '../../forwarding/index.ts'
import { DispatchedReader, type ReaderInterest } from './dispatched-reader.ts'
import { dispatcherKey, type DispatcherRegistry } from './dispatcher-registry.ts'
import { type IndexTerm, indexTermsOf } from './indexed-span.ts'

/** From this number of fetches from other brokers, new readers wait for a dispatcher instead of each opening one. */
const CROWDED_FETCHES = 64
/** From this number, so do the readers that have fallen behind, because a leader limits the fetches of each broker. */
const DETACHED_FETCHES_MAX = limits.PLACE_READS_MAX / 2
/** The burst of requests can itself delay the leader's first response beyond its timeout. */
const START_ATTEMPTS = 2

export class SessionDispatch implements ReaderInterest {
  readonly terms: readonly IndexTerm[] | null
  readonly storesPosition: boolean
  readonly waitList = new FetchWaitList()
  readonly waiting: FetchWaitManager
  readonly #registry: DispatcherRegistry
  readonly #skipHint: SkipHint | null

  constructor(registry: DispatcherRegistry, filter: DispatchFilter, skipHint: SkipHint | null = null) {
    this.#skipHint = skipHint
    this.#registry = registry
    this.waiting = registry.host.waiting
    this.terms = indexTermsOf(filter)
    this.storesPosition = filter.storesPosition === true
  }

  isFor(filter: DispatchFilter): boolean {
    const terms = indexTermsOf(filter)
    return terms?.length === this.terms?.length && (terms ?? []).every((term, i) => term === this.terms![i])
  }

  /**
   * Opens a position in a remote partition without a fetch of its own. Resolves to null unless the dispatcher can show
   * that the start is valid.
   */
  async open(
    topic: TopicImage,
    partition: number,
    from: CursorEntry | 'earliest' | 'latest',
    mode: ReadMode,
  ): Promise<FetchPosition | null> {
    const key = dispatcherKey(topic.id, partition, mode, this.terms !== null)
    const isCrowded = this.#registry.host.remoteFetchCount >= CROWDED_FETCHES
    for (let i = 0; isCrowded && i < START_ATTEMPTS && this.#registry.find(key) === null; i++)
      await this.#registry.startAtEnd(topic, partition, mode, this.terms !== null)
    const dispatcher = this.#registry.find(key)
    if (dispatcher === null || dispatcher.isStalled) return null
    const known = from === 'earliest' ? { offset: dispatcher.startOffset, epoch: null } : from
    const start = known === 'latest' ? null : known
    if (start !== null && (start.offset > dispatcher.position.offset || !dispatcher.serves(start.offset))) return null
    const leader = await dispatcher.probe()
    if (leader === null || this.#registry.find(key) !== dispatcher) return null
    const end = leader.readableEnd(mode.isUncommitted)
    const { offset, epoch } = start ?? {
      offset: end,
      epoch: lastReadEpoch({ reader: leader, offset: end, readBefore: null }),
    }
    if (offset > end || offset < leader.startOffset || !dispatcher.serves(offset)) return null
    if (from === 'earliest' && offset !== leader.startOffset) return null
    if (start !== null && epoch !== null && epoch !== dispatcher.epochAt(offset - 1)) return null
    const reader = new DispatchedReader(dispatcher, this, offset, end)
    return { ...dispatcher.position, topic, reader, offset, readBefore: { offset, epoch }, problem: null }
  }

  /** Gives the position the right reader, and moves it past the records that the filter excludes. */
  update(position: FetchPosition): void {
    if (position.problem !== null) return
    if (!(position.reader instanceof DispatchedReader)) this.#attach(position)
    const { reader } = position
    if (!(reader instanceof DispatchedReader)) return
    this.skip(position)
    const { dispatcher } = reader
    if (dispatcher.serves(position.offset, this.storesPosition)) return
    const isRemote = dispatcher.position.reader instanceof RemoteFetch
    if (isRemote && !dispatcher.hasEnded && this.#registry.host.remoteFetchCount >= DETACHED_FETCHES_MAX)
      dispatcher.wakeOnProgress(reader)
    else this.detach(position)
  }

  /** Moves the position past the records that the filter excludes, as far as its dispatcher knows them. */
  skip(position: FetchPosition): void {
    const { reader, offset, untilOffset, problem } = position
    if (reader instanceof DispatchedReader && problem === null && offset < untilOffset)
      position.offset = Math.min(reader.skipFrom(offset), untilOffset)
  }

  /** Gives the position a reader of its own. */
  detach(position: FetchPosition): void {
    const { reader } = position
    if (!(reader instanceof DispatchedReader)) return
    const source = reader.dispatcher.position.reader
    const reopened = source instanceof RemoteFetch ? this.#registry.host.reopenReader(position, this.#skipHint) : null
    replaceReader(position, reopened ?? source.fork(position.topic, position.offset)).leave()
  }

  /** Offers batches that were read at the position to other sessions. */
  share(position: FetchPosition, batches: Uint8Array): void {
    if (this.terms !== null && !(position.reader instanceof DispatchedReader))
      this.#registry.share(this.#keyOf(position), this, position, batches)
  }

  #attach(position: FetchPosition): void {
    const { reader, offset } = position
    if (this.terms === null && !(reader instanceof RemoteFetch)) return
    // The position's own reader validates the offset first.
    if (!reader.isPositioned || reader.isRemoved || reader.isPending(offset) || reader.problemAt(offset) !== null)
      return
    const end = reader.readableEnd(position.isUncommitted)
    if (offset > end || offset < reader.startOffset) return
    const key = this.#keyOf(position)
    const running = this.#registry.find(key)
    const dispatcher = running ?? (offset === end ? this.#registry.start(key, position, this.terms !== null) : null)
    if (dispatcher === null || running?.serves(offset, this.storesPosition) === false || running?.isStalled === true)
      return
    replaceReader(position, new DispatchedReader(dispatcher, this, offset, end))
    if (running !== null) reader.leave()
  }

  #keyOf(position: FetchPosition): string {
    return dispatcherKey(position.topic.id, position.reader.partition, position, this.terms !== null)
  }
}

/** Replaces the reader without losing the leader epoch of the last record read. Returns the previous reader. */
function replaceReader(position: FetchPosition, next: PartitionReader): PartitionReader {
  const { reader, offset } = position
  position.readBefore = { offset, epoch: lastReadEpoch(position) }
  position.reader = next
  return reader
}
