// Operations on replicas and on the brokers that hold them: where the data of a partition is, who leads it, and how a broker is emptied
// and forgotten. All of them need feature level 2. The controller decides; what takes time is told by the answer of the GET beside it.

import { z } from '@hono/zod-openapi'
import type { Broker, PartitionStatus } from '../../../core/broker/index.ts'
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
  Problem,
  type ProblemCode,
  problemOf,
  readShape,
  ReassignmentsShape,
  type ReassignmentsView,
  ReassignRequestShape,
  RecoveredShape,
  type RecoveredView,
  RecoverRequestShape,
  ReplacedShape,
  type ReplacedView,
  ReplaceRequestShape,
} from '../../wire/index.ts'
import { jsonAnswer, problemAnswer } from '../answer.ts'
import { votersProblem } from './cluster.ts'
import type { ControlCall, ControlPath, Operation } from './table.ts'

/** Their leaders are asked one after the other. */
const TOPICS_ASKED_MAX = 100
const ASK_AGAIN_MS = 50
const LEADER_ASKED_MAX = 20
const PARTITION_PATH = '/v1/topics/{topic}/partitions/{partition}'
const CHANGED: readonly ProblemCode[] = ['invalid', 'operation-conflict', 'no-leader', 'outcome-unknown']
const OF_PARTITION: readonly ProblemCode[] = [...CHANGED, 'unknown-partition', 'unknown-broker']
const onReplicas = { leader: 'any', needs: [['operate', 'cluster']], tag: 'operations' } as const
const answer = { about: 'The replicas of the partition as they are now.', shape: PartitionReplicasShape }

export const replicaOperations: readonly Operation[] = [
  {
    id: 'reassignPartition',
    method: 'PUT',
    path: `${PARTITION_PATH}/replicas`,
    ...onReplicas,
    summary: 'Move a partition to other brokers: they catch up first, then the others go; repeatable',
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
    summary: 'Take a move back: the replicas that do not have all data yet go, the others stay',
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
    summary: 'Let another replica that is in sync lead',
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
    summary: 'Let a replica lead that may miss acknowledged records, where no other is left: what it lacks is lost',
    body: { shape: RecoverRequestShape, isOptional: false },
    answers: { 200: { about: 'The partition, and from where on records are lost.', shape: RecoveredShape } },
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
    summary: 'Partitions whose data is being moved or added to brokers',
    answers: { 200: { about: 'None where nothing moves.', shape: ReassignmentsShape } },
    problems: ['no-leader'],
    run: listReassignments,
  },
  {
    id: 'balanceCluster',
    method: 'POST',
    path: '/v1/cluster/balance',
    ...onReplicas,
    summary:
      'Give leads back to the first replicas in sync, as happens by itself when many are off; or even out who holds replicas',
    body: { shape: BalanceRequestShape, isOptional: true },
    answers: { 200: { about: 'What was moved, or would be.', shape: BalanceShape } },
    problems: ['malformed', ...CHANGED],
    run: balance,
  },
  {
    id: 'drainBroker',
    method: 'POST',
    path: '/v1/brokers/{broker}/drain',
    ...onReplicas,
    summary: 'Take the leads from a broker, and with `replicas` its data; GET the broker tells how far it is',
    body: { shape: DrainRequestShape, isOptional: true },
    answers: { 202: { about: 'It has begun.', shape: BrokerShape } },
    problems: ['malformed', ...CHANGED, 'unknown-broker'],
    run: drain,
  },
  {
    id: 'undrainBroker',
    method: 'DELETE',
    path: '/v1/brokers/{broker}/drain',
    ...onReplicas,
    summary: 'Let a drained broker lead and take replicas again; moves under way end',
    answers: { 200: { about: 'The broker.', shape: BrokerShape } },
    problems: [...CHANGED, 'unknown-broker'],
    run: (path, { address }) => setDrain(path, address.broker, 'none', 200),
  },
  {
    id: 'forgetBroker',
    method: 'DELETE',
    path: '/v1/brokers/{broker}',
    ...onReplicas,
    summary: 'Forget a broker that is fenced and holds nothing, or one that was lost with its disk',
    query: [
      { name: 'lost', about: 'It will not come back: its replicas are taken off all partitions.', shape: z.boolean() },
      { name: 'acceptDataLoss', about: 'Also where it holds the last good replica.', shape: z.boolean() },
    ],
    answers: { 200: { about: 'It is no broker of the cluster any more.', shape: ForgottenShape } },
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

/** Where a leader goes on that has just been named, and may not know it yet. Null: it does not say. */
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

/** Leaders tell how much is left, one question a topic; a list of very many goes without that behind the first. */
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
    ...{ address, rack, drains, leads: 0, replicas: 0, moving: 0 },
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
    ...{ topic, partition, leader },
    replicas: [...replicas],
    adding: [...adding],
    removing: [...removing],
    isr: [...isr],
  }
}

// --- what is refused ---------------------------------------------------------------------------------------------------

type Asked = Awaited<ReturnType<ControlPath['broker']['member']['operate']>>
type Refused = Extract<OperatorReply, { kind: 'operation-refused' }>

/** An answer to another command than the one that was asked does not come from a correct controller. */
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
    return new Problem('unknown-partition', `There is no partition ${partition} of ${topic}`, { topic, partition })
  }
  if (why === 'bad-replicas') return Problem.at('/replicas', 'names one to seven brokers, and none of them twice')
  const numbers = { why, brokers: nodeIds, ...(partitions.length > 0 && { partitions }) }
  return new Problem('operation-conflict', DETAILS[why](nodeIds.join(', '), listOf(partitions)), numbers)
}

const DETAILS: Readonly<
  Record<
    Exclude<OperationWhy, 'unknown-broker' | 'unknown-partition' | 'bad-replicas'>,
    (brokers: string, partitions: string) => string
  >
> = {
  'level-too-low': () => 'Replicas copy data from feature level 2 on: naru cluster upgrade',
  'fenced-broker': (brokers) => `Broker ${brokers} is not live: start it first`,
  'not-in-sync': (brokers) => `Broker ${brokers} has no replica of it that is in sync`,
  'has-leader': (brokers) => `Broker ${brokers} leads it: nothing is to be recovered`,
  'no-room': (brokers, partitions) =>
    partitions === ''
      ? `No live broker is left beside broker ${brokers} that is not drained: start another, or take back a drain`
      : `No live broker is left that could take what broker ${brokers} holds of ${partitions}: start another`,
  'broker-is-live': (brokers) => `Broker ${brokers} is live: stop it first`,
  'holds-replicas': (brokers, partitions) =>
    `Broker ${brokers} holds ${partitions}: drain it of replicas first, or say that it is lost`,
  'last-replica': (brokers, partitions) =>
    `Broker ${brokers} holds the last good replica of ${partitions}: bring it back, or accept the loss of that data`,
  'broker-votes': (brokers) => `Broker ${brokers} votes: naru cluster remove-voter ${brokers} first`,
}

function unknownBroker(nodeIds: readonly number[]): Problem {
  const brokers = nodeIds.join(', ')
  return new Problem('unknown-broker', `There is no broker ${brokers} in this cluster`, { brokers: nodeIds })
}

const NAMED_MAX = 5

function listOf(partitions: readonly NamedPartition[]): string {
  const named = partitions.slice(0, NAMED_MAX).map(({ topic, partition }) => `${topic}/${partition}`)
  const more = partitions.length - named.length
  return named.join(', ') + (more > 0 ? ` and ${more} more` : '')
}
