// The requests with which a producer gets its id, and begins and ends transactions. Only the coordinator itself serves
// them. They do not name a transaction, so a broker that forwarded and retried one could apply it to the next.

import { limits } from '../../../../core/foundation/base/index.ts'
import type { TopicPartitionId } from '../../../../core/cluster/metadata/index.ts'
import type { TransactionServiceRefusal } from '../../../../core/data/contracts/index.ts'
import type {
  SessionId,
  SessionTransaction,
  TransactionCoordinator,
} from '../../../../core/services/transactions/index.ts'
import { ErrorCode, Failure, SUCCESS } from '../protocol/errors.ts'
import type { KafkaRequest, KafkaResponse } from '../protocol/frames.ts'
import { escapeName } from '../protocol/identifiers.ts'
import { transactionFailure } from '../protocol/refusals.ts'
import type { Call } from './call.ts'
import { findTopic, UNKNOWN_PARTITION } from './leaders.ts'

export const NOT_IN_TRANSACTION = new Failure(
  'INVALID_TXN_STATE',
  'The partition or group is not in an open transaction',
)

type SessionFields = Omit<KafkaRequest<'EndTxn'>, 'committed'>

export async function initProducerId(
  request: KafkaRequest<'InitProducerId'>,
  call: Call,
): Promise<KafkaResponse<'InitProducerId'>> {
  const { transactionalId } = request
  const result = await (transactionalId === null
    ? newProducer(call)
    : startSession(escapeName(transactionalId), request, call))
  return { producerEpoch: -1, ...result }
}

async function newProducer(call: Call): Promise<KafkaResponse<'InitProducerId'>> {
  if (!call.caller.mayOnSomeTopic('write')) return new Failure('CLUSTER_AUTHORIZATION_FAILED')
  const producer = await call.broker.newProducer('kafka')
  return 'kind' in producer ? new Failure('COORDINATOR_LOAD_IN_PROGRESS') : producer
}

async function startSession(
  name: string,
  { transactionTimeoutMs: timeoutMs, producerId, producerEpoch: epoch }: KafkaRequest<'InitProducerId'>,
  call: Call,
): Promise<KafkaResponse<'InitProducerId'>> {
  const coordinator = call.transactionDenial(name) ?? (await localCoordinator(name, call))
  if (coordinator instanceof Failure) return coordinator
  const replaces = producerId === -1 && epoch === -1 ? null : { producerId, epoch }
  if (replaces !== null && !(isProducerId(producerId) && epoch >= 0)) return new Failure('INVALID_REQUEST')
  if (timeoutMs <= 0 || timeoutMs > limits.KAFKA_TRANSACTION_MS_MAX) return new Failure('INVALID_TRANSACTION_TIMEOUT')
  const reply = await coordinator.startSession({ name, owner: call.owner, timeoutMs, replaces })
  if (reply.kind !== 'session-started') return transactionFailure(reply, call.header.version >= 4)
  return { producerId: reply.producerId, producerEpoch: reply.epoch }
}

export async function addPartitionsToTxn(
  request: KafkaRequest<'AddPartitionsToTxn'>,
  call: Call,
): Promise<KafkaResponse<'AddPartitionsToTxn'>> {
  const {
    v3AndBelowTransactionalId: transactionalId,
    v3AndBelowProducerId: producerId,
    v3AndBelowProducerEpoch: producerEpoch,
    v3AndBelowTopics: topics,
  } = request
  await call.catchUpIfUnknown(topics.map(({ name }) => name))
  const checked = await call.map(topics, ({ name, partitions }) => {
    const topic = findTopic(call, 'produce', name)
    return partitions.map((partition): TopicPartitionId | Failure => {
      if (topic instanceof Failure) return topic
      if (topic.config.keyIndex === 'on') return new Failure('POLICY_VIOLATION')
      return partition < 0 || partition >= topic.nextPartition ? UNKNOWN_PARTITION : { topicId: topic.id, partition }
    })
  })
  const partitions = checked.flat()
  const { errorCode } = partitions.every((one) => 'topicId' in one)
    ? await inSession({ transactionalId, producerId, producerEpoch }, call, (coordinator, id) =>
        coordinator.joinSession({ id, partitions, groups: [] }),
      )
    : { errorCode: ErrorCode.OPERATION_NOT_ATTEMPTED }
  return {
    resultsByTopicV3AndBelow: topics.map((topic, t) => ({
      name: topic.name,
      resultsByPartition: checked[t].map((one, p) => ({
        partitionIndex: topic.partitions[p],
        partitionErrorCode: one instanceof Failure ? one.errorCode : errorCode,
      })),
    })),
  }
}

export async function addOffsetsToTxn(
  request: KafkaRequest<'AddOffsetsToTxn'>,
  call: Call,
): Promise<KafkaResponse<'AddOffsetsToTxn'>> {
  const group = escapeName(request.groupId)
  return (
    call.groupDenial('actAsMember', group) ??
    inSession(request, call, (coordinator, id) => coordinator.joinSession({ id, partitions: [], groups: [group] }))
  )
}

export function endTxn(request: KafkaRequest<'EndTxn'>, call: Call): Promise<KafkaResponse<'EndTxn'>> {
  return inSession(request, call, (coordinator, id) =>
    coordinator.endInSession(id, request.committed, () => call.session.isClosed),
  )
}

/** Resolves to the producer's open transaction, which any broker may coordinate. */
export async function findTransaction(
  fields: SessionFields,
  call: Call,
  toFailure: (refusal: TransactionServiceRefusal) => Failure,
): Promise<SessionTransaction | Failure> {
  const id = sessionIdOf(fields, call)
  if (id instanceof Failure) return id
  const found = await call.broker.transactions.findSessionTransaction(id)
  // A client that has given up this request may have begun its next transaction.
  if (call.session.isClosed || found.kind === 'transaction-ended') return NOT_IN_TRANSACTION
  return found.kind === 'session-transaction' ? found : toFailure(found)
}

export async function localCoordinator(name: string, { broker }: Call): Promise<TransactionCoordinator | Failure> {
  const found = (await broker.transactions.coordinators.of(name, true)) ?? ({ kind: 'coordinator-loading' } as const)
  return 'kind' in found ? transactionFailure(found) : found
}

async function inSession(
  fields: SessionFields,
  call: Call,
  run: (coordinator: TransactionCoordinator, id: SessionId) => Promise<TransactionServiceRefusal | null>,
): Promise<Failure | typeof SUCCESS> {
  const id = sessionIdOf(fields, call)
  if (id instanceof Failure) return id
  const coordinator = await localCoordinator(id.name, call)
  if (coordinator instanceof Failure) return coordinator
  const refusal = await run(coordinator, id)
  return refusal === null ? SUCCESS : transactionFailure(refusal, call.header.version >= 2)
}

function sessionIdOf(
  { transactionalId, producerId, producerEpoch: epoch }: SessionFields,
  call: Call,
): SessionId | Failure {
  const name = escapeName(transactionalId)
  const invalid = isProducerId(producerId) && epoch >= 0 ? null : new Failure('INVALID_PRODUCER_ID_MAPPING')
  return call.transactionDenial(name) ?? invalid ?? { name, owner: call.owner, producerId, epoch }
}

function isProducerId(id: number): boolean {
  return Number.isSafeInteger(id) && id >= 0
}
