// Operations that read, commit, reset and delete the offsets of a consumer group. A member can commit offsets for its
// assigned partitions. An operator can change the offsets of a partition only while no member consumes it.

import type { ResetAsk, OffsetCommit } from '../../../core/groups/index.ts'
import { commitsOf, withoutGone } from './group-commits.ts'
import {
  GroupCommittedShape,
  GroupOffsetsPut,
  GroupOffsetsPutShape,
  GroupOffsetsShape,
  GroupReset,
  GroupResetAskShape,
  GroupResetShape,
  OffsetsDeletedShape,
  type TransactionOffsets,
} from './schemas.ts'
import { offsetsView } from './group-views.ts'
import { PartitionNumber, Problem, problemOf, readShape, readStart, TopicName } from '../../wire/index.ts'
import { problemOfMember } from './group-refusal.ts'
import type { Caller } from '../../auth/index.ts'
import { jsonAnswer, problemAnswer, type ControlCall, type ControlPath, type Operation } from '../../http/index.ts'
import { refusedGroup } from './groups.ts'

type Given = ReturnType<typeof GroupReset.parse>

export const groupOffsetOperations: readonly Operation[] = [
  {
    id: 'getGroupOffsets',
    method: 'GET',
    path: '/v1/groups/{group}/offsets',
    leader: 'group',
    needs: [['describe', 'group']],
    tag: 'groups',
    summary: 'Get the committed offsets of a group',
    answers: { 200: { about: 'The committed and pending offsets.', shape: GroupOffsetsShape } },
    problems: ['unknown-group', 'loading', 'not-coordinator', 'partition-offline', 'shutting-down'],
    run: getOffsets,
  },
  {
    id: 'putGroupOffsets',
    method: 'PUT',
    path: '/v1/groups/{group}/offsets',
    leader: 'group',
    needs: [['alter', 'group']],
    tag: 'groups',
    summary: 'Commit offsets for a group',
    body: { shape: GroupOffsetsPutShape, isOptional: false },
    answers: { 200: { about: 'The offsets were committed.', shape: GroupCommittedShape } },
    problems: [
      ...(['malformed', 'invalid', 'limit-reached', 'unknown-topic', 'unknown-partition', 'beyond-end'] as const),
      ...(['foreign-topic', 'fenced', 'not-held', 'group-not-empty', 'offsets-pending'] as const),
      ...(['loading', 'not-coordinator', 'partition-offline', 'disk-low', 'shutting-down', 'outcome-unknown'] as const),
    ],
    run: putOffsets,
  },
  {
    id: 'deleteGroupOffsets',
    method: 'DELETE',
    path: '/v1/groups/{group}/offsets',
    leader: 'group',
    needs: [['alter', 'group']],
    tag: 'groups',
    summary: 'Delete the committed offsets of a group for one topic',
    query: [
      { name: 'topic', about: 'Topic whose offsets are deleted.', shape: TopicName, isRequired: true },
      { name: 'partition', about: 'Delete only the offset of this partition.', shape: PartitionNumber },
    ],
    answers: { 200: { about: 'The offsets were deleted.', shape: OffsetsDeletedShape } },
    problems: [
      ...([
        'malformed',
        'unknown-parameter',
        'invalid',
        'unknown-group',
        'unknown-topic',
        'unknown-partition',
      ] as const),
      ...(['group-not-empty', 'offsets-pending', 'loading', 'not-coordinator', 'partition-offline'] as const),
      ...(['disk-low', 'shutting-down', 'outcome-unknown'] as const),
    ],
    run: deleteOffsets,
  },
  {
    id: 'resetGroupOffsets',
    method: 'POST',
    path: '/v1/groups/{group}/offsets/reset',
    leader: 'group',
    needs: [['alter', 'group']],
    tag: 'groups',
    summary: 'Reset the offsets of a group',
    body: { shape: GroupResetAskShape, isOptional: false },
    answers: { 200: { about: 'The previous and the new offset of each partition.', shape: GroupResetShape } },
    problems: [
      ...(['malformed', 'invalid', 'unknown-group', 'unknown-topic', 'unknown-partition', 'group-not-empty'] as const),
      ...(['offsets-pending', 'loading', 'not-coordinator', 'partition-offline'] as const),
      ...(['disk-low', 'shutting-down', 'outcome-unknown'] as const),
    ],
    run: resetOffsets,
  },
]

async function getOffsets(path: ControlPath, { address, caller }: ControlCall): Promise<Response> {
  const described = await path.broker.groups.describe(address.group)
  if (!('places' in described)) return refusedGroup(path, described)
  return jsonAnswer(offsetsView(described, (topic) => caller.mayOnTopic('describe', topic)))
}

async function putOffsets(path: ControlPath, { address, caller, body }: ControlCall): Promise<Response> {
  const given = readShape(GroupOffsetsPut, body)
  if (given instanceof Problem) return problemAnswer(given)
  const offsets = givenOffsets(path, caller, given)
  if (offsets instanceof Problem) return problemAnswer(offsets)
  const group = address.group
  const { member = null, generation = null } = given
  const reply = await path.broker.groups.commit({
    group,
    member,
    generation,
    offsets,
    ...caller.askerAt(path.broker.image.featureLevel),
  })
  if (reply.kind === 'committed') return jsonAnswer({ group, count: offsets.length })
  return member === null ? refusedGroup(path, reply) : problemAnswer(problemOfMember(reply, member, path.broker.image))
}

