// Operations on replicas and their brokers: reassign partitions, move leadership, and drain or remove brokers. All
// require feature level 2. The controller decides each change, and the corresponding GET route reports the progress of
// long-running ones.

import { z } from '@hono/zod-openapi'
import type { Broker } from '../../../core/broker/index.ts'
import type { PartitionStatus } from '../../../core/partition/index.ts'
import type {
  Drains,
  NamedPartition,
  OperationWhy,
  OperatorCommand,
  OperatorReply,
  PartitionImage,
} from '../../../core/cluster/index.ts'
import { replaceBroker } from '../../../core/control/index.ts'
import {
  BalanceRequestShape,
  BalanceShape,
  type BalanceView,
  BrokerShape,
  type BrokerView,
  DrainRequestShape,
  ForgottenShape,
  type ForgottenView,
  MoveLeaderRequestShape,
  PartitionReplicasShape,
  type PartitionReplicasView,
  ReassignmentsShape,
  type ReassignmentsView,
  ReassignRequestShape,
  RecoveredShape,
  type RecoveredView,
  RecoverRequestShape,
  ReplacedShape,
  type ReplacedView,
  ReplaceRequestShape,
} from './schemas.ts'
import { Problem, type ProblemCode, problemOf, readShape } from '../../wire/index.ts'
import { jsonAnswer, problemAnswer, type ControlCall, type ControlPath, type Operation } from '../../http/index.ts'
import { votersProblem } from '../admin/index.ts'

/**
 * Maximum number of topics whose reassignment progress is queried in one request, because their leaders are queried
 * sequentially.
 */
const TOPICS_ASKED_MAX = 100
const ASK_AGAIN_MS = 50
const LEADER_ASKED_MAX = 20
const PARTITION_PATH = '/v1/topics/{topic}/partitions/{partition}'
const CHANGED: readonly ProblemCode[] = ['invalid', 'operation-conflict', 'no-leader', 'outcome-unknown']
const OF_PARTITION: readonly ProblemCode[] = [...CHANGED, 'unknown-partition', 'unknown-broker']
const onReplicas = { leader: 'any', needs: [['operate', 'cluster']], tag: 'operations' } as const
const answer = { about: 'The leader and replicas of the partition after the change.', shape: PartitionReplicasShape }

