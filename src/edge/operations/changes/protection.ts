// The deletions that `protected=data` refuses, and the notice about those that nothing has refused.

import {
  isCompacted,
  type ProtectedAction,
  protectsData,
  holdsForAllReaders,
  jobRetentionMs,
  retentionSizeBytes,
} from '../../../core/cluster/metadata/index.ts'
import type { TopicId } from '../../../core/foundation/base/index.ts'
import type {
  GroupPartitionPosition,
  GroupServiceRefusal,
  OffsetResetRequest,
  PartitionResetResult,
} from '../../../core/services/groups/index.ts'
import { type QueueSettings, selectsMore } from '../../../core/services/queues/index.ts'
import { Problem, queueRefusalToProblem, refusalToProblem } from '../../wire/index.ts'
import { type Broker, coreOf } from '../broker.ts'

/** Returns the error for a deletion in bulk, or null if the topic allows it. */
export async function checkProtection(
  broker: Broker,
  topic: string,
  action: ProtectedAction,
  subject?: string,
): Promise<Problem | null> {
  const refusal = await coreOf(broker).changes.checkProtection(topic, action, subject)
  return refusal && refusalToProblem(refusal)
}

/**
 * Returns the error for deleting the offsets of a group that is behind in a protected topic, if `keep` holds the records for
 * it. `only` restricts the deletion to one topic, or to one of its partitions.
 */
export async function checkGroupProtection(
  broker: Broker,
  group: string,
  only?: { readonly topicId: TopicId; readonly partition: number | null },
): Promise<Problem | null> {
  const held = await listHeldPlaces(broker, group)
  if (held instanceof Problem) return held
  const place = held.find(
    ({ topicId, partition }) =>
      only === undefined || (only.topicId === topicId && (only.partition ?? partition) === partition),
  )
  return place === undefined ? null : checkProtection(broker, place.topic, 'delete-group', group)
}

/** Lists the partitions of protected topics in which `keep` holds unread records for a group. */
async function listHeldPlaces(broker: Broker, group: string): Promise<GroupPartitionPosition[] | Problem> {
  const { groups, image } = coreOf(broker)
  if (![...image.topics()].some(({ config }) => protectsData(config))) return []
  const described = await groups.describe(group)
  if ('kind' in described)
    // The change itself reports a missing group or another coordinator.
    return described.kind === 'unknown-group' || described.kind === 'not-coordinator'
      ? []
      : new Problem(
          'loading',
          `It is unknown whether group "${group}" has unread records in a protected topic. Try again.`,
        )
  return described.places.filter(({ topic, lag }) => lag !== 0 && holdsForGroups(broker, topic))
}

function holdsForGroups(broker: Broker, topic: string): boolean {
  const { changes, image } = coreOf(broker)
  return protectsData(image.topicNamed(topic)?.config ?? {}) && holdsForAllReaders(changes.stateOf(topic))
}

/** Resets a group, and warns of each protected topic in which that skips records that `keep` has held for it. */
export async function resetGroup(
  broker: Broker,
  request: OffsetResetRequest,
): Promise<{ places: readonly PartitionResetResult[]; warnings: string[] } | GroupServiceRefusal> {
  const { changes, groups, image } = coreOf(broker)
  const { group, dryRun } = request
  const held = await listHeldPlaces(broker, group)
  const done = await groups.reset(request)
  if ('kind' in done) return done
  // A partition without an offset is held from its start, unless the group is new to the topic or starts at the end.
  const starts = new Map(
    (held instanceof Problem ? [] : held).map((one) => [`${one.topic}/${one.partition}`, one.logStartOffset ?? 0]),
  )
  const skipped = new Map<string, number>()
  for (const { topic, partition, before, nextOffset } of done.places) {
    const count = nextOffset - (before ?? starts.get(`${topic}/${partition}`) ?? Infinity)
    if (count > 0 && holdsForGroups(broker, topic)) skipped.set(topic, (skipped.get(topic) ?? 0) + count)
  }
  const warnings = Array.from(skipped, ([name, count]) => {
    const topic = image.topicNamed(name)
    if (!dryRun && topic !== null) changes.reportDeletedWork(topic, count, `A group of topic ${name} was reset`)
    return (
      `This reset skips unread records of topic "${name}" (up to ${count}), which has protected=data. Once group "${group}" ` +
      `is past them, \`keep\` no longer holds them for it, and they can be deleted within seconds. ` +
      (dryRun
        ? 'To keep them, let the group read them.'
        : 'To keep what is left, reset the group to its old offsets now.')
    )
  })
  return { places: done.places, warnings }
}

/** Returns the error for new settings by which a queue of a protected topic could lose jobs. `before` is null for a new queue. */
export async function checkQueueProtection(
  broker: Broker,
  topic: string,
  before: QueueSettings | null,
  after: QueueSettings,
  shownSetting?: string,
): Promise<Problem | null> {
  const setting = findDeletingSetting(before, after)
  if (setting !== null) return checkProtection(broker, topic, 'change-setting', shownSetting ?? setting)
  const target = findNewCopyTarget(before, after)
  return target === null ? null : checkCopyTarget(broker, topic, target, before === null)
}

