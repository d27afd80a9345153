// Reads the next records of deferred keys. A key is deferred if its backlog is too long to track. Once few of its tracked
// records are left, the next ones are read from the topic again.

import type { FetchSessionDependencies } from '../../../data/fetch/index.ts'
import { fetchOffsetBounds } from '../../groups/index.ts'
import { readRecordsFrom } from '../../redelivery/index.ts'
import type { ResumeKeysCommand } from '../machine/commands.ts'
import { needsResuming } from '../machine/deferring.ts'
import type { QueueState } from '../machine/queue.ts'
import type { RecordLocation } from '../requests.ts'

/** Maximum number of records that one read examines. */
const SCAN_RECORDS_MAX = 2_000

/** Returns the positions from which deferred keys must be read again, lowest first within each partition. */
export function findResumePositions(queue: QueueState): RecordLocation[] {
  const positions: RecordLocation[] = []
  for (const { partition, deferred } of queue.record === null ? [] : queue.partitions.values()) {
    if (deferred.length === 0 || queue.isFull(partition)) continue
    for (const { keyHash, offset } of deferred)
      if (needsResuming(queue, partition, keyHash)) positions.push({ partition, offset })
  }
  return positions.sort((a, b) => a.offset - b.offset)
}

/** Reads the topic once from a position. Returns the command that stores the result, or null if the read failed. */
export async function readDeferredKeys(
  host: FetchSessionDependencies,
  queue: QueueState,
  { partition, offset: from }: RecordLocation,
): Promise<ResumeKeysCommand | null> {
  const { name, record, rewinds } = queue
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
  if (slice === null || 'kind' in bounds || queue.rewinds !== rewinds) return null
  const { nextOffset, offsets, keyHashes } = slice
  return {
    kind: 'resume-key',
    ...name,
    partition,
    from,
    nextOffset,
    offsets,
    keyHashes,
    logStartOffset: bounds.logStartOffset,
    isCompacted: route.config.cleanup !== 'delete',
  }
}
