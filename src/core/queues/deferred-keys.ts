// Reads the next records of deferred keys in a queue that preserves key order. A key is deferred if its backlog is too
// long to track. Once all its tracked records are acknowledged or dead, its remaining records are read from the topic
// again.

import { limits } from '../base/index.ts'
import type { FetchSessionDependencies } from '../fetch/index.ts'
import { fetchOffsetBounds } from '../groups/index.ts'
import { readRecordsFrom } from '../redelivery/index.ts'
import type { ResumeKeyCommand } from './machine/commands.ts'
import type { QueuePartition, QueueState } from './machine/queue.ts'
import type { DeferredKey } from './machine/records.ts'

/** Maximum number of records that one read examines. */
const SCAN_RECORDS_MAX = 2_000

export interface ResumableDeferredKey {
  readonly partition: QueuePartition
  readonly key: DeferredKey
}

/**
 * Returns the deferred keys that can be read again. Such a key has no tracked records left, and its partition has
 * capacity to track more.
 */
export function findResumableDeferredKeys({ keyOrder, partitions }: QueueState): ResumableDeferredKey[] {
  const resumable: ResumableDeferredKey[] = []
  for (const partition of partitions.values()) {
    for (const key of partition.deferred) {
      if (!partition.isFull && (keyOrder?.countIn(key.keyHash, partition.partition) ?? 0) === 0)
        resumable.push({ partition, key })
    }
  }
  return resumable
}

/**
 * Reads the topic once, starting at the offset where a deferred key resumes. Returns the command that stores the
 * result, or null if the read failed.
 */
export async function readDeferredKey(
  host: FetchSessionDependencies,
  { name, record }: QueueState,
  { partition: state, key: { keyHash, offset: from } }: ResumableDeferredKey,
): Promise<ResumeKeyCommand | null> {
  const { partition } = state
  const route = host.route(name.topicId)
  if (record === null || route?.has(partition) !== true) return null
  const { tags, deadLetterExpired } = record.settings
  const slice = await readRecordsFrom(host, route, partition, from, {
    recordsMax: SCAN_RECORDS_MAX,
    bytesMax: Infinity,
    tags: tags.length === 0 ? null : new Set(tags),
    offsets: null,
    isKeyed: true,
    takesExpired: deadLetterExpired,
  })
  const bounds = await fetchOffsetBounds(host, name.topicId, partition)
  if (slice === null || 'kind' in bounds) return null
  const end = Math.min(slice.nextOffset, state.nextOffset ?? 0)
  const found = slice.offsets.filter((offset, i) => offset < end && slice.keyHashes[i] === keyHash)
  const countMax = Math.max(
    0,
    Math.min(limits.QUEUE_RECORDS_PER_KEY_MAX, limits.QUEUE_HELD_MAX - state.unacknowledgedCount),
  )
  const read = { from, nextOffset: found.at(countMax) ?? end, offsets: found.slice(0, countMax) }
  return { kind: 'resume-key', ...name, partition, keyHash, ...read, logStartOffset: bounds.logStartOffset }
}