/** Returns the dead-letter topic, if the change gives it the only copies of jobs that the queue would have kept. */
function findNewCopyTarget(before: QueueSettings | null, after: QueueSettings): string | null {
  if (after.keepDead) return null
  const attemptsOf = ({ attemptsMax }: QueueSettings): number => (attemptsMax === 0 ? Infinity : attemptsMax)
  const isNew = before?.deadLetter !== after.deadLetter || attemptsOf(after) < attemptsOf(before)
  return isNew ? after.deadLetter : null
}

/**
 * Returns an error if `topic` is protected, and `target` or a topic to which it passes the only copies of its dead jobs
 * could delete a job sooner than `topic`, and sooner than a topic whose protection applies to it. The target's own
 * protection is no proof, because anybody can protect a short-lived topic.
 */
export async function checkCopyTarget(
  broker: Broker,
  topic: string,
  target: string,
  isNewQueue = false,
): Promise<Problem | null> {
  const { changes } = coreOf(broker)
  const refusal = await changes.checkProtection(topic, 'expose-copies', target)
  if (refusal === null) return null
  const source = changes.stateOf(topic)
  const inherited = refusal.name === topic ? [] : await Array.fromAsync(changes.findProtectors(topic))
  const protectors = [refusal.name, ...inherited].map((name) => changes.stateOf(name))
  // `keep` has held nothing for a new queue, and holds nothing in a topic without a queue.
  const own = isNewQueue ? { ...source, keep: 'recent' as const } : source
  // A topic that is about to be created may get any retention.
  const ownPeriodMs = broker.image.topicNamed(topic) === null ? Infinity : jobRetentionMs(own)
  const periodMs = Math.min(ownPeriodMs, Math.max(...protectors.map(jobRetentionMs)))
  const sizeBytes = Math.min(retentionSizeBytes(source), Math.max(...protectors.map(retentionSizeBytes)))
  const holders = new Set([target])
  for (const name of holders) {
    const settings = await listQueueSettings(broker, name)
    if (settings instanceof Problem) return settings
    const state = changes.stateOf(name)
    const dropsSkipped = ({ deleteDone, tags, merge }: QueueSettings): boolean =>
      (deleteDone || state.keep === 'unfinished') && (tags.length > 0 || merge)
    const isHeld = settings.some(({ tags }) => tags.length === 0)
    const deletesSooner =
      jobRetentionMs(isHeld ? state : { ...state, keep: 'recent' }) < periodMs ||
      retentionSizeBytes(state) < sizeBytes ||
      isCompacted(state) ||
      settings.some(dropsSkipped)
    if (deletesSooner) return refusalToProblem({ ...refusal, action: 'expose-copies', subject: target })
    for (const { keepDead, deadLetter } of settings)
      if (!keepDead && deadLetter !== null && deadLetter !== topic) holders.add(deadLetter)
  }
  return null
}

async function listQueueSettings(broker: Broker, name: string): Promise<QueueSettings[] | Problem> {
  const { changes, queues } = coreOf(broker)
  if (broker.image.topicNamed(name) === null) return []
  const { uses, isComplete } = await changes.survey.collectAll(name)
  if (!isComplete)
    return new Problem(
      'loading',
      `It is unknown whether a dead-letter topic keeps the jobs of a topic with protected=data for long enough. ` +
        'Try again when all its partitions and all coordinators are available.',
    )
  const all: QueueSettings[] = []
  for (const use of uses.filter(({ kind }) => kind === 'queue')) {
    const described = await queues.describe({ topic: name, queue: use.name! })
    if ('kind' in described) return queueRefusalToProblem(described, name)
    all.push(described.settings)
  }
  return all
}

/** Returns a setting by which a queue would drop jobs or delete records in bulk. `before` is null for a new queue. */
export function findDeletingSetting(before: QueueSettings | null, after: QueueSettings): keyof QueueSettings | null {
  if (after.deleteDone && before?.deleteDone !== true) return 'deleteDone'
  if (before === null) return null
  if (selectsMore(before.tags, after.tags)) return 'tags'
  if (after.merge && !before.merge) return 'merge'
  if (after.merge && before.mergeKeepsLast && !after.mergeKeepsLast) return 'mergeKeepsLast'
  if (before.deadLetterExpired && !after.deadLetterExpired) return 'deadLetterExpired'
  if (before.keepDead && !after.keepDead) return 'keepDead'
  // That would lift the protection of the dead-letter topic, which has the only copies of the earlier dead jobs.
  if (!before.keepDead && after.keepDead && before.deadLetter !== null) return 'keepDead'
  // Another dead-letter topic could have any retention.
  return !after.keepDead && before.deadLetter !== null && after.deadLetter !== before.deadLetter ? 'deadLetter' : null
}

export function reportDeletedJobs(broker: Broker, name: string, count: number, how: 'purged' | 'deleted'): void {
  const topic = broker.image.topicNamed(name)
  if (topic !== null) coreOf(broker).changes.reportDeletedWork(topic, count, `A queue of topic ${name} was ${how}`)
}
