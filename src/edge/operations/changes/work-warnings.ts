// Warns about requests after which cleanup may delete work that a queue or group has not finished.

import {
  hasFeature,
  retentionPeriodMs,
  retentionSizeBytes,
  type TopicConfig,
  type TopicImage,
} from '../../../core/cluster/metadata/index.ts'
import type { PartitionProgress } from '../../../core/services/coordinator/index.ts'
import { type QueueSettings, redeliveryBackoffMs } from '../../../core/services/queues/index.ts'
import type { Broker } from '../broker.ts'

/** A warning is omitted if the coordinators take longer than this. */
const SURVEY_WAIT_MS = 1_000

function remedyFor(topic: string): string {
  return `To keep unfinished work, run \`naru topic alter ${topic} --config keep=both\`.`
}

export function lateRetryWarning(topic: string): string {
  return `The retention of topic "${topic}" may delete a job before its next attempt is due. ${remedyFor(topic)}`
}

/** Returns the warnings about a queue that has just been created or given the settings in `changed`. */
export async function findQueueWarnings(
  broker: Broker,
  topic: TopicImage,
  settings: QueueSettings,
  changed: Partial<Record<keyof QueueSettings, unknown>>,
): Promise<string[]> {
  const { config } = broker.metadataRouteOf(topic)
  const warnings: string[] = []
  let retryMs = 0
  for (let attempt = 1; attempt < (settings.attemptsMax || settings.backoffMs.length + 1); attempt++)
    retryMs += redeliveryBackoffMs(settings, attempt)
  if (retryMs >= retentionPeriodMs(config))
    warnings.push(`The retries of a job take longer than topic "${topic.name}" retains it. ${remedyFor(topic.name)}`)
  if (compactsJobs(config))
    warnings.push(
      `Topic "${topic.name}" is compacted, so a waiting job can be deleted when its key is written again. ${remedyFor(topic.name)}`,
    )
  const queues = changed.deleteDone === true ? await broker.queues.listEverywhere(topic.id) : []
  const lacking = queues.filter(({ deletesDone }) => !deletesDone).map(({ queue }) => queue)
  if (lacking.length > 0)
    warnings.push(`deleteDone takes effect once these queues have it too: ${lacking.slice(0, 10).join(', ')}.`)
  return warnings
}

/** Returns the warnings about a topic whose settings have just changed. `before` is null for a new topic. */
export async function findCleanupWarnings(
  broker: Broker,
  topic: TopicImage,
  before: TopicConfig | null,
): Promise<string[]> {
  const { config } = broker.metadataRouteOf(topic)
  const delaysErasure = (one: TopicConfig | null): boolean => one?.keep === 'both' && one.cleanup !== 'delete'
  if (delaysErasure(config) && !delaysErasure(before))
    return ['Compaction now waits at the oldest unfinished record, which also delays the erasure of deleted keys.']
  if (before === null) return []
  const isShorter =
    retentionPeriodMs(config) < retentionPeriodMs(before) || retentionSizeBytes(config) < retentionSizeBytes(before)
  if (!isShorter && (!compactsJobs(config) || compactsJobs(before))) return []
  const progress = await surveyReaders(broker, topic)
  const statuses = progress.length === 0 ? null : await broker.statuses(topic)
  const behind = progress.find(({ partition, firstOffset }) => {
    const { startOffset = 0, lastStableOffset = 0 } = statuses?.get(partition) ?? {}
    return Math.max(firstOffset, startOffset) < lastStableOffset
  })
  return behind?.holder
    ? [`The ${behind.holder.kind} "${behind.holder.name}" has unfinished records, which cleanup can now delete sooner.`]
    : []
}

/** Call it before the trim. */
export async function findTrimWarnings(
  broker: Broker,
  name: string,
  partition: number,
  beforeOffset: number,
): Promise<string[] | undefined> {
  const topic = broker.image.topicNamed(name)
  const progress =
    topic === null ? undefined : (await surveyReaders(broker, topic)).find((one) => one.partition === partition)
  if (!progress?.holder || progress.firstOffset >= beforeOffset) return undefined
  return [
    `The ${progress.holder.kind} "${progress.holder.name}" had not finished all records before offset ${beforeOffset}.`,
  ]
}

function compactsJobs({ cleanup, keep }: TopicConfig): boolean {
  return cleanup !== 'delete' && keep === 'recent'
}

async function surveyReaders(broker: Broker, topic: TopicImage): Promise<readonly PartitionProgress[]> {
  if (!hasFeature(broker.image, 'keepUnfinished')) return []
  return (
    (await Promise.race([broker.workSurvey.progress(topic), Bun.sleep(SURVEY_WAIT_MS).then(() => null)]))?.partitions ??
    []
  )
}
