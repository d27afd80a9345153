// Maps each kind of consumer group refusal to an API error. Groups refer to topics by id, so each mapper receives a
// function that resolves an id to the topic name.
//
// A member that receives `fenced` must rejoin and continue with the assignment in the join response. Records that it
// had not committed are delivered to another member.

import type { TopicId } from '../../../core/foundation/base/index.ts'
import type { GroupServiceRefusal, AssignmentPlanError } from '../../../core/services/groups/index.ts'
import type { RetryRefusal } from '../../../core/services/redelivery/index.ts'
import type { ClusterImage } from '../../../core/cluster/metadata/index.ts'
import { formatShortTransactionId } from '../transaction-handle.ts'
import { Problem } from '../problems/problem.ts'
import { refusalToProblem } from '../refusal.ts'

type TopicNameResolver = (topicId: TopicId) => string
type GroupProblemMappers = {
  readonly [Kind in GroupServiceRefusal['kind']]: (
    refusal: Extract<GroupServiceRefusal, { kind: Kind }>,
    nameOf: TopicNameResolver,
  ) => Problem
}

/** For each timeout, what a removed member failed to do and what it should do instead. */
const EXPIRY_DETAILS = {
  sessionMs: ['sent no request', 'send heartbeats while you process records'],
  pollMs: ['neither polled nor committed', 'commit while you process records'],
  rebalanceMs: ['did not release its revoked partitions', 'commit and poll as soon as a heartbeat reports "revoking"'],
} as const

