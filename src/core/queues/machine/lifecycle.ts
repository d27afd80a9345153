// Decides the creation, update and deletion of a queue.

import { isValidResourceName, limits } from '../../base/index.ts'
import type { PutQueueCommand, QueueView } from './commands.ts'
import { type QueueDecision, rejectQueueCommand } from './decision.ts'
import type { QueueState } from './queue.ts'
import type { QueueSettingsRecord, QueueRecord } from './records.ts'
import { DEFAULT_QUEUE_SETTINGS } from './settings.ts'

/** Maximum number of blocks of unacknowledged-record state that one decision deletes. */
const REMOVED_PER_DECISION = 4_000

export function decidePutQueue(
  queue: QueueState,
  put: PutQueueCommand,
  now: number,
  queueCount: () => number,
): QueueDecision {
  const { topicId, queue: name, settings, starts, deadLetterIfNew: deadLetter } = put
  const { record } = queue
  if (record !== null) {
    // The `order` setting cannot change, because the queue has not stored the keys of the records that it has already
    // read.
    const { order } = record.settings
    if ((settings.order ?? order) !== order)
      return rejectQueueCommand({ kind: 'queue-differs', queue: name, setting: 'order' })
    const changed = { ...record, settings: { ...record.settings, ...settings } }
    const isSame = JSON.stringify(changed.settings) === JSON.stringify(record.settings)
    return {
      records: isSame ? [] : [changed],
      reply: { kind: 'put', isNew: false, view: { ...queue.view, settings: changed.settings } },
    }
  }
  if (!isValidResourceName(name)) return rejectQueueCommand({ kind: 'invalid-name', field: 'queue', name })
  if (queueCount() >= limits.QUEUES_MAX)
    return rejectQueueCommand({ kind: 'too-many-queues', queuesMax: limits.QUEUES_MAX })
  // An earlier queue with this name is only partly deleted, so finish that first.
  if (queue.partitions.size > 0) return decideDeleteQueue(queue)
  const created: QueueSettingsRecord = {
    kind: 'queue',
    topicId,
    queue: name,
    settings: { ...DEFAULT_QUEUE_SETTINGS, deadLetter, ...settings },
    createdAt: now,
  }
  const positions = starts.map(({ partition, nextOffset }) => {
    return { kind: 'place', topicId, queue: name, partition, nextOffset } as const
  })
  const counts = { ready: 0, leased: 0, waiting: 0, dead: 0 }
  const view: QueueView = {
    ...queue.name,
    settings: created.settings,
    createdAt: now,
    places: starts.map((start) => ({ ...start, firstHeld: null, firstLive: null, held: counts })),
  }
  return { records: [created, ...positions], reply: { kind: 'put', isNew: true, view } }
}

/** Deletes a queue. The settings are removed first, so that a partly deleted queue delivers nothing. */
export function decideDeleteQueue(queue: QueueState): QueueDecision {
  const records = queuePartitionTombstones(queue, () => true, REMOVED_PER_DECISION)
  if (queue.record !== null) records.unshift({ kind: 'queue-removed', ...queue.name })
  return { records, reply: { kind: records.length > REMOVED_PER_DECISION ? 'deleting' : 'deleted' } }
}

/**
 * Returns tombstones for the queue's state in the matching partitions. If it returns more than `recordsMax` records,
 * more may remain.
 */
export function queuePartitionTombstones(
  queue: QueueState,
  isDeleted: (partition: number) => boolean,
  recordsMax: number,
): QueueRecord[] {
  const records: QueueRecord[] = []
  for (const { partition, nextOffset, blocks } of queue.partitions.values()) {
    if (!isDeleted(partition)) continue
    if (nextOffset !== null) records.push({ kind: 'place-removed', ...queue.name, partition })
    for (const block of blocks.keys()) {
      if (records.length > recordsMax) return records
      records.push({ kind: 'block-removed', ...queue.name, partition, block })
    }
  }
  return records
}