/**
 * Parses the offsets to commit from either a list or a cursor. The response can reveal the end offset of a topic, so
 * the caller needs the `describe` permission on every topic.
 */
export function givenOffsets(
  { broker }: Pick<ControlPath, 'broker'>,
  caller: Caller,
  { cursor, offsets }: Pick<ReturnType<typeof TransactionOffsets.parse>, 'cursor' | 'offsets'>,
): OffsetCommit[] | Problem {
  if ((cursor === undefined) === (offsets === undefined)) {
    return Problem.at('', 'exactly one of cursor and offsets is required')
  }
  if (cursor !== undefined) {
    const read = commitsOf(cursor, 'cursor')
    if (read instanceof Problem) return read
    const there = withoutGone(read, broker.image)
    return caller.positionsRefusal(there, broker.image) ?? there
  }
  const topics = new Set(offsets!.map(({ topic }) => topic))
  const denied = caller.topicsRefusal('describe', [...topics])
  if (denied !== null) return denied
  const commits: OffsetCommit[] = []
  const named = new Set<string>()
  for (const [i, { topic, partition, nextOffset, metadata = null, from = null }] of offsets!.entries()) {
    const image = broker.image.topicNamed(topic)
    if (image === null) return problemOf({ kind: 'unknown-topic', name: topic })
    const place = `${topic}/${partition}`
    if (named.has(place))
      return Problem.at(`/offsets/${i}`, `partition ${partition} of topic "${topic}" is listed twice`)
    named.add(place)
    if (from !== null && from > nextOffset) {
      return Problem.at(`/offsets/${i}/from`, 'must not be greater than nextOffset')
    }
    commits.push({ topicId: image.id, partition, nextOffset, leaderEpoch: null, metadata, from })
  }
  return commits
}

async function deleteOffsets(path: ControlPath, { address, query, caller }: ControlCall): Promise<Response> {
  const { group } = address
  const topic = query.get('topic') ?? ''
  if (topic === '')
    return problemAnswer(new Problem('malformed', 'The topic query parameter is required', { parameter: 'topic' }))
  const partition = query.integer('partition', -1, 0, Number.MAX_SAFE_INTEGER)
  if (partition instanceof Problem) return problemAnswer(partition)
  const only = onlyOf(path, caller, { topic, ...(partition < 0 ? null : { partition }) })
  if (only instanceof Problem) return problemAnswer(only)
  const { topicId } = only![0]
  const reply = await path.broker.groups.deleteOffsets(group, topicId, partition < 0 ? null : partition)
  if (reply.kind !== 'offsets-deleted') return refusedGroup(path, reply)
  return jsonAnswer({ group, topic, ...(partition < 0 ? null : { partition }), count: reply.count })
}

async function resetOffsets(path: ControlPath, { address, caller, body }: ControlCall): Promise<Response> {
  const given = readShape(GroupReset, body)
  if (given instanceof Problem) return problemAnswer(given)
  const group = address.group
  const only = onlyOf(path, caller, given)
  if (only instanceof Problem) return problemAnswer(only)
  const to = readStart(String(given.to), path.broker.nowMs(), true, 'to')
  if (to instanceof Problem) return problemAnswer(to)
  if (to.kind === 'offset' && given.partition === undefined) {
    return problemAnswer(Problem.at('/to', 'resetting to an offset requires topic and partition'))
  }
  const { dryRun = false } = given
  const isMeant = (topic: string): boolean => caller.mayOnTopic('describe', topic)
  const done = await path.broker.groups.reset({ group, to, only, isMeant, dryRun })
  if ('kind' in done) return refusedGroup(path, done)
  const offsets = done.places.map(({ topic, partition, before, nextOffset }) => ({
    topic,
    partition,
    before,
    nextOffset,
  }))
  return jsonAnswer({ group, dryRun, offsets })
}

/** Resolves the topic and partition that a request selects. Returns null if the request applies to all topics. */
function onlyOf(
  { broker }: ControlPath,
  caller: Caller,
  { topic, partition }: Pick<Given, 'topic' | 'partition'>,
): ResetAsk['only'] | Problem {
  if (topic === undefined) {
    return partition === undefined ? null : Problem.at('/partition', 'can only be used together with topic')
  }
  const denied = caller.topicsRefusal('describe', [topic])
  if (denied !== null) return denied
  const image = broker.image.topicNamed(topic)
  if (image === null) return problemOf({ kind: 'unknown-topic', name: topic })
  if (partition === undefined) return [{ topicId: image.id, partitions: null }]
  const partitionCount = image.partitions.length
  if (!image.partitions.some((known) => known.partition === partition))
    return problemOf({ kind: 'unknown-partition', topic, partition, partitionCount })
  return [{ topicId: image.id, partitions: [partition] }]
}