const groupProblemMappers: GroupProblemMappers = {
  // --- Members and generations ---
  'unknown-group': ({ group }) => new Problem('unknown-group', `Consumer group "${group}" does not exist`, { group }),
  'unknown-member': ({ group, member, expiry }) => {
    // The refusal may come from another broker, so the name of the timeout may be unknown.
    if (!expiry || !Object.hasOwn(EXPIRY_DETAILS, expiry.timeout)) return unknownMemberProblem(group, member)
    const { timeout, timeoutMs } = expiry
    const [failure, remedy] = EXPIRY_DETAILS[timeout]
    const detail =
      `Member "${member}" was removed from group "${group}" because it ${failure} within its ${timeout} of ` +
      `${timeoutMs} ms. Its uncommitted records are delivered again. Join the group to continue. To stay in the ` +
      `group, ${remedy}, process fewer records at a time (a lower "limit"), or join with a higher ${timeout}.`
    return new Problem('fenced', detail, { group, member, currentGeneration: null, timeout, timeoutMs })
  },
  'foreign-member': ({ group, member }) => {
    const detail =
      `Member "${member}" of group "${group}" joined with different credentials. Use the same credentials, or join ` +
      'under another member name.'
    return new Problem('not-allowed', detail, { group, member })
  },
  fenced: ({ group, member, generation, currentGeneration, isReplaced = false }) => {
    if (isReplaced) {
      const detail =
        `Another process has joined group "${group}" as member "${member}" and replaced this consumer ` +
        `(generation ${generation}). ` +
        'Stop this consumer, or join under another member name.'
      return new Problem('fenced', detail, { group, member, generation, currentGeneration, replaced: true })
    }
    const why =
      generation === currentGeneration
        ? `Member "${member}" reported partitions that are not assigned to it in group "${group}"`
        : `Member "${member}" of group "${group}" is at generation ${currentGeneration}, but the request has ` +
          `generation ${generation}`
    const numbers = { group, member, generation, currentGeneration }
    return new Problem('fenced', `${why}. Join the group again to continue.`, numbers)
  },
  'group-differs': ({ group, differences }) => {
    const fields = differences.map(({ field }) => field).join(', ')
    return new Problem(
      'group-differs',
      `The current members of group "${group}" use a different value for: ${fields}. Join with the same settings.`,
      {
        group,
        differences: differences.map(({ field, given, existing }) => ({ pointer: `/${field}`, given, existing })),
      },
    )
  },
  'group-not-empty': ({ group, members }) =>
    new Problem(
      'group-not-empty',
      `Group "${group}" still has members (member count: ${members}). Stop or remove them first.`,
      {
        group,
        members,
      },
    ),
  'topic-subscribed': ({ group, topicId, members }, nameOf) => {
    const topic = nameOf(topicId)
    const detail =
      `Members of group "${group}" still subscribe to topic "${topic}" (member count: ${members}). Stop them, or ` +
      'have them rejoin without this topic.'
    return new Problem('group-not-empty', detail, { group, topic, members })
  },
  'too-many-members': ({ group, membersMax }) =>
    new Problem('limit-reached', `Group "${group}" has reached the limit of ${membersMax} members`, {
      group,
      membersMax,
    }),
  'too-many-groups': ({ groupsMax }) =>
    new Problem('limit-reached', `The limit of ${groupsMax} consumer groups has been reached. Delete unused groups.`, {
      groupsMax,
    }),
  'invalid-name': ({ field, name }) => {
    const what = field === 'topics' ? 'topic' : field
    const detail = `A ${what} name must have 1 to 249 characters from A-Z a-z 0-9 . _ - and must not be "." or ".."`
    return field === 'group' || field === 'member'
      ? new Problem('invalid', detail, { name })
      : Problem.at(`/${field}`, detail).with({ name })
  },
  'out-of-bounds': ({ field, given, min, max }) =>
    Problem.at(`/${field}`, `must be between ${min} and ${max}, not ${given}`).with({ given, min, max }),

  // --- Offset commits and resets ---
  'not-held': ({ group, member, topicId, partition }, nameOf) => {
    const topic = nameOf(topicId)
    const detail = `Partition ${partition} of topic "${topic}" is not assigned to member "${member}". The request had no effect.`
    return new Problem('not-held', detail, { group, member, topic, partition })
  },
  'foreign-topic': ({ group, topicId }, nameOf) => {
    const topic = nameOf(topicId)
    return new Problem(
      'foreign-topic',
      `Group "${group}" does not subscribe to topic "${topic}". No offsets were committed.`,
      {
        group,
        topic,
      },
    )
  },
  'unknown-partition': ({ topicId, partition }, nameOf) => {
    const topic = nameOf(topicId)
    return new Problem('unknown-partition', `Partition ${partition} does not exist in topic "${topic}"`, {
      topic,
      partition,
    })
  },
  'invalid-offset': ({ topicId, partition, nextOffset, leaderEpoch }, nameOf) => {
    const detail =
      `The offset and the leader epoch must be non-negative integers (got offset ${nextOffset}, epoch ` +
      `${leaderEpoch})`
    return new Problem('invalid', detail, { topic: nameOf(topicId), partition, nextOffset, leaderEpoch })
  },
  'beyond-end': ({ topicId, partition, nextOffset, endOffset }, nameOf) =>
    refusalToProblem({
      kind: 'beyond-end',
      topic: nameOf(topicId),
      partition,
      offset: nextOffset,
      highWatermark: endOffset,
    }),
  'no-position': ({ group, topicId, partition }, nameOf) => {
    const topic = nameOf(topicId)
    const detail =
      `Group "${group}" has no committed offset for partition ${partition} of topic "${topic}" and no default ` +
      'start position. Set the offset with PUT /v1/groups/{group}/offsets.'
    return new Problem('no-position', detail, { group, topic, partition })
  },
  unreadable: ({ refusal }) => refusalToProblem(refusal),
  'metadata-too-large': ({ bytes, bytesMax }) =>
    new Problem(
      'limit-reached',
      `The commit metadata is ${bytes} bytes, which exceeds the limit of ${bytesMax} bytes`,
      { bytes, bytesMax },
    ),
  'too-many-offsets': ({ given, offsetsMax }) =>
    new Problem(
      'limit-reached',
      `The commit has ${given} offsets, but the limit is ${offsetsMax}. Split it into several commits.`,
      {
        given,
        offsetsMax,
      },
    ),
  'offsets-moved': ({ group, topicId, partition, nextOffset }, nameOf) => {
    const topic = nameOf(topicId)
    const detail =
      `Another consumer has committed offset ${nextOffset} for partition ${partition} of topic "${topic}" since ` +
      'these records were fetched. Poll again.'
    return new Problem('fenced', detail, { group, topic, partition, nextOffset })
  },
  'offsets-settled': ({ group, producerId, producerEpoch }) => {
    const detail =
      `The transaction has already ended, so it cannot commit more offsets for group "${group}". Begin a new ` +
      'transaction.'
    return new Problem('transaction-ended', detail, { group, producerId, producerEpoch })
  },
  'offsets-pending': ({ group, topicId, partition, transaction: pending }, nameOf) => {
    const topic = nameOf(topicId)
    const { producerId, producerEpoch } = pending
    const transaction = formatShortTransactionId(pending)
    const detail =
      `Transaction ${transaction} has a pending offset commit for group "${group}" on partition ${partition} ` +
      `of topic "${topic}". Retry after the transaction ends. A restarted consumer can join with "takeOver": ` +
      'true to abort the transaction that it left open before the restart.'
    return new Problem('offsets-pending', detail, { group, topic, partition, transaction, producerId, producerEpoch })
  },
  'nothing-to-reset': ({ group }) =>
    Problem.at('/topic', `is required because group "${group}" has no committed offsets`),

  // --- Assignment plans from the group leader ---
  'not-leader-member': ({ group, member, leader }) => {
    const detail =
      leader === null
        ? `Group "${group}" has no leader member because the broker assigns its partitions`
        : `Only the group leader, member "${leader}", can submit an assignment plan`
    return new Problem('not-leader-member', detail, { group, member, leader })
  },
  'stale-plan': ({ group, epoch, currentEpoch }) =>
    new Problem(
      'stale-plan',
      `The plan is for epoch ${epoch}, but group "${group}" is at epoch ${currentEpoch}. Compute a new plan for ` +
        'the current epoch.',
      {
        group,
        epoch,
        currentEpoch,
      },
    ),
  'invalid-plan': ({ group, epoch, fault }) =>
    new Problem(
      'invalid-plan',
      `${formatPlanError(fault)}. The broker used the sticky strategy instead of this plan.`,
      {
        group,
        epoch,
        fault,
      },
    ),

  // --- Coordinator errors ---
  'topic-opening': ({ group, topic }) => {
    const detail =
      `Group "${group}" needs the end offsets of topic "${topic}", whose partitions are still loading. Retry ` +
      'shortly.'
    return new Problem('loading', detail, { group, topic })
  },
  'coordinator-loading': refusalToProblem,
  'not-coordinator': refusalToProblem,
  'coordinator-offline': refusalToProblem,
  undecidable: refusalToProblem,
  closing: refusalToProblem,
  'no-space': refusalToProblem,
  'unknown-outcome': refusalToProblem,
}

