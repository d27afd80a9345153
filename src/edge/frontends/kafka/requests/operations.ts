// Maps Kafka's requests to the operations of the catalogue, and counts their results.

import {
  type OperationName,
  type OperationRecorder,
  type OperationRule,
  OPERATIONS,
  type Refusal,
} from '../../../operations/index.ts'
import { ErrorCode, type ErrorName } from '../protocol/errors.ts'
import type { ApiName } from '../protocol/frames.ts'

export const OPERATION_OF: Readonly<Record<ApiName, OperationName>> = {
  ApiVersions: 'connect',
  SaslHandshake: 'connect',
  SaslAuthenticate: 'connect',
  Metadata: 'listTopics',
  Produce: 'produce',
  InitProducerId: 'createProducer',
  Fetch: 'fetch',
  ListOffsets: 'getPartition',
  OffsetForLeaderEpoch: 'getPartition',
  DeleteRecords: 'trimTopic',
  FindCoordinator: 'getGroup',
  JoinGroup: 'joinGroup',
  SyncGroup: 'putPlan',
  Heartbeat: 'heartbeat',
  LeaveGroup: 'leaveGroup',
  OffsetCommit: 'putGroupOffsets',
  OffsetFetch: 'getGroupOffsets',
  OffsetDelete: 'deleteGroupOffsets',
  ListGroups: 'listGroups',
  DescribeGroups: 'getGroup',
  DeleteGroups: 'deleteGroup',
  ConsumerGroupHeartbeat: 'heartbeat',
  ConsumerGroupDescribe: 'getGroup',
  AddPartitionsToTxn: 'beginTransaction',
  AddOffsetsToTxn: 'putTransactionOffsets',
  TxnOffsetCommit: 'putTransactionOffsets',
  EndTxn: 'commitTransaction',
  ListTransactions: 'listTransactions',
  DescribeTransactions: 'getTransaction',
  DescribeProducers: 'getPartition',
  CreateTopics: 'createTopic',
  CreatePartitions: 'addPartitions',
  DeleteTopics: 'deleteTopic',
  DescribeConfigs: 'getTopic',
  AlterConfigs: 'alterTopic',
  IncrementalAlterConfigs: 'alterTopic',
  DescribeCluster: 'connect',
  DescribeLogDirs: 'getBroker',
  DescribeAcls: 'connect',
  AlterPartitionReassignments: 'reassignPartition',
  ListPartitionReassignments: 'listReassignments',
}

/** The requests whose duration the client or its group chooses. */
const WAITING: ReadonlySet<ApiName> = new Set(['Fetch', 'JoinGroup', 'SyncGroup'])
/** The codes that are steps of the protocol, and no failures. */
const ROUTINE: readonly ErrorName[] = [
  'MEMBER_ID_REQUIRED',
  'REBALANCE_IN_PROGRESS',
  'CONCURRENT_TRANSACTIONS',
  'UNSUPPORTED_VERSION',
]
/** The failures for which the HTTP API has a status of 500 or above. */
const UNAVAILABLE: readonly ErrorName[] = [
  'UNKNOWN_SERVER_ERROR',
  'LEADER_NOT_AVAILABLE',
  'NOT_LEADER_OR_FOLLOWER',
  'REQUEST_TIMED_OUT',
  'COORDINATOR_LOAD_IN_PROGRESS',
  'COORDINATOR_NOT_AVAILABLE',
  'NOT_COORDINATOR',
  'NOT_ENOUGH_REPLICAS',
  'KAFKA_STORAGE_ERROR',
  'OFFSET_NOT_AVAILABLE',
]
const REFUSALS: ReadonlyMap<unknown, Refusal> = new Map(
  (Object.keys(ErrorCode) as ErrorName[])
    .filter((code) => !ROUTINE.includes(code))
    .map((code) => [ErrorCode[code], { code, status: UNAVAILABLE.includes(code) ? 503 : 400 }]),
)

function ruleOf(api: ApiName): OperationRule {
  return OPERATIONS[OPERATION_OF[api]]
}

/** Counts a request, as failed if any of its topics, partitions or groups has failed. */
export function countResponse(
  recorder: OperationRecorder,
  api: ApiName,
  response: object | null,
  elapsedMs: number,
): void {
  // The errors in a Metadata response describe the cluster, and there can be very many entries.
  const refusal = response === null || api === 'Metadata' ? null : findRefusal(response, '')
  recorder.count(ruleOf(api), WAITING.has(api) ? Number.NaN : elapsedMs / 1_000, refusal, refusal?.name)
}

/** Returns the first error in a part of a response, with the name of the closest entry around it. */
function findRefusal(part: object, outerName: string): (Refusal & { name: string }) | null {
  const { errorCode, name = outerName } = part as { errorCode?: number; name?: string }
  const refusal = REFUSALS.get(errorCode)
  if (refusal !== undefined) return { ...refusal, name }
  // A response can have tens of thousands of parts, so this allocates nothing for them.
  for (const field in part) {
    const list = (part as Record<string, unknown>)[field]
    if (!Array.isArray(list)) continue
    for (const entry of list as unknown[]) {
      if (typeof entry !== 'object' || entry === null || ArrayBuffer.isView(entry)) break
      const found = findRefusal(entry, name)
      if (found !== null) return found
    }
  }
  return null
}
