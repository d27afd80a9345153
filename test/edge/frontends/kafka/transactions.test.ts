// Tests what happens to Kafka transactions as time passes, limits are reached and other parties interfere. The comparison
// with Kafka covers the requests.

import { beforeEach, expect, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import { TransactionMachine } from '../../../../src/core/services/transactions/index.ts'
import { withLimits } from '../../../sim/small-limits.ts'
import {
  addPartitionsRequest,
  firstError,
  type Session,
  transactionalProduceRequest,
} from '../../../support/kafka/transactions.ts'
import { errorOf, KafkaRig } from './kafka-rig.ts'

const TIMEOUT_MS = 10_000

let rig: KafkaRig
beforeEach(() => void (rig = new KafkaRig().start().create('t', 1, { idempotencyMs: 60_000, writerHeader: 'on' })))

function init(transactionalId = 'app'): Session {
  return { transactionalId, ...rig.send('InitProducerId', { transactionalId, transactionTimeoutMs: TIMEOUT_MS }) }
}

const send: (...request: Parameters<KafkaRig['send']>) => string | null = (...request) =>
  errorOf(firstError(rig.send(...request)))
const commit = (session: Session) => send('EndTxn', { ...session, committed: true })
const write = (session: Session, sequence: number, values = [String(sequence)], topic = 't') =>
  send('AddPartitionsToTxn', addPartitionsRequest(session, topic, [0])) ??
  send('Produce', transactionalProduceRequest(session, topic, values, { sequence }))
const join = (topic: string) =>
  send('ConsumerGroupHeartbeat', {
    groupId: 'g',
    memberId: 'm',
    subscribedTopicNames: [topic],
    rebalanceTimeoutMs: 5_000,
    topicPartitions: [],
  })

test('a transaction with a split batch survives a crash, and commits on another connection', () => {
  const [session, values] = [init(), Array<string>(limits.BATCH_RECORDS_MAX + 1).fill('x')]
  expect([write(session, 0, values), rig.crash().values('t')]).toEqual([null, []])
  expect([write(session, 0, values), commit(session), write(session, values.length), commit(session)]).toEqual(
    Array(4).fill(null),
  )
  expect(rig.crash().values('t')).toHaveLength(values.length + 1)
  expect(commit(session)).toBeNull()
})

test.each(['its timeout', 'an operator'])(
  'a producer cannot commit the rest of a transaction that %s has aborted',
  (cause) => {
    const session = init()
    write(session, 0)
    const [{ coordinator, producerId, producerEpoch }] = rig.broker.transactions.all()
    const id = { producerId, producerEpoch, token: null }
    if (cause === 'its timeout') rig.pass(2 * TIMEOUT_MS)
    else
      rig.run(
        rig.broker.transactions.end(coordinator, {
          id,
          by: 'operator',
          isCommitted: false,
          result: null,
          waitMs: 1_000,
        }),
      )
    rig.restart()
    expect([write(session, 1), commit(session), rig.values('t')]).toEqual(['PRODUCER_FENCED', 'PRODUCER_FENCED', []])
  },
)

test('a batch that reuses the sequence of an aborted one is not acknowledged as its duplicate', () => {
  const session = init()
  write(session, 0)
  send('EndTxn', { ...session, committed: false })
  expect(write(session, 0)).toBe('OUT_OF_ORDER_SEQUENCE_NUMBER')
})

test('a producer continues with one retry after the partition has forgotten it', () => {
  const session = init()
  write(session, 0)
  commit(session)
  rig.pass(120_000)
  expect([write(session, 1), write(session, 1), commit(session)]).toEqual(['NOT_ENOUGH_REPLICAS', null, null])
  expect(rig.values('t')).toEqual(['0', '1'])
})

test.each([
  [1, undefined],
  [0, 2],
])('a stopped group at offset %d has lost %p offsets when a record and its marker expire', (committedOffset, lost) => {
  const session = init()
  rig.create('short', 1, { retentionMs: 300_000, segmentMs: 60_000 })
  write(session, 0, ['x'], 'short')
  commit(session)
  for (const offset of [1, committedOffset]) {
    send('OffsetCommit', { groupId: 'g', topics: [{ name: 'short', partitions: [{ committedOffset: offset }] }] })
    rig.pass(100_000)
  }
  rig.restart().pass(900_000)
  expect([rig.values('short'), rig.broker.groups.unreadLosses.of('g')?.lost]).toEqual([[], lost])
})

test.each([
  ['stopped', 1],
  ['running', 1],
  ['stopped', 260],
])('a %s group resumes without a loss after the trailing markers of %d partitions expire', (state, count) => {
  const partitionIndexes = [...Array(count).keys()]
  rig.create('short', count, { retentionMs: 120_000, segmentMs: 60_000 })
  const session = init()
  send('AddPartitionsToTxn', addPartitionsRequest(session, 'short', partitionIndexes))
  commit(session)
  const partitions = partitionIndexes.map((partitionIndex) => ({ partitionIndex, committedOffset: 0 }))
  send('OffsetCommit', { groupId: 'g', topics: [{ name: 'short', partitions }] })
  const fetchOffsets = () =>
    rig
      .send('OffsetFetch', { groupId: 'g', topics: [{ name: 'short', partitionIndexes }] }, 7)
      .topics[0].partitions.map(({ committedOffset }) => committedOffset)
  for (let i = 0; i < 16; i++) {
    if (state === 'running') expect(join('short')).toBeNull()
    rig.pass(30_000)
    if (i === 2) expect(fetchOffsets()).toEqual(Array(count).fill(0))
  }
  rig.pass(120_000)
  rig.write('short', ['new'])
  expect([fetchOffsets(), rig.broker.groups.unreadLosses.of('g')]).toEqual([Array(count).fill(1), null])
  expect(rig.read('short', 1).records).toMatchObject([{ value: 'new' }])
})

test('a plain batch cannot use the id of a transactional producer', () => {
  const session = init()
  const { producerId } = session
  expect(rig.write('t', ['x'], { producerId, producerEpoch: 30_000, sequence: 0 })).toBe('INVALID_TXN_STATE')
  write(session, 0)
  expect(rig.write('t', ['x'], { producerId, sequence: 1 })).toBe('INVALID_TXN_STATE')
  expect([write(session, 1), commit(session), rig.values('t')]).toEqual([null, null, ['0', '1']])
})

test.each([
  ['owner', 'consume', null],
  ['other', 'consume', 'GROUP_AUTHORIZATION_FAILED'],
  ['other', 'alter', null],
] as const)('a commit without a generation in a running group by key %s with %s returns %p', (key, action, error) => {
  const actAs = (name: string) =>
    rig.actAs(name, [
      { actions: ['read', 'write'], topics: ['t'] },
      { actions: ['consume', action], groups: ['g'] },
    ])
  actAs('owner')
  expect(join('t')).toBeNull()
  actAs(key)
  const request = { ...init(), groupId: 'g' }
  send('AddOffsetsToTxn', request)
  expect(send('TxnOffsetCommit', { ...request, topics: [{ name: 't', partitions: [{ committedOffset: 9 }] }] })).toBe(
    error,
  )
})

test('an HTTP transaction with the same name does not fence a Kafka producer', () => {
  const session = init()
  write(session, 0)
  const request = { name: 'app', timeoutMs: TIMEOUT_MS, waitMs: 1_000, partitions: [], request: null }
  expect([rig.run(rig.broker.transactions.begin(request)).kind, commit(session)]).toEqual(['begun', null])
})

test('a topic with a key index rejects a transaction', () => {
  rig.create('indexed', 1, { keyIndex: 'on' })
  expect(write(init(), 0, ['x'], 'indexed')).toBe('POLICY_VIOLATION')
})

test('new names evict unused ones at the limit, but not one with an open transaction', () => {
  withLimits({ KAFKA_TRANSACTIONAL_IDS_MAX: 2 }, () => {
    const [open, unused] = [init('open'), init('unused')]
    write(open, 0)
    for (let i = 0; i < 150; i++) expect(init(`checkpoint-${i}`).producerEpoch).toBe(0)
    expect(rig.send('ListTransactions', {}).transactionStates).toHaveLength(2 * 16)
    expect([commit(open), write(unused, 0)]).toEqual([null, 'INVALID_PRODUCER_ID_MAPPING'])
  })
})

test('a name gets a new producer id before its epoch overflows, and the old id is fenced', () => {
  const machine = new TransactionMachine({
    tokenOf: () => '',
    lossesOf: () => [],
  })
  const start = (producerId: number, replaces: { producerId: number; epoch: number } | null = null) => {
    const { records, reply } = machine.decide(
      { kind: 'start-session', name: 'app', timeoutMs: 1, replaces, fresh: { producerId, secret: '' } },
      0,
    )
    for (const record of records) machine.apply(record)
    return reply
  }
  for (let epoch = 0; epoch < 0x7ffe; epoch++) start(1)
  const last = { producerId: 1, epoch: 0x7ffe }
  expect([start(2), start(3, last), start(4, last)]).toMatchObject([
    last,
    { producerId: 3, epoch: 0 },
    { producerId: 3, epoch: 0 },
  ])
  expect(machine.decide({ kind: 'describe-session', id: { name: 'app', ...last } }, 0).reply.kind).toBe(
    'transaction-fenced',
  )
})
