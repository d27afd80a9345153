// Tests transactions that each have their own epoch (KIP-890), and transactional ids that several principals use.

import { beforeEach, expect, test } from 'bun:test'
import { ALL_GRANTS, type Grant } from '../../../../src/core/foundation/access/index.ts'
import { sharedIdFindings } from '../../../../src/core/health/index.ts'
import { type Session, transactionalProduceRequest } from '../../../support/kafka/transactions.ts'
import { EPOCH_VERSIONS } from '../../../support/kafka/wire-client.ts'
import { errorOf, KafkaRig, override } from './kafka-rig.ts'

const named = { transactionalId: 'app', transactionTimeoutMs: 10_000 }
const WRITER: Grant[] = [{ actions: ['write'], topics: ['t'] }]

let rig: KafkaRig
beforeEach(() => void (rig = new KafkaRig().start().create('t')))

const init = (): Session => ({ ...named, ...rig.send('InitProducerId', named) })
function terminate() {
  using _ = override(rig.actAs('admin', [...ALL_GRANTS]).client, { clientId: 'adminclient-1' })
  return rig.errorFrom('InitProducerId', named)
}
const write = (session: Session, value: string, sequence = 0, topic = 't') =>
  rig.errorFrom('Produce', transactionalProduceRequest(session, topic, [value], { sequence }), EPOCH_VERSIONS.Produce)
const end = (session: Session, committed: boolean) => ({
  ...session,
  ...rig.send('EndTxn', { ...session, committed }, EPOCH_VERSIONS.EndTxn),
})

test.each([true, false])('late requests of a transaction with committed=%p do not affect the next', (committed) => {
  const first = init()
  write(first, 'a')
  const second = end(first, committed)
  rig.crash()
  expect(end(first, committed)).toEqual(second)
  expect([errorOf(end(first, !committed)), write(second, 'b')]).toEqual(['INVALID_TXN_STATE', null])
  expect([errorOf(end(first, committed)), write(first, 'late', 1)]).toEqual([
    'PRODUCER_FENCED',
    'INVALID_PRODUCER_EPOCH',
  ])
  expect([write(second, 'c', 1), errorOf(end(second, !committed))]).toEqual([null, null])
  expect(rig.values('t')).toEqual(committed ? ['a'] : ['b', 'c'])
})

test('an abort fences a first write that is still on its way', () => {
  const first = init()
  const second = end(first, false)
  expect([write(first, 'late'), errorOf(end(second, true))]).toEqual(['INVALID_PRODUCER_EPOCH', 'INVALID_TXN_STATE'])
})

test('after a timeout, a producer cannot commit, but continues after an abort unless it has a successor', () => {
  const slow = init()
  write(slow, 'a')
  rig.pass(20_000)
  expect([write(slow, 'b', 1), errorOf(end(slow, true))]).toEqual(['INVALID_PRODUCER_EPOCH', 'PRODUCER_FENCED'])
  const next = end(slow, false)
  expect(write(next, 'c')).toBeNull()
  init()
  expect([errorOf(end(next, false)), rig.values('t')]).toEqual(['PRODUCER_FENCED', []])
})

test('a commit can be repeated in the older protocol', () => {
  const session = init()
  write(session, 'a')
  end(session, true)
  expect(rig.errorFrom('EndTxn', { ...session, committed: true })).toBeNull()
})

test('the commit that uses up the epochs returns a new producer id, also when it is repeated', () => {
  const last = { ...init(), producerEpoch: 0x7ffe }
  override(rig.broker.transactions.coordinators.localCoordinator('app')!.sessionNamed('app', undefined)!.session, {
    epoch: last.producerEpoch,
  })
  write(last, 'a')
  const next = end(last, true)
  expect([next.producerId > last.producerId, next.producerEpoch]).toEqual([true, 0])
  rig.crash()
  expect([end(last, true), write(next, 'b')]).toEqual([next, null])
  expect([errorOf(end(last, true)), errorOf(end(next, true)), rig.values('t')]).toEqual([
    'PRODUCER_FENCED',
    null,
    ['a', 'b'],
  ])
  expect(rig.send('ListTransactions', {}).transactionStates).toHaveLength(1)
})

