// Tests queues whose topic loses records during processing. A queue delivers the same records that a fetch would return
// and never waits for a deleted record.

import { expect, test } from 'bun:test'
import { QueueRig } from './queue-rig.ts'

const MINUTE_MS = 60_000
const NACK = { kind: 'nack', delayMs: 0, isDead: false, reason: null } as const
const COMPACTED = { cleanup: 'compact', segmentMs: MINUTE_MS, idempotencyMs: MINUTE_MS, deleteRetentionMs: 0 } as const

test('a queue on a compacted topic drops records that were compacted away while they waited for a retry', () => {
  const rig = new QueueRig()
    .start()
    .create('jobs', 1, { ...COMPACTED, keep: 'recent' })
    .put()
  for (let n = 0; n < 40; n++) rig.produce('jobs', [{ key: `k${n % 4}`, value: `${n}`.padEnd(100, '.') }])
  const first = rig.receive(3)
  expect(first.map(({ offset }) => offset)).toEqual([0, 1, 2])
  rig.settle(first, NACK)
  for (let round = 0; round < 10; round++) {
    rig.pass(2 * MINUTE_MS)
    rig.produce('jobs', [{ key: 'last', value: `${round}` }])
  }
  const readable = rig.records('jobs')[0].map(({ offset }) => offset)
  expect(readable.length).toBeLessThan(30)
  expect(readable[0]).toBeGreaterThan(2)
  const handedOut: number[] = []
  for (let got = rig.receive(7); got.length > 0; got = rig.receive(7)) {
    handedOut.push(...got.map(({ offset }) => offset))
    expect(rig.settle(got)).toEqual([])
  }
  expect(handedOut).toEqual(readable)
  expect(rig.states()).toEqual(['next 50 backlog 0 ready 0 leased 0 waiting 0 dead 0'])
})

test('records of a retiring partition can be acknowledged, and its queue state is removed with the partition', () => {
  const rig = new QueueRig().start().create('jobs', 2).put()
  for (const partition of [0, 1]) rig.produce('jobs', ['a', 'b', 'c'], { partition })
  const inHand = [rig.receive(1), rig.receive(1)].flat()
  expect(inHand.map(({ partition }) => partition)).toEqual([0, 1])
  rig.submit({ kind: 'retire-partition', name: 'jobs', partition: 0, afterMs: MINUTE_MS })
  expect(rig.receive(10)).toHaveLength(4)
  expect(rig.settle([inHand[0]])).toEqual([])
  rig.pass(2 * MINUTE_MS)
  expect(rig.states()).toEqual(['next 3 backlog 0 ready 3 leased 0 waiting 0 dead 0'])
  // Records whose lease expired are redelivered one at a time.
  const redelivered = [1, 2, 3].flatMap(() => rig.receive(10))
  expect(redelivered.map(({ partition, offset }) => `${partition}/${offset}`)).toEqual(['1/0', '1/1', '1/2'])
  rig.produce('jobs', ['d'], { partition: 1 })
  expect(rig.receive(10).map(({ value }) => value)).toEqual(['d'])
})

test('a queue yields to the event loop while it skips many records because of its tag filter or key ordering', () => {
  const rig = new QueueRig()
    .start()
    .create('jobs')
    .put({ tags: ['rare'] })
  const ordered = new QueueRig().start().create('jobs').put({ order: 'key' })
  for (let n = 0; n < 60; n++) {
    rig.produce(
      'jobs',
      Array.from({ length: 1_000 }, () => 'x'.repeat(100)),
    )
    if (n < 9)
      ordered.produce(
        'jobs',
        Array.from({ length: 1_000 }, () => ({ key: 'same', value: 'x' })),
      )
  }
  expect(ordered.receive(1)).toHaveLength(1)
  for (const one of [rig, ordered]) {
    let turns = 0
    const count = (): void => {
      turns++
      if (turns < 1_000) one.clock.yieldToEventLoop(count)
    }
    one.clock.yieldToEventLoop(count)
    expect(one.receive(1)).toEqual([])
    expect(turns).toBeGreaterThan(5)
  }
})

test('a queue does not deliver prefetched records that have since been trimmed', () => {
  const rig = new QueueRig().start().create('jobs').put()
  rig.produce('jobs', ['a', 'b', 'c', 'd'])
  expect(rig.receive(1).map(({ value }) => value)).toEqual(['a'])
  rig.run(rig.broker.trim('jobs', 0, 3))
  expect(rig.receive(9).map(({ value }) => value)).toEqual(['d'])
})
