// Client-side state of a group member: its assigned partitions, its processed but uncommitted offsets, and the
// rebalance callbacks. Callbacks run between records, never during one.
//
// Each assignment of a partition is identified by an increasing stamp. Records from an earlier assignment are dropped,
// because the group delivers them to another member.

import type { TopicId } from '../../core/foundation/base/index.ts'
import type { NaruError } from '../naru-error.ts'
import type { ConsumedOffsets } from '../producer/transaction.ts'
import { generateRandomId } from '../random-name.ts'
import { type BatchSource, commitFieldsOf, type PendingCommit, type ProcessedOffset } from './commit-cursor.ts'
import type { PrefetchBuffer, RecordBatch } from './prefetch-buffer.ts'

/** A topic partition, as passed to `onAssigned`, `onRevoked` and `onLost`. */
export interface GroupPartition {
  readonly topic: string
  readonly partition: number
}

/** The offsets of one partition that a batch covers. */
export interface ConsumedRange extends ProcessedOffset {
  /** The offset of the first record. */
  readonly from: number
}

/** Consumer options for consumer groups. */
export interface GroupOptions {
  /** The consumer group to join. Its members share the partitions, and the broker stores their committed offsets. */
  group?: string | undefined
  /**
   * The name of this member in the group. If another consumer joins with the same name, this one fails with `fenced`.
   * Default: a random name.
   */
  member?: string | undefined
  /**
   * The delivery guarantee. `at-least-once` commits a record after it is processed. `at-most-once` commits it before
   * the broker sends it. All members must use the same value. Default: `at-least-once`.
   */
  delivery?: 'at-least-once' | 'at-most-once' | undefined
  /**
   * The partition assignment strategy. `sticky` moves as few partitions as possible in a rebalance. `range` gives each
   * member a contiguous range of each topic. All members must use the same value. Default: `sticky`.
   */
  assignor?: 'sticky' | 'range' | undefined
  /**
   * Session timeout. The broker removes a member that sends no heartbeat for this long. Default: 45 seconds. Without
   * `sessionMs` and `static`, a member on a WebSocket has ten seconds to reconnect after a restart of its broker.
   */
  sessionMs?: number | undefined
  /** Maximum time to process one record or batch before the broker removes the member. Default: 5 minutes. */
  pollMs?: number | undefined
  /**
   * Maximum time to release revoked partitions in a rebalance before the broker removes the member. Default: 1 minute.
   */
  rebalanceMs?: number | undefined
  /**
   * Static membership ID. A consumer that rejoins with the same ID within `sessionMs` gets the same partitions without
   * a rebalance.
   */
  static?: string | undefined
  /** Called when partitions are assigned, before their first record is delivered. */
  onAssigned?: ((partitions: readonly GroupPartition[]) => void | Promise<void>) | undefined
  /**
   * Called between records when partitions are revoked. After it returns, the consumer commits the processed offsets
   * and releases the partitions.
   */
  onRevoked?: ((partitions: readonly GroupPartition[]) => void | Promise<void>) | undefined
  /**
   * Called when the group has removed this member, or no broker has responded for `sessionMs`. Another member may
   * already own the partitions and will receive the uncommitted records again. A broker's restart does not cause it.
   */
  onLost?: ((partitions: readonly GroupPartition[]) => void | Promise<void>) | undefined
}

/** The assignment of one partition to this member. It lasts until the member releases or loses the partition. */
interface PartitionAssignment {
  readonly place: GroupPartition
  /**
   * The lowest stamp that a valid batch of this partition can have. A stamp is the value of a counter that increases
   * with each assignment. A batch with a lower stamp belongs to an earlier assignment or was discarded.
   */
  since: number
  isRevoked: boolean
  /** The offset after the last processed, uncommitted record, or -1 if there is none. */
  processedOffset: number
  /** The source of that record. */
  source: BatchSource | null
}

/**
 * The state of a group member. The connection to the broker updates its assignments and sends its commits, and the
 * consumer loop marks its records as processed.
 */
export class Membership {
  readonly group: string
  readonly member: string
  readonly isAtMostOnce: boolean
  /** Whether processed offsets are committed by transactions instead of by the member. */
  isTransactional = false
  readonly #options: GroupOptions
  readonly #inbox: PrefetchBuffer
  readonly #assignments = new Map<string, PartitionAssignment>()
  /** Caches the last assignment lookup, because consecutive records usually belong to the same partition. */
  #lastLookup: PartitionAssignment | null = null
  #processedCursor: string | null = null
  /** The assignments that have processed but uncommitted records. */
  #uncommittedAssignments: PartitionAssignment[] = []
  #hasPendingRecords = false
  #stamp = 0
  /** Whether this member is registered in the group. The code that runs the broker connection sets it. */
  isJoined = false
  /**
   * The latest generation received over HTTP. Null if the member has not joined, or if it later joined over another
   * transport.
   */
  generation: number | null = null
  /**
   * The latest generation received over any transport. Null if the member has never joined or its last join got no
   * response.
   */
  latestGeneration: number | null = null
  /** The ids of the topics from which the current connection is sending records, by name. */
  topicIds: Readonly<Record<string, TopicId>> = {}
  /** Called after a record has been processed. */
  onProcessed: (() => void) | null = null

