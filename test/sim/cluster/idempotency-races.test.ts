// Tests requests that reach different brokers at about the same time with one Idempotency-Key.

import { expect, spyOn, test } from 'bun:test'
import { limits } from '../../../src/core/foundation/base/index.ts'
import type { Broker } from '../../../src/core/broker/index.ts'
import type { ProduceRequest, ProduceSession } from '../../../src/core/data/produce/index.ts'
import { CLAIM_LIFETIME_MS, RecordKeyClaims } from '../../../src/core/data/produce/record-key-claims.ts'
import { RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import { hashIdempotencyKey } from '../../../src/edge/wire/index.ts'
import { addRecordsToSession, buildIdempotencyKey, buildProduceRequest } from '../../support/broker-rig.ts'
import { startHealthyCluster } from './healthy-cluster.ts'

test('only one of the requests that use a key for different partitions is stored', () => {
  const cluster = startHealthyCluster()
  const brokers = cluster.brokers.map(({ life }) => life!.broker!)
  cluster.finish(brokers[0].submit({ kind: 'create-topic', name: 't', partitions: 3 }))
  cluster.pass(3_000)
  Object.assign(cluster.links.times, { delayMsMean: 2 })
  for (let round = 0; round < 100; round++) {
    const outcomes = brokers.map(async (broker, partition) => {
      await new Promise<void>((resolve) => cluster.world.after(cluster.random.between(0, round / 2), resolve))
      const request = buildProduceRequest('t', { partition, idempotency: buildIdempotencyKey(`${round}`) })
      const session = (await broker.openProduce(request)) as ProduceSession
      addRecordsToSession(session, [`${partition}`])
      return (await session.finish()).refusal?.kind ?? 'stored'
    })
    expect(cluster.finish(Promise.all(outcomes)).sort()).toEqual(['key-conflict', 'key-conflict', 'stored'])
  }
})

function startWithOnePartition() {
  const cluster = startHealthyCluster()
  const brokers = cluster.brokers.map(({ life }) => life!.broker!)
  cluster.finish(brokers[0].submit({ kind: 'create-topic', name: 't', partitions: 1 }))
  cluster.pass(1_000)
  const leaderIndex = cluster.image!.topicNamed('t')!.partitions[0].leader! - 1
  return { cluster, brokers, leaderIndex, leader: brokers[leaderIndex], other: brokers[(leaderIndex + 1) % 3] }
}

/** Opens and fills a session, which is optimistic if another broker leads the only partition. */
async function fill(broker: Broker, key: string, values: string[], fields: Partial<ProduceRequest> = {}) {
  const refill = (session: unknown): void => addRecordsToSession(session as ProduceSession, values)
  const request = buildProduceRequest('t', { idempotency: buildIdempotencyKey(key), refill, ...fields })
  const session = (await broker.openProduce(request)) as ProduceSession
  refill(session)
  return session
}

async function finish(session: ProduceSession): Promise<string> {
  const { refusal, replayed, count } = await session.finish()
  return refusal?.kind ?? `${replayed ? 'replayed' : 'stored'} ${count}`
}

test('one of several equal requests is stored and the others are replayed, whether or not they lock the key', () => {
  const { cluster, brokers } = startWithOnePartition()
  Object.assign(cluster.links.times, { delayMsMean: 2 })
  for (let round = 0; round < 100; round++) {
    const outcomes = brokers.map(async (broker, i) => {
      await new Promise<void>((resolve) => cluster.world.after(cluster.random.between(0, round / 2), resolve))
      return fill(broker, `${round}`, ['a'], { streaming: round % 3 === i }).then(finish)
    })
    expect(cluster.finish(Promise.all(outcomes)).sort()).toEqual(['replayed 1', 'replayed 1', 'stored 1'])
  }
})

test('an optimistic request completes a shorter attempt, detects a conflict, and stores several batches', () => {
  const { cluster, other } = startWithOnePartition()
  const produce = (key: string, ...values: string[]): string => cluster.finish(fill(other, key, values).then(finish))
  expect([produce('k', 'a'), produce('k', 'a', 'b')]).toEqual(['stored 1', 'stored 2'])
  expect([produce('k', 'a'), produce('k', 'c'), produce('k')]).toEqual(Array(3).fill('key-conflict'))
  const large = Array<string>(12).fill('x'.repeat(100_000))
  expect([produce('large', ...large), produce('large', ...large)]).toEqual(['stored 12', 'replayed 12'])
})

test('a retry that a late batch of the first attempt overtakes is not a conflict, and can be retried', () => {
  const { cluster, leader, other } = startWithOnePartition()
  const { peers } = cluster.brokerOf(other.identity.nodeId)!.life!
  const send = peers.send.bind(peers)
  const delayed: Parameters<typeof send>[] = []
  spyOn(peers, 'send').mockImplementation((...message) =>
    Buffer.concat(message[3]).includes('first') ? delayed.push(message) > 0 : send(...message),
  )
  const values = ['first', 'second']
  expect(cluster.finish(fill(other, 'k', values, { streaming: true, timeoutMs: 10 }).then(finish))).toBe('ack-timeout')
  const retry = cluster.finish(fill(leader, 'k', values.slice(0, 1), { streaming: true }))
  for (const message of delayed) send(...message)
  cluster.pass(10)
  retry.flush()
  addRecordsToSession(retry, values.slice(1))
  expect(cluster.finish(finish(retry))).toBe('leader-lost')
  expect(cluster.finish(fill(leader, 'k', values).then(finish))).toBe('replayed 2')
})

test('an optimistic request finds its key in a partition that was added meanwhile', () => {
  const { cluster, leader, other } = startWithOnePartition()
  const session = cluster.finish(fill(other, 'k', ['a'], { partition: 0 }))
  cluster.finish(leader.submit({ kind: 'add-partitions', name: 't', count: 2 }))
  cluster.pass(3_000)
  expect(cluster.finish(fill(leader, 'k', ['a'], { partition: 1 }).then(finish))).toBe('stored 1')
  expect(cluster.finish(finish(session))).toBe('key-conflict')
})

test('an optimistic request is stored once if its leader dies before it responds', () => {
  const { cluster, leaderIndex, other } = startWithOnePartition()
  cluster.brokers[leaderIndex].isDiskHung = true
  const finishing = cluster.finish(fill(other, 'k', ['a'])).finish()
  cluster.pass(100)
  cluster.brokers[leaderIndex].end(null)
  expect(cluster.finish(finishing)).toMatchObject({ refusal: null, partitions: [{ baseOffset: 0, count: 1 }] })
})

const ROWS = Array.from({ length: 20 }, (_, row) => ({ value: `${row}`, idempotencyKey: `${row}` }))

async function fillRows(broker: Broker): Promise<ProduceSession> {
  const session = (await broker.openProduce(buildProduceRequest('t'))) as ProduceSession
  addRecordsToSession(session, ROWS)
  return session
}

function startWithThreePartitions() {
  const cluster = startHealthyCluster()
  const brokers = cluster.brokers.map(({ life }) => life!.broker!)
  cluster.finish(brokers[0].submit({ kind: 'create-topic', name: 't', partitions: 3 }))
  cluster.pass(3_000)
  return { cluster, brokers }
}

test('simultaneous repeats of a record key are stored once although they go to different partitions', () => {
  const { cluster, brokers } = startWithThreePartitions()
  Object.assign(cluster.links.times, { delayMsMean: 2 })
  for (let round = 0; round < 50; round++) {
    const outcomes = brokers.map(async (broker, i) => {
      await new Promise<void>((resolve) => cluster.world.after(cluster.random.between(0, round / 2), resolve))
      const session = (await broker.openProduce(
        buildProduceRequest('t', { partition: (round + i) % 3 }),
      )) as ProduceSession
      addRecordsToSession(session, [{ value: 'a', idempotencyKey: `${round}` }])
      return finish(session)
    })
    expect(cluster.finish(Promise.all(outcomes)).sort()).toEqual(['replayed 1', 'replayed 1', 'stored 1'])
  }
})

test('two requests that each need several lookups store the same keys in opposite orders once', () => {
  const { cluster, brokers } = startWithThreePartitions()
  const ids = Array.from({ length: 2 * limits.IDEMPOTENCY_LOOKUP_KEYS_MAX }, (_, i) => `${i}`)
  const outcomes = [ids, ids.toReversed()].map(async (ordered, at) => {
    const session = (await brokers[at].openProduce(buildProduceRequest('t'))) as ProduceSession
    addRecordsToSession(
      session,
      ordered.map((idempotencyKey, i) => ({ key: `${i}`, value: 'a', idempotencyKey })),
    )
    return session.finish()
  })
  const [first, second] = cluster.finish(Promise.all(outcomes))
  expect([first.refusal, second.refusal]).toEqual([null, null])
  expect(first.deduplicated!.duplicates + second.deduplicated!.duplicates).toBe(ids.length)
})

test.each([false, true])('a request stores its own repeats once, whatever their keys (streaming: %p)', (streaming) => {
  const { cluster, brokers } = startWithThreePartitions()
  const session = cluster.finish(
    Promise.resolve(brokers[0].openProduce(buildProduceRequest('t', { streaming }))),
  ) as ProduceSession
  addRecordsToSession(
    session,
    [...ROWS, ...ROWS].map((row, i) => ({ ...row, key: `${i}` })),
  )
  expect(cluster.finish(session.finish())).toMatchObject({ refusal: null, deduplicated: { duplicates: 20 } })
})

test('a claim of a record key ends when it expires or the topic grows, and a retry does not extend it', () => {
  const topic = startWithThreePartitions().cluster.image!.topicNamed('t')!
  const claims = new RecordKeyClaims()
  const wins = (partition: number, nowMs: number, count = 3): boolean =>
    claims.claim(topic, count, [{ keyHash: new Uint8Array(16), partition }], nowMs).length === 0
  expect([wins(0, 0), wins(1, 1), wins(0, 2), wins(1, CLAIM_LIFETIME_MS)]).toEqual([true, false, true, true])
  expect([wins(2, CLAIM_LIFETIME_MS), wins(2, CLAIM_LIFETIME_MS, 4)]).toEqual([false, true])
})

test('records with their own keys that were routed before the topic grew are not stored again', () => {
  const { cluster, leader, other } = startWithOnePartition()
  const stale = [leader, other].map((broker) => cluster.finish(fillRows(broker)))
  cluster.finish(leader.submit({ kind: 'add-partitions', name: 't', count: 3 }))
  cluster.pass(3_000)
  expect(cluster.finish(fillRows(other).then(finish))).toBe('stored 20')
  for (const session of stale) expect(cluster.finish(finish(session))).toBe('topic-resizing')
  expect(cluster.finish(fillRows(leader).then(finish))).toBe('replayed 20')
})

test('a request waits for a resize and finds its keys in the sealed partition, and one that is caught can be retried', () => {
  const { cluster, leader, other } = startWithOnePartition()
  expect(cluster.finish(fillRows(other).then(finish))).toBe('stored 20')
  const [early, late] = ['a', 'b'].map((key) => cluster.finish(fill(leader, key, [key], { partition: 0 })))
  Object.assign(cluster.links.times, { delayMsMin: 5, delayMsMean: 5 })
  void leader.submit({ kind: 'resize-topic', name: 't', count: 3 })
  for (let ms = 0; ms < 1_000 && !leader.route(early.topic.id)!.topic.sealing; ms++) cluster.pass(1)
  const outcomes = [finish(early), fillRows(leader).then(finish), fill(leader, 'c', ['c']).then(finish)]
  expect(cluster.finish(Promise.all(outcomes))).toEqual(['topic-resizing', 'replayed 20', 'stored 1'])
  expect(cluster.finish(finish(late))).toBe('partition-retiring')
})

test('a record key matches an SQS deduplication id that version 0.3.0 stored as the key of a request', () => {
  const { cluster, leader } = startWithOnePartition()
  const send = async (fields: Partial<ProduceRequest>, idempotencyKey: string | null): Promise<string> => {
    const session = (await leader.openProduce(buildProduceRequest('t', fields))) as ProduceSession
    session.add(Object.assign(new RecordFieldSpans(), { idempotencyKey }), new Uint8Array(0), 0, 0)
    return finish(session)
  }
  const idempotency = hashIdempotencyKey({ topic: 't' }, 'sqs', 'id', '', leader.codec)
  expect(cluster.finish(send({ idempotency }, null))).toBe('stored 1')
  expect(cluster.finish(send({ recordKeyScope: 'sqs' }, 'id'))).toBe('replayed 1')
  expect(cluster.finish(send({}, 'id'))).toBe('stored 1')
  const author = { writerName: 'ann', ticket: { keys: null, tags: null } }
  expect(cluster.finish(send({ author }, 'id'))).toBe('stored 1')
})

test('a renewed ticket keeps its record keys although it lists its keys in another order', () => {
  const { cluster, leader } = startWithOnePartition()
  const send = async (keys: string): Promise<string> => {
    const author = { writerName: 'ann', ticket: { keys: new Set(keys), tags: null } }
    const session = (await leader.openProduce(buildProduceRequest('t', { author }))) as ProduceSession
    addRecordsToSession(session, [{ key: 'a', value: '1', idempotencyKey: 'id' }])
    return finish(session)
  }
  expect(['ab', 'ba', 'ac'].map((keys) => cluster.finish(send(keys)))).toEqual(['stored 1', 'replayed 1', 'stored 1'])
})
