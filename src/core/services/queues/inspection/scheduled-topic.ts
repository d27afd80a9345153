// Tells a topic that a schedule has filled before its queue existed from a topic of events.

import { limits, type TopicId } from '../../../foundation/base/index.ts'
import type { FetchSessionDependencies } from '../../../data/fetch/index.ts'
import { readRecordHeader, RecordReader } from '../../../storage/record/index.ts'
import { fetchOffsetBounds } from '../../groups/index.ts'
import { readRecordsFrom } from '../../redelivery/index.ts'
import { SCHEDULE_HEADER } from '../../schedules/index.ts'

const WANTED = {
  recordsMax: 1_000,
  bytesMax: limits.FETCH_BYTES_DEFAULT,
  tags: null,
  offsets: null,
  isKeyed: false,
  takesExpired: true,
}

/** Whether schedules have sent all of the oldest records of each partition. Resolves to null if one is unreadable. */
export async function beginsWithScheduled(host: FetchSessionDependencies, topicId: TopicId): Promise<boolean | null> {
  const route = host.route(topicId)
  if (route === null) return null
  const reader = new RecordReader()
  for (const { partition } of route.topic.partitions) {
    const bounds = await fetchOffsetBounds(host, topicId, partition)
    if ('kind' in bounds) return null
    if (bounds.logStartOffset >= bounds.visibleEnd) continue
    const slice = await readRecordsFrom(host, route, partition, bounds.logStartOffset, WANTED, bounds.visibleEnd - 1)
    if (slice === null) return null
    for (const batch of slice.batches) {
      if (!reader.open(batch, 0, host.codec)) return null
      for (let record = reader.next(); record !== null; record = reader.next())
        if (readRecordHeader(record, SCHEDULE_HEADER) === null) return false
    }
    await host.waiting.yieldToEventLoop()
  }
  return true
}
