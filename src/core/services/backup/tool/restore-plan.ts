// Plans the changes that a restore makes to the settings of one topic and its queues, and explains them.

import { resolveTopicConfig, type TopicConfigPatch } from '../../../cluster/metadata/index.ts'
import type { TopicId } from '../../../foundation/base/index.ts'
import type { StoredRecord } from '../../../foundation/machine/index.ts'
import { type Effect, planChange, type TopicState, type Use } from '../../changes/index.ts'
import { queueRecordCodec, type QueueSettings } from '../../queues/index.ts'
import type { TopicDefinition } from '../cut.ts'
import { type Adaptation, describeAdaptation } from '../topic-adaptation.ts'
import type { StoredQueue } from './restore-preview.ts'

export interface SettingChange {
  readonly topic: string
  readonly queue?: string
  readonly setting: string
  readonly from: unknown
  readonly to: unknown
}

export interface TopicRestorePlan {
  readonly topic: TopicDefinition
  /** Whether the topic's queues lose `deleteDone`. */
  readonly keepsFinishedJobs: boolean
  readonly changes: readonly SettingChange[]
  readonly effects: readonly Effect[]
  readonly warnings: readonly string[]
}

const encoder = new TextEncoder()
const decoder = new TextDecoder()

export function planTopicRestore(
  original: TopicDefinition,
  defaults: TopicConfigPatch,
  adaptations: readonly Adaptation[],
  queues: readonly StoredQueue[],
): TopicRestorePlan {
  const { name } = original
  const settings = adaptations.reduce<TopicConfigPatch>((all, one) => ({ ...all, ...one.settings }), {})
  const topic = { ...original, config: { ...original.config, ...settings } }
  const [before, after] = [stateOf(original, defaults), stateOf(topic, defaults)]
  const keepsFinishedJobs = adaptations.some(({ replacesArchive }) => replacesArchive)
  const deleting = queues.filter((one) => keepsFinishedJobs && one.settings.deleteDone).map(({ queue }) => queue)
  const uses: Use[] = [{ kind: 'records' }, ...queues.map(({ queue }): Use => ({ kind: 'queue', name: queue }))]
  const usage = { uses, isComplete: true, hasKafkaListener: false }
  const effects = planChange({ kind: 'settings', topic: before, after }, usage, { isDryRun: true })
  const changes = [
    ...Object.entries(settings).map(([setting, to]) => ({
      topic: name,
      setting,
      from: before[setting as keyof TopicState],
      to,
    })),
    ...deleting.map((queue) => ({ topic: name, queue, setting: 'deleteDone', from: true, to: false })),
  ]
  const warnings = [
    ...adaptations.filter((one) => Object.keys(one.settings).length > 0).map((one) => describeAdaptation(name, one)),
    ...deleting.map(
      (queue) =>
        `queue "${queue}" of topic "${name}" is restored with deleteDone=false, because it would delete the jobs that were archived`,
    ),
    ...effects.map(({ message }) => `topic "${name}": ${message}`),
  ]
  if (after.keep !== before.keep || deleting.length > 0) warnings.push(describeAccumulation(before, after))
  if (deleting.length > 0)
    warnings.push(
      `the archived jobs of topic "${name}" are deleted if a worker, a manifest or the SQS API declares its queues with ` +
        'deleteDone again. Remove that setting from your clients before they connect, or restore with --archive',
    )
  return { topic, keepsFinishedJobs, changes, effects, warnings }
}

function describeAccumulation(before: TopicState, { name, retentionMs, retentionBytes }: TopicState): string {
  const limit = retentionMs === -1 && retentionBytes === -1 ? 'without a limit' : 'until retention deletes them'
  const setting = before.keep === 'unfinished' ? 'keep=unfinished on the topic' : 'deleteDone on its queues'
  return (
    `the finished jobs of topic "${name}" will accumulate on local disks ${limit}, and a new queue will run them unless ` +
    `it has --from latest. To move them off the disks, start the brokers with --archive, set archive=copy, and then ` +
    `set ${setting}. Without an archive, that last step deletes them`
  )
}

function stateOf(topic: TopicDefinition, defaults: TopicConfigPatch): TopicState {
  const { name, config, replicationFactor, partitioner = 'naru', partitionCount, removed, retiring, sqs } = topic
  return {
    ...resolveTopicConfig(config, defaults).config,
    name,
    replicationFactor,
    partitioner,
    partitions: partitionCount - removed.length - retiring.length,
    isSqs: sqs !== undefined,
    inSyncReplicas: Infinity,
  }
}

/** Returns the properties of a queue on which its changes at an upgrade depend. */
export function upgradeUseOf(topic: string, name: string, { merge, mergeKeepsLast, push, tags }: QueueSettings): Use {
  const dropsLastValues = merge && !mergeKeepsLast && name !== topic
  return { kind: 'queue', name, dropsLastValues, isPush: push !== null, hasTags: tags.length > 0 }
}

/**
 * Returns a record of `__queues` with the settings that the restore changes, or null if it stays. `deleteDone` is turned
 * off in the first topics. The queues of the others, which are given with their names, change as they do at an upgrade.
 */
export function adaptQueueRecord(
  { key, value }: StoredRecord,
  keepingFinishedJobs: ReadonlySet<TopicId>,
  upgraded: ReadonlyMap<TopicId, string>,
): StoredRecord | null {
  const record = queueRecordCodec.decode({ key, value })
  if (record.kind !== 'queue') return null
  const { topicId, queue, settings } = record
  const topic = upgraded.get(topicId)
  const { dropsLastValues, isPush, hasTags }: Partial<Use> =
    topic === undefined ? {} : upgradeUseOf(topic, queue, settings)
  const omitsTags = isPush === true && hasTags === false
  const changes = {
    ...(settings.deleteDone && keepingFinishedJobs.has(topicId) && { deleteDone: false }),
    ...(dropsLastValues && { mergeKeepsLast: true }),
  }
  if (Object.keys(changes).length === 0 && !omitsTags) return null
  // The stored form is edited, so that its other fields stay as they are.
  const stored = JSON.parse(decoder.decode(value!)) as { settings: object }
  const edited = { ...stored, settings: { ...stored.settings, ...changes }, ...(omitsTags && { omitsTags }) }
  return { key: new Uint8Array(key!), value: encoder.encode(JSON.stringify(edited)) }
}
