// Finds out whether the keys of a queue hold back all its waiting jobs, so that more workers would not help. A queue
// learns the keys of new jobs only when a worker asks for more, so this reads them without changing the queue.

import type { FetchSessionDependencies } from '../../../data/fetch/index.ts'
import { readRecordsFrom } from '../../redelivery/index.ts'
import type { QueueLimit } from './causes.ts'
import { NO_KEY_HASH } from '../machine/state/key-index.ts'
import type { QueuePartitionPosition } from '../machine/commands.ts'
import type { QueueState } from '../machine/state/queue.ts'
import type { DeliveryConditions } from './queue-limit.ts'

/** A failed job that keeps the later jobs of its key waiting until its next attempt. */
export interface BlockingJob {
  readonly partition: number
  readonly offset: number
  readonly reason: string | null
  /** The number of such jobs, including this one. */
  readonly count: number
}

type KeyHold = Extract<QueueLimit, `key-${string}`>

/** Beyond these numbers, the further keys and jobs are taken to be like those that were examined. */
const TRACKED_KEYS_MAX = 20_000
const READS_MAX = 32
const RECORDS_PER_READ = 2_000

/** Returns the failed job that holds back the most jobs of its key. */
export function findBlockingJob({ partitions, keys }: QueueState): BlockingJob | undefined {
  let worst: (Omit<BlockingJob, 'count'> & { readonly heldBack: number }) | undefined
  let count = 0
  const retries = partitions.values().flatMap((at) => at.runsIn('waiting').map((run) => [at.partition, run] as const))
  for (const [partition, { offset, attempts, reason, keyHash = NO_KEY_HASH }] of retries.take(TRACKED_KEYS_MAX)) {
    const heldBack = keyHash === NO_KEY_HASH ? 0 : (keys.all.get(keyHash)?.ready ?? 0)
    if (attempts === 0 || heldBack === 0) continue
    count++
    if (heldBack > (worst?.heldBack ?? 0)) worst = { partition, offset, reason, heldBack }
  }
  return worst && { partition: worst.partition, offset: worst.offset, reason: worst.reason, count }
}

/** Resolves to null if a worker could get a job. */
export async function findKeyHold(
  host: FetchSessionDependencies,
  conditions: DeliveryConditions,
  places: readonly (QueuePartitionPosition & { readonly backlog: number | null })[],
): Promise<KeyHold | null> {
  const { keys, partitions, hasKeyLimits, record, name } = conditions.queue
  const route = host.route(name.topicId)
  if (record === null || route === null || (record.settings.order !== 'key' && !hasKeyLimits)) return null
  if (partitions.values().some((at) => at.has('unkeyed'))) return null
  const { order, inFlightPerKeyMax, tags } = record.settings
  let hold: KeyHold | null = null
  const isHeld = (keyHash: number | null): boolean => {
    if (keyHash === null || keyHash === NO_KEY_HASH || conditions.queue.record === null) return false
    const key = keys.all.get(keyHash)
    if (order === 'key' && key?.lanes.every(({ head }) => head === null) === true) hold ??= 'key-order'
    else if ((key?.leased ?? 0) >= (inFlightPerKeyMax ?? Infinity)) hold ??= 'key-in-flight'
    else if (conditions.turns.keyRates.available(keyHash, conditions.nowMs) === 0) hold = 'key-rate'
    else return false
    return true
  }
  for (const { ready, keyHash } of keys.all.values().take(TRACKED_KEYS_MAX))
    if (ready > 0 && !isHeld(keyHash)) return null
  for (const { deferred } of partitions.values()) if (!deferred.every(({ keyHash }) => isHeld(keyHash))) return null
  const wanted = { recordsMax: RECORDS_PER_READ, bytesMax: Infinity, offsets: null, isKeyed: true, takesExpired: false }
  // The partitions take turns: one with further jobs is appended again.
  const unread = places.map(({ partition, nextOffset, backlog, deferredCount }) => ({
    partition,
    nextOffset,
    count: (backlog ?? 0) - deferredCount,
  }))
  for (const { partition, nextOffset, count } of unread
    .values()
    .filter((one) => one.count > 0)
    .take(READS_MAX)) {
    const slice = await readRecordsFrom(host, route, partition, nextOffset, {
      ...wanted,
      isMeasurement: true,
      tags: tags.length === 0 ? null : new Set(tags),
    })
    if (slice === null) continue
    const cancelled = partitions.get(partition)?.cancelled
    const keyHashes = slice.keyHashes.filter((_, i) => cancelled?.has(slice.offsets[i]) !== true)
    if (!keyHashes.every(isHeld)) return null
    unread.push({ partition, nextOffset: slice.nextOffset, count: count - keyHashes.length })
    await host.waiting.yieldToEventLoop()
  }
  return hold
}
