// Finds what an operation has changed by comparing a resource before and after it, so that the audit log describes a
// change alike whichever front end made it.

import type { TopicImage } from '../../../core/cluster/metadata/index.ts'
import { pushOrigin } from '../../../core/services/queues/index.ts'
import type { TopicId } from '../../../core/foundation/base/index.ts'
import type { AuditDetails } from '../../auth/index.ts'
import type { Broker } from '../broker.ts'
import type { AuditedResource, OperationRule } from './rule.ts'

type Names = Readonly<Partial<Record<Exclude<AuditedResource, 'access'>, string>>>

interface Snapshot {
  readonly settings: Readonly<Record<string, unknown>>
  /** The values that are compared but never shown. */
  readonly secrets?: Readonly<Record<string, unknown>>
  /** An object that a change replaces. It reveals a change that a concurrent request has undone. */
  readonly version?: object
}

/** Null if the resource does not exist. */
type Reading = Snapshot | null | 'unavailable'

/** Until it is disposed, other changes to the resource wait. */
export type ChangeWatch = (() => Promise<AuditDetails | null>) & Disposable

/** The end of the latest watch of each resource. */
const TURNS = new WeakMap<Broker, Map<string, Promise<void>>>()
const TURN_WAIT_MS = 2_000
/** How long a change waits for the latest metadata, so that a missing controller does not double its timeout. */
const CATCH_UP_WAIT_MS = 2_000

const READERS: Record<AuditedResource, (broker: Broker, names: Names) => Reading | Promise<Reading>> = {
  topic({ image }, { topic: name = '' }) {
    const topic = image.topicNamed(name)
    return topic && { settings: settingsOfTopic(topic), version: topic.config }
  },
  async queue({ queues, image }, { topic = '', queue = '' }) {
    const record = await queues.recordOf({ topic, queue })
    if (record.kind !== 'queue')
      return record.kind === 'unknown-queue' || image.topicNamed(topic) === null ? null : 'unavailable'
    const { push, ...settings } = record.settings
    const { url, ...shown } = { ...push }
    return {
      settings: { ...settings, ...prefixed('push', { ...shown, origin: url && pushOrigin(url) }) },
      secrets: { 'push.url': url, 'push.credentials': record.pushCredentials },
      version: record,
    }
  },
  async schedule({ schedules }, { schedule = '' }) {
    const found = await schedules.crons.get(schedule)
    if (!('cron' in found)) return found.kind === 'unknown-cron' ? null : 'unavailable'
    const { topic, rule, missed, isPaused: paused, batch } = found.cron
    return { settings: { topic, ...rule, missed, paused }, secrets: { record: batch }, version: rule }
  },
  webhook({ image }, { topic: name = '', webhook = '' }) {
    const topic = image.topicNamed(name)
    const found = topic && image.webhooks.named(topic.id, webhook)
    if (found === null) return null
    const { verify, ...settings } = found.settings
    return {
      settings: { ...settings, 'verify.scheme': verify?.scheme },
      secrets: { 'verify.secret': verify?.secret },
    }
  },
  key({ image }, { key = '' }) {
    const found = image.access.keys.get(key)
    if (found === undefined) return null
    const { name, grants, expiresAt, quota } = found
    return { settings: { name, grants, expiresAt, quota }, version: found }
  },
  access: ({ image: { access } }) => ({
    settings: { mode: access.mode, anonymous: access.anonymous },
    version: access,
  }),
}

function settingsOfTopic({
  config,
  partitions,
  replicationFactor,
  sqs,
  partitioner,
  kafkaSettings,
}: TopicImage): Snapshot['settings'] {
  const retiring = partitions.flatMap(({ partition, retirement }) => (retirement ? { partition, ...retirement } : []))
  return {
    partitions: partitions.filter(({ state }) => state === 'active').length,
    replicationFactor,
    ...config,
    ...(partitioner && { partitioner }),
    ...(kafkaSettings && prefixed('kafka', kafkaSettings)),
    ...(retiring.length > 0 && { retiring }),
    ...(sqs && { ...prefixed('sqs', sqs.attributes), ...prefixed('tag', Object.fromEntries(sqs.tags)) }),
  }
}

function prefixed(prefix: string, settings: object): Snapshot['settings'] {
  return Object.fromEntries(Object.entries(settings).map(([name, value]) => [`${prefix}.${name}`, value]))
}

/**
 * Call it before an operation, on the broker that performs it. Call the result afterwards: it resolves to the details
 * of the audit entry, or to null if the operation needs none.
 */
export async function watchChanges(broker: Broker, { audit }: OperationRule, names: Names): Promise<ChangeWatch> {
  if (audit === undefined || audit === 'reported' || audit === 'request' || audit === 'name') {
    const details = audit === 'request' || audit === 'name' ? {} : null
    return Object.assign(() => Promise.resolve(details), { [Symbol.dispose]() {} })
  }
  const release = await takeTurn(broker, `${audit}/${names.topic}/${audit === 'access' ? '' : names[audit]}`)
  const isInMetadata = audit !== 'queue' && audit !== 'schedule'
  const isBehind = isInMetadata && (await Promise.race([broker.member.catchUp(), Bun.sleep(CATCH_UP_WAIT_MS)])) !== null
  const before = isBehind ? 'unavailable' : await READERS[audit](broker, names)
  return Object.assign(async () => compare(before, await READERS[audit](broker, names)), { [Symbol.dispose]: release })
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

function compare(before: Reading, after: Reading): AuditDetails | null {
  if (before === 'unavailable' || after === 'unavailable') return {}
  const changes: Record<string, { from: unknown; to: unknown }> = {}
  for (const part of ['settings', 'secrets'] as const) {
    const show = (value: unknown): unknown => (part === 'secrets' && value !== null ? '(hidden)' : value)
    for (const name of Object.keys({ ...before?.[part], ...after?.[part] })) {
      const [from, to] = [before?.[part]?.[name] ?? null, after?.[part]?.[name] ?? null]
      if (!Bun.deepEquals(from, to)) changes[name] = { from: show(from), to: show(to) }
    }
  }
  const isUnchanged = before !== null && before.version === after?.version && Object.keys(changes).length === 0
  return isUnchanged ? null : { changes }
}

/** The details of a write or another request that has created its topic. */
export function describeCreation(broker: Broker, topic: string): AuditDetails {
  const image = broker.image.topicNamed(topic)
  return { ...compare(null, image && { settings: settingsOfTopic(image) }), result: { topicCreated: true } }
}

/**
 * Call it before offsets are committed from outside a group. Resolves to the details of those for which `isAudited`
 * holds, or to null if there are none. An offset that this broker cannot read counts as -1.
 */
export async function describeOffsets(
  { image, groups }: Broker,
  group: string,
  given: readonly { topicId: TopicId; partition: number; nextOffset: number }[],
  isAudited = (from: number, to: number): boolean => from !== to,
): Promise<AuditDetails | null> {
  const reply = await groups.read(group)
  const stored = new Map(
    (reply.kind === 'described' ? reply.offsets : []).map((one) => [`${one.topicId}/${one.partition}`, one.nextOffset]),
  )
  const offsets = given.flatMap(({ topicId, partition, nextOffset }) => {
    const previous = stored.get(`${topicId}/${partition}`)
    return isAudited(previous ?? -1, nextOffset)
      ? { topic: image.topicById(topicId)?.name, partition, previous, nextOffset }
      : []
  })
  return offsets.length === 0 ? null : { parameters: { offsets } }
}
