// Finds what an operation has changed by comparing a resource before and after it, so that the audit log describes a
// change alike whichever front end made it.

import {
  type TopicImage,
  findPartition,
  type PartitionImage,
  type PreviewableTopicCommand,
  type WebhookSettings,
} from '../../../core/cluster/metadata/index.ts'
import { pushOrigin, type QueueSettingsRecord } from '../../../core/services/queues/index.ts'
import type { TopicId } from '../../../core/foundation/base/index.ts'
import type { AuditDetails } from '../../auth/index.ts'
import type { Broker } from '../broker.ts'
import type { ListedOffset } from './change-entry.ts'
import type { AuditedResource, OperationRule } from './rule.ts'

type Names = Readonly<
  Partial<
    Record<'topic' | 'queue' | 'schedule' | 'webhook' | 'key', string> & Record<'partition' | 'broker', number | null>
  >
>
type Settings = Readonly<Record<string, unknown>>

interface Snapshot {
  readonly settings: Settings
  /** The values that are compared but never shown. */
  readonly secrets?: Settings
}

/** Null if the resource does not exist. */
type Reading = Snapshot | null | 'unavailable'

export interface ChangeWatch extends Disposable {
  /**
   * Whether the watch serves an audit log. Other changes to the resource then wait until it is disposed, and a handler
   * may ask other brokers for details. Any other watch must not delay its operation.
   */
  readonly isExact: boolean
  /**
   * States the values that this request has set. Other differences then count as the work of concurrent requests. It is
   * needed for the resources that any broker can change. `topic` is a more recent reading from before the change.
   */
  claim(settings: Settings, topic?: TopicImage | null): void
  /** Call it after the operation. Resolves to the details of the audit entry, or to null if there is none. */
  finish(): Promise<AuditDetails | null>
}

/** The end of the latest watch of each resource. */
const TURNS = new WeakMap<Broker, Map<string, Promise<void>>>()
const UNCHANGED: AuditDetails = { unchanged: true }
const TURN_WAIT_MS = 2_000
/** How long a change waits for the latest metadata, so that a missing controller does not double its timeout. */
const CATCH_UP_WAIT_MS = 2_000

const READERS: Record<AuditedResource, (broker: Broker, names: Names) => Reading | Promise<Reading>> = {
  topic({ image }, { topic: name = '' }) {
    const topic = image.topicNamed(name)
    return topic && { settings: settingsOfTopic(topic) }
  },
  async queue({ queues, image }, { topic = '', queue = '' }) {
    const record = await queues.recordOf({ topic, queue })
    if (record.kind !== 'queue')
      return record.kind === 'unknown-queue' || image.topicNamed(topic) === null ? null : 'unavailable'
    return snapshotOfQueue(record)
  },
  async schedule({ schedules }, { schedule = '' }) {
    const found = await schedules.crons.get(schedule)
    if (!('cron' in found)) return found.kind === 'unknown-cron' ? null : 'unavailable'
    const { topic, rule, missed, isPaused: paused, batch, skipsFor } = found.cron
    return {
      settings: { topic, ...rule, missed, paused, ...(skipsFor !== undefined && { ifWaiting: 'skip' }) },
      secrets: { record: batch },
    }
  },
  webhook({ image }, { topic: name = '', webhook = '' }) {
    const topic = image.topicNamed(name)
    const found = topic && image.webhooks.named(topic.id, webhook)
    return (
      found && {
        settings: settingsOfWebhook(found.settings),
        secrets: { 'verify.secret': found.settings.verify?.secret },
      }
    )
  },
  key({ image }, { key = '' }) {
    const found = image.access.keys.get(key)
    if (found === undefined) return null
    const { name, grants, expiresAt, quota } = found
    return { settings: { name, grants, expiresAt, quota } }
  },
  access: ({ image: { access } }) => ({
    settings: { mode: access.mode, anonymous: access.anonymous },
  }),
  partition({ image }, { topic: name = '', partition }) {
    const topic = image.topicNamed(name)
    const found = topic && findPartition(topic, partition!)
    return found ? { settings: settingsOfPartition(found) } : null
  },
  broker: ({ image }, { broker }) => ({ settings: { drains: image.broker(broker!)?.drains } }),
}

function snapshotOfQueue(record: QueueSettingsRecord): Snapshot {
  const { push, ...settings } = record.settings
  const { url, ...shown } = { ...push }
  return {
    settings: { ...settings, ...prefixed('push', { ...shown, origin: url && pushOrigin(url) }) },
    secrets: { 'push.url': url, 'push.credentials': record.pushCredentials },
  }
}

