// Tests how slow subscribers and workers share a small memory budget, in virtual time.

import { expect, test } from 'bun:test'
import { type FakeSocket, SubscriptionRig, SLOW_READER_TIMEOUT_MS } from './subscription-rig.ts'

const BUDGET_BYTES = 2 << 20
/** A record is too large for the spare share, and only a few fit in the budget. */
const VALUE = 'x'.repeat(200_000)

function createRig() {
  const rig = new SubscriptionRig(1, 1_000, { pushBufferedBytesMax: BUDGET_BYTES })
  for (const topic of ['crowd', 'other']) rig.createTopic(topic)
  const open = (op: object, roomBytes = Infinity): FakeSocket => {
    const socket = rig.connect()
    socket.ask({ id: 's', ...op })
    socket.roomBytes = roomBytes
    return socket
  }
  return { rig, open, usedBytes: rig.gauges.get('naru_budget_used_bytes push')! }
}

test('a subscriber of another topic waits for one timeout at most, with heartbeats, however many have stalled', () => {
  const { rig, open, usedBytes } = createRig()
  const stalled = Array.from({ length: 50 }, () => open({ op: 'subscribe', topics: ['crowd'] }, 0))
  const healthy = open({ op: 'subscribe', topics: ['other'] })
  rig.produce('crowd', [VALUE])
  rig.pass(1_000)
  expect(usedBytes()).toBeWithin(BUDGET_BYTES / 2, BUDGET_BYTES)
  rig.produce('other', ['small'])
  rig.pass(100)
  expect(healthy.values('s')).toEqual(['small'])
  const beats = healthy.of('position').length
  // This record is too large even for a loan from the spare share.
  const large = VALUE.repeat(2)
  rig.produce('other', [large])
  rig.pass(SLOW_READER_TIMEOUT_MS - 2_000)
  expect([healthy.values('s').length, healthy.of('position').length > beats]).toEqual([1, true])
  rig.pass(3_000)
  expect(healthy.values('s')).toEqual(['small', large])
  for (const socket of stalled) socket.hangUp()
  rig.pass(1_000)
  expect(usedBytes()).toBe(0)
})

test('workers that read slowly take turns, and their leases start with their turns', () => {
  const { rig, open, usedBytes } = createRig()
  const put = { topic: 'crowd', queue: 'q', settings: {}, deadLetterIfNew: null, from: { kind: 'earliest' } }
  rig.clock.run(rig.broker.queues.put(put))
  const workers = Array.from({ length: 40 }, () =>
    open({ op: 'receive', topic: 'crowd', queue: 'q', credit: 1, leaseMs: 5_000 }, 0),
  )
  rig.pass(100)
  expect(usedBytes()).toBe(0)
  for (const _ of workers) rig.produce('crowd', [VALUE])
  const jobs = []
  for (let s = 0; s < 100 && jobs.length < workers.length; s++) {
    rig.pass(1_000)
    expect(usedBytes()).toBeLessThanOrEqual(BUDGET_BYTES)
    for (const worker of workers) {
      if (worker.bufferedBytes === 0) continue
      worker.read(Math.min(worker.bufferedBytes, 70_000))
      if (worker.bufferedBytes > 0) continue
      const received = worker.messages.splice(0).flatMap(({ records = [] }) => records)
      jobs.push(...received)
      if (received.length > 0)
        worker.ask({ op: 'ack', id: 'a', sub: 's', receipts: received.map(({ receipt }) => receipt) })
    }
  }
  expect(jobs.map(({ attempt }) => attempt)).toEqual(workers.map(() => 1))
  expect(workers.filter(({ closed }) => closed !== null)).toEqual([])
})
