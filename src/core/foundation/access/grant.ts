// The permissions of a principal, as a list of grants. There are no deny rules, so the order of grants does not matter:
// an action is allowed if any grant allows it.
//
// A grant lists actions and the topic and group patterns that they apply to. A pattern is a name, a prefix followed by
// `*`, or `*` alone, which matches every name. Internal topics match no pattern and require the cluster
// action `operate`.

import { isInternalName, isValidGroupName, isValidResourceName } from '../base/index.ts'

export const TOPIC_ACTIONS = ['describe', 'read', 'write', 'create', 'alter', 'delete', 'push'] as const
export const GROUP_ACTIONS = ['describe', 'consume', 'alter', 'delete', 'work'] as const
export const CLUSTER_ACTIONS = ['monitor', 'operate', 'access', 'backup'] as const
export const ACTIONS = [
  ...(['describe', 'read', 'write', 'create', 'alter', 'delete'] as const),
  ...(['consume', 'monitor', 'operate', 'access', 'push', 'work', 'backup'] as const),
]

export type Action = (typeof ACTIONS)[number]
export type TopicAction = (typeof TOPIC_ACTIONS)[number]
export type GroupAction = (typeof GROUP_ACTIONS)[number]
export type ClusterAction = (typeof CLUSTER_ACTIONS)[number]

export interface Grant {
  readonly actions: readonly Action[]
  readonly topics?: readonly string[]
  readonly groups?: readonly string[]
  /** Must be set for the grant's cluster actions (`monitor`, `operate`, `access`, `backup`) to take effect. */
  readonly cluster?: true
}

export const GRANTS_MAX = 64
export const GRANT_PATTERNS_MAX = 256

/**
 * Full permissions. The admin key from the key file has them. If the cluster does not require authentication, every
 * client has them. They omit `work` and `backup`, which other actions imply.
 */
export const ALL_GRANTS: readonly Grant[] = [
  {
    actions: ACTIONS.filter((action) => action !== 'work' && action !== 'backup'),
    topics: ['*'],
    groups: ['*'],
    cluster: true,
  },
]

export function isTopicActionAllowed(grants: readonly Grant[], action: TopicAction, topic: string): boolean {
  if (isInternalName(topic)) return isClusterActionAllowed(grants, 'operate')
  return grants.some(
    ({ actions, topics }) =>
      topics !== undefined && covers(actions, action, TOPIC_ACTIONS) && matchesPattern(topics, topic),
  )
}

export function isGroupActionAllowed(grants: readonly Grant[], action: GroupAction, group: string): boolean {
  return grants.some(
    ({ actions, groups }) =>
      groups !== undefined && covers(actions, action, GROUP_ACTIONS) && matchesPattern(groups, group),
  )
}

/** `operate` and `access` together imply `backup`. */
export function isClusterActionAllowed(grants: readonly Grant[], action: ClusterAction): boolean {
  if (grants.some(({ actions, cluster }) => cluster === true && actions.includes(action))) return true
  return action === 'backup' && isClusterActionAllowed(grants, 'operate') && isClusterActionAllowed(grants, 'access')
}

/** Returns true if the grants allow `action` on at least one topic pattern. */
export function isAllowedOnAnyTopic(grants: readonly Grant[], action: TopicAction): boolean {
  return grants.some(({ actions, topics = [] }) => topics.length > 0 && covers(actions, action, TOPIC_ACTIONS))
}

/** Returns the patterns of the topics for which the grants allow creating tickets, sorted and without repetition. */
export function ticketTopicsOf(grants: readonly Grant[]): string[] {
  const usable = grants.filter(({ actions }) => actions.includes('read') || actions.includes('write'))
  return [...new Set(usable.flatMap(({ topics = [] }) => topics))].sort()
}

/** Returns true if `actions` include `action`. Any action on a topic or group implies `describe`, and `consume` implies `work`. */
function covers(actions: readonly Action[], action: Action, resourceActions: readonly Action[]): boolean {
  if (action === 'work' && actions.includes('consume')) return true
  return (
    actions.includes(action) || (action === 'describe' && actions.some((granted) => resourceActions.includes(granted)))
  )
}