export const replicaOperations: readonly Operation[] = [
  {
    id: 'reassignPartition',
    method: 'PUT',
    path: `${PARTITION_PATH}/replicas`,
    ...onReplicas,
    summary: 'Move a partition to other brokers',
    body: { shape: ReassignRequestShape, isOptional: false },
    answers: { 202: answer },
    problems: ['malformed', ...OF_PARTITION],
    run: reassign,
  },
  {
    id: 'cancelReassignment',
    method: 'DELETE',
    path: `${PARTITION_PATH}/replicas`,
    ...onReplicas,
    summary: 'Cancel a partition reassignment',
    answers: { 200: answer },
    problems: OF_PARTITION,
    run: (path, { address }) => {
      const command = { kind: 'reassign-partition', ...named(address), replicas: null } as const
      return setPartition(path, command, 200)
    },
  },
  {
    id: 'movePartitionLeader',
    method: 'POST',
    path: `${PARTITION_PATH}/leader`,
    ...onReplicas,
    summary: 'Transfer the leadership of a partition',
    body: { shape: MoveLeaderRequestShape, isOptional: false },
    answers: { 200: answer },
    problems: ['malformed', ...OF_PARTITION],
    run: moveLeader,
  },
  {
    id: 'recoverPartition',
    method: 'POST',
    path: `${PARTITION_PATH}/recover`,
    ...onReplicas,
    summary: 'Force an out-of-sync replica to lead an offline partition',
    body: { shape: RecoverRequestShape, isOptional: false },
    answers: {
      200: { about: 'The recovered partition and the offset from which records may be lost.', shape: RecoveredShape },
    },
    problems: ['malformed', ...OF_PARTITION],
    run: recover,
  },
  {
    id: 'listReassignments',
    method: 'GET',
    path: '/v1/reassignments',
    leader: 'metadata',
    needs: [['monitor', 'cluster']],
    tag: 'operations',
    summary: 'List partition reassignments in progress',
    answers: {
      200: { about: 'The reassignments in progress. The list is empty if there are none.', shape: ReassignmentsShape },
    },
    problems: ['no-leader'],
    run: listReassignments,
  },
  {
    id: 'balanceCluster',
    method: 'POST',
    path: '/v1/cluster/balance',
    ...onReplicas,
    summary: 'Balance leaders or replicas across the brokers',
    body: { shape: BalanceRequestShape, isOptional: true },
    answers: { 200: { about: 'The moves that were started, or that a dry run would start.', shape: BalanceShape } },
    problems: ['malformed', ...CHANGED],
    run: balance,
  },
  {
    id: 'drainBroker',
    method: 'POST',
    path: '/v1/brokers/{broker}/drain',
    ...onReplicas,
    summary: 'Drain a broker',
    body: { shape: DrainRequestShape, isOptional: true },
    answers: { 202: { about: 'Draining has started.', shape: BrokerShape } },
    problems: ['malformed', ...CHANGED, 'unknown-broker'],
    run: drain,
  },
  {
    id: 'undrainBroker',
    method: 'DELETE',
    path: '/v1/brokers/{broker}/drain',
    ...onReplicas,
    summary: 'Stop draining a broker',
    answers: { 200: { about: 'The broker, which is no longer drained.', shape: BrokerShape } },
    problems: [...CHANGED, 'unknown-broker'],
    run: (path, { address }) => setDrain(path, address.broker, 'none', 200),
  },
  {
    id: 'forgetBroker',
    method: 'DELETE',
    path: '/v1/brokers/{broker}',
    ...onReplicas,
    summary: 'Remove a broker from the cluster',
    query: [
      {
        name: 'lost',
        about:
          'Set to true if the broker and its data are gone permanently. Its replicas are removed from all partitions.',
        shape: z.boolean(),
      },
      {
        name: 'acceptDataLoss',
        about: 'Set to true to remove the broker even if it has the last up-to-date replica of a partition.',
        shape: z.boolean(),
      },
    ],
    answers: {
      200: { about: 'The result of the removal. Repeat the request while `left` is above 0.', shape: ForgottenShape },
    },
    problems: ['malformed', 'unknown-parameter', ...CHANGED, 'unknown-broker'],
    run: forget,
  },
  {
    id: 'replaceBroker',
    method: 'POST',
    path: '/v1/brokers/{broker}/replace',
    ...onReplicas,
    summary: 'Replace a broker that lost its data directory',
    body: { shape: ReplaceRequestShape, isOptional: true },
    answers: { 200: { about: 'An empty data directory can now join under this broker ID.', shape: ReplacedShape } },
    problems: ['malformed', ...CHANGED, 'unknown-broker', 'voters-conflict'],
    run: replace,
  },
]

function named({ topic, partition }: ControlCall['address']): { name: string; partition: number } {
  return { name: topic, partition: partition! }
}

function reassign(path: ControlPath, { address, body }: ControlCall): Promise<Response> | Response {
  const given = readShape(ReassignRequestShape, body)
  if (given instanceof Problem) return problemAnswer(given)
  return setPartition(path, { kind: 'reassign-partition', ...named(address), replicas: given.replicas }, 202)
}

function moveLeader(path: ControlPath, { address, body }: ControlCall): Promise<Response> | Response {
  const given = readShape(MoveLeaderRequestShape, body)
  if (given instanceof Problem) return problemAnswer(given)
  return setPartition(path, { kind: 'move-leader', ...named(address), nodeId: given.broker }, 200)
}

async function recover({ broker }: ControlPath, { address, body }: ControlCall): Promise<Response> {
  const given = readShape(RecoverRequestShape, body)
  if (given instanceof Problem) return problemAnswer(given)
  const { broker: nodeId, acceptDataLoss } = given
  const { member } = broker
  const reply = await member.operate({ kind: 'recover-partition', ...named(address), nodeId, acceptDataLoss })
  if (reply.kind !== 'partition-set') return problemAnswer(problemOfOperation(reply))
  const lostFrom = await startOf(broker, reply.topic, reply.partition)
  return jsonAnswer({ ...replicasView(reply.topic, reply.partition), lostFrom } satisfies RecoveredView)
}

/**
 * Returns the offset at which a newly elected leader's epoch starts. Polls, because that broker may not have applied
 * its election yet. Returns null if it does not report the offset in time.
 */
