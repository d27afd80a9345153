// Finds the records that a topic already stores under an Idempotency-Key. They are used to return the original result
// for a retry, to complete an interrupted attempt, and to reject a different body with the same key.

import { readU32, setStartOf, type TopicId, type TopicLayout } from '../../foundation/base/index.ts'
import type { IdempotencyKeyState } from '../../storage/partition/index.ts'
import type { PartitionProduceResult, ProduceRefusal, PartitionIdempotencyKeyState } from '../contracts/index.ts'
import type { Replica, TopicRoutingTable } from '../replicas/index.ts'

/**
 * Returns the records that the replicas store under an idempotency key. Waits until all of them are committed, so that
 * a retry never reports records that could still be lost. No records are appended under the key during the wait. If the
 * ISR is too small or leadership was lost, the records cannot be committed, and the result is an error with an unknown
 * outcome.
 */
export async function findRecordsByIdempotencyKey(
  replicas: readonly Replica[],
  keyHash: Uint8Array,
): Promise<PartitionIdempotencyKeyState[] | ProduceRefusal> {
  for (;;) {
    if (replicas.some(({ isLoading }) => isLoading)) return { kind: 'loading' }
    const parts: PartitionIdempotencyKeyState[] = []
    const commits: Promise<ProduceRefusal | null>[] = []
    for (const replica of replicas) {
      const stored = replica.findStoredKey(keyHash)
      if (stored === null) continue
      const firstAppendedMs = replica.wallMsOf(stored.ranges[0].appendedAt)
      parts.push({ partition: replica.partition, held: stored, firstAppendedMs })
      const commit = replica.whenCommitted(stored.ranges.at(-1)!.lastOffset)
      if (commit === 'committed') continue
      // `disk-full` is not an error here. The records were rolled back, so the next iteration no longer finds them.
      commits.push(
        commit.then((outcome) =>
          outcome === 'committed' || outcome === 'disk-full' ? null : replica.refusalOf(outcome),
        ),
      )
    }
    if (commits.length === 0) return parts
    const refusal = (await Promise.all(commits)).find((one) => one !== null)
    if (refusal !== undefined) return refusal
  }
}

/** An attempt, and the route with which its records were assigned to partitions. */
export interface RoutedAttempt {
  readonly attempt: PreviousProduceAttempt
  readonly route: TopicRoutingTable
}

export class PreviousProduceAttempt {
  readonly hasStoredRecords: boolean
  /**
   * The topic's partition count at the time when the key was first used. A retry uses this count to partition its
   * records, even if the topic's count has changed since.
   */
  readonly partitionCount: number
  readonly firstAppendedAt: number
  /** Selects the first partition for records that have no record key. The value depends only on the idempotency key. */
  readonly spread: number
  readonly keyHash: Uint8Array
  /**
   * For each partition that has closed since this attempt, where the records go that it does not hold. They are stored
   * under a derived key, so that they can be interrupted and rerouted in turn.
   */
  readonly successors = new Map<number, RoutedAttempt>()
  readonly #byPartition: ReadonlyMap<number, IdempotencyKeyState>

  /** `partitionCount` is the topic's current count, which is used if no records are stored under the key. */
  constructor(parts: readonly PartitionIdempotencyKeyState[], partitionCount: number, keyHash: Uint8Array) {
    this.keyHash = keyHash
    this.spread = readU32(keyHash, 0)
    this.#byPartition = new Map(parts.map(({ partition, held }) => [partition, held]))
    this.partitionCount = parts.at(-1)?.held.partitionCount ?? partitionCount
    this.firstAppendedAt = Math.min(...parts.map(({ firstAppendedMs }) => firstAppendedMs))
    this.hasStoredRecords = parts.length > 0
  }

  includesRecord(partition: number, ordinal: number): boolean {
    const stored = this.#byPartition.get(partition)
    return stored !== undefined && ordinal < stored.nextOrdinal
  }

  /**
   * Returns the digest of the request's records in this partition, up to and including record number `ordinal`. Returns
   * null unless a stored batch ends with that record.
   */
  digestAt(partition: number, ordinal: number): bigint | null {
    const stored = this.#byPartition.get(partition)
    if (stored === undefined) return null
    for (const range of stored.ranges) if (range.firstOrdinal + range.count === ordinal + 1) return range.digest
    return null
  }