export function matchesPattern(patterns: readonly string[], name: string): boolean {
  return patterns.some((pattern) => (pattern.endsWith('*') ? name.startsWith(pattern.slice(0, -1)) : name === pattern))
}

export function isActionIn<Known extends Action>(known: readonly Known[], action: Action): action is Known {
  return (known as readonly Action[]).includes(action)
}

export interface GrantValidationError {
  /** JSON pointer relative to the list of grants, such as `/0/topics/1`. */
  readonly pointer: string
  readonly message: string
}

/**
 * Validates grants that have already passed the structural check. Reports exceeded limits and invalid patterns. Also
 * reports actions that have no effect because the grant names no resource for them.
 */
export function validateGrants(grants: readonly Grant[]): GrantValidationError[] {
  const errors: GrantValidationError[] = []
  if (grants.length > GRANTS_MAX) errors.push({ pointer: '', message: `at most ${GRANTS_MAX} grants are allowed` })
  for (const [at, { actions, topics, groups, cluster }] of grants.entries()) {
    for (const [kind, patterns = []] of [['topics', topics] as const, ['groups', groups] as const]) {
      if (patterns.length > GRANT_PATTERNS_MAX)
        errors.push({ pointer: `/${at}/${kind}`, message: `at most ${GRANT_PATTERNS_MAX} patterns are allowed` })
      for (const [i, pattern] of patterns.entries()) {
        const message = validatePattern(pattern, kind)
        if (message !== null) errors.push({ pointer: `/${at}/${kind}/${i}`, message })
      }
    }
    for (const [i, action] of actions.entries()) {
      const needs = [
        ...(isActionIn(TOPIC_ACTIONS, action) ? [{ name: 'topics', isThere: topics !== undefined }] : []),
        ...(isActionIn(GROUP_ACTIONS, action) ? [{ name: 'groups', isThere: groups !== undefined }] : []),
        ...(isActionIn(CLUSTER_ACTIONS, action) ? [{ name: 'cluster: true', isThere: cluster === true }] : []),
      ]
      if (needs.some(({ isThere }) => isThere)) continue
      const message = `a grant with the action ${action} must also have ${needs.map(({ name }) => name).join(' or ')}`
      errors.push({ pointer: `/${at}/actions/${i}`, message })
    }
  }
  return errors
}

function validatePattern(pattern: string, kind: 'topics' | 'groups'): string | null {
  const name = pattern.endsWith('*') ? pattern.slice(0, -1) : pattern
  if (kind === 'groups' && isValidGroupName(name)) return null
  if (name !== '' && !/^[A-Za-z0-9._-]{1,249}$/.test(name)) return 'must be a name, a prefix followed by *, or * alone'
  if (!pattern.endsWith('*') && !isValidResourceName(name)) return 'must be a name, a prefix followed by *, or * alone'
  return kind === 'topics' && isInternalName(name)
    ? 'internal topics cannot be granted by name; they require the operate permission'
    : null
}

/** Returns true if a stored or received value is a well-formed list of grants within the limits. */
export function isGrantList(value: unknown): value is readonly Grant[] {
  return Array.isArray(value) && value.length <= GRANTS_MAX && value.every(isGrant)
}

function isGrant(value: unknown): value is Grant {
  if (typeof value !== 'object' || value === null) return false
  const { actions, topics, groups, cluster } = value as Record<string, unknown>
  return (
    Array.isArray(actions) &&
    actions.every((action) => ACTIONS.includes(action)) &&
    isPatterns(topics) &&
    isPatterns(groups) &&
    (cluster === undefined || cluster === true)
  )
}

function isPatterns(value: unknown): boolean {
  if (value === undefined) return true
  return Array.isArray(value) && value.length <= GRANT_PATTERNS_MAX && value.every((one) => typeof one === 'string')
}