/**
 * Converts the refusal of a request to retry failed records into an API error. Some records may already have been
 * copied, but repeating the request does not duplicate them.
 */
export function retryRefusalToProblem(refusal: RetryRefusal, image: ClusterImage): Problem {
  switch (refusal.kind) {
    case 'unknown-topic':
      return refusalToProblem({ kind: 'unknown-topic', topic: refusal.topic, recentlyDeleted: false })
    case 'retry-unread': {
      const { group, topic } = refusal
      const detail = group.includes('~')
        ? `Group "${group}" cannot retry records, because a topic name cannot contain "~".`
        : `No member of group "${group}" subscribes to the retry topic "${topic}". Add it to the topics of the join ` +
          'request first.'
      return new Problem('invalid', detail, { group, topic })
    }
    case 'not-copied': {
      const { topic, refusal: why, hasOthers } = refusal
      if (why !== null) return hasOthers ? refusalToProblem(why).with({}, 'unknown') : refusalToProblem(why)
      return new Problem(
        'outcome-unknown',
        `Some records may not have been copied to topic "${topic}" yet. Retry the request; it does not create ` +
          'duplicates.',
        { topic },
      )
    }
    default:
      return groupRefusalToProblem(refusal, image)
  }
}

export function groupRefusalToProblem(refusal: GroupServiceRefusal, image: ClusterImage): Problem {
  const row = groupProblemMappers[refusal.kind] as (refusal: GroupServiceRefusal, nameOf: TopicNameResolver) => Problem
  return row(refusal, (topicId) => image.topicById(topicId)?.name ?? topicId)
}

/**
 * Like `groupRefusalToProblem`, but reports an unknown group as `fenced`. The broker removes a group that has no state
 * left. The `fenced` error makes the member rejoin, which recreates the group.
 */
export function memberRefusalToProblem(refusal: GroupServiceRefusal, member: string, image: ClusterImage): Problem {
  return refusal.kind === 'unknown-group'
    ? unknownMemberProblem(refusal.group, member)
    : groupRefusalToProblem(refusal, image)
}

function unknownMemberProblem(group: string, member: string): Problem {
  return new Problem(
    'fenced',
    `"${member}" is not a member of group "${group}". It has left, timed out or been replaced, or it never joined. ` +
      'Join the group to continue.',
    { group, member, currentGeneration: null },
  )
}

type PlanErrorFormatters = {
  readonly [Kind in AssignmentPlanError['kind']]: (error: Extract<AssignmentPlanError, { kind: Kind }>) => string
}

const planErrorFormatters: PlanErrorFormatters = {
  'unknown-member': ({ member }) => `The plan names "${member}", which is not a member of the group`,
  'unknown-partition': ({ topic, partition }) =>
    `The submitted assignment includes partition ${partition} of topic "${topic}", which the group does not consume`,
  'not-subscribed': ({ member, topic }) =>
    `The plan assigns topic "${topic}" to member "${member}", which does not subscribe to it`,
  doubled: ({ topic, partition }) => `The plan assigns partition ${partition} of topic "${topic}" twice`,
  missing: ({ topic, partition }) =>
    `The plan does not assign partition ${partition} of topic "${topic}" to any member`,
}

function formatPlanError(error: AssignmentPlanError): string {
  const row = planErrorFormatters[error.kind] as (error: AssignmentPlanError) => string
  return row(error)
}
