// Finds the records that a queue may hand out next, in the partitions of its topic: those that are ready again, then those that were never
// handed out. What is found is proposed to the machine, which has the last word; where it takes less, the source is opened anew at the
// places of the machine.
//
// What was read of a partition and not handed out yet stays here for the next receivers, within a budget that all queues share.

import type { Budget } from '../base/index.ts'
import type { NextRecords } from './machine/commands.ts'
import type { Queue } from './machine/queue.ts'
import type { QueueSettings } from './machine/settings.ts'
import type { FetchPosition, WaitingRoom, FetchRefusal } from '../contracts/index.ts'
import { type FetchHost, FetchSession } from '../fetch/index.ts'
import { type CutPart, type RecordCut, type Wanted, cutAt, cutOffsets, requestAt } from '../redelivery/index.ts'

/** Records of one partition. */
export interface Found {
  readonly partition: number
  /** How many of them are wanted. */
  readonly recordsMax: number
  readonly batches: readonly Uint8Array[]
  readonly count: number
  readonly bytes: number
  readonly again: readonly number[]
  /** Ready again, and not in the topic any more. */
  readonly gone: readonly number[]
  /** Of all of them: those whose time is over, where the queue keeps these as dead. */
  readonly expired: readonly number[]
  readonly next: NextRecords | null
}

/** Offsets without a record for this queue, beyond which their being passed over is kept. */
const PASSED_MAX = 10_000
/** What was read is read again after so long. */
const AHEAD_MS_MAX = 1_000
/** Reads without a record for this queue, before others have their turn. */
const READS_PER_TURN = 4
/** Where the order of keys is kept, the next records may all have to wait for others of their keys: then more are looked at together. */
const WIDER = 8
const WIDTH_MAX = 1_000

export interface QueueSourceContext {
  readonly fetchPath: FetchHost
  /** Bytes that were read and not handed out yet, of all queues of this broker. */
  readonly readAhead: Budget
}

export class QueueSource {
  /** Whose places it began at. */
  readonly queue: Queue
  /** Partitions that hand out nothing new: as many of their records are in hand, waiting or dead as may be. */
  readonly full = new Set<number>()
  readonly #host: FetchHost
  readonly #session: FetchSession
  /** By partition: where the machine stands once it has decided all that was found. */
  readonly #stands: Map<number, number>
  /** What is left of the latest read at each position. */
  readonly #cuts = new Map<FetchPosition, RecordCut>()
  readonly #readAhead: Budget
  /** By partition: offsets that are ready again and have not been found yet. */
  readonly #ready = new Map<number, number[]>()
  #tags: ReadonlySet<string> | null = null
  #isOrdered = false
  #takesExpired = false
  /** Records that are looked at together, at least. */
  #width = 1

  private constructor(
    queue: Queue,
    { fetchPath, readAhead }: QueueSourceContext,
    session: FetchSession,
    stands: Map<number, number>,
  ) {
    this.queue = queue
    this.#readAhead = readAhead
    this.#host = fetchPath
    this.#session = session
    this.#stands = stands
  }

  /** `room` is woken when there may be something else than new records. */
  static async open(queue: Queue, context: QueueSourceContext, room: WaitingRoom): Promise<QueueSource | FetchRefusal> {
    const { fetchPath: host } = context
    const { topicId } = queue.name
    const route = host.route(topicId)
    if (route === null) return { kind: 'loading' }
    const positions: FetchPosition[] = []
    const stands = new Map<number, number>()
    for (const { partition } of route.topic.partitions) {
      const offset = queue.partitions.get(partition)?.nextOffset ?? 0
      const position = await host.positionIn(route, partition, requestAt(route, partition, offset))
      if (!('place' in position)) {
        for (const { place } of positions) place.leave()
        return position
      }
      stands.set(partition, offset)
      positions.push(position)
    }
    const session = new FetchSession(host, positions, [route], true, room)
    session.seesExpired = true
    return new QueueSource(queue, context, session, stands)
  }

  /** Takes up what has become of the queue since: to be called when the machine has decided all that was found. */
  look(queue: Queue, { tags, order, deadLetterExpired }: QueueSettings, recordsMax: number): void {
    this.#isOrdered = order === 'key'
    this.#takesExpired = deadLetterExpired
    this.#tags = tags.length === 0 ? null : new Set(tags)
    this.#ready.clear()
    for (const { partition, held } of queue.partitions.values()) {
      if (held.ready > 0) this.#ready.set(partition, queue.readyIn(queue.partition(partition), recordsMax))
    }
    this.full.clear()
    for (const position of this.#session.positions) {
      const { partition } = position.place
      const isFull = queue.partitions.get(partition)?.isFull === true
      if (isFull) this.full.add(partition)
      position.untilOffset = isFull ? position.offset : Infinity
    }
  }