test('a write adds only the partitions that the caller may write in a transaction', () => {
  rig.create('secret').create('indexed', 1, { keyIndex: 'on' })
  rig.actAs('a', [{ actions: ['write'], topics: ['t', 'indexed'] }])
  const request = transactionalProduceRequest(init(), 't', ['x'], {})
  const topicData = ['t', 'secret', 'indexed'].map((name) => ({ ...request.topicData![0], name }))
  const { responses } = rig.send('Produce', { ...request, topicData }, EPOCH_VERSIONS.Produce)
  expect(responses.map((one) => errorOf(one.partitionResponses[0]))).toEqual([
    null,
    'TOPIC_AUTHORIZATION_FAILED',
    'POLICY_VIOLATION',
  ])
  expect([...rig.broker.transactions.all()][0].partitions).toHaveLength(1)
})

test('an operator terminates the transaction of another key, and then sees it as aborted', () => {
  for (let round = 0; round < 2; round++) {
    const open = rig.actAs('app', WRITER).transact('t', ['x'], 'leave open')
    expect(terminate()).toBeNull()
    expect(rig.send('DescribeTransactions', { transactionalIds: ['app'] }).transactionStates).toMatchObject([
      { producerId: open.producerId, transactionState: 'CompleteAbort' },
    ])
    expect(rig.actAs('app', WRITER).errorFrom('EndTxn', { ...open, committed: true })).toBe('PRODUCER_FENCED')
  }
  expect([rig.values('t'), sharedIdFindings(rig.broker)]).toEqual([[], []])
})

test('an id that two keys use gives a notice, and an operator who has used it can still terminate it', () => {
  rig.actAs('admin', [...ALL_GRANTS]).transact('t', ['a'], 'commit')
  const open = rig.actAs('app', WRITER).transact('t', ['b'], 'leave open')
  const describeState = () =>
    rig.send('DescribeTransactions', { transactionalIds: ['app'] }).transactionStates[0].transactionState
  rig.actAs('admin', [...ALL_GRANTS])
  expect([describeState(), terminate(), describeState()]).toEqual(['Ongoing', null, 'CompleteAbort'])
  expect(rig.actAs('app', WRITER).errorFrom('EndTxn', { ...open, committed: true })).toBe('PRODUCER_FENCED')
  expect(sharedIdFindings(rig.broker)).toMatchObject([{ code: 'kafka-id-shared' }])
  rig.restart(2 * 86_400_000).pass(1_000)
  expect(sharedIdFindings(rig.broker)).toEqual([])
})

test.each([
  ['a producer with every permission', [...ALL_GRANTS], 'producer-app'],
  ['an admin client without operate', WRITER, 'adminclient-1'],
])('%s leaves the transaction of another key open', (_, grants, clientId) => {
  const open = rig.actAs('app', WRITER).transact('t', ['a'], 'leave open')
  rig.actAs('other', grants).client.clientId = clientId
  rig.transact('t', ['b'], 'commit')
  expect(rig.actAs('app', WRITER).errorFrom('EndTxn', { ...open, committed: true })).toBeNull()
})

test.each([
  ['kgo', 'UNKNOWN_PRODUCER_ID'],
  ['apache-kafka-java', 'INVALID_PRODUCER_ID_MAPPING'],
] as const)('the client %s gets %s for a forgotten id', (clientSoftwareName, code) => {
  rig.send('ApiVersions', { clientSoftwareName, clientSoftwareVersion: '1' })
  const forgotten = { ...init(), transactionalId: 'forgotten' }
  expect([write(forgotten, 'a'), errorOf(end(forgotten, false))]).toEqual([code, code])
})