async function startOf(
  broker: ControlPath['broker'],
  name: string,
  { partition, leaderEpoch }: PartitionImage,
): Promise<number | null> {
  for (let asked = 0; asked < LEADER_ASKED_MAX; asked++) {
    const topic = broker.image.topicNamed(name)
    const status = topic === null ? undefined : (await broker.statuses(topic)).get(partition)
    if (status !== undefined && status.leaderEpoch >= leaderEpoch) return status.epochStart
    await new Promise((resolve) => setTimeout(resolve, ASK_AGAIN_MS))
  }
  return null
}

async function setPartition(path: ControlPath, command: OperatorCommand, status: number): Promise<Response> {
  const reply = await path.broker.member.operate(command)
  if (reply.kind !== 'partition-set') return problemAnswer(problemOfOperation(reply))
  return jsonAnswer(replicasView(reply.topic, reply.partition), status)
}

/**
 * Lists the reassignments in progress. The remaining bytes are queried from the leaders topic by topic, and are omitted
 * after the first `PROGRESS_TOPICS_MAX` topics.
 */
async function listReassignments({ broker }: ControlPath): Promise<Response> {
  const reassignments: ReassignmentsView['reassignments'] = []
  let topicsAsked = 0
  for (const topic of broker.image.topics()) {
    const moving = topic.partitions.filter(({ adding, removing }) => adding.length > 0 || removing.length > 0)
    if (moving.length === 0) continue
    const statuses = topicsAsked++ < TOPICS_ASKED_MAX ? await broker.statuses(topic) : null
    for (const one of moving) {
      const progress = progressOf(one, statuses?.get(one.partition) ?? null)
      reassignments.push({ ...replicasView(topic.name, one), ...progress })
    }
  }
  return jsonAnswer({ reassignments } satisfies ReassignmentsView)
}

function progressOf(
  { adding }: PartitionImage,
  status: PartitionStatus | null,
): { bytes: number | null; bytesToGo: number | null } {
  if (status === null) return { bytes: null, bytesToGo: null }
  let bytesToGo = 0
  for (const { nodeId, left } of status.behind) if (adding.includes(nodeId)) bytesToGo += left
  return { bytes: Math.max(status.bytes * adding.length, bytesToGo), bytesToGo }
}

async function balance({ broker }: ControlPath, { body }: ControlCall): Promise<Response> {
  const given = body.length === 0 ? {} : readShape(BalanceRequestShape, body)
  if (given instanceof Problem) return problemAnswer(given)
  const { what = 'leaders', dryRun = false } = given
  const reply = await broker.member.operate({ kind: `balance-${what}`, isDryRun: dryRun })
  if (reply.kind !== 'leaders-balanced' && reply.kind !== 'replicas-balanced') {
    return problemAnswer(problemOfOperation(reply))
  }
  const view: BalanceView = { moves: reply.moves.map((move) => ({ ...move })), left: reply.left, dryRun }
  return jsonAnswer(view)
}

function drain(path: ControlPath, { address, body }: ControlCall): Promise<Response> | Response {
  const given = body.length === 0 ? {} : readShape(DrainRequestShape, body)
  if (given instanceof Problem) return problemAnswer(given)
  return setDrain(path, address.broker, given.replicas === true ? 'replicas' : 'leaders', 202)
}

async function setDrain(path: ControlPath, nodeId: number, drains: Drains, status: number): Promise<Response> {
  const reply = await path.broker.member.operate({ kind: 'drain-broker', nodeId, drains })
  return reply.kind === 'draining' ? brokerAnswer(path, nodeId, status) : problemAnswer(problemOfOperation(reply))
}

async function brokerAnswer({ broker }: ControlPath, nodeId: number, status: number): Promise<Response> {
  const view = await brokerView(broker, nodeId)
  return view instanceof Problem ? problemAnswer(view) : jsonAnswer(view, status)
}

