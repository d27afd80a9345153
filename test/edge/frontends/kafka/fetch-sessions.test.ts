// Tests that a fetch session reports every change of its partitions and nothing else, within its memory.

import { beforeEach, expect, test } from 'bun:test'
import type { Grant } from '../../../../src/core/foundation/access/index.ts'
import { decodeBatches, encodeBatch } from '../../../support/kafka/batches.ts'
import type { Request, WireClient } from '../../../support/kafka/wire-client.ts'
import { errorOf, KafkaRig, override } from './kafka-rig.ts'

const WAIT_MS = 5_000

let rig: KafkaRig
beforeEach(() => void (rig = new KafkaRig().start().create('t', 3)))

const listing = (partitions: number[], fetchOffset = 0) => ({
  topics: [
    { topic: 't', partitions: partitions.map((partition) => ({ partition, fetchOffset, partitionMaxBytes: 1 << 20 })) },
  ],
})
const write = (partition: number) => rig.run(rig.listener.connect().produce('t', encodeBatch(['x']), partition))

/** `next` sends an incremental fetch, calls `meanwhile` during its wait, and returns the error or the news. */
function open(client: WireClient = rig.client) {
  const { sessionId, responses } = rig.run(client.send('Fetch', { sessionEpoch: 0, ...listing([0, 1]) }, 12))
  expect(responses[0].partitions).toHaveLength(2)
  let sessionEpoch = 0
  const next = (changes: Request<'Fetch'> = {}, meanwhile?: () => unknown) => {
    const request = { sessionId, sessionEpoch: ++sessionEpoch, minBytes: 1, maxWaitMs: WAIT_MS, ...changes }
    const [startMs, sent] = [rig.clock.monotonic(), client.send('Fetch', request, 12)]
    rig.pass(100)
    meanwhile?.()
    const response = rig.run(sent)
    const news = response.responses.flatMap(({ partitions }) =>
      partitions.map((one) => `${one.partitionIndex}: ${errorOf(one) ?? decodeBatches(one.records).records.length}`),
    )
    return errorOf(response) ?? [...news, ...(rig.clock.monotonic() - startMs >= WAIT_MS ? ['waited'] : [])]
  }
  return { sessionId, next, client }
}

test.each([1, 10])('with minBytes=%d, a response repeats a record until the client has moved on', (minBytes) => {
  const { next } = open()
  expect(next({ minBytes })).toEqual(['waited'])
  expect(next({ minBytes }, () => write(1))).toEqual(['1: 1'])
  expect(next({ minBytes })).toEqual(['1: 1'])
  expect(next({ minBytes, ...listing([1], 1) })).toEqual(['waited'])
  rig.run(rig.broker.trim('t', 1, 1))
  expect(next({ minBytes })).toEqual(['1: 0', 'waited'])
})

test('a session follows a rebalance', () => {
  const { next } = open()
  for (const partition of [0, 2]) write(partition)
  expect(next({ ...listing([2]), forgottenTopicsData: [{ topic: 't', partitions: [0] }] })).toEqual(['2: 1'])
})

test('a session reports the loss of a leader, and its return', () => {
  const { next } = open()
  {
    using _ = override(rig.broker.route(rig.broker.image.topicNamed('t')!.id)!.replica(0)!, { hasEnded: true })
    expect(next()).toEqual(['0: NOT_LEADER_OR_FOLLOWER'])
  }
  expect(next()).toEqual(['0: 0', 'waited'])
})

test('a session returns no record after its grant has been removed', () => {
  const grants: Grant[] = [
    { actions: ['write'], topics: ['t'] },
    { actions: ['read'], topics: ['t'] },
  ]
  const { next } = open(rig.actAs('reader', grants).client)
  expect(next({}, () => [grants.pop(), write(0)])).toEqual([0, 1].map((one) => `${one}: TOPIC_AUTHORIZATION_FAILED`))
})

test('a session needs its epoch and its connection, and ends with a sessionless fetch', () => {
  const { sessionId, next } = open()
  expect(next({ sessionEpoch: 5 })).toBe('INVALID_FETCH_SESSION_EPOCH')
  expect(open(rig.listener.connect()).next({ sessionId })).toBe('FETCH_SESSION_ID_NOT_FOUND')
  next({ sessionEpoch: -1 })
  expect(next({ sessionEpoch: 1 })).toBe('FETCH_SESSION_ID_NOT_FOUND')
})

test('at the memory limit, clients are served without a session until another session ends', () => {
  Object.assign(rig.broker.budgets, { kafkaFetchSessionsBytesMax: 8 * 800 })
  rig.listen()
  const openMany = (length: number) => Array.from({ length }, () => open(rig.listener.connect()))
  const sessions = openMany(9)
  expect(sessions.findIndex(({ sessionId }) => sessionId === 0)).toBe(8)
  expect(sessions[0].next(listing([2]))).toBe('FETCH_SESSION_ID_NOT_FOUND')
  sessions[1].client.close()
  rig.pass(100)
  expect(openMany(3).findIndex(({ sessionId }) => sessionId === 0)).toBe(2)
})

test.each([-1, 0])('a full fetch without partitions returns at once with the epoch %d', (sessionEpoch) => {
  expect(open().next({ sessionEpoch })).toEqual([])
  expect(open().next({ sessionEpoch, ...listing([]) })).toEqual([])
  expect(open().next({ sessionEpoch, ...listing([0]) })).toEqual(['0: 0', 'waited'])
})
