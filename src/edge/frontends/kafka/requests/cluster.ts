// Describes the brokers, and tells a client which of them coordinates a group or a transaction.

import { isInternalName } from '../../../../core/foundation/base/index.ts'
import { findPartition, GROUPS_TOPIC, TRANSACTIONS_TOPIC } from '../../../../core/cluster/metadata/index.ts'
import { Failure, SUCCESS } from '../protocol/errors.ts'
import type { KafkaRequest, KafkaResponse } from '../protocol/frames.ts'
import { escapeName } from '../protocol/identifiers.ts'
import { clusterOperations } from './authorized-operations.ts'
import type { Call } from './call.ts'

const KeyType = { group: 0, transaction: 1 } as const
const EndpointType = { brokers: 1, controllers: 2 } as const
const DEPARTURE_MS = 15_000

export interface KafkaNode {
  readonly nodeId: number
  readonly host: string
  readonly port: number
  readonly rack: string | null
}

/** Returns the live brokers that have a listener, by id. */
export function reachableBrokers({ broker, session }: Call): Map<number, KafkaNode> {
  const nodes = new Map<number, KafkaNode>()
  for (const { nodeId, rack, isFenced, [session.addressField]: kafkaAddress, condition } of broker.image.brokers()) {
    const isSelf = nodeId === broker.identity.nodeId
    const address = isSelf ? session.brokerAddress : kafkaAddress
    // A broker with a hung disk closes its connections.
    const isHung = condition?.cause === 'disk-hung' && !condition.isRecovering
    if (address === undefined || (!isSelf && (isFenced || isHung))) continue
    nodes.set(nodeId, nodeAt(address, nodeId, rack))
  }
  return nodes
}

/**
 * Returns the brokers that were fenced recently. Kafka lists a dead broker until its session ends, and librdkafka needs
 * that time: a transactional producer hangs if its group's coordinator leaves the list before it has found the new one.
 */
export function departingBrokers({ broker, session, context: { clock, departures } }: Call): KafkaNode[] {
  const nodes: KafkaNode[] = []
  const nowMs = clock.monotonic()
  for (const { nodeId, rack, isFenced, [session.addressField]: kafkaAddress, brokerEpoch } of broker.image.brokers()) {
    if (!isFenced || departures.get(nodeId)?.brokerEpoch !== brokerEpoch) departures.delete(nodeId)
    if (!isFenced || kafkaAddress === undefined || nodeId === broker.identity.nodeId) continue
    const { atMs } = departures.getOrInsert(nodeId, { brokerEpoch, atMs: nowMs })
    if (nowMs - atMs < DEPARTURE_MS) nodes.push(nodeAt(kafkaAddress, nodeId, rack))
  }
  return nodes
}

function nodeAt(address: string, nodeId: number, rack: string | null): KafkaNode {
  const colon = address.lastIndexOf(':')
  const host = address.slice(0, colon).replaceAll(/^\[|\]$/g, '')
  return { nodeId, host, port: Number(address.slice(colon + 1)), rack }
}

/** Every broker forwards commands to the controller, so each names itself. */
export function clusterIdentity({ broker: { identity } }: Call): { clusterId: string; controllerId: number } {
  return { clusterId: identity.clusterId, controllerId: identity.nodeId }
}

export function describeCluster(
  request: KafkaRequest<'DescribeCluster'>,
  call: Call,
): KafkaResponse<'DescribeCluster'> {
  if (request.endpointType === EndpointType.controllers) return new Failure('MISMATCHED_ENDPOINT_TYPE')
  if (request.endpointType !== EndpointType.brokers) return new Failure('UNSUPPORTED_ENDPOINT_TYPE')
  return {
    ...clusterIdentity(call),
    brokers: Array.from(reachableBrokers(call).values(), (node) => ({ ...node, brokerId: node.nodeId })),
    clusterAuthorizedOperations: request.includeClusterAuthorizedOperations
      ? clusterOperations(call.caller)
      : undefined,
  }
}

export async function findCoordinator(
  request: KafkaRequest<'FindCoordinator'>,
  call: Call,
): Promise<KafkaResponse<'FindCoordinator'>> {
  const { broker } = call
  const isGroup = request.keyType === KeyType.group
  const find = async (name: string): Promise<KafkaNode | Failure> => {
    if (!isGroup && request.keyType !== KeyType.transaction) return new Failure('INVALID_REQUEST')
    const denial = isGroup
      ? call.groupDenial('getGroup', name)
      : call.admits('listTransactions')
        ? null
        : call.transactionDenial(name)
    if (denial !== null) return denial
    const registry = call.permitted[isGroup ? 'groups' : 'transactions'].coordinators
    await registry.ensureTopic()
    const topic = broker.image.topicNamed(isGroup ? GROUPS_TOPIC : TRANSACTIONS_TOPIC)
    const leader = findPartition(topic, registry.partitionOf(name) ?? 0)?.leader ?? -1
    return reachableBrokers(call).get(leader) ?? new Failure('COORDINATOR_NOT_AVAILABLE')
  }
  const isBatched = call.header.version >= 4
  const coordinators = await call.map(isBatched ? request.coordinatorKeys : [request.key], async (key) => {
    return { key, nodeId: -1, port: -1, ...SUCCESS, ...(await find(escapeName(key))) }
  })
  return isBatched ? { coordinators } : coordinators[0]
}

export async function describeLogDirs(
  request: KafkaRequest<'DescribeLogDirs'>,
  call: Call,
): Promise<KafkaResponse<'DescribeLogDirs'>> {
  const denial = call.clusterDenial('getBroker')
  if (denial !== null) return denial
  const wanted = request.topics && new Map(request.topics.map((one) => [one.topic, new Set(one.partitions)]))
  const topics = new Map<string, { partitionIndex: number; partitionSize: number }[]>()
  await call.broker.inSlices(call.permitted.localPartitions(), ({ topic: { name }, partition, live }) => {
    if (!isListed(call, name) || (wanted !== null && !wanted.get(name)?.has(partition))) return
    if (!topics.has(name)) topics.set(name, [])
    topics.get(name)?.push({ partitionIndex: partition, partitionSize: live.bytes })
  })
  return { results: [{ logDir: 'data', topics: Array.from(topics, ([name, partitions]) => ({ name, partitions })) }] }
}

export function describeAcls(): KafkaResponse<'DescribeAcls'> {
  return new Failure('SECURITY_DISABLED', 'Naru has no ACLs. Permissions are the grants of API keys and tokens.')
}

/** Whether a topic appears in the caller's lists. */
export function isListed({ caller }: Call, topic: string): boolean {
  return !isInternalName(topic) && caller.mayOnTopic('describe', topic)
}
