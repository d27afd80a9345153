// Validates the parameters of a join request, extracts the per-member settings, and compares the remaining settings
// with the group's shared settings.

import { isValidResourceName, limits } from '../../../../foundation/base/index.ts'
import { isSameList } from '../partition-set.ts'
import type { JoinGroupFieldWithLimit, GroupRefusal, JoinCommand, GroupSettingMismatch } from '../commands.ts'
import type { GroupSettings, KafkaConsumer } from '../view.ts'

/** The parameters of a join that apply only to the joining member. */
export interface MemberJoinParameters {
  readonly topics: readonly string[]
  readonly static: string | null
  readonly sessionMs: number
  readonly pollMs: number
  readonly rebalanceMs: number
  readonly owner?: string
  readonly kafka?: KafkaConsumer
}

export const DEFAULT_GROUP_SETTINGS: GroupSettings = {
  from: 'earliest',
  delivery: 'at-least-once',
  tags: [],
  assignor: 'sticky',
}

/** The minimum and maximum value of each join parameter that has limits. */
const BOUNDS: readonly (readonly [field: JoinGroupFieldWithLimit, min: number, max: number])[] = [
  ['topics', 1, limits.GROUP_TOPICS_MAX],
  ['tags', 0, limits.BATCH_TAGS_MAX],
  ['sessionMs', limits.GROUP_SESSION_MS_MIN, limits.GROUP_SESSION_MS_MAX],
  ['pollMs', limits.GROUP_POLL_MS_MIN, limits.GROUP_POLL_MS_MAX],
  ['rebalanceMs', limits.GROUP_REBALANCE_MS_MIN, limits.GROUP_REBALANCE_MS_MAX],
]

/** Extracts the per-member parameters of a join and fills in defaults. */
export function memberJoinParameters(join: JoinCommand): MemberJoinParameters {
  return {
    topics: sorted(join.topics),
    static: join.static ?? null,
    sessionMs: join.sessionMs ?? limits.GROUP_SESSION_MS_DEFAULT,
    pollMs: join.pollMs ?? limits.GROUP_POLL_MS_DEFAULT,
    rebalanceMs: join.rebalanceMs ?? limits.GROUP_REBALANCE_MS_DEFAULT,
    ...(join.by !== undefined && { owner: join.by }),
  }
}

/** Validates the names and limits of a join. Returns null if they are valid. */
export function validateJoin(join: JoinCommand): GroupRefusal | null {
  const names = [
    ['member', join.member],
    ...(join.static === undefined ? [] : [['static', join.static] as const]),
    ...join.topics.map((topic) => ['topics', topic] as const),
  ] as const
  for (const [field, name] of names) if (!isValidResourceName(name)) return { kind: 'invalid-name', field, name }
  for (const [field, min, max] of BOUNDS) {
    const value = join[field]
    if (value === undefined) continue
    const given = typeof value === 'number' ? value : new Set(value).size
    if (!Number.isInteger(given) || given < min || given > max) return { kind: 'out-of-bounds', field, given, min, max }
  }
  return null
}

/** Overlays the settings of a join on the group's settings. Returns `existing` itself if nothing differs. */
export function mergeGroupSettings(existing: GroupSettings, join: JoinCommand): GroupSettings {
  const merged = {
    from: join.from ?? existing.from,
    delivery: join.delivery ?? existing.delivery,
    tags: join.tags === undefined ? existing.tags : sorted(join.tags),
    assignor: join.assignor ?? existing.assignor,
  }
  return diffGroupSettings(existing, merged).length === 0 ? existing : merged
}

/** Lists the settings in which a join differs from the group's current settings. */
export function diffGroupSettings(existing: GroupSettings, given: GroupSettings): GroupSettingMismatch[] {
  const found: GroupSettingMismatch[] = []
  for (const field of ['from', 'delivery', 'tags', 'assignor'] as const) {
    const isSame = field === 'tags' ? isSameList(existing.tags, given.tags) : existing[field] === given[field]
    if (!isSame) found.push({ field, given: given[field], existing: existing[field] })
  }
  return found
}

function sorted(names: readonly string[]): string[] {
  return [...new Set(names)].sort()
}