  /** Null: there is nothing now. Found without a record: only that others were passed over. */
  async find(queue: Queue, recordsMax: number, bytesMax: number): Promise<Found | null> {
    const takesExpired = this.#takesExpired
    const bounds = { recordsMax, bytesMax, takesExpired }
    for (const [partition, offsets] of this.#ready) {
      const found = await this.#findAgain(queue, partition, offsets, bounds)
      if (found !== null) return found
    }
    const isKeyed = this.#isOrdered
    const scanMax = isKeyed ? Math.max(recordsMax, this.#width) : recordsMax
    const wanted = { ...bounds, recordsMax: scanMax, tags: this.#tags, offsets: null, isKeyed }
    return this.#findNext(wanted, recordsMax)
  }

  /** Offsets that the queue has not come to, in partitions that hand out something new. */
  backlogOf(queue: Queue): number {
    let count = 0
    for (const { place, isUncommitted } of this.#session.positions) {
      if (this.full.has(place.partition)) continue
      const from = queue.partitions.get(place.partition)?.nextOffset ?? 0
      count += Math.max(0, place.readableEnd(isUncommitted) - Math.max(from, place.startOffset))
    }
    return count
  }

  /** Whether a receiver got something of what was found for it. */
  found(isAny: boolean): void {
    this.#width = isAny ? 1 : Math.min(this.#width * WIDER, WIDTH_MAX)
  }

  /** Whether records are ready again that could not be read. */
  get hasUnread(): boolean {
    for (const offsets of this.#ready.values()) if (offsets.length > 0) return true
    return false
  }

  /** Parks until there may be more. */
  wait(deadlineMs: number): ReturnType<FetchSession['wait']> {
    return this.#session.wait(deadlineMs)
  }

  /** Why nothing can be read any more; null while some partition can be. */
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
    for (const position of this.#cuts.keys()) this.#letGo(position)
  }

  // --- what comes next -------------------------------------------------------------------------------------------------

  async #findNext(wanted: Wanted, recordsMax: number): Promise<Found | null> {
    const session = this.#session
    let reads = 0
    for (let position = session.ready(); position !== null || session.stepOver(); position = session.ready()) {
      if (position === null) continue
      const cut = await this.#cutOf(position)
      if (cut === null) continue
      const { partition } = position.place
      const from = this.#stands.get(partition) ?? 0
      const part = await cut.take(wanted)
      session.advance(position, cut)
      if (cut.isThrough || this.#readAhead.isFull) this.#letGo(position)
      const { nextOffset } = cut
      if (part.offsets.length === 0 && nextOffset < from + PASSED_MAX) {
        if (++reads % READS_PER_TURN === 0) await session.nextTurn()
        continue
      }
      this.#stands.set(partition, nextOffset)
      const { offsets, keyHashes } = part
      const next = { from, nextOffset, offsets, keyHashes }
      return foundOf(partition, part, { recordsMax, again: [], gone: [], next })
    }
    return null
  }

  /** What is left of the latest read, or the next one. */
  async #cutOf(position: FetchPosition): Promise<RecordCut | null> {
    const { place, offset } = position
    const left = this.#cuts.get(position)
    // Records that were trimmed meanwhile are not handed out, nor for long those that compaction has removed.
    const isFresh = left !== undefined && this.#host.monotonicMs() - left.readAtMs < AHEAD_MS_MAX
    if (isFresh && left.nextOffset === offset && offset >= place.startOffset) {
      this.#session.passTurn()
      return left
    }
    this.#letGo(position)
    const cut = await cutAt(this.#host, this.#session, position)
    if (cut === null) return null
    this.#cuts.set(position, cut)
    this.#readAhead.take(cut.sizeBytes)
    return cut
  }

  #letGo(position: FetchPosition): void {
    const cut = this.#cuts.get(position)
    if (cut === undefined) return
    this.#cuts.delete(position)
    this.#readAhead.release(cut.sizeBytes)
  }

  // --- what is ready again ---------------------------------------------------------------------------------------------

  /** The lowest ones that lie together. Null: there is none, or they cannot be read now. */
  async #findAgain(
    queue: Queue,
    partition: number,
    offsets: number[],
    bounds: Pick<Wanted, 'recordsMax' | 'bytesMax' | 'takesExpired'>,
  ): Promise<Found | null> {
    const route = this.#host.route(queue.name.topicId)
    if (route?.has(partition) !== true || offsets.length === 0) return null
    const cut = await cutOffsets(this.#host, route, partition, offsets, bounds)
    if (cut === null) return null
    const behind = offsets.findIndex((offset) => offset >= cut.nextOffset)
    const passed = offsets.splice(0, behind < 0 ? offsets.length : behind)
    const again = new Set(cut.offsets)
    const gone = passed.filter((offset) => !again.has(offset))
    return foundOf(partition, cut, { recordsMax: bounds.recordsMax, again: cut.offsets, gone, next: null })
  }
}

function foundOf(
  partition: number,
  { batches, offsets, expired, bytes }: CutPart,
  rest: Pick<Found, 'recordsMax' | 'again' | 'gone' | 'next'>,
): Found {
  return { partition, batches, count: offsets.length - expired.length, bytes, expired, ...rest }
}
