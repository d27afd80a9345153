// Tests how fetches and queues treat records with a TTL.

import { expect, test } from 'bun:test'
import { JOBS_QUEUE, QueueRig, type ReceivedQueueRecord } from '../../services/queues/queue-rig.ts'
import { repetitions } from '../../../support/repetitions.ts'

const MINUTE_MS = 60_000
const startQueueRig = (): QueueRig => new QueueRig().start().create('jobs')
const valuesOf = (received: readonly ReceivedQueueRecord[]): string[] => received.map(({ value }) => value)

test('a fetch omits expired records and returns those without a TTL, also after a restart', () => {
  const rig = startQueueRig()
  rig.produce('jobs', ['a'])
  rig.produce('jobs', ['b', 'c'], { ttlMs: MINUTE_MS })
  rig.produce('jobs', ['d'])
  const late = rig.fetch('jobs')
  rig.pass(MINUTE_MS - 1_000)
  expect(rig.values('jobs')).toEqual(['a', 'b', 'c', 'd'])
  rig.pass(2_000)
  expect(rig.values('jobs')).toEqual(['a', 'd'])
  expect(rig.restart().values('jobs')).toEqual(['a', 'd'])
  late.close()
})

test('a compacted topic rejects a record with a TTL', () => {
  const rig = new QueueRig().start().create('latest', 1, { cleanup: 'compact' })
  const refused = rig.produce('latest', [{ key: 'k', value: 'v' }], { ttlMs: 1 })
  expect(refused.refusal).toMatchObject({ kind: 'ttl-unsupported', reason: 'compacted' })
  expect(rig.values('latest')).toEqual([])
})

test('after a topic is switched to compaction, an expired record still supersedes older records with its key, and keyless records are kept', () => {
  const rig = new QueueRig().start().create('latest', 1, { segmentMs: MINUTE_MS, idempotencyMs: MINUTE_MS })
  rig.produce('latest', [{ key: 'k', value: 'old' }, 'no key', { key: 'l', value: 'live' }])
  rig.produce('latest', [{ key: 'k', value: 'new' }], { ttlMs: MINUTE_MS })
  expect(rig.submit({ kind: 'alter-topic', name: 'latest', config: { cleanup: 'compact' } })).toBe('altered')
  expect(rig.produce('latest', ['no key']).refusal).toMatchObject({ kind: 'key-required' })
  for (let round = 0; round < 10; round++) {
    rig.pass(2 * MINUTE_MS)
    rig.produce('latest', [{ key: 'last', value: `${round}` }])
  }
  expect(rig.values('latest').slice(0, 2)).toEqual(['no key', 'live'])
})

test('a queue skips records that expire before delivery or while waiting for a retry', () => {
  const rig = startQueueRig().put({ backoffMs: [2 * MINUTE_MS] })
  rig.produce('jobs', ['a', 'b', 'c'], { ttlMs: MINUTE_MS })
  rig.produce('jobs', ['d'])
  const [a, b] = rig.receive(2, { leaseMs: 10 * MINUTE_MS })
  rig.settle([a], { kind: 'nack', delayMs: null, isDead: false, reason: null })
  rig.pass(MINUTE_MS)
  const rest = rig.receive()
  expect(valuesOf(rest)).toEqual(['d'])
  // A leased record can still be acknowledged after it expires.
  expect(rig.settle([b, ...rest])).toEqual([])
  rig.pass(2 * MINUTE_MS)
  expect(rig.receive()).toEqual([])
  expect(rig.states()).toEqual(['next 4 backlog 0 ready 0 leased 0 waiting 0 dead 0'])
})

test('a queue with deadLetterExpired copies expired records to the dead-letter topic and reports the reason', () => {
  const rig = startQueueRig().put({ backoffMs: [2 * MINUTE_MS], deadLetterExpired: true })
  rig.produce('jobs', ['a', 'b'], { ttlMs: MINUTE_MS })
  rig.produce('jobs', ['c'])
  const [a] = rig.receive(1)
  rig.settle([a], { kind: 'nack', delayMs: null, isDead: false, reason: null })
  rig.pass(MINUTE_MS)
  expect(valuesOf(rig.receive())).toEqual(['c'])
  rig.pass(2 * MINUTE_MS)
  rig.receive()
  rig.pass(5_000)
  expect(rig.values('jobs.q.dead')).toEqual(['b', 'a'])
  const seen = rig.run(rig.broker.queues.jobs.peek({ ...JOBS_QUEUE, state: 'dead', recordsMax: 10, bytesMax: 1_000 }))
  const reasons =
    'parts' in seen ? seen.parts.flatMap(({ held }) => [...held.values()].map(({ reason }) => reason)) : []
  expect(reasons).toEqual(['the ttl of the record expired', 'the ttl of the record expired'])
})

test.each(repetitions([null, 'jobs.q.dead']))(
  'a queue with deadLetterExpired delivers an unexpired record that follows 21,000 expired ones (deadLetter: %p)',
  (deadLetter) => {
    const rig = startQueueRig().put({ deadLetterExpired: true, deadLetter })
    const batch = Array.from({ length: 1_000 }, (_, i) => String(i))
    for (let n = 0; n < 21; n++) rig.produce('jobs', batch, { ttlMs: MINUTE_MS })
    rig.produce('jobs', ['live'])
    rig.pass(MINUTE_MS)
    const askedAt = rig.clock.now()
    expect(valuesOf(rig.receive(1, { waitMs: 10 * MINUTE_MS }))).toEqual(['live'])
    expect(rig.clock.now() - askedAt).toBeLessThan(30_000)
    rig.pass(MINUTE_MS)
    if (deadLetter !== null) expect(new Set(rig.values(deadLetter).map(Number)).size).toBe(1_000)
    if (deadLetter !== null) expect(rig.values(deadLetter)).toHaveLength(21_000)
  },
)
