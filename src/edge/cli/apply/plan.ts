// Compares the declared resources with those of a cluster, and describes each change and its risks.

import { pushOrigin } from '../../../core/services/queues/index.ts'
import type { Effect } from '../../../core/services/changes/index.ts'
import { parseDurationMs } from '../../wire/index.ts'
import { CommandError, EXIT_CODES } from '../output.ts'
import { findConflicts } from './conflicts.ts'
import {
  defaultsOf,
  filterSettings,
  groupOf,
  HIDDEN,
  labelOf,
  mapValues,
  type Resource,
  type Settings,
} from './resources.ts'
import { isOwnedBySqs, withKeptSettings } from './kept-settings.ts'

/** A changed setting. The values contain no secrets, and null stands for a setting that is not set. */
export interface Difference {
  readonly setting: string
  readonly from: unknown
  readonly to: unknown
}

export interface Step {
  readonly action: 'create' | 'update' | 'delete' | 'keep'
  readonly resource: Resource
  /** The settings in the cluster, or null if the resource does not exist. */
  readonly current: Settings | null
  readonly differences: readonly Difference[]
  /**
   * The ways in which the step may discard data or weaken its protection, whoever uses the topic. They always need a
   * confirmation, so a new one would fail existing deployments.
   */
  readonly losses: readonly string[]
  /** The harmful ones need a confirmation with `--strict`. */
  readonly effects?: readonly Effect[]
}

export interface PlanOptions {
  readonly prune?: true
  readonly dryRun?: true
}

const DELETION_LOSSES: Partial<Record<Resource['kind'], readonly string[]>> = {
  queue: ['its unfinished and dead jobs are discarded'],
  webhook: ['its URL stops working and cannot be restored'],
}

/** Returns the steps in order. Deletions come last, so that a replacement exists before its predecessor is removed. */
export function planChanges(
  manifest: readonly Resource[],
  cluster: readonly Resource[],
  { prune, dryRun }: PlanOptions = {},
): Step[] {
  const existing = new Map(cluster.map((resource) => [labelOf(resource), resource]))
  const declared = manifest.map((resource) => withKeptSettings(resource, existing))
  const conflicts = findConflicts(declared, existing)
  if (conflicts.length > 0)
    throw new CommandError(
      `cannot apply the file; nothing was changed:\n  ${conflicts.join('\n  ')}`,
      EXIT_CODES.settings,
    )
  const steps = declared.map((resource): Step => {
    const current = existing.get(labelOf(resource))?.settings ?? null
    const skipped = dryRun ? findUncompared({ resource, current }) : []
    const differences = findDifferences(resource, current).filter(({ setting }) => !skipped.includes(setting))
    const action = current === null ? 'create' : differences.length > 0 ? 'update' : 'keep'
    const topic = existing.get(`topic ${resource.topic}`)
    if (topic === undefined) return { action, resource, current, differences, losses: [] }
    const inherited = flatten({ config: topic.inheritedConfig })
    const losses = differences.flatMap(({ setting, from, to }) => {
      const change = { setting, from: from ?? inherited[setting] ?? null, to: to ?? inherited[setting] ?? null }
      return describeLoss(change, current === null) ?? (current && describeWeakening(change, resource)) ?? []
    })
    return { action, resource, current, differences, losses }
  })
  const labels = new Set(declared.map(labelOf))
  for (const [label, resource] of existing) {
    if (!prune || isOwnedBySqs(resource, existing) || labels.has(label) || !labels.has(`topic ${resource.topic}`))
      continue
    const losses = DELETION_LOSSES[resource.kind] ?? []
    steps.push({ action: 'delete', resource, current: resource.settings, differences: [], losses })
  }
  return steps
}

/** The settings that apply only when a queue is created. */
export const INITIAL_QUEUE_SETTINGS = ['from', 'paused']

function findDifferences(resource: Resource, current: Settings | null): Difference[] {
  const { kind, settings } = resource
  const before = flatten(current ?? defaultsOf(resource))
  // A topic keeps its partitions and replicas if the file omits them.
  const after = flatten(kind === 'topic' ? { ...current, ...settings } : settings)
  return Object.keys({ ...after, ...before }).flatMap((setting) => {
    if (kind === 'queue' && current !== null && INITIAL_QUEUE_SETTINGS.includes(setting)) return []
    const [from, to] = [before[setting] ?? null, after[setting] ?? null]
    if (Bun.deepEquals(normalize(setting, from), normalize(setting, to))) return []
    return { setting, from: redact(setting, from), to: redact(setting, to) }
  })
}

/** Returns the settings that the manifest and the cluster both have, but whose value is unknown for one of them. */
export function findUncompared({ resource, current }: Pick<Step, 'resource' | 'current'>): string[] {
  const [before, after] = [flatten(current ?? {}), flatten(resource.settings)]
  return Object.keys(after).filter((setting) => {
    const [from, to] = [before[setting], after[setting]]
    if (typeof from !== 'string' || typeof to !== 'string') return false
    // A caller without the `push` permission receives only the origin of the URL.
    return isSecret(setting) || from === HIDDEN || to === HIDDEN || (setting === 'push.url' && from === pushOrigin(to))
  })
}

/** Gives nested settings names such as `push.url`. */
export function flatten(settings: Settings, prefix = ''): Settings {
  const entries = Object.entries(settings).flatMap(([name, value]) =>
    ['config', 'push', 'push.headers', 'verify'].includes(prefix + name)
      ? Object.entries(flatten(groupOf(settings, name) ?? {}, `${prefix}${name}.`))
      : [[prefix + name, value] as const],
  )
  return Object.fromEntries(entries)
}

