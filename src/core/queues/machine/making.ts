// A queue is made, changed and removed.

import { isName, limits } from '../../base/index.ts'
import type { PutQueue, QueueView } from './commands.ts'
import { type QueueDecision, refused } from './decision.ts'
import type { Queue } from './queue.ts'
import type { QueueChanged, QueueRecord } from './records.ts'
import { DEFAULT_SETTINGS } from './settings.ts'

/** Of the blocks that one decision removes. */
const REMOVED_PER_DECISION = 4_000

export function decidePut(queue: Queue, put: PutQueue, now: number, queueCount: () => number): QueueDecision {
  const { topicId, queue: name, settings, starts, deadLetterIfNew: deadLetter } = put
  const { record } = queue
  if (record !== null) {
    // Of what was read before, the keys are not known.
    const { order } = record.settings
    if ((settings.order ?? order) !== order) return refused({ kind: 'queue-differs', queue: name, setting: 'order' })
    const changed = { ...record, settings: { ...record.settings, ...settings } }
    const isSame = JSON.stringify(changed.settings) === JSON.stringify(record.settings)
    return {
      records: isSame ? [] : [changed],
      reply: { kind: 'put', isNew: false, view: { ...queue.view, settings: changed.settings } },
    }
  }
  if (!isName(name)) return refused({ kind: 'invalid-name', field: 'queue', name })
  if (queueCount() >= limits.QUEUES_MAX) return refused({ kind: 'too-many-queues', queuesMax: limits.QUEUES_MAX })
  // A queue of this name was removed, and not all of it is gone.
  if (queue.partitions.size > 0) return decideRemoval(queue)
  const made: QueueChanged = {
    kind: 'queue',
    topicId,
    queue: name,
    settings: { ...DEFAULT_SETTINGS, deadLetter, ...settings },
    createdAt: now,
  }
  const places = starts.map(({ partition, nextOffset }) => {
    return { kind: 'place', topicId, queue: name, partition, nextOffset } as const
  })
  const held = { ready: 0, leased: 0, waiting: 0, dead: 0 }
  const view: QueueView = {
    ...queue.name,
    settings: made.settings,
    createdAt: now,
    places: starts.map((start) => ({ ...start, firstHeld: null, firstLive: null, held })),
  }
  return { records: [made, ...places], reply: { kind: 'put', isNew: true, view } }
}

/** The settings go first, so that nobody is handed anything by a queue that is half gone. */
export function decideRemoval(queue: Queue): QueueDecision {
  const records = removalOf(queue, () => true, REMOVED_PER_DECISION)
  if (queue.record !== null) records.unshift({ kind: 'queue-removed', ...queue.name })
  return { records, reply: { kind: records.length > REMOVED_PER_DECISION ? 'deleting' : 'deleted' } }
}

/** Removes what the queue knows of these partitions. More than `recordsMax` records: there is more to remove. */
export function removalOf(queue: Queue, isGone: (partition: number) => boolean, recordsMax: number): QueueRecord[] {
  const records: QueueRecord[] = []
  for (const { partition, nextOffset, blocks } of queue.partitions.values()) {
    if (!isGone(partition)) continue
    if (nextOffset !== null) records.push({ kind: 'place-removed', ...queue.name, partition })
    for (const block of blocks.keys()) {
      if (records.length > recordsMax) return records
      records.push({ kind: 'block-removed', ...queue.name, partition, block })
    }
  }
  return records
}
