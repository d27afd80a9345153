// Operations on replicas and their brokers: reassign partitions, move leadership, and drain or remove brokers.
// The controller decides each change, and the corresponding GET route reports the progress of
// long-running ones.

import type { PartitionStatus } from '../../../../core/storage/partition/index.ts'
import type { DrainMode, OperatorCommand, PartitionImage } from '../../../../core/cluster/metadata/index.ts'
import { replaceBroker } from '../../../../core/cluster/membership/index.ts'
import type { Broker } from '../../../operations/index.ts'
import {
  BalanceRequestSchema,
  BalanceResultSchema,
  type BalanceResultView,
  BrokerDetailsSchema,
  type BrokerView,
  DrainBrokerRequestSchema,
  BrokerRemovalSchema,
  type BrokerRemovalView,
  MoveLeaderRequestSchema,
  PartitionReplicasSchema,
  type PartitionReplicasView,
  ReassignmentListSchema,
  type ReassignmentsView,
  ReassignRequestSchema,
  RecoveredPartitionSchema,
  type RecoveredPartitionView,
  RecoverPartitionRequestSchema,
  ReplacedBrokerSchema,
  type ReplacedBrokerView,
  ReplaceBrokerRequestSchema,
} from './schemas.ts'
import { Problem, type ProblemCode, refusalToProblem, parseJsonWithSchema } from '../../../wire/index.ts'
import {
  jsonResponse,
  problemResponse,
  type ControlRequestContext,
  type ControlPathDeps,
  type ControlOperation,
  flagParameter,
  type QueryValues,
  defineQueryParamHandler,
  changeResponse,
} from '../../../http/index.ts'
import { voterChangeProblem } from '../admin/index.ts'
import { awaitResumedLoss, describeDiscarded, findLastReplicas } from './accepted-losses.ts'
import { controllerReplyToProblem, unknownBrokerProblem } from './replica-problems.ts'

/**
 * Maximum number of topics whose reassignment progress is queried in one request. The number is limited because the
 * leaders are queried sequentially.
 */
const PROGRESS_TOPICS_MAX = 100
const LEADER_POLL_INTERVAL_MS = 50
const LEADER_POLLS_MAX = 20
const PARTITION_PATH = '/v1/topics/{topic}/partitions/{partition}'
const CHANGE_PROBLEMS: readonly ProblemCode[] = ['invalid', 'operation-conflict', 'no-leader', 'outcome-unknown']
const PARTITION_CHANGE_PROBLEMS: readonly ProblemCode[] = [...CHANGE_PROBLEMS, 'unknown-partition', 'unknown-broker']
const operatorRouteDefaults = { leader: 'any', tag: 'operations' } as const
const partitionResponse = {
  about: 'The leader and replicas of the partition after the change.',
  shape: PartitionReplicasSchema,
}

const FORGET_BROKER_QUERY = {
  lost: flagParameter(
    'Set to true if the broker and its data are gone permanently. Its replicas are removed from all partitions.',
  ),
  acceptDataLoss: flagParameter(
    'Set to true to remove the broker even if it has the last up-to-date replica of a partition.',
  ),
}

