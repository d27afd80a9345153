// Finds the unfinished jobs of a queue by their ids. The first lookup reads those jobs into a table, and each later one
// adds the records since then. Nothing is stored, and a queue that is never asked pays nothing.

import { isBugInjected, JobIdTable, limits, lossEpochOf } from '../../../foundation/base/index.ts'
import { appendedAtOf, RecordReader } from '../../../storage/record/index.ts'
import { fetchOffsetBounds } from '../../groups/index.ts'
import { readRecordsFrom } from '../../redelivery/index.ts'
import { identifyJob } from '../job-identity.ts'
import { hasReadLostRecords } from '../machine/decisions/rewinding.ts'
import { jobStateOf } from '../machine/state/job-state.ts'
import type { QueueState } from '../machine/state/queue.ts'
import { listUnfinished } from '../machine/state/unfinished.ts'
import type { RecordLocation } from '../requests.ts'
import type { JobFinderContext, LoadedQueue } from './job-finder.ts'

/** A lookup waits this long for the table, which continues to grow afterwards. */
const INDEX_WAIT_MS = 5_000
const READ = {
  recordsMax: 2_000,
  bytesMax: limits.FETCH_BYTES_DEFAULT,
  tags: null,
  offsets: null,
  isKeyed: false,
  takesExpired: true,
}

/** Why a table is behind its log. */
type Obstacle = 'unreadable' | 'full'

interface PartitionIds {
  readonly table: JobIdTable
  /** Changes if offsets may have been used again. */
  readonly history: string
  /** Every unfinished job with an id below this offset is in the table. */
  end: number
  reading: Promise<Obstacle | 'done'> | null
}

export class UnfinishedIds {
  readonly #context: JobFinderContext
  readonly #queue: QueueState
  readonly #makeRoom: () => Promise<boolean>
  readonly #partitions = new Map<number, PartitionIds>()

  /** `makeRoom` resolves to whether the table may grow. */
  constructor(context: JobFinderContext, queue: QueueState, makeRoom: () => Promise<boolean>) {
    this.#context = context
    this.#queue = queue
    this.#makeRoom = makeRoom
  }

  get bytes(): number {
    return this.#partitions.values().reduce((sum, { table }) => sum + table.bytes, 0)
  }