  constructor(group: string, options: GroupOptions, inbox: PrefetchBuffer) {
    this.group = group
    this.member = options.member ?? `consumer-${generateRandomId()}`
    this.isAtMostOnce = options.delivery === 'at-most-once'
    this.#options = options
    this.#inbox = inbox
  }

  /** The settings to send in a join request on any transport. The broker uses defaults for omitted settings. */
  get settings(): Pick<GroupOptions, 'delivery' | 'assignor' | 'sessionMs' | 'pollMs' | 'rebalanceMs' | 'static'> {
    const { delivery, assignor, sessionMs, pollMs, rebalanceMs, static: place } = this.#options
    return {
      ...(delivery === undefined ? null : { delivery }),
      ...(assignor === undefined ? null : { assignor }),
      ...(sessionMs === undefined ? null : { sessionMs }),
      ...(pollMs === undefined ? null : { pollMs }),
      ...(rebalanceMs === undefined ? null : { rebalanceMs }),
      ...(place === undefined ? null : { static: place }),
    }
  }

  /**
   * Whether the user chose the member name. Another process may use the same name in that case. A generated name is
   * always unique.
   */
  get hasExplicitName(): boolean {
    return this.#options.member !== undefined
  }

  /**
   * The current assignment counter. Newly received records are tagged with it, so that records from an earlier
   * partition assignment can be dropped.
   */
  get stamp(): number {
    return this.#stamp
  }