export async function brokerView(broker: Broker, nodeId: number): Promise<BrokerView | Problem> {
  const { image } = broker
  const known = image.broker(nodeId)
  if (known === null) return unknownBroker([nodeId])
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

async function forget({ broker }: ControlPath, { address, query }: ControlCall): Promise<Response> {
  const isLost = query.flag('lost')
  const acceptDataLoss = query.flag('acceptDataLoss')
  if (isLost instanceof Problem) return problemAnswer(isLost)
  if (acceptDataLoss instanceof Problem) return problemAnswer(acceptDataLoss)
  const reply = await broker.member.operate({ kind: 'forget-broker', nodeId: address.broker, isLost, acceptDataLoss })
  if (reply.kind !== 'forgotten') return problemAnswer(problemOfOperation(reply))
  return jsonAnswer({ broker: reply.nodeId, left: reply.left } satisfies ForgottenView)
}

async function replace({ broker }: ControlPath, { address, body }: ControlCall): Promise<Response> {
  const given = body.length === 0 ? {} : readShape(ReplaceRequestShape, body)
  if (given instanceof Problem) return problemAnswer(given)
  const reply = await replaceBroker(broker.member, () => broker.image, address.broker, given.acceptDataLoss === true)
  if (reply.kind === 'forgotten') return jsonAnswer({ broker: reply.nodeId } satisfies ReplacedView)
  if (reply.kind !== 'voters-refused') return problemAnswer(problemOfOperation(reply))
  const { why } = reply
  if (why === 'already-voter' || why === 'not-a-voter') return problemAnswer(problemOf({ kind: 'unknown-outcome' }))
  return problemAnswer(votersProblem(reply, why))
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

// --- Errors ---

type Asked = Awaited<ReturnType<ControlPath['broker']['member']['operate']>>
type Refused = Extract<OperatorReply, { kind: 'operation-refused' }>

/**
 * Converts an unsuccessful controller reply to an API error. A correct controller never returns the reply of a
 * different command, so such a reply is reported as an unknown outcome.
 */
function problemOfOperation(reply: Asked): Problem {
  switch (reply.kind) {
    case 'operation-refused':
      return refusalOf(reply)
    case 'partition-set':
    case 'leaders-balanced':
    case 'replicas-balanced':
    case 'draining':
    case 'forgotten':
      return problemOf({ kind: 'unknown-outcome' })
    default:
      return problemOf(reply)
  }
}

function refusalOf({ why, nodeIds, partitions }: Refused): Problem {
  if (why === 'unknown-broker') return unknownBroker(nodeIds)
  if (why === 'unknown-partition') {
    const [{ topic, partition }] = partitions
    return new Problem('unknown-partition', `Partition ${partition} does not exist in topic "${topic}"`, {
      topic,
      partition,
    })
  }
  if (why === 'bad-replicas') return Problem.at('/replicas', 'must list 1 to 7 distinct brokers')
  const numbers = { why, brokers: nodeIds, ...(partitions.length > 0 && { partitions }) }
  return new Problem('operation-conflict', DETAILS[why](nodeIds.join(', '), listOf(partitions)), numbers)
}

const DETAILS: Readonly<
  Record<
    Exclude<OperationWhy, 'unknown-broker' | 'unknown-partition' | 'bad-replicas'>,
    (brokers: string, partitions: string) => string
  >
> = {
  'level-too-low': () => 'Replica operations require feature level 2. Run `naru cluster upgrade`.',
  'fenced-broker': (brokers) => `Broker ${brokers} is not live. Start it first.`,
  'not-in-sync': (brokers) => `Broker ${brokers} does not have an in-sync replica of this partition`,
  'has-leader': (brokers) => `The partition does not need recovery because broker ${brokers} leads it`,
  'no-room': (brokers, partitions) =>
    partitions === ''
      ? `Broker ${brokers} is the last live broker that is not drained. Start another broker or undrain one first.`
      : `No live broker can take over the replicas of ${partitions} from broker ${brokers}. Start another broker ` +
        'first.',
  'broker-is-live': (brokers) => `Broker ${brokers} is still live. Stop it first.`,
  'holds-replicas': (brokers, partitions) =>
    `Broker ${brokers} still has replicas of ${partitions}. Drain its replicas first, or pass lost=true (--lost) ` +
    'if it is gone permanently.',
  'last-replica': (brokers, partitions) =>
    `Broker ${brokers} has the last up-to-date replica of ${partitions}. Restart it, or pass acceptDataLoss=true ` +
    '(--accept-data-loss) to discard that data.',
  'broker-votes': (brokers) => `Broker ${brokers} is a voter. Run \`naru cluster remove-voter ${brokers}\` first.`,
}

function unknownBroker(nodeIds: readonly number[]): Problem {
  const brokers = nodeIds.join(', ')
  return new Problem('unknown-broker', `Broker ${brokers} is not registered in this cluster`, { brokers: nodeIds })
}

const NAMED_MAX = 5

function listOf(partitions: readonly NamedPartition[]): string {
  const named = partitions.slice(0, NAMED_MAX).map(({ topic, partition }) => `${topic}/${partition}`)
  const more = partitions.length - named.length
  return named.join(', ') + (more > 0 ? ` and ${more} more` : '')
}
