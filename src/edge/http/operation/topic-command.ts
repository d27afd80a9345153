// Submits a topic command to the controller and converts the reply to a topic description or a problem.

import { type TopicCommand, type TopicImage, findPartition } from '../../../core/cluster/metadata/index.ts'
import type { AuthenticatedCaller } from '../../auth/index.ts'
import { type Problem, refusalToProblem, topicView, partitionChangeWarning } from '../../wire/index.ts'
import { jsonResponse, problemResponse } from '../responses.ts'
import {
  findKeyIndexWarnings,
  findCleanupWarnings,
  type Broker,
  submitTopicChange,
  type TopicChangeReply,
} from '../../operations/index.ts'
import type { ControlPathDeps } from './table.ts'

const RESIZE_WARNING =
  'TypeScript producers of version 0.3.0 and earlier fail the sends that meet a sealed partition. ' +
  'Send those records again.'

export async function submitTopicCommand(path: ControlPathDeps, command: TopicCommand): Promise<Response> {
  const warnings = warningsAbout(path.broker, command) ?? (await deadLetterWarningsAbout(path.broker, command))
  const known = command.kind === 'alter-topic' ? path.broker.image.topicNamed(command.name) : null
  const before = known && path.broker.metadataRouteOf(known).config
  const reply = await submitTopicChange(path.broker, command)
  if ((reply.kind === 'created' || reply.kind === 'altered') && 'config' in command) {
    const topic = path.broker.image.topicById(reply.topic.id)
    const changed = Object.keys(command.config ?? {})
    const found =
      topic === null ? [] : await findKeyIndexWarnings(path.broker, topic, changed, reply.kind === 'created')
    if (topic !== null)
      found.push(
        ...(await findCleanupWarnings(path.broker, topic, before)),
        ...findLagWarnings(path.broker, topic, changed),
      )
    if (found.length > 0) return topicCommandReplyToResponse(path, reply, [...(warnings ?? []), ...found])
  }
  return topicCommandReplyToResponse(path, reply, warnings)
}

function findLagWarnings(broker: Broker, topic: TopicImage, changed: readonly string[]): string[] {
  const { config, active } = broker.metadataRouteOf(topic)
  const { cleanup, compactionLagMs: min, compactionLagMsMax: max } = config
  if (max < 0 || !changed.some((name) => name === 'cleanup' || name.startsWith('compactionLagMs'))) return []
  if (cleanup === 'delete')
    return [
      `compactionLagMsMax has no effect, and a tombstone erases nothing, because topic "${topic.name}" is not ` +
        'compacted. With cleanup=compact, it keeps only the latest record of each key.',
    ]
  const warnings: string[] = []
  if (max < min)
    warnings.push(
      `compactionLagMs (${min}) overrides the shorter compactionLagMsMax (${max}), so replaced and deleted values of ` +
        `topic "${topic.name}" stay readable for that long. Lower compactionLagMs.`,
    )
  if (config.kafkaProducers === 'on' && active.length > 1)
    warnings.push(
      `Kafka and HTTP clients choose different partitions of topic "${topic.name}" for the same key. ` +
        'To erase a key over HTTP, write its tombstone to each partition that holds it.',
    )
  return warnings
}

/** Returns the warnings about settings with which a dead-letter topic rejects copies. */
async function deadLetterWarningsAbout(broker: Broker, command: TopicCommand): Promise<string[] | undefined> {
  if (command.kind !== 'alter-topic' && command.kind !== 'create-topic') return undefined
  const { keyIndex, cleanup } = (command.config ?? {}) as { keyIndex?: unknown; cleanup?: unknown }
  const isUnfit = keyIndex === 'on' || (cleanup ?? 'delete') !== 'delete'
  if (!isUnfit || !(await broker.deadLetterUsage.isUsed(command.name))) return undefined
  const effect =
    keyIndex === 'on'
      ? 'With a key index, it rejects all dead jobs'
      : 'With compaction, it rejects dead jobs without a key'
  return [
    `Topic "${command.name}" is the dead-letter topic of a queue. ${effect}, which then stay only in their queue. ` +
      'Undo this setting, or change the "deadLetter" of the queue.',
  ]
}