  /** Whether every job in the table has finished. */
  get isObsolete(): boolean {
    return this.#partitions
      .entries()
      .every(([partition, { end }]) => this.#rangesIn(partition, 0, end).ranges.length === 0)
  }

  /** Indexes all committed records, and resolves to the end of each partition. */
  async catchUp(located: LoadedQueue): Promise<Map<number, number> | Obstacle> {
    const { partitions } = located.route.topic
    for (const known of this.#partitions.keys()) if (!located.route.has(known)) this.#partitions.delete(known)
    const ends = await Promise.all(partitions.map(({ partition }) => this.#catchUp(located, partition)))
    const obstacle = ends.find((end) => typeof end === 'string')
    return obstacle ?? new Map(partitions.map(({ partition }, i) => [partition, ends[i] as number]))
  }

  /** Returns the positions of the unfinished jobs that may have the id. */
  find(id: string): RecordLocation[] {
    const found: RecordLocation[] = []
    if (NARU_INJECT_BUGS && isBugInjected('forget-unfinished-ids')) return found
    for (const [partition, { table }] of this.#partitions)
      for (const offset of table.find(id)) found.push({ partition, offset })
    return found
  }

  /** Frees the pages in which most jobs have finished. */
  async sweep(): Promise<void> {
    for (const { table } of this.#partitions.values())
      for (let left = table.pageCount - 1; left > 0; left--) {
        table.sweep()
        await this.#context.fetchPath.waiting.yieldToEventLoop()
      }
  }

  async #catchUp(located: LoadedQueue, partition: number): Promise<number | Obstacle> {
    const { fetchPath, timers, routes } = this.#context
    const queue = this.#queue
    const { topicId } = queue.name
    const losses = routes.image.losses(topicId, partition)
    const historyOf = (): string => `${queue.rewinds}/${lossEpochOf(losses)}`
    if (this.#partitions.get(partition)?.history !== historyOf()) {
      // Until the queue has moved back, its state describes the lost records that had these offsets.
      let log = await located.coordinator.rewindIfTruncated(queue, partition)
      if (log === 'rewound') log = await located.coordinator.rewindIfTruncated(queue, partition)
      if (log !== 'intact' || hasReadLostRecords(queue, partition, losses)) return 'unreadable'
    }
    const history = historyOf()
    if (this.#partitions.get(partition)?.history !== history) {
      const table = new JobIdTable((offset) => this.#mayBeUnfinished(partition, offset))
      this.#partitions.set(partition, { table, history, end: 0, reading: null })
    }
    const ids = this.#partitions.get(partition)!
    const bounds = await fetchOffsetBounds(fetchPath, topicId, partition)
    if ('kind' in bounds) return 'unreadable'
    while (ids.end < bounds.highWatermark) {
      ids.reading ??= this.#read(located, partition, ids, bounds).finally(() => (ids.reading = null))
      const outcome = await timers.within(INDEX_WAIT_MS, ids.reading)
      if (outcome !== 'done') return outcome ?? 'unreadable'
    }
    return this.#partitions.get(partition) === ids && history === historyOf() ? bounds.highWatermark : 'unreadable'
  }

  async #read(
    { route }: LoadedQueue,
    partition: number,
    ids: PartitionIds,
    { logStartOffset, highWatermark }: { logStartOffset: number; highWatermark: number },
  ): Promise<Obstacle | 'done'> {
    const { fetchPath } = this.#context
    const reader = new RecordReader()
    ids.end = Math.max(ids.end, logStartOffset)
    const listed = this.#rangesIn(partition, ids.end, highWatermark)
    for (const [from, until] of listed.ranges) {
      for (let next = Math.max(from, ids.end); next < until; next = ids.end) {
        if (!(await this.#makeRoom())) return 'full'
        // An open transaction must not hide its own jobs, nor those behind it. One read serves the ranges in it.
        const slice = await readRecordsFrom(fetchPath, route, partition, next, READ, listed.until - 1, true)
        if (slice === null) return 'unreadable'
        for (const batch of slice.batches) {
          if (!reader.open(batch, 0, fetchPath.codec)) return 'unreadable'
          for (let record = reader.next(); record !== null; record = reader.next()) {
            const { offset } = record
            if (offset < next || offset >= slice.nextOffset || !this.#mayBeUnfinished(partition, offset)) continue
            const id = identifyJob(fetchPath.codec, route.topic.id, partition, record, appendedAtOf(batch, 0))
            if (typeof id === 'string') ids.table.add(id, offset)
          }
        }
        ids.end = slice.nextOffset
        if (ids.end < highWatermark) await fetchPath.waiting.yieldToEventLoop()
      }
    }
    ids.end = Math.max(ids.end, listed.until)
    return 'done'
  }

  /** Lists the offsets that may be unfinished in the first part of a range, and where that part ends. */
  #rangesIn(
    partition: number,
    from: number,
    end: number,
  ): { ranges: readonly (readonly [from: number, until: number])[]; until: number } {
    const { topicId } = this.#queue.name
    const { ranges, keys, until } = listUnfinished([this.#queue], { topicId, partition, from, until: end })
    const deferredFrom = Math.min(...keys.map(([, offset]) => offset))
    if (deferredFrom === Infinity) return { ranges, until }
    return { ranges: [...ranges.filter(([start]) => start < deferredFrom), [deferredFrom, until]], until }
  }

  /** Only the record tells whether its key is deferred. */
  #mayBeUnfinished(partition: number, offset: number): boolean {
    if (jobStateOf(this.#queue, { partition, offset }, null) !== 'finished') return true
    return this.#queue.partitions.get(partition)!.deferred.some((key) => key.offset <= offset)
  }
}