export const replicaOperations: readonly ControlOperation[] = [
  {
    id: 'reassignPartition',
    method: 'PUT',
    path: `${PARTITION_PATH}/replicas`,
    ...operatorRouteDefaults,
    summary: 'Move a partition to other brokers',
    body: { shape: ReassignRequestSchema, isOptional: false },
    responses: { 202: partitionResponse },
    problems: ['malformed', ...PARTITION_CHANGE_PROBLEMS],
    run: reassign,
  },
  {
    id: 'cancelReassignment',
    method: 'DELETE',
    path: `${PARTITION_PATH}/replicas`,
    ...operatorRouteDefaults,
    summary: 'Cancel a partition reassignment',
    responses: { 200: partitionResponse },
    problems: PARTITION_CHANGE_PROBLEMS,
    run: (path, { address }) => {
      const command = { kind: 'reassign-partition', ...commandTarget(address), replicas: null } as const
      return submitPartitionCommand(path, command, 200)
    },
  },
  {
    id: 'movePartitionLeader',
    method: 'POST',
    path: `${PARTITION_PATH}/leader`,
    ...operatorRouteDefaults,
    summary: 'Transfer the leadership of a partition',
    body: { shape: MoveLeaderRequestSchema, isOptional: false },
    responses: { 200: partitionResponse },
    problems: ['malformed', ...PARTITION_CHANGE_PROBLEMS],
    run: moveLeader,
  },
  {
    id: 'recoverPartition',
    method: 'POST',
    path: `${PARTITION_PATH}/recover`,
    ...operatorRouteDefaults,
    summary: 'Force an out-of-sync replica to lead an offline partition',
    body: { shape: RecoverPartitionRequestSchema, isOptional: false },
    responses: {
      200: {
        about: 'The recovered partition and the offset from which records may be lost.',
        shape: RecoveredPartitionSchema,
      },
    },
    problems: ['malformed', ...PARTITION_CHANGE_PROBLEMS],
    run: recover,
  },
  {
    id: 'listReassignments',
    method: 'GET',
    path: '/v1/reassignments',
    leader: 'metadata',
    tag: 'operations',
    summary: 'List partition reassignments in progress',
    responses: {
      200: {
        about: 'The reassignments in progress. The list is empty if there are none.',
        shape: ReassignmentListSchema,
      },
    },
    problems: ['no-leader'],
    run: listReassignments,
  },
  {
    id: 'balanceCluster',
    method: 'POST',
    path: '/v1/cluster/balance',
    ...operatorRouteDefaults,
    summary: 'Balance leaders or replicas across the brokers',
    body: { shape: BalanceRequestSchema, isOptional: true },
    responses: {
      200: { about: 'The moves that were started, or that a dry run would start.', shape: BalanceResultSchema },
    },
    problems: ['malformed', ...CHANGE_PROBLEMS],
    run: balance,
  },
  {
    id: 'drainBroker',
    method: 'POST',
    path: '/v1/brokers/{broker}/drain',
    ...operatorRouteDefaults,
    summary: 'Drain a broker',
    body: { shape: DrainBrokerRequestSchema, isOptional: true },
    responses: { 202: { about: 'Draining has started.', shape: BrokerDetailsSchema } },
    problems: ['malformed', ...CHANGE_PROBLEMS, 'unknown-broker'],
    run: drain,
  },
  {
    id: 'undrainBroker',
    method: 'DELETE',
    path: '/v1/brokers/{broker}/drain',
    ...operatorRouteDefaults,
    summary: 'Stop draining a broker',
    responses: { 200: { about: 'The state of the broker after its drain was cancelled.', shape: BrokerDetailsSchema } },
    problems: [...CHANGE_PROBLEMS, 'unknown-broker'],
    run: (path, { address }) => setDrain(path, address.broker, 'none', 200),
  },
  {
    id: 'forgetBroker',
    method: 'DELETE',
    path: '/v1/brokers/{broker}',
    ...operatorRouteDefaults,
    summary: 'Remove a broker from the cluster',
    responses: {
      200: {
        about:
          'The progress of the removal. Repeat the request until the `left` field (partitions still to be ' +
          'updated) is 0.',
        shape: BrokerRemovalSchema,
      },
    },
    problems: ['malformed', 'unknown-parameter', ...CHANGE_PROBLEMS, 'unknown-broker'],
    ...defineQueryParamHandler(FORGET_BROKER_QUERY, forgetBroker),
  },
  {
    id: 'replaceBroker',
    method: 'POST',
    path: '/v1/brokers/{broker}/replace',
    ...operatorRouteDefaults,
    summary: 'Replace a broker that lost its data directory',
    body: { shape: ReplaceBrokerRequestSchema, isOptional: true },
    responses: {
      200: {
        about: 'A broker with an empty data directory can now join the cluster under this broker ID.',
        shape: ReplacedBrokerSchema,
      },
    },
    problems: ['malformed', ...CHANGE_PROBLEMS, 'unknown-broker', 'voters-conflict'],
    run: replace,
  },
]

function commandTarget({ topic, partition }: ControlRequestContext['address']): { name: string; partition: number } {
  return { name: topic, partition: partition! }
}

function reassign(
  path: ControlPathDeps,
  { address, body, watch }: ControlRequestContext,
): Promise<Response> | Response {
  const given = parseJsonWithSchema(ReassignRequestSchema, body)
  if (given instanceof Problem) return problemResponse(given)
  watch?.claim({ replicas: given.replicas })
  return submitPartitionCommand(
    path,
    { kind: 'reassign-partition', ...commandTarget(address), replicas: given.replicas },
    202,
  )
}

function moveLeader(
  path: ControlPathDeps,
  { address, body, watch }: ControlRequestContext,
): Promise<Response> | Response {
  const given = parseJsonWithSchema(MoveLeaderRequestSchema, body)
  if (given instanceof Problem) return problemResponse(given)
  watch?.claim({ leader: given.broker })
  return submitPartitionCommand(path, { kind: 'move-leader', ...commandTarget(address), nodeId: given.broker }, 200)
}

