// Compares the declared resources with those of a cluster, and describes each change and its risks.

import { pushOrigin } from '../../../core/services/queues/index.ts'
import type { Effect } from '../../../core/services/changes/index.ts'
import { parseDurationMs } from '../../wire/index.ts'
import { CommandError, EXIT_CODES } from '../output.ts'
import { findConflicts } from './conflicts.ts'
import { predictRefusals } from './refusals.ts'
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
import { isOwnedBySqs, restatesStoredDefault, withKeptSettings } from './kept-settings.ts'
import { withKeptGuards } from './guards.ts'
import { withJobQueueSettings } from './job-queues.ts'
import { DELETION_LOSSES, type Difference, findLosses } from './losses.ts'
import { jobOptionHeaders } from '../../../core/foundation/base/index.ts'

export interface Step {
  readonly action: 'create' | 'update' | 'delete' | 'keep'
  readonly resource: Resource
  /** The settings in the cluster, or null if the resource does not exist. */
  readonly current: Settings | null
  readonly differences: readonly Difference[]
  /** The risks that need a confirmation even without `--strict` (see losses.ts). */
  readonly losses: readonly string[]
  /** The harmful ones need a confirmation with `--strict`. */
  readonly effects?: readonly Effect[]
}

export interface PlanOptions {
  readonly prune?: true
  readonly dryRun?: true
}

/** Returns the steps in order. Deletions come last, so that a replacement exists before its predecessor is removed. */
export function planChanges(
  manifest: readonly Resource[],
  cluster: readonly Resource[],
  { prune, dryRun }: PlanOptions = {},
): Step[] {
  const existing = new Map(cluster.map((resource) => [labelOf(resource), resource]))
  const declared = manifest.map((given) => {
    const isExpanded = given.hasOneName === true && !isOwnedBySqs(given, existing)
    const resource = withKeptSettings(isExpanded ? withJobQueueSettings(given, existing) : given, existing)
    return withKeptGuards(resource, existing.get(labelOf(given)))
  })
  const conflicts = findConflicts(declared, existing)
  const errors = [...conflicts, ...predictRefusals(declared, existing)]
  if (errors.length > 0)
    throw new CommandError(
      `cannot apply the file; nothing was changed:\n  ${errors.join('\n  ')}`,
      // A predicted refusal has the exit code of the broker's own refusal.
      conflicts.length > 0 ? EXIT_CODES.settings : EXIT_CODES.failed,
    )
  const steps = declared.map((resource): Step => {
    const current = existing.get(labelOf(resource))?.settings ?? null
    const skipped = dryRun ? findUncompared({ resource, current }) : []
    const compared = findDifferences(resource, current).filter(({ setting }) => !skipped.includes(setting))
    const differences = compared.every((one) => restatesStoredDefault(one, existing.get(labelOf(resource))))
      ? []
      : compared
    const action = current === null ? 'create' : differences.length > 0 ? 'update' : 'keep'
    const topic = existing.get(`topic ${resource.topic}`)
    if (topic === undefined) return { action, resource, current, differences, losses: [] }
    const losses = findLosses(resource, differences, flatten({ config: topic.inheritedConfig }), current === null)
    return { action, resource, current, differences, losses }
  })
  const oneNames = new Set(declared.flatMap(({ hasOneName, topic }) => (hasOneName === true ? topic : [])))
  const labels = new Set(declared.map(labelOf))
  for (const [label, resource] of existing) {
    if (!prune || isOwnedBySqs(resource, existing) || labels.has(label) || !labels.has(`topic ${resource.topic}`))
      continue
    // A queue with one name declares nothing else about its topic.
    if (resource.kind !== 'schedule' && oneNames.has(resource.topic)) continue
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
    const isInitial = kind === 'queue' ? INITIAL_QUEUE_SETTINGS.includes(setting) : setting === 'paused'
    if (isInitial && current !== null) return []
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
    if (typeof from !== 'string' || typeof to !== 'string' || isKeptSecret(setting, to)) return false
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

/** A secret that was read from the cluster is empty. It is never sent. */
function isKeptSecret(setting: string, value: unknown): boolean {
  return setting === 'verify.secret' && value === ''
}

/** Returns true if the settings contain a value that the API does not return, and that therefore cannot be compared. */
export function hasSecrets(settings: Settings): boolean {
  return Object.entries(flatten(settings)).some(
    ([setting, value]) => isSecret(setting) && !isKeptSecret(setting, value),
  )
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
    headers: { ...declaredHeaders(record), ...Object.fromEntries(jobOptionHeaders(record)) },
    tags: new Set(tags as string[] | undefined),
    tombstone,
    ttlMs,
  }
}

/** Returns the headers of a schedule's record without the one that the broker sets. */
export function declaredHeaders(record: Settings): Settings {
  return filterSettings(groupOf(record, 'headers') ?? {}, (_, name) => name !== 'naru-writer')
}

/** Returns the guards that keep their values although the manifest omits them. The values contain no secrets. */
export function listKept({ resource }: Pick<Step, 'resource'>): { setting: string; value: unknown }[] {
  const entries = Object.entries(flatten(resource.kept ?? {}))
  return entries.flatMap(([setting, value]) => (isSecret(setting) || value === HIDDEN ? [] : { setting, value }))
}

/** Formats a step as lines of a diff. */
export function formatStep({ action, resource, differences, losses }: Step): string {
  const format = (value: unknown): string => (value === null ? '(unset)' : JSON.stringify(value))
  const lines = [
    `${{ create: '+', update: '~', delete: '-', keep: '=' }[action]} ${labelOf(resource)}`,
    ...differences.map(
      ({ setting, from, to }) => `    ${setting}: ${action === 'create' ? '' : `${format(from)} -> `}${format(to)}`,
    ),
    ...listKept({ resource }).map(
      ({ setting, value }) => `    ${setting}: stays ${format(value)} (not in the file; write a value to change it)`,
    ),
    ...losses.map((loss) => `    ! ${loss}`),
  ]
  return `${lines.join('\n')}\n`
}