function isSecret(setting: string): boolean {
  return setting === 'verify.secret' || setting.startsWith('push.headers.')
}

/** Returns true if the settings contain a value that the API does not return, and that therefore cannot be compared. */
export function hasSecrets(settings: Settings): boolean {
  return Object.keys(flatten(settings)).some(isSecret)
}

function redact(setting: string, value: unknown): unknown {
  if (typeof value !== 'string' || value === HIDDEN) return value
  return isSecret(setting) ? HIDDEN : setting === 'push.url' ? `${pushOrigin(`${value}/`)}/${HIDDEN}` : value
}

/** Returns a form in which all spellings of a value are equal. */
function normalize(setting: string, value: unknown): unknown {
  if (value === null) return null
  if (isSecret(setting)) return ''
  if (setting === 'every') return parseDurationMs(value as string)
  if (setting === 'tags') return new Set(value as string[])
  return setting === 'record' ? normalizeRecord(value as Settings) : value
}

function normalizeRecord(record: Settings): Settings {
  const { key, keyBase64, valueBase64, tombstone, tags, ttlMs } = mapValues(record, (field) => field ?? undefined)
  const decode = (text: unknown, encoding: BufferEncoding): Buffer | null =>
    typeof text === 'string' ? Buffer.from(text, encoding) : null
  return {
    key: decode(key, 'utf8') ?? decode(keyBase64, 'base64'),
    // The API returns a binary value as a string if it is valid UTF-8.
    value: decode(valueBase64, 'base64') ?? decode(record['value'], 'utf8') ?? JSON.stringify(record['value']),
    headers: declaredHeaders(record),
    tags: new Set(tags as string[] | undefined),
    tombstone,
    ttlMs,
  }
}

/** Returns the headers of a schedule's record without the one that the broker sets. */
export function declaredHeaders(record: Settings): Settings {
  return filterSettings(groupOf(record, 'headers') ?? {}, (_, name) => name !== 'naru-writer')
}

/** Describes the data that a change may discard. If a topic setting returns to an unknown default, the worst is assumed. */
function describeLoss({ setting, from, to }: Difference, isNew: boolean): string | null {
  if (setting === 'deleteDone') return to === true ? 'deleteDone deletes processed records from the topic' : null
  if (isNew || from === to) return null
  if (/^config\.\w*retention/i.test(setting)) {
    const isLonger = to === -1 || (from !== -1 && to !== null && Number(to) > Number(from))
    return isLonger ? null : `${setting} may delete older records`
  }
  switch (setting) {
    case 'config.cleanup':
      return from === 'both' ? null : 'the new cleanup policy may delete records'
    case 'config.archive':
      return to === 'copy' || from === 'off' ? null : 'records that are only in the archive may become unreadable'
    case 'config.keyIndex':
      return from === 'on' ? 'keys can no longer be read, and queues that store their results here stop' : null
    case 'results':
      return to === null ? 'the results of further jobs are discarded' : null
    case 'deadLetterExpired':
      return to === false ? 'expired jobs are discarded' : null
    case 'keepDead':
      return to === false ? 'dead jobs are removed from the queue' : null
    case 'tags': {
      const [before, after] = [new Set(from as string[]), new Set(to as string[])]
      return after.size === 0 || (before.size > 0 && before.isSubsetOf(after))
        ? null
        : 'jobs without the new tags are skipped'
    }
    default:
      return null
  }
}

/** Describes the protection that a change to an existing resource may remove. */
function describeWeakening({ setting, from, to }: Difference, { kind }: Resource): string | null {
  if (from === null || from === to) return null
  const mayBeLower = to === null || Number(to) < Number(from)
  switch (setting) {
    case 'replicationFactor':
    case 'config.minInSyncReplicas':
      return mayBeLower && from !== 1 ? `${setting} may leave records on fewer brokers` : null
    case 'config.flush':
      return from === 'group' ? 'a power failure may lose acknowledged records' : null
    case 'config.idempotencyMs':
      return mayBeLower ? 'late retries may be stored twice' : null
    case 'config.keep':
      if (to === 'unfinished') return 'records that every queue and group has finished will be deleted'
      return to === 'both' ? null : 'retention and compaction may delete unfinished jobs'
    case 'config.writerHeader':
      return from === 'on' ? 'writers may be able to forge the naru-writer header' : null
    case 'config.archiveCaching':
      return from === 'none' ? 'shared caches may serve archived records to anyone' : null
    case 'deadLetter':
      return to === null ? 'dead jobs are no longer copied to a topic' : null
    case 'push.url':
      if (to === null) return 'pushing stops, and the signing secret is deleted'
      return /^https:/i.test(from as string) && /^http:/i.test(to as string) ? 'jobs are pushed without TLS' : null
    case 'verify.scheme':
      return to === null ? 'anyone who has the URL can post without a signature' : null
    case 'idHeader':
      return 'repeated deliveries may be stored twice'
    case 'ratePerS':
      return kind === 'webhook' && to === null ? 'deliveries are no longer limited' : null
    default:
      return null
  }
}

/** Formats a step as lines of a diff. */
export function formatStep({ action, resource, differences, losses }: Step): string {
  const format = (value: unknown): string => (value === null ? '(unset)' : JSON.stringify(value))
  const lines = [
    `${{ create: '+', update: '~', delete: '-', keep: '=' }[action]} ${labelOf(resource)}`,
    ...differences.map(
      ({ setting, from, to }) => `    ${setting}: ${action === 'create' ? '' : `${format(from)} -> `}${format(to)}`,
    ),
    ...losses.map((loss) => `    ! ${loss}`),
  ]
  return `${lines.join('\n')}\n`
}
