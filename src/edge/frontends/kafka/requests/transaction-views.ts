// Lists and describes Kafka transactions and producers. A caller sees its own transactional ids, or all with `monitor`.

import { isKafkaProducerId, KAFKA_SEQUENCES } from '../../../../core/foundation/base/index.ts'
import { Replica } from '../../../../core/data/replicas/index.ts'
import {
  hasSession,
  type SessionRecord,
  type TransactionStateRecord,
  EXHAUSTED_SESSION_EPOCH,
  isTransactionComplete,
} from '../../../../core/services/transactions/index.ts'
import { Failure } from '../protocol/errors.ts'
import type { KafkaRequest, KafkaResponse } from '../protocol/frames.ts'
import { escapeName, unescapeName } from '../protocol/identifiers.ts'
import { transactionFailure } from '../protocol/refusals.ts'
import { type Call, distinctBy } from './call.ts'
import { isListed } from './cluster.ts'
import { findLeader, findTopic, NOT_LEADER } from './leaders.ts'
import { localCoordinator } from './transactions.ts'

const STATE_NAMES: Readonly<Record<SessionRecord['state'], string>> = {
  open: 'Ongoing',
  committing: 'PrepareCommit',
  aborting: 'PrepareAbort',
  committed: 'CompleteCommit',
  aborted: 'CompleteAbort',
}
const KNOWN_STATES = new Set([...Object.values(STATE_NAMES), 'Empty', 'Dead', 'PrepareEpochFence'])

function summarize({ name, producerId, state, session }: SessionRecord): {
  transactionalId: string
  producerId: number
  transactionState: string
} {
  return {
    transactionalId: unescapeName(name),
    producerId,
    transactionState: session.isUnused ? 'Empty' : STATE_NAMES[state],
  }
}

export async function listTransactions(
  request: KafkaRequest<'ListTransactions'>,
  call: Call,
): Promise<KafkaResponse<'ListTransactions'>> {
  const mayMonitor = call.admits('listTransactions')
  if (!mayMonitor && !call.admits('beginTransaction')) return { transactionStates: [] }
  const { coordinators } = call.permitted.transactions
  const [states, producerIds] = [new Set(request.stateFilters), new Set(request.producerIdFilters)]
  const startedBefore = request.durationFilter < 0 ? Infinity : call.context.clock.now() - request.durationFilter
  const { owner } = call
  const transactionStates: ReturnType<typeof summarize>[] = []
  for (const { partition, remoteCoordinator } of coordinators.partitions()) {
    // Flink aborts what this list shows, so it must not omit the transactions of a coordinator that is unavailable.
    if (remoteCoordinator?.leader) continue
    const coordinator = await coordinators.at(partition)
    const records = 'kind' in coordinator ? coordinator : await coordinator.records()
    if ('kind' in records) return new Failure('COORDINATOR_LOAD_IN_PROGRESS')
    await call.broker.inSlices(records.values(), (record) => {
      // A producer id whose epochs are used up has a successor with the same name.
      if (record.session?.epoch === EXHAUSTED_SESSION_EPOCH && isTransactionComplete(record)) return
      if (!hasSession(record) || !(mayMonitor || (record.owner ?? owner) === owner)) return
      if (record.startedAt >= startedBefore || (producerIds.size > 0 && !producerIds.has(record.producerId))) return
      const summary = summarize(record)
      if (states.size === 0 || states.has(summary.transactionState)) transactionStates.push(summary)
    })
  }
  return { transactionStates, unknownStateFilters: [...states.difference(KNOWN_STATES)] }
}

export async function describeTransactions(
  request: KafkaRequest<'DescribeTransactions'>,
  call: Call,
): Promise<KafkaResponse<'DescribeTransactions'>> {
  const transactionStates = await call.map(new Set(request.transactionalIds), async (transactionalId) => {
    const found = await findSession(escapeName(transactionalId), call)
    if (found instanceof Failure) return { transactionalId, ...found }
    const { state, session, timeoutMs, startedAt } = found
    const unmarked = state === 'committed' || state === 'aborted' ? [] : found.partitions
    return {
      ...summarize(found),
      producerEpoch: session.epoch,
      transactionTimeoutMs: timeoutMs,
      transactionStartTimeMs: session.isUnused ? -1 : startedAt,
      topics: unmarked.flatMap(({ topicId, partitions }) => {
        const topic = call.broker.image.topicById(topicId)?.name
        return topic !== undefined && isListed(call, topic) ? [{ topic, partitions }] : []
      }),
    }
  })
  return { transactionStates }
}

async function findSession(name: string, call: Call): Promise<SessionRecord | Failure> {
  const coordinator =
    (call.admits('listTransactions') ? null : call.transactionDenial(name)) ?? (await localCoordinator(name, call))
  if (coordinator instanceof Failure) return coordinator
  const records = await coordinator.records()
  if ('kind' in records) return transactionFailure(records)
  const own = coordinator.sessionNamed(name, call.owner)
  // An operator who has terminated a transaction has a session too, which must not hide that of the producer.
  const used = call.admits('listTransactions') ? coordinator.usedSessionsNamed(name) : []
  let found = used.find(({ state }) => state === 'open') ?? used.at(0) ?? own
  const keepNewest = (record: TransactionStateRecord): void => {
    if (hasSession(record) && record.name === name && record.startedAt > (found?.startedAt ?? -1)) found = record
  }
  if (found === null && call.admits('listTransactions')) await call.broker.inSlices(records.values(), keepNewest)
  return found ?? new Failure('TRANSACTIONAL_ID_NOT_FOUND')
}

export async function describeProducers(
  request: KafkaRequest<'DescribeProducers'>,
  call: Call,
): Promise<KafkaResponse<'DescribeProducers'>> {
  const topics = await call.map(
    distinctBy(request.topics, ({ name }) => name),
    async ({ name, partitionIndexes }) => ({
      name,
      partitions: await call.map(new Set(partitionIndexes), async (partitionIndex) => {
        const leader = findLeader(call, findTopic(call, 'getTopic', name), partitionIndex)
        if (!(leader instanceof Replica)) return { partitionIndex, ...leader }
        if (leader.isLoading) return { partitionIndex, ...NOT_LEADER }
        return { partitionIndex, activeProducers: await listProducers(leader, call) }
      }),
    }),
  )
  return { topics }
}

/** Includes the producers of open transactions that have been idle for longer than `idempotencyMs`. */
async function listProducers({ producerAccess }: Replica, call: Call): Promise<object[]> {
  const listed = new Map<number, object>()
  const note = (producerId: number, epoch: number, fields: object): void => {
    if (isKafkaProducerId(producerId))
      listed.set(producerId, {
        ...listed.get(producerId),
        producerId,
        producerEpoch: epoch | 0,
        coordinatorEpoch: -1,
        ...fields,
      })
  }
  await call.broker.inSlices(producerAccess.producers, ({ producerId, epoch, batches }) => {
    for (const { baseSequence, count, appendedAt } of batches.slice(-1))
      note(producerId, epoch, { lastSequence: (baseSequence + count - 1) % KAFKA_SEQUENCES, lastTimestamp: appendedAt })
  })
  await call.broker.inSlices([...producerAccess.openTransactions], ({ producerId, producerEpoch, firstOffset }) =>
    note(producerId, producerEpoch, { currentTxnStartOffset: firstOffset }),
  )
  return [...listed.values()]
}
