// The steps of the comparison that use transactions.

import { ErrorCode } from '../../../../src/edge/frontends/kafka/protocol/errors.ts'
import { waitUntil } from '../../../support/broker-process.ts'
import { addPartitionsRequest, type Session, transactionalProduceRequest } from '../../../support/kafka/transactions.ts'
import { type Request, defaultVersion, EPOCH_VERSIONS } from '../../../support/kafka/wire-client.ts'
import { GroupSteps } from './group-steps.ts'
import type { Round } from './round.ts'

let lastWrite: Promise<unknown> = Promise.resolve()

/** Kafka verifies concurrent transactional writes in one batch, and the version of one selects the error codes of all. */
function writeAlone(write: () => Promise<unknown>): Promise<unknown> {
  return (lastWrite = lastWrite.then(write, write))
}

class ProducerSteps {
  readonly group: GroupSteps
  readonly transactionalId: string
  readonly #round: Round

  private constructor(group: GroupSteps) {
    this.group = group
    this.transactionalId = group.groupId
    this.#round = group.round
  }

  static async open(round: Round, name: string): Promise<ProducerSteps> {
    for (const api of ['Produce', 'TxnOffsetCommit', 'EndTxn'] as const)
      round.versions[api] ??= Math.min(round.version(api), defaultVersion(api))
    const steps = new ProducerSteps(await GroupSteps.open(round, name))
    await waitUntil(async () => {
      await round.client.send('FindCoordinator', { key: steps.transactionalId, keyType: 1 }, 3)
      const { errorCode } = await round.client.send('InitProducerId', { transactionalId: null })
      return errorCode === 0 && (await steps.#describe()).errorCode === ErrorCode.TRANSACTIONAL_ID_NOT_FOUND
    })
    return steps
  }

  /** Kafka asks for a retry while it aborts an open transaction. Only the last response is noted. */
  async init(step: string, changes: Request<'InitProducerId'> = {}): Promise<Session> {
    const { transactionalId } = this
    const request = { transactionalId, transactionTimeoutMs: 120_000, ...changes }
    const { errorCode, producerId, producerEpoch } = await this.#round.step('InitProducerId', step, request)
    if (errorCode !== ErrorCode.CONCURRENT_TRANSACTIONS) return { transactionalId, producerId, producerEpoch }
    await this.waitWhile(/Prepare/)
    return this.init(step, changes)
  }

  add(step: string, session: Session, partitions = [0]): Promise<unknown> {
    return this.#round.step('AddPartitionsToTxn', step, addPartitionsRequest(session, this.group.topic, partitions))
  }

  produce(step: string, session: Session, sequence: number, partition = 0): Promise<unknown> {
    const request = transactionalProduceRequest(session, this.group.topic, ['x'], { partition, sequence })
    return writeAlone(() =>
      this.#round.step('Produce', step, request, {
        select: ({ responses }) =>
          responses[0].partitionResponses.map(({ errorCode, baseOffset }) => ({ errorCode, baseOffset })),
      }),
    )
  }

  addGroup(step: string, session: Session): Promise<unknown> {
    return this.#round.step('AddOffsetsToTxn', step, { ...session, groupId: this.group.groupId })
  }

  commitOffset(
    step: string,
    session: Session,
    committedOffset: number,
    member: Request<'TxnOffsetCommit'> = {},
  ): Promise<unknown> {
    const { groupId, topic: name } = this.group
    const partitions = [{ committedOffset, committedLeaderEpoch: 3, committedMetadata: 'ü' }, { partitionIndex: 2 }]
    const request = { ...session, groupId, ...member, topics: [{ name, partitions }] }
    return writeAlone(() => this.#round.step('TxnOffsetCommit', step, request))
  }

  async end(step: string, session: Session, committed: boolean): Promise<Session> {
    const { producerId, producerEpoch } = await this.#round.step('EndTxn', step, { ...session, committed })
    await this.waitWhile(/Prepare/)
    return { ...session, producerId, producerEpoch }
  }

  /** Notes the responses to a whole transaction. */
  async run(step: string, session: Session, sequence: number, committed = true): Promise<void> {
    await this.add(step, session)
    await this.produce(step, session, sequence)
    await this.addGroup(step, session)
    await this.commitOffset(step, session, sequence)
    await this.end(step, session, committed)
  }

  async inspect(step: string, { producerId }: Session): Promise<void> {
    const { round, groupId, topic: name } = this.group
    await round.step(
      'DescribeTransactions',
      step,
      { transactionalIds: [this.transactionalId] },
      {
        select: ({ transactionStates: [one] }) => ({
          ...one,
          topics: one.topics.filter(({ topic }) => topic === name),
        }),
      },
    )
    const stateFilters = round.random.pick([[], ['Ongoing', 'other'], ['Empty', 'CompleteCommit']])
    await round.step('ListTransactions', step, { producerIdFilters: [producerId], stateFilters })
    const topics = [{ name, partitionIndexes: [0, 2] }]
    await round.step('DescribeProducers', step, { topics })
    await round.step('OffsetFetch', step, { groupId, topics, groups: [{ groupId, topics }], requireStable: true })
    for (const isolationLevel of [0, 1])
      await round.step('ListOffsets', `${step} at level ${isolationLevel}`, {
        replicaId: -1,
        isolationLevel,
        topics: [{ name, partitions: [{ timestamp: -1 }] }],
      })
  }

  waitWhile(states: RegExp): Promise<void> {
    return waitUntil(async () => !states.test((await this.#describe()).transactionState))
  }

  async #describe(): Promise<{ errorCode: number; transactionState: string }> {
    return (await this.#round.client.send('DescribeTransactions', { transactionalIds: [this.transactionalId] }))
      .transactionStates[0]
  }
}

export async function transactionSteps(round: Round): Promise<void> {
  const producer = await ProducerSteps.open(round, 'transactions')
  const { transactionalId, group } = producer
  await round.step('FindCoordinator', 'of a transaction', {
    keyType: 1,
    key: transactionalId,
    coordinatorKeys: [transactionalId],
  })
  const stranger = { transactionalId, producerId: 987_654, producerEpoch: 0 }
  await producer.run('of an unknown name', stranger, 0)
  await producer.inspect('of an unknown name', stranger)
  for (const transactionTimeoutMs of [0, 86_400_000])
    await producer.init(`with a timeout of ${transactionTimeoutMs}`, { transactionTimeoutMs })
  const session = await producer.init('of a new name')
  await producer.run('of another producer id', stranger, 0)
  await producer.end('before a transaction', session, round.random.chance(0.5))
  await producer.produce('before a transaction', session, 0)
  await producer.add('with an unknown partition', session, [0, 2])
  await producer.inspect('before a transaction', session)

  await producer.add('that begins a transaction', session)
  await producer.produce('in a transaction', session, 0)
  await producer.produce('repeated in a transaction', session, 0)
  await producer.produce('after a gap in a transaction', session, 5)
  await producer.produce('outside its transaction', session, 0, 1)
  await producer.commitOffset('outside its transaction', session, 1)
  await producer.addGroup('in a transaction', session)
  await producer.commitOffset('in a transaction', session, 9)
  await producer.commitOffset('backwards', session, 7)
  await producer.inspect('during a transaction', session)
  await producer.end('that commits', session, true)
  await producer.end('that commits again', session, true)
  await producer.end('that aborts after a commit', session, false)
  await producer.produce('after a commit', session, 1)
  await producer.inspect('after a commit', session)
  await producer.run('of an aborted transaction', session, 1, false)
  await producer.end('that commits after an abort', session, true)
  await producer.inspect('after an abort', session)

  const { memberId, generationId } = await group.join('for a transaction', round.client)
  await producer.addGroup('of a group with a member', session)
  await producer.commitOffset('without a member', session, 1)
  await producer.commitOffset('of a member', session, 2, { memberId, generationIdOrMemberEpoch: generationId })
  await producer.commitOffset('of another generation', session, 3, { memberId, generationIdOrMemberEpoch: 9 })
  await producer.commitOffset('of a stranger', session, 4, {
    memberId: 'stranger',
    generationIdOrMemberEpoch: generationId,
  })
  await producer.end('with only offsets', session, true)
  await producer.inspect('after a commit of offsets', session)
  await producer.init('with a timeout of an hour', { transactionTimeoutMs: 3_600_000 })
}

export async function fencingSteps(round: Round): Promise<void> {
  const producer = await ProducerSteps.open(round, 'fencing')
  const zombie = await producer.init('of a future zombie')
  await producer.add('of a future zombie', zombie)
  await producer.produce('of a future zombie', zombie, 0)
  const successor = await producer.init('of a successor')
  await producer.run('of a zombie', zombie, 1)
  await producer.run('of a successor', successor, 0)
  await producer.inspect('of a successor', successor)
  await producer.init('of a zombie', zombie)
  await producer.init('that raises its epoch', successor)
  await producer.init('that raises its epoch, repeated', successor)
  await producer.init('without an epoch', { producerId: successor.producerId })

  const slow = await producer.init('of a slow producer', { transactionTimeoutMs: 1 })
  await producer.add('of a slow producer', slow, [1])
  await producer.waitWhile(/Ongoing|Prepare/)
  await producer.run('after a timeout', slow, 0)
  await producer.end('that aborts after a timeout', slow, false)
  await producer.inspect('after a timeout', slow)
  await producer.init('after a timeout', slow)
}

export async function epochSteps(round: Round): Promise<void> {
  round.versions = { ...EPOCH_VERSIONS }
  const producer = await ProducerSteps.open(round, 'epochs')
  const unused = await producer.init('with epochs')
  await producer.end('that commits an empty epoch', unused, true)
  const first = await producer.end('that aborts an empty epoch', unused, false)
  await producer.produce('in an aborted epoch', unused, 0)
  await producer.produce('that adds its partition', first, 0)
  await producer.commitOffset('that adds its group', first, 5)
  await producer.inspect('during an epoch', first)
  const second = await producer.end('that commits an epoch', first, true)
  await producer.end('that commits an epoch again', first, true)
  await producer.end('that aborts a committed epoch', first, false)
  await producer.produce('in the next epoch', second, 0)
  await producer.end('that is late', first, true)
  await producer.produce('that is late', first, 1)
  await producer.commitOffset('that is late', first, 6)
  await producer.end('that aborts an epoch', second, false)
  await producer.end('that aborts an epoch again', second, false)
  await producer.end('that commits an aborted epoch', second, true)
  await producer.inspect('after an epoch', second)
  await producer.init('after a lost response', second)
}