  /** The currently assigned partitions, including those being revoked. */
  get assignedPartitions(): readonly GroupPartition[] {
    return [...this.#assignments.values()].map(({ place }) => place)
  }

  // --- called by the feed ---

  /** Returns the source of the records of `topic` that have just arrived with `cursor`. */
  sourceOf(topic: string, cursor: string): BatchSource | null {
    return Object.hasOwn(this.topicIds, topic) ? { topicId: this.topicIds[topic], cursor } : null
  }

  /**
   * Adds newly assigned partitions and increments the assignment counter (the stamp). The counter distinguishes their
   * records from records received under earlier assignments.
   */
  assigned(partitions: readonly GroupPartition[]): void {
    if (partitions.length === 0) return
    const since = ++this.#stamp
    for (const { topic, partition } of partitions) {
      const place = { topic, partition }
      this.#assignments.set(keyOf(topic, partition), {
        place,
        since,
        isRevoked: false,
        processedOffset: -1,
        source: null,
      })
    }
    this.#lastLookup = null
    this.#scheduleCallback(this.#options.onAssigned, partitions)
  }

  /**
   * Revokes partitions. Resolves when the consumer loop has stopped processing them. The caller must then commit the
   * processed offsets.
   */
  revoked(partitions: readonly GroupPartition[]): Promise<void> {
    if (partitions.length === 0) return Promise.resolve()
    this.#stamp++
    // A new connection repeats a revocation that the previous one has not completed.
    const unreported = partitions.filter(({ topic, partition }) => !this.#findAssignment(topic, partition)?.isRevoked)
    for (const { topic, partition } of partitions) {
      const assignment = this.#findAssignment(topic, partition)
      if (assignment !== null) assignment.isRevoked = true
    }
    return new Promise((resolve) => {
      const release = async (): Promise<void> => {
        if (unreported.length > 0) await this.#options.onRevoked?.(copyPartitions(unreported))
        for (const { topic, partition } of partitions) {
          if (this.#findAssignment(topic, partition)?.isRevoked === true)
            this.#assignments.delete(keyOf(topic, partition))
        }
        this.#lastLookup = null
        resolve()
      }
      // With at-most-once delivery, buffered records are already committed and will not be resent, so deliver them
      // first.
      if (this.isAtMostOnce) this.#inbox.push({ kind: 'interlude', run: release })
      else this.#inbox.interrupt(release)
    })
  }

  /** Called when all partitions are lost without a revocation. */
  lost(): void {
    const partitions = this.assignedPartitions
    if (partitions.length === 0) return
    this.#stamp++
    this.#assignments.clear()
    this.#lastLookup = null
    this.takePendingCommit()
    this.#scheduleCallback(this.#options.onLost, partitions)
  }

  get hasPendingCommit(): boolean {
    return this.#processedCursor !== null || this.#uncommittedAssignments.length > 0
  }

  get hasPendingRecords(): boolean {
    return this.#hasPendingRecords
  }

  /** Returns and clears the positions processed since the last call. Returns null if there are none. */
  takePendingCommit(): PendingCommit | null {
    if (!this.hasPendingCommit) return null
    const offsets = this.#uncommittedAssignments.map(({ place, processedOffset, source }) => ({
      ...place,
      nextOffset: processedOffset,
      source,
    }))
    const done = { cursor: this.#processedCursor, offsets, hasRecords: this.#hasPendingRecords }
    this.#hasPendingRecords = false
    this.#processedCursor = null
    this.#clearProcessedOffsets()
    return done
  }

  /**
   * Whether the member should rejoin after this error. A replaced member must not, because two consumers with the same
   * name would keep fencing each other.
   */
  mayRejoin({ code, problem }: NaruError): boolean {
    return code === 'fenced' && problem?.['replaced'] !== true && this.#options.static === undefined
  }

  // --- called by the consumer loop ---

  /**
   * Returns whether the record should be delivered to the application. If a record is skipped, the member commits
   * explicit per-partition offsets, because the batch's cursor would also commit the skipped record.
   */
  shouldDeliver({ topic, partition }: GroupPartition, stamp: number): boolean {
    if (this.isAtMostOnce) return true
    const assignment = this.#findAssignment(topic, partition)
    if (assignment !== null && !assignment.isRevoked && assignment.since <= stamp) return true
    if (stamp === this.#stamp) this.#stamp++
    return false
  }

  /** Marks a record as processed. Called when the application requests the next record. */
  markProcessed(topic: string, partition: number, offset: number, stamp: number, source: BatchSource | null): void {
    if (!this.isAtMostOnce) this.#recordOffset(topic, partition, offset + 1, stamp, source)
    this.onProcessed?.()
  }

  /**
   * Returns the offsets consumed in this batch, so that a transaction can commit them. Each entry also includes the
   * first consumed offset, so that the broker can reject the commit if another member has already committed the same
   * records.
   */
  consumed(ranges: readonly ConsumedRange[], generation: number | null): ConsumedOffsets {
    const { group, member } = this
    const { cursor, offsets } = commitFieldsOf({ cursor: null, offsets: ranges })
    return {
      group,
      member,
      ...(generation === null ? null : { generation }),
      ...(cursor === null ? { offsets } : { cursor }),
    }
  }

  /** Discards all received records. The next poll starts at the group's committed offsets. */
  discardReceived(): void {
    const since = ++this.#stamp
    for (const assignment of this.#assignments.values()) assignment.since = since
  }

  /**
   * Marks this batch and all earlier ones as processed. If a rebalance caused records to be skipped, or if the batch has
   * no cursor, the member commits explicit per-partition offsets.
   */
  markBatchProcessed(cursor: string, ranges: readonly ConsumedRange[], stamp: number): void {
    if (this.isTransactional) return
    if (stamp !== this.#stamp || cursor === '') {
      if (!this.isAtMostOnce)
        for (const one of ranges) this.#recordOffset(one.topic, one.partition, one.nextOffset, stamp, one.source)
    } else if (!this.isAtMostOnce) {
      this.#clearProcessedOffsets()
      this.#processedCursor = cursor
      this.#hasPendingRecords = true
    }
    this.onProcessed?.()
  }

  /**
   * Sets the cursor for the next commit although no records were delivered, for example because a filter excluded them.
   * Call it only if every record before the cursor is processed or filtered out.
   */
  advanceCursor(cursor: string): void {
    if (this.isAtMostOnce || cursor === '') return
    this.#clearProcessedOffsets()
    this.#processedCursor = cursor
    this.onProcessed?.()
  }

  #recordOffset(topic: string, partition: number, nextOffset: number, stamp: number, source: BatchSource | null): void {
    const assignment = this.#findAssignment(topic, partition)
    if (assignment === null || assignment.since > stamp) return
    if (assignment.processedOffset < 0) this.#uncommittedAssignments.push(assignment)
    assignment.processedOffset = nextOffset
    assignment.source = source
    this.#hasPendingRecords = true
  }

  #clearProcessedOffsets(): void {
    for (const assignment of this.#uncommittedAssignments) assignment.processedOffset = -1
    this.#uncommittedAssignments = []
  }

  #findAssignment(topic: string, partition: number): PartitionAssignment | null {
    const latest = this.#lastLookup
    if (latest !== null && latest.place.partition === partition && latest.place.topic === topic) return latest
    return (this.#lastLookup = this.#assignments.get(keyOf(topic, partition)) ?? null)
  }

  #scheduleCallback(callback: GroupOptions['onLost'], partitions: readonly GroupPartition[]): void {
    if (callback !== undefined) this.#inbox.interrupt(() => callback(copyPartitions(partitions)))
  }
}

/** Returns the offsets that a batch covers. Call it before the application gets the batch, because it may change it. */
export function rangesOf({ topic, records }: RecordBatch, source: BatchSource | null): ConsumedRange[] {
  const ranges = new Map<number, ConsumedRange & { nextOffset: number }>()
  let range: (ConsumedRange & { nextOffset: number }) | undefined
  for (const { partition, offset } of records) {
    if (range?.partition !== partition) range = ranges.get(partition)
    if (range === undefined) ranges.set(partition, (range = { topic, partition, from: offset, nextOffset: 0, source }))
    range.nextOffset = offset + 1
  }
  return [...ranges.values()]
}

/** A callback may change what it receives. */
function copyPartitions(partitions: readonly GroupPartition[]): GroupPartition[] {
  return partitions.map((one) => ({ ...one }))
}

function keyOf(topic: string, partition: number): string {
  return `${topic}/${partition}`
}