  /** Returns the stored batch that starts with record number `ordinal` of the request's records in this partition. */
  batchAt(partition: number, ordinal: number): IdempotencyKeyState['ranges'][number] | undefined {
    return this.#byPartition.get(partition)?.ranges.find(({ firstOrdinal }) => firstOrdinal === ordinal)
  }

  /** Whether the retry includes all stored records. `reached` returns the retry's record count for a partition. */
  isCoveredBy(reached: (attempt: PreviousProduceAttempt, partition: number) => number): boolean {
    for (const [partition, stored] of this.#byPartition) if (reached(this, partition) < stored.nextOrdinal) return false
    return this.successors.values().every(({ attempt }) => attempt.isCoveredBy(reached))
  }

  /** Whether a partition that this attempt could have used is removed, so that a retry may be routed differently. */
  mayPredateRemovalIn(topic: TopicLayout): boolean {
    const existing = new Set(topic.partitions.map(({ partition }) => partition))
    for (let partition = setStartOf(topic, this.partitionCount - 1); partition < this.partitionCount; partition++)
      if (!existing.has(partition) && (topic.removalTimes?.[partition] ?? Infinity) >= this.firstAppendedAt) return true
    return false
  }

  resultOf(partition: number): PartitionProduceResult | null {
    const stored = this.#byPartition.get(partition)
    return stored === undefined ? null : resultOf(partition, stored)
  }

  results(): PartitionProduceResult[] {
    return [...this.#byPartition].map(([partition, stored]) => resultOf(partition, stored))
  }
}

function resultOf(partition: number, stored: IdempotencyKeyState): PartitionProduceResult {
  const first = stored.ranges[0]
  const last = stored.ranges.at(-1)!
  let count = 0
  for (const range of stored.ranges) count += range.count
  return { partition, baseOffset: first.baseOffset, lastOffset: last.lastOffset, count, appendedAt: last.appendedAt }
}

const RELEASE_SLOTS = 4_096

/**
 * Locks the idempotency keys of in-flight requests, so that a retry waits for the first attempt. If the topic has
 * several leaders, the leader of the lowest partition holds the lock.
 */
export class IdempotencyKeyLocks {
  readonly #releases = new Map<string, Promise<void>>()
  #releaseCount = 0
  /** The number of the latest release of any key that hashes to each slot. */
  readonly #lastReleases = new Float64Array(RELEASE_SLOTS)

  /** Returns how many locks have been released, and an upper bound for the number of this key's latest release. */
  historyOf(keyHash: Uint8Array): { readonly releases: number; readonly lastRelease: number } {
    return { releases: this.#releaseCount, lastRelease: this.#lastReleases[readU32(keyHash, 0) % RELEASE_SLOTS] }
  }

  /** Acquires the lock for a key, and resolves to a function that releases it. */
  async acquire(topicId: TopicId, keyHash: Uint8Array): Promise<() => void> {
    const key = lockNameOf(topicId, keyHash)
    for (let other = this.#releases.get(key); other !== undefined; other = this.#releases.get(key)) await other
    let end!: () => void
    this.#releases.set(key, new Promise<void>((resolve) => (end = resolve)))
    return () => {
      this.#releases.delete(key)
      this.#countRelease(keyHash)
      end()
    }
  }

  /** Acquires the lock for a key until the caller yields. Returns false if another request holds it. */
  tryAcquireBriefly(topicId: TopicId, keyHash: Uint8Array): boolean {
    if (this.#releases.has(lockNameOf(topicId, keyHash))) return false
    this.#countRelease(keyHash)
    return true
  }

  #countRelease(keyHash: Uint8Array): void {
    this.#lastReleases[readU32(keyHash, 0) % RELEASE_SLOTS] = ++this.#releaseCount
  }
}

function lockNameOf(topicId: TopicId, keyHash: Uint8Array): string {
  return `${topicId}/${String.fromCharCode(...keyHash)}`
}
