// Reads the topic again for what the key index lacks: the keys of records that the queue tracked before its settings
// depended on keys, and the next records of a deferred key, once few of its tracked ones are left.

import { isBugInjected, limits } from '../../../foundation/base/index.ts'
import type { FetchSessionDependencies } from '../../../data/fetch/index.ts'
import { readRecordsFrom } from '../../redelivery/index.ts'
import { withdrawalTest } from '../erasure-tombstones.ts'
import type { ResumeKeysCommand, SetKeysCommand } from '../machine/commands.ts'
import type { QueuePartition } from '../machine/state/queue-partition.ts'
import type { QueueState } from '../machine/state/queue.ts'
import { needsResuming } from '../machine/decisions/deferring.ts'
import { fetchAbsence, listMissed } from './absence.ts'

/** Maximum number of records that one read for deferred keys examines. */
const SCAN_RECORDS_MAX = 2_000

export function lacksKeys(queue: QueueState): boolean {
  return queue.partitions
    .values()
    .some((at) => (nextResumeOffset(queue, at, 0) ?? classLackingKeys(queue, at)) !== null)
}

/** Yields the command for each read that is due, or null if it failed. The caller submits each before it asks for the next. */
export async function* readLackingKeys(
  host: FetchSessionDependencies,
  queue: QueueState,
  unanswered: readonly number[] = [],
): AsyncGenerator<ResumeKeysCommand | SetKeysCommand | null> {
  for (const at of queue.partitions.values()) {
    if (unanswered.includes(at.partition)) continue
    for (let from = nextResumeOffset(queue, at, 0); from !== null;) {
      const command = await readDeferredKeys(host, queue, at.partition, from)
      yield command
      from = nextResumeOffset(queue, at, (command?.nextOffset ?? from) + 1)
    }
    const kind = classLackingKeys(queue, at)
    if (kind !== null) yield readKeys(host, queue, at.partition, at.offsetsIn(kind, limits.QUEUE_RECORDS_MAX))
  }
}

/** Returns the lowest offset, starting at `from`, at which a deferred key must be read again. */
function nextResumeOffset(queue: QueueState, { partition, deferred }: QueuePartition, from: number): number | null {
  if (deferred.length === 0 || queue.record === null || queue.isFull(partition)) return null
  const due = deferred.filter(({ keyHash, offset }) => offset >= from && needsResuming(queue, partition, keyHash))
  return due.length === 0 ? null : Math.min(...due.map(({ offset }) => offset))
}

async function readDeferredKeys(
  host: FetchSessionDependencies,
  queue: QueueState,
  partition: number,
  from: number,
): Promise<ResumeKeysCommand | null> {
  const { name, record, rewinds } = queue
  const route = host.route(name.topicId)
  if (route?.has(partition) !== true) return null
  const { tags, deadLetterExpired: takesExpired } = record!.settings
  const bounds = { recordsMax: SCAN_RECORDS_MAX, bytesMax: Infinity, takesExpired, isCancelled: withdrawalTest(name) }
  const wanted = { ...bounds, tags: tags.length === 0 ? null : new Set(tags), offsets: null, isKeyed: true }
  const slice = await readRecordsFrom(host, route, partition, from, wanted)
  const absence = await fetchAbsence(host, name.topicId, partition)
  if (slice === null || absence.logStartOffset === Infinity || queue.rewinds !== rewinds) return null
  const { nextOffset, offsets, keyHashes, slicer } = slice
  const missed = [{ from, until: slicer?.fromOffset ?? nextOffset }, ...(slicer ? listMissed(slicer) : [])]
  const gaps = (slicer?.gaps ?? [])
    .filter(({ isExpired }) => isExpired)
    .map((gap) => ({ ...gap, cause: 'ttl' as const }))
  return {
    kind: 'resume-key',
    ...name,
    partition,
    from,
    nextOffset,
    offsets,
    keyHashes,
    gaps,
    scan: { tags, missed },
    ...absence,
  }
}

/** Returns the class of records in a partition whose keys a fair queue must learn next, or null if there is none. */
export function classLackingKeys(queue: QueueState, at: QueuePartition): 'leasedUnkeyed' | 'unkeyed' | null {
  if (queue.record?.settings.order !== 'none' || !queue.record.settings.fair) return null
  if (NARU_INJECT_BUGS && isBugInjected('skip-late-keys')) return null
  if (at.has('leasedUnkeyed') && queue.record.settings.inFlightPerKeyMax !== null) return 'leasedUnkeyed'
  // Keys take memory, so a full queue learns more of them only when it has delivered the others.
  return at.has('unkeyed') && (queue.keys.turns.size === 0 || !queue.isFull(at.partition)) ? 'unkeyed' : null
}

/** Reads once from the first of the ascending offsets. Returns null if the read failed. A deleted record has no key. */
export async function readKeys(
  host: FetchSessionDependencies,
  queue: QueueState,
  partition: number,
  offsets: readonly number[],
): Promise<SetKeysCommand | null> {
  const { name, rewinds } = queue
  const route = host.route(name.topicId)
  if (route?.has(partition) !== true) return null
  const bounds = { recordsMax: offsets.length, bytesMax: limits.BATCH_BYTES_MAX, takesExpired: true }
  const wanted = { ...bounds, tags: null, offsets: new Set(offsets), isKeyed: true }
  const slice = await readRecordsFrom(host, route, partition, offsets[0], wanted, offsets.at(-1))
  if (slice === null || queue.rewinds !== rewinds || queue.record === null) return null
  const keyHashes = new Map<number, number | null>()
  for (const offset of offsets) if (offset < slice.nextOffset) keyHashes.set(offset, null)
  for (const [i, offset] of slice.offsets.entries()) keyHashes.set(offset, slice.keyHashes[i])
  return { kind: 'set-keys', ...name, partition, keyHashes }
}
