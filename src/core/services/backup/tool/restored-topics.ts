// Decides the settings with which a topic is restored, and which of its records have expired since the backup.

import { isBugInjected, isInternalName } from '../../../foundation/base/index.ts'
import {
  isArchived,
  mayTopicBeArchived,
  resolveTopicConfig,
  adoptDefaults,
  lacksDefaults,
  type RetentionUses,
  type TopicConfig,
  type TopicConfigPatch,
  withAgePause,
} from '../../../cluster/metadata/index.ts'
import { appendedAtOf, ttlMsOf } from '../../../storage/record/index.ts'
import { describeLossyQueue, listDefaultChanges } from '../../changes/index.ts'
import type { TopicDefinition } from '../cut.ts'
import { type Adaptation, replaceArchive } from '../topic-adaptation.ts'
import type { Manifest, PartitionBackupManifest } from './manifest.ts'
import { type TopicRestorePlan, upgradeUseOf } from './restore-plan.ts'
import type { StoredQueue } from './restore-preview.ts'

/** Returns the topic as it is restored with `--keep-expired`. Time does not delete its records. */
export function withoutExpiry(topic: TopicDefinition): TopicDefinition {
  if (isInternalName(topic.name)) return topic
  return { ...topic, config: { ...topic.config, retentionMs: -1, archiveRetentionMs: -1 } }
}

/**
 * Returns the topic as a cluster with the feature `keeping` gets it. It stores its defaults, and the time since the
 * backup does not count toward the age of its records.
 */
export function withKeeping(
  topic: TopicDefinition,
  { topicDefaults, createdAt }: Manifest,
  uses: RetentionUses,
  nowMs: number,
): TopicDefinition {
  if (isInternalName(topic.name)) return topic
  const config = lacksDefaults(topic) ? adoptedConfigOf(topic, topicDefaults, uses) : topic.config
  return { ...topic, config: withAgePause(config, createdAt, nowMs) }
}

function adoptedConfigOf(topic: TopicDefinition, defaults: TopicConfigPatch, uses: RetentionUses): TopicConfigPatch {
  const { sqs, isDataProtected } = topic
  const stored = { ...topic.config, ...(isDataProtected && { protected: 'data' as const }) }
  const { protected: _, ...adopted } = adoptDefaults(stored, defaults, { ...uses, isSqs: sqs !== undefined })
  return adopted
}

/** Lists what `withKeeping` changes for a topic from before the feature `keeping`, as the dry run of an upgrade does. */
export function previewKeeping(
  topic: TopicDefinition,
  defaults: TopicConfigPatch,
  hasResults: boolean,
  queues: readonly StoredQueue[],
  lossyQueue: string | undefined,
): Pick<TopicRestorePlan, 'changes' | 'warnings'> {
  const { name } = topic
  const adopt = (losesJobs: boolean): TopicConfig =>
    resolveTopicConfig(adoptedConfigOf(topic, defaults, { hasResults, losesJobs })).config
  const [before, after] = [resolveTopicConfig(topic.config, defaults).config, adopt(lossyQueue !== undefined)]
  const uses = queues.map(({ queue, settings }) => upgradeUseOf(name, queue, settings))
  const changes = [...listDefaultChanges(name, before, after, uses)]
  const warnings = changes.map(
    ({ queue, setting, from, to }) =>
      `${queue === undefined ? '' : `queue "${queue}" of `}topic "${name}" is restored with ${setting}=${to} instead of ` +
      `${from}, as at an upgrade`,
  )
  if (after.keep !== adopt(false).keep) warnings.push(`queue ${describeLossyQueue(name, lossyQueue!, 'restore')}`)
  return { changes, warnings }
}

/**
 * Extends the local retention of a topic that no longer archives, but whose archive still held records. A restore
 * writes these records to local disks, from which they are never uploaded. Returns nothing for any other topic.
 */
export function adaptToFormerArchive(
  topic: TopicDefinition,
  manifest: Manifest,
  copies: readonly PartitionBackupManifest[],
  oldestAppendedAt: number,
): Adaptation[] {
  if (NARU_INJECT_BUGS && isBugInjected('expire-restored-archive')) return []
  const { config } = resolveTopicConfig(topic.config, manifest.topicDefaults)
  if (isArchived(config) || config.cleanup === 'compact' || !mayTopicBeArchived(topic.config, config)) return []
  // Version 0.2.0 did not record where the archive ends. Assume that it held the records beyond the local limits.
  const exceedsRetention = ({ files }: PartitionBackupManifest): boolean =>
    (config.retentionMs >= 0 && manifest.createdAt - oldestAppendedAt > config.retentionMs) ||
    (config.retentionBytes >= 0 && files.reduce((sum, { bytes }) => sum + bytes, 0) > config.retentionBytes)
  const hasArchivedRecords = copies.some((copy) =>
    copy.archivedOffset === undefined ? exceedsRetention(copy) : copy.archivedOffset > copy.startOffset,
  )
  const reason = 'its archiving is off and its archived records are restored to local disks'
  return hasArchivedRecords ? [replaceArchive(config, reason)] : []
}

/** Whether a batch has outlived neither its TTL nor the retention period. */
export function isBatchLive(bytes: Uint8Array, at: number, periodMs: number, nowMs: number): boolean {
  return nowMs - appendedAtOf(bytes, at) < Math.min(ttlMsOf(bytes, at) || Infinity, periodMs)
}
