// The stored state of classic membership.

import { schema } from '../../../../foundation/base/index.ts'
import type { ClassicAssignment, ClassicMember } from '../view.ts'

const { isCount, isString, isTopicIdField, listOf, nullable, oneOf, optional, strictObject } = schema

export const isClassicGeneration = strictObject({
  phase: oneOf('empty', 'gathering', 'joining', 'syncing', 'stable'),
  phaseMs: isCount,
  generation: isCount,
  protocolType: isString,
  protocol: nullable(isString),
  leader: nullable(isString),
})

export const CLASSIC_MEMBER_SCHEMA = {
  instance: nullable(isString),
  assignee: isString,
  owner: optional(isString),
  clientId: isString,
  clientHost: isString,
  sessionMs: isCount,
  rebalanceMs: isCount,
  protocols: listOf(strictObject({ name: isString, metadata: isString })),
  topics: listOf(isString),
  joinedAt: isCount,
  generation: isCount,
}

export interface ClassicMemberRecord extends ClassicMember {
  readonly kind: 'classic-member'
  readonly group: string
}

export const CLASSIC_PLAN_SCHEMA = {
  assignments: listOf(
    strictObject({
      member: isString,
      bytes: isString,
      partitions: listOf(strictObject({ topicId: isTopicIdField, partitions: listOf(isCount) })),
    }),
  ),
}

/** The assignments of the last completed generation. Each names the `assignee` of its member. */
export interface ClassicPlanRecord {
  readonly kind: 'classic-plan'
  readonly group: string
  readonly assignments: readonly ClassicAssignment[]
}

export type ClassicRecord =
  | ClassicMemberRecord
  | ClassicPlanRecord
  | { readonly kind: 'classic-member-removed'; readonly group: string; readonly member: string }
  | { readonly kind: 'classic-plan-removed'; readonly group: string }

const encoder = new TextEncoder()

/** Returns the size that counts toward the limits on classic members and assignments. */
export function classicRecordBytes(record: ClassicMemberRecord | ClassicPlanRecord | null | undefined): number {
  return record ? encoder.encode(JSON.stringify(record)).length : 0
}

/** Returns the size with which a native member counts toward the same limit. Only Kafka consumers count. */
export function subscriptionBytes(
  member: { readonly kafka?: object | undefined; readonly topics: readonly string[] } | null | undefined,
): number {
  return member?.kafka === undefined ? 0 : JSON.stringify([member.kafka, member.topics]).length
}