/** Reads a loaded queue without waiting for its commits. `isGone` means that the operation has deleted the resource. */
function readPromptly(
  resource: AuditedResource,
  broker: Broker,
  names: Names,
  isGone: boolean,
): Reading | Promise<Reading> {
  if (isGone) return null
  const topicId = resource === 'queue' ? broker.image.topicNamed(names.topic!)?.id : undefined
  const record = topicId && broker.queues.localQueue({ topicId, queue: names.queue! })?.record
  return record ? snapshotOfQueue(record) : READERS[resource](broker, names)
}

function settingsOfPartition({ leader, replicas, removing }: PartitionImage): Settings {
  return { leader, replicas: replicas.filter((nodeId) => !removing.includes(nodeId)) }
}

export function settingsOfWebhook({ verify, ...settings }: WebhookSettings): Settings {
  return { ...settings, 'verify.scheme': verify?.scheme }
}

function settingsOfTopic({
  config,
  partitions,
  replicationFactor,
  sqs,
  partitioner,
  kafkaSettings,
  sealing,
}: TopicImage): Settings {
  const retiring = partitions.flatMap(({ partition, retirement }) => (retirement ? { partition, ...retirement } : []))
  return {
    partitions: sealing?.count ?? partitions.filter(({ state }) => state === 'active').length,
    replicationFactor,
    ...config,
    ...(partitioner && { partitioner }),
    ...(kafkaSettings && prefixed('kafka', kafkaSettings)),
    ...(retiring.length > 0 && { retiring }),
    ...(sqs && { ...prefixed('sqs', sqs.attributes), ...prefixed('tag', Object.fromEntries(sqs.tags)) }),
  }
}

function prefixed(prefix: string, settings: object): Settings {
  return Object.fromEntries(Object.entries(settings).map(([name, value]) => [`${prefix}.${name}`, value]))
}

/**
 * Returns the settings that a command has set. The controller's `result` includes concurrent changes, whereas `preview`
 * is the effect of the command alone on `before`.
 */
export function settingsSetBy(
  command: PreviewableTopicCommand,
  before: TopicImage | null,
  preview: TopicImage | null,
  result: TopicImage,
): Settings {
  const settings = settingsOfTopic(result)
  if (before === null || preview === null) return settings
  const { changes } = describeChanges(settingsOfTopic(before), settingsOfTopic(preview))
  const names = Object.keys({ ...changes, ...('config' in command && command.config) })
  return Object.fromEntries(names.map((name) => [name, settings[name] ?? null]))
}

/** Call it before an operation, on the broker that performs it. */
export async function watchChanges(
  broker: Broker,
  { audit, lists }: OperationRule,
  names: Names,
  isExact = true,
): Promise<ChangeWatch> {
  if (audit === undefined || audit === 'reported' || audit === 'request' || audit === 'inspection') {
    const details = audit === 'inspection' ? UNCHANGED : audit === 'request' ? {} : null
    return { isExact, claim() {}, finish: () => Promise.resolve(details), [Symbol.dispose]() {} }
  }
  const release = isExact
    ? await takeTurn(broker, `${audit}/${names.topic}/${audit === 'access' ? '' : names[audit]}`)
    : () => {}
  const read = (isGone: boolean): Reading | Promise<Reading> =>
    isExact ? READERS[audit](broker, names) : readPromptly(audit, broker, names, isGone)
  const isInMetadata = audit !== 'queue' && audit !== 'schedule'
  const isBehind =
    isExact && isInMetadata && (await Promise.race([broker.member.catchUp(), Bun.sleep(CATCH_UP_WAIT_MS)])) !== null
  let before = isBehind ? 'unavailable' : await read(false)
  let claimed: Settings | null = null
  return {
    isExact,
    claim(settings, topic) {
      if (topic && claimed === null && !isExact) before = { settings: settingsOfTopic(topic) }
      claimed = { ...claimed, ...settings }
    },
    async finish() {
      const after = await read(!isInMetadata && lists?.[0] === 'deletion')
      if (before === 'unavailable' || after === 'unavailable') return claimed === null ? {} : { parameters: claimed }
      // The name of a schedule does not reveal its topic.
      if (audit === 'schedule' && after !== null)
        return { ...compare(before, after), result: { topic: after.settings['topic'] } }
      if (claimed === null) return before === null && after === null ? {} : compare(before, after)
      // A request replaces all settings of a webhook.
      const kept = audit === 'webhook' ? {} : before?.settings
      const details = compare(before, { ...after, settings: { ...kept, ...claimed } })
      return details.unchanged && Object.keys(claimed).length > 0 ? { ...details, parameters: claimed } : details
    },
    [Symbol.dispose]: release,
  }
}