async function recover({ broker }: ControlPathDeps, { address, body }: ControlRequestContext): Promise<Response> {
  const given = parseJsonWithSchema(RecoverPartitionRequestSchema, body)
  if (given instanceof Problem) return problemResponse(given)
  const { broker: nodeId, acceptDataLoss } = given
  const { member } = broker
  const reply = await member.operate({ kind: 'recover-partition', ...commandTarget(address), nodeId, acceptDataLoss })
  if (reply.kind !== 'partition-set') return problemResponse(controllerReplyToProblem(reply))
  const { topic, partition } = reply
  const view = replicasView(topic, partition)
  // Below feature level 7, the metadata does not record losses.
  if (partition.losses === undefined) {
    const lostFrom = await awaitEpochStartOffset(broker, topic, partition)
    return changeResponse({ ...view, lostFrom, resumedAt: lostFrom } satisfies RecoveredPartitionView)
  }
  const { offset = null, lostFrom } = (await awaitResumedLoss(broker, topic, partition)) ?? {}
  const uncertain = offset !== null && lostFrom !== undefined && lostFrom < offset ? { uncertainFrom: lostFrom } : null
  return changeResponse({ ...view, lostFrom: offset, ...uncertain, resumedAt: offset } satisfies RecoveredPartitionView)
}

/**
 * Returns the offset at which a newly elected leader's epoch starts. This polls the leader, because it may not have
 * applied the election result yet. Returns null if the leader does not report the offset in time.
 */
async function awaitEpochStartOffset(
  broker: ControlPathDeps['broker'],
  name: string,
  { partition, leaderEpoch }: PartitionImage,
): Promise<number | null> {
  for (let attempt = 0; attempt < LEADER_POLLS_MAX; attempt++) {
    const topic = broker.image.topicNamed(name)
    const status = topic === null ? undefined : (await broker.statuses(topic)).get(partition)
    if (status !== undefined && status.leaderEpoch >= leaderEpoch) return status.epochStart
    await new Promise((resolve) => setTimeout(resolve, LEADER_POLL_INTERVAL_MS))
  }
  return null
}

async function submitPartitionCommand(
  path: ControlPathDeps,
  command: OperatorCommand,
  status: number,
): Promise<Response> {
  const reply = await path.broker.member.operate(command)
  if (reply.kind !== 'partition-set') return problemResponse(controllerReplyToProblem(reply))
  return jsonResponse(replicasView(reply.topic, reply.partition), status)
}

/**
 * Lists the reassignments in progress. The remaining bytes are queried from the leaders topic by topic, and are omitted
 * after the first `PROGRESS_TOPICS_MAX` topics.
 */
async function listReassignments({ broker }: ControlPathDeps): Promise<Response> {
  const reassignments: ReassignmentsView['reassignments'] = []
  let topicsQueried = 0
  for (const topic of broker.image.topics()) {
    const moving = topic.partitions.filter(({ adding, removing }) => adding.length > 0 || removing.length > 0)
    if (moving.length === 0) continue
    const statuses = topicsQueried++ < PROGRESS_TOPICS_MAX ? await broker.statuses(topic) : null
    for (const one of moving) {
      const progress = reassignmentProgress(one, statuses?.get(one.partition) ?? null)
      reassignments.push({ ...replicasView(topic.name, one), ...progress })
    }
  }
  return jsonResponse({ reassignments } satisfies ReassignmentsView)
}

function reassignmentProgress(
  { adding }: PartitionImage,
  status: PartitionStatus | null,
): { bytes: number | null; bytesToGo: number | null } {
  if (status === null) return { bytes: null, bytesToGo: null }
  let bytesToGo = 0
  for (const { nodeId, left } of status.behind) if (adding.includes(nodeId)) bytesToGo += left
  return { bytes: Math.max(status.bytes * adding.length, bytesToGo), bytesToGo }
}

async function balance({ broker }: ControlPathDeps, { body }: ControlRequestContext): Promise<Response> {
  const given = body.length === 0 ? {} : parseJsonWithSchema(BalanceRequestSchema, body)
  if (given instanceof Problem) return problemResponse(given)
  const { what = 'leaders', dryRun = false } = given
  const reply = await broker.member.operate({ kind: `balance-${what}`, isDryRun: dryRun })
  if (reply.kind !== 'leaders-balanced' && reply.kind !== 'replicas-balanced') {
    return problemResponse(controllerReplyToProblem(reply))
  }
  const view: BalanceResultView = { moves: reply.moves.map((move) => ({ ...move })), left: reply.left, dryRun }
  return changeResponse(view, !dryRun && view.moves.length > 0)
}

