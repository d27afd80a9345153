// Authorizes an operation and charges it to the caller's quota, as its row in the catalogue demands.

import type { AuthenticatedCaller, PrincipalQuota } from '../../auth/index.ts'
import type { Problem } from '../../wire/index.ts'
import { type OperationName, OPERATIONS, type PartOf } from './catalogue.ts'
import type { OperationRule, RequiredPermission } from './rule.ts'

/** The resources that a request names. */
export interface Target {
  readonly topic?: string
  readonly topics?: readonly string[] | undefined
  readonly group?: string
  readonly queue?: string
  /** Absent until the schedule has been looked up. */
  readonly scheduleTopic?: string
}

/** Returns the first missing permission. It looks nothing up, so it does not reveal whether a resource exists. */
export function authorize(caller: AuthenticatedCaller, { needs }: OperationRule, target: Target): Problem | null {
  if (typeof needs === 'string') return null
  for (const need of needs) {
    const denied = checkPermission(caller, need, target)
    if (denied !== null) return denied
  }
  return null
}

/** Returns the missing permission for one of the `parts` of an admitted operation. */
export function authorizePart<Name extends OperationName>(
  caller: AuthenticatedCaller,
  operation: Name,
  part: PartOf<Name>,
  target: Target = {},
): Problem | null {
  return checkPermission(caller, OPERATIONS[operation].parts![part], target)
}

function checkPermission(
  caller: AuthenticatedCaller,
  need: RequiredPermission,
  { topic = '', topics, group = '', queue = '', scheduleTopic }: Target,
): Problem | null {
  switch (need[1]) {
    case 'topic':
      return caller.topicsRefusal(need[0], [topic])
    case 'delayed-record':
      return caller.mayOnTopic('alter', topic) ? null : caller.topicsRefusal(need[0], [topic])
    case 'topics':
      return caller.topicsRefusal(need[0], topics ?? [])
    case 'any-topic':
    case 'group-topics':
      return caller.mayOnSomeTopic(need[0]) ? null : caller.refusal(need[0], { topic: '*' })
    case 'group':
      return caller.groupRefusal(need[0], group)
    case 'group-offsets':
      return caller.mayOnGroup('alter', group) ? null : caller.groupRefusal(need[0], group)
    case 'queue':
      return caller.groupRefusal(need[0], queue)
    case 'cluster':
      return caller.clusterRefusal(need[0])
    case 'schedule-topic':
      return scheduleTopic === undefined ? null : caller.topicsRefusal(need[0], [scheduleTopic])
    case 'listed-topics':
    case 'listed-groups':
      return null
  }
}

/** Counts the operation against `rate`, unless that or another quota that it needs is exhausted. */
export function charge(
  allowance: PrincipalQuota,
  { quota }: OperationRule,
  rate: 'requests' | 'socketOperations',
  isLongLived = false,
): Problem | null {
  const refusal =
    allowance.refusal(rate) ??
    (quota === undefined ? null : allowance.refusal(quota)) ??
    (isLongLived ? allowance.waitingRefusal() : null)
  if (refusal === null) allowance.take(rate, 1)
  return refusal
}