/** Waits for this broker's earlier changes to a resource, which would otherwise appear in the entry of this one. */
async function takeTurn(broker: Broker, resource: string): Promise<() => void> {
  const turns = TURNS.getOrInsertComputed(broker, () => new Map())
  const earlier = turns.get(resource)
  const { promise, resolve } = Promise.withResolvers<void>()
  turns.set(resource, promise)
  if (earlier !== undefined) await Promise.race([earlier, Bun.sleep(TURN_WAIT_MS)])
  return () => {
    if (turns.get(resource) === promise) turns.delete(resource)
    resolve()
  }
}

export function describeChanges(before: Settings, after: Settings): AuditDetails {
  return compare({ settings: before }, { settings: after })
}

function compare(before: Snapshot | null, after: Snapshot | null): AuditDetails {
  const changes: Record<string, { from: unknown; to: unknown }> = {}
  for (const part of ['settings', 'secrets'] as const) {
    const show = (value: unknown): unknown => (part === 'secrets' && value !== null ? '(hidden)' : value)
    for (const name of Object.keys({ ...before?.[part], ...after?.[part] })) {
      const [from, to] = [before?.[part]?.[name] ?? null, after?.[part]?.[name] ?? null]
      if (!Bun.deepEquals(from, to)) changes[name] = { from: show(from), to: show(to) }
    }
  }
  return Object.keys(changes).length === 0 ? UNCHANGED : { changes }
}

/** The details of a write or another request that has created its topic. */
export function describeCreation(broker: Broker, topic: string): AuditDetails {
  const image = broker.image.topicNamed(topic)
  return { ...(image && describeChanges({}, settingsOfTopic(image))), result: { topicCreated: true } }
}

interface GivenOffset {
  readonly topicId: TopicId
  readonly partition: number
  readonly nextOffset: number
}

/** Returns the offsets that a commit would replace. One is null if the group has none, or is not loaded here. */
export function peekOffsets(
  { groups }: Pick<Broker, 'groups'>,
  group: string,
  given: readonly GivenOffset[],
): (number | null)[] {
  const coordinator = groups.coordinators.localCoordinator(group)
  return given.map(({ topicId, partition }) => coordinator?.committedOffset(group, topicId, partition) ?? null)
}

/** `previous` has the offsets that a commit from outside the group has replaced. */
export type CommitResult = Awaited<ReturnType<Broker['groups']['commit']>> & {
  readonly previous?: readonly (number | null)[]
}

/** Commits offsets on the group's coordinator. */
export function commitOffsets(
  broker: Broker,
  request: Parameters<Broker['groups']['commit']>[0],
): Promise<CommitResult> {
  if (request.member !== null) return broker.groups.commit(request)
  const previous = peekOffsets(broker, request.group, request.offsets)
  return broker.groups.commit(request).then((reply) => (reply.kind === 'committed' ? { ...reply, previous } : reply))
}

/** Lists the offsets that a commit has moved. A negative offset deletes the previous one. */
export function listMovedOffsets(
  { image }: Pick<Broker, 'image'>,
  given: readonly GivenOffset[],
  before: readonly (number | null)[],
): ListedOffset[] {
  return given.flatMap(({ topicId, partition, nextOffset: wanted }, i) => {
    const [topic, previous, nextOffset] = [image.topicById(topicId)?.name, before.at(i), wanted < 0 ? null : wanted]
    return topic === undefined || previous === nextOffset
      ? []
      : { topic, partition, previous: previous ?? undefined, nextOffset }
  })
}

/**
 * Call it before offsets are committed. Resolves to the details of those for which `select` returns further fields, or to
 * null if there are none. `previous` is undefined if the group has no offset, or this broker cannot read it.
 */
export async function describeOffsets(
  { image, groups }: Broker,
  group: string,
  given: readonly GivenOffset[],
  select: (offset: GivenOffset, previous: number | undefined) => object | null,
): Promise<AuditDetails | null> {
  const reply = await groups.read(group)
  const stored = new Map(
    (reply.kind === 'described' ? reply.offsets : []).map((one) => [`${one.topicId}/${one.partition}`, one.nextOffset]),
  )
  const offsets = given.flatMap(({ topicId, partition, nextOffset }) => {
    const previous = stored.get(`${topicId}/${partition}`)
    const fields = select({ topicId, partition, nextOffset }, previous)
    return fields === null ? [] : { topic: image.topicById(topicId)?.name, partition, previous, nextOffset, ...fields }
  })
  if (offsets.length === 0) return null
  return {
    parameters: { offsets },
    ...(offsets.every(({ previous, nextOffset }) => previous === nextOffset) && UNCHANGED),
  }
}
