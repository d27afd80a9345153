// Supports the `leader` assignor by building the request for the group leader and validating the plan that it returns.

import type { AssignmentPlanError, PlannedMemberAssignment, LeaderAssignmentPlanRequest } from '../commands.ts'
import type { Assignment } from '../view.ts'
import type { GroupTopicLookup } from '../state/topics.ts'
import { PartitionSet } from '../partition-set.ts'

export interface MemberSubscription {
  readonly member: string
  readonly topics: readonly string[]
}

export function buildAssignmentPlanRequest(
  epoch: number,
  members: readonly MemberSubscription[],
  topics: Pick<GroupTopicLookup, 'topicNamed'>,
): LeaderAssignmentPlanRequest {
  const names = [...new Set(members.flatMap((member) => member.topics))].sort()
  const partitions = names.flatMap((topic) => {
    const known = topics.topicNamed(topic)
    return known === null ? [] : [{ topic, partitions: known.partitions }]
  })
  return {
    epoch,
    members: members.map(({ member, topics: subscribed }) => ({ member, topics: subscribed })),
    partitions,
  }
}

/**
 * Returns each member's target assignment, or the first error in the plan. Every partition must go to exactly one
 * member that subscribes to its topic.
 */
export function validateAssignmentPlan(
  plan: readonly PlannedMemberAssignment[],
  members: readonly MemberSubscription[],
  topics: Pick<GroupTopicLookup, 'topicNamed'>,
): Map<string, Assignment> | AssignmentPlanError {
  const subscriptions = new Map(members.map(({ member, topics: subscribed }) => [member, new Set(subscribed)]))
  const sets = new Map(members.map(({ member }) => [member, new PartitionSet()]))
  const given = new PartitionSet()
  for (const { member, partitions: parts } of plan) {
    const subscribed = subscriptions.get(member)
    if (subscribed === undefined) return { kind: 'unknown-member', member }
    for (const { topic, partitions } of parts) {
      if (!subscribed.has(topic)) return { kind: 'not-subscribed', member, topic }
      const known = topics.topicNamed(topic)
      const existing = new Set(known?.partitions ?? [])
      for (const partition of partitions) {
        if (known === null || !existing.has(partition)) return { kind: 'unknown-partition', topic, partition }
        if (!given.add(known.id, partition)) return { kind: 'doubled', topic, partition }
        sets.get(member)!.add(known.id, partition)
      }
    }
  }
  const missing = firstMissing(given, subscriptions, topics)
  return missing ?? new Map([...sets].map(([member, set]) => [member, set.toAssignment()]))
}

function firstMissing(
  given: PartitionSet,
  subscriptions: ReadonlyMap<string, ReadonlySet<string>>,
  topics: Pick<GroupTopicLookup, 'topicNamed'>,
): AssignmentPlanError | null {
  const names = new Set([...subscriptions.values()].flatMap((subscribed) => [...subscribed]))
  for (const topic of names) {
    const known = topics.topicNamed(topic)
    const partition = known?.partitions.find((candidate) => !given.has(known.id, candidate))
    if (partition !== undefined) return { kind: 'missing', topic, partition }
  }
  return null
}
