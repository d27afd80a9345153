// Summarizes the state of a topic's queues for the cleanup planners.

import type { TopicImage } from '../../../cluster/metadata/index.ts'
import { combineProgress, type PartitionProgress, type ReaderProgress } from '../../coordinator/index.ts'
import type { QueueState } from '../machine/queue.ts'

export function measureQueueProgress(queues: readonly QueueState[], { partitions }: TopicImage): ReaderProgress {
  return {
    kind: 'progress',
    partitions: combineProgress(
      queues.values().flatMap((queue) => partitions.map(({ partition }) => progressIn(queue, partition))),
    ),
    queueCount: queues.length,
    deletingCount: queues.filter(({ record }) => record!.settings.deleteDone).length,
  }
}

function progressIn(queue: QueueState, partition: number): PartitionProgress {
  const at = queue.partitions.get(partition)
  const { nextOffset = 0, firstHeld = null } = at?.view ?? {}
  return {
    partition,
    nextOffset,
    firstOffset: firstHeld ?? nextOffset,
    uncheckedOffset: 0,
    holder: { kind: 'queue', name: queue.name.queue },
    epoch: at?.epoch ?? null,
    lossEpoch: at?.lossEpoch ?? 0,
  }
}
