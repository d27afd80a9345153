// Warns about the settings and the history of an indexed topic that make its keys disappear.

import type { TopicImage } from '../../../core/cluster/metadata/index.ts'
import type { Broker } from '../broker.ts'

const RETENTION_SETTINGS = ['retentionMs', 'retentionBytes'] as const
const RELEVANT_SETTINGS: ReadonlySet<string> = new Set(['keyIndex', 'cleanup', ...RETENTION_SETTINGS])

/** Returns the warnings for a topic that has just been created, or whose settings in `changed` have just been set. */
export async function findKeyIndexWarnings(
  broker: Broker,
  topic: TopicImage,
  changed: readonly string[],
  isNew: boolean,
): Promise<string[]> {
  const { config } = broker.metadataRouteOf(topic)
  if (config.keyIndex !== 'on' || !changed.some((name) => RELEVANT_SETTINGS.has(name))) return []
  const warnings: string[] = []
  const limits = RETENTION_SETTINGS.filter((name) => config[name] >= 0).map((name) => `${name}=${config[name]}`)
  if (config.cleanup !== 'compact' && limits.length > 0)
    warnings.push(
      `A key of topic "${topic.name}" disappears when retention (${limits.join(', ')}) deletes its newest record. ` +
        'To keep every key, set cleanup=compact. Do not set it for job results, which must expire.',
    )
  if (isNew || !changed.includes('keyIndex')) return warnings
  const [queues, misplaced] = await Promise.all([
    broker.queues.listEverywhere(topic.id),
    countMisplacedRecords(broker, topic),
  ])
  const deleting = queues.find(({ deletesDone }) => deletesDone)
  if (deleting !== undefined) warnings.push(deleteDoneWarning(topic.name, deleting.queue))
  if (misplaced !== 0)
    warnings.push(
      (misplaced === null
        ? 'The index is still loading, and will omit any records'
        : `The index omits ${misplaced} records`) +
        ' whose key belongs to another partition, as after a change of the partition count. Those keys read as ' +
        'missing or stale until you write them again.',
    )
  return warnings
}

export function deleteDoneWarning(topic: string, queue: string): string {
  return (
    `Queue "${queue}" has deleteDone, so a key of the indexed topic "${topic}" disappears when its job is done. ` +
    'Keep the state in another topic.'
  )
}

/** Returns null if the index of a partition is not available within a few seconds. */
async function countMisplacedRecords(broker: Broker, { name, partitions }: TopicImage): Promise<number | null> {
  if (partitions.length === 1) return 0
  const range = { topic: name, from: 0, since: null, keys: null, recordsMax: 1, bytesMax: 1, withValues: false }
  let count = 0
  for (const page of await Promise.all(
    partitions.map(({ partition }) => broker.keys.readState({ ...range, partition })),
  )) {
    if (page.kind !== 'state') return null
    count += page.misplacedRecords
  }
  return count
}
