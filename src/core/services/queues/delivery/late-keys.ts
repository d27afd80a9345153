// Reads the keys of the records that a queue tracked before its settings depended on keys.

import { isBugInjected, limits } from '../../../foundation/base/index.ts'
import type { FetchSessionDependencies } from '../../../data/fetch/index.ts'
import { readRecordsFrom } from '../../redelivery/index.ts'
import type { SetKeysCommand } from '../machine/commands.ts'
import type { QueuePartition } from '../machine/queue-partition.ts'
import type { QueueState } from '../machine/queue.ts'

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