function drain(path: ControlPathDeps, { address, body, watch }: ControlRequestContext): Promise<Response> | Response {
  const given = body.length === 0 ? {} : parseJsonWithSchema(DrainBrokerRequestSchema, body)
  if (given instanceof Problem) return problemResponse(given)
  const drains = given.replicas === true ? 'replicas' : 'leaders'
  watch?.claim({ drains })
  return setDrain(path, address.broker, drains, 202)
}

async function setDrain(path: ControlPathDeps, nodeId: number, drains: DrainMode, status: number): Promise<Response> {
  const reply = await path.broker.member.operate({ kind: 'drain-broker', nodeId, drains })
  return reply.kind === 'draining'
    ? brokerResponse(path, nodeId, status)
    : problemResponse(controllerReplyToProblem(reply))
}

async function brokerResponse({ broker }: ControlPathDeps, nodeId: number, status: number): Promise<Response> {
  const view = await brokerView(broker, nodeId)
  return view instanceof Problem ? problemResponse(view) : jsonResponse(view, status)
}

export async function brokerView(broker: Broker, nodeId: number): Promise<BrokerView | Problem> {
  const { image } = broker
  const known = image.broker(nodeId)
  if (known === null) return unknownBrokerProblem([nodeId])
  const { isFenced, address, rack, drains = 'none' } = known
  const view: BrokerView = {
    id: nodeId,
    state: isFenced ? 'fenced' : 'live',
    address,
    rack,
    drains,
    leads: 0,
    replicas: 0,
    moving: 0,
  }
  await broker.inSlices(image.topics(), ({ partitions }) => {
    for (const { leader, replicas, removing } of partitions) {
      if (leader === nodeId) view.leads++
      if (replicas.includes(nodeId)) view.replicas++
      if (removing.includes(nodeId)) view.moving++
    }
  })
  return view
}

async function forgetBroker(
  { broker }: ControlPathDeps,
  { address, query }: ControlRequestContext<QueryValues<typeof FORGET_BROKER_QUERY>>,
): Promise<Response> {
  const { lost: isLost, acceptDataLoss } = query
  const affected = acceptDataLoss ? await findLastReplicas(broker, address.broker) : []
  if (affected instanceof Problem) return problemResponse(affected)
  const reply = await broker.member.operate({ kind: 'forget-broker', nodeId: address.broker, isLost, acceptDataLoss })
  if (reply.kind !== 'forgotten') return problemResponse(controllerReplyToProblem(reply))
  const discarded = await describeDiscarded(broker, reply.nodeId, affected)
  return changeResponse({ broker: reply.nodeId, left: reply.left, ...discarded } satisfies BrokerRemovalView)
}

async function replace({ broker }: ControlPathDeps, { address, body }: ControlRequestContext): Promise<Response> {
  const given = body.length === 0 ? {} : parseJsonWithSchema(ReplaceBrokerRequestSchema, body)
  if (given instanceof Problem) return problemResponse(given)
  const acceptDataLoss = given.acceptDataLoss === true
  const affected = acceptDataLoss ? await findLastReplicas(broker, address.broker) : []
  if (affected instanceof Problem) return problemResponse(affected)
  const reply = await replaceBroker(broker.member, () => broker.image, address.broker, acceptDataLoss)
  if (reply.kind === 'forgotten') {
    const discarded = await describeDiscarded(broker, reply.nodeId, affected)
    return changeResponse({ broker: reply.nodeId, ...discarded } satisfies ReplacedBrokerView)
  }
  if (reply.kind !== 'voters-refused') return problemResponse(controllerReplyToProblem(reply))
  const { why } = reply
  if (why === 'already-voter' || why === 'not-a-voter')
    return problemResponse(refusalToProblem({ kind: 'unknown-outcome' }))
  return problemResponse(voterChangeProblem(reply, why))
}

function replicasView(topic: string, one: PartitionImage): PartitionReplicasView {
  const { partition, leader, replicas, adding, removing, isr } = one
  return {
    topic,
    partition,
    leader,
    replicas: [...replicas],
    adding: [...adding],
    removing: [...removing],
    isr: [...isr],
  }
}