/** Returns the warnings about a command that moves keys to other partitions, or deletes idempotency keys early. */
function warningsAbout(broker: Broker, command: TopicCommand): string[] | undefined {
  if (command.kind !== 'add-partitions' && command.kind !== 'retire-partition' && command.kind !== 'resize-topic')
    return undefined
  const topic = broker.image.topicNamed(command.name)
  if (topic === null) return undefined
  const activeCount = topic.partitions.filter(({ state }) => state === 'active').length
  if (command.kind === 'resize-topic') return command.count === activeCount ? undefined : [RESIZE_WARNING]
  const { cleanup, idempotencyMs } = broker.metadataRouteOf(topic).config
  const isCompacted = cleanup !== 'delete'
  const isGrowing = command.kind === 'add-partitions'
  const movesKeys = isGrowing
    ? command.count > activeCount
    : isCompacted || findPartition(topic, command.partition)?.state === 'active'
  const warnings = movesKeys ? [partitionChangeWarning(isGrowing ? 'grow' : 'retire', isCompacted)] : []
  if (!isGrowing) {
    const nowMs = broker.nowMs()
    const retiredAt = findPartition(topic, command.partition)?.retirement?.retiredAt ?? nowMs
    if (nowMs + command.afterMs < retiredAt + idempotencyMs)
      warnings.push(
        `The partition and its idempotency keys will be deleted before idempotencyMs (${idempotencyMs}) has passed. ` +
          'After that, a retry of an earlier write to this topic may be stored again or fail with key-conflict.',
      )
  }
  return warnings.length > 0 ? warnings : undefined
}

/**
 * Checks that the broker may copy records to `topics` on the caller's behalf. If a topic does not exist, the caller
 * also needs the create permission, because the first copy creates the topic. Returns null if the copy is allowed.
 */
export async function authorizeRecordCopyToTopics(
  { broker }: ControlPathDeps,
  caller: AuthenticatedCaller,
  topics: readonly string[],
): Promise<Problem | null> {
  const denied = caller.topicsRefusal('write', topics)
  const mayNotCreate = (): Problem | null =>
    caller.topicsRefusal(
      'create',
      topics.filter((topic) => broker.image.topicNamed(topic) === null),
    )
  if (denied !== null || mayNotCreate() === null) return denied
  // The topic may have just been created through another broker.
  const behind = await broker.member.catchUp()
  return behind === null ? mayNotCreate() : refusalToProblem(behind)
}

/** Returns a response that describes the topic's current state. */
export async function topicResponse(
  { broker }: ControlPathDeps,
  topic: TopicImage,
  status = 200,
  warnings?: string[],
): Promise<Response> {
  const statuses = await broker.statuses(topic)
  return jsonResponse(
    { ...topicView(broker.image, topic, broker.metadataRouteOf(topic), statuses, broker.queueKeep), warnings },
    status,
  )
}

export async function topicCommandReplyToResponse(
  path: ControlPathDeps,
  reply: TopicChangeReply,
  warnings?: string[],
): Promise<Response> {
  switch (reply.kind) {
    case 'created':
    case 'exists':
    case 'altered':
    case 'grown':
    case 'retiring': {
      const topic = path.broker.image.topicById(reply.topic.id)
      if (topic === null) return problemResponse(refusalToProblem({ kind: 'unknown-topic', name: reply.topic.name }))
      return topicResponse(path, topic, reply.kind === 'created' ? 201 : 200, warnings)
    }
    case 'deleted':
      return jsonResponse({ topic: reply.topic.name, topicId: reply.topic.id })
    case 'producer-ids':
      return jsonResponse({ producerId: reply.firstId, producerEpoch: 0 }, 201)
    default:
      return problemResponse(refusalToProblem(reply))
  }
}
