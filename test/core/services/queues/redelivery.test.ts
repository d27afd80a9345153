// Tests that a failure costs only the records that it touched, and that a restart does not move a retry's due time.

import { expect, test } from 'bun:test'
import type { QueueDelivery, QueueSettings } from '../../../../src/core/services/queues/index.ts'
import { recoverWithLoss, saveTopicFiles } from '../../../support/accepted-loss.ts'
import { decodeDelivery, QueueRig } from './queue-rig.ts'

const LEASE_MS = 1_000
const NACK = { kind: 'nack', delayMs: null, isDead: false, reason: null } as const

function createRig(count: number, settings: Partial<QueueSettings> = {}): QueueRig {
  const rig = new QueueRig().start().create('jobs')
  rig.put({ leaseMs: LEASE_MS, backoffMs: [0], ...settings })
  rig.produce(
    'jobs',
    Array.from({ length: count }, (_, i) => ({ value: `${i}` })),
  )
  return rig
}

/** Receives records and lets their leases expire. Returns their number, or 'alone' for an isolated record. */
function abandon(rig: QueueRig): number | 'alone' {
  const delivery = rig.run(rig.receiving()) as QueueDelivery
  rig.pass(LEASE_MS + 100)
  return delivery.isAlone ? 'alone' : decodeDelivery(delivery).length
}

test.each<[Partial<QueueSettings>, (number | 'alone')[]]>([
  [{}, [20, 20, 'alone']],
  [{ attemptsMax: 0 }, [20, 20, 'alone']],
  [{ attemptsMax: 2 }, [20, 'alone']],
  [{ redeliverAlone: false }, [20, 20, 20, 20, 20, 0]],
])('with the settings %j, deliveries whose leases all expire have the sizes %j', (settings, sizes) => {
  const rig = createRig(20, settings)
  expect(sizes.map(() => abandon(rig))).toEqual(sizes)
})

test('a new record is delivered together with records whose leases expired once, even after earlier nacks', () => {
  const rig = createRig(20)
  rig.settle(rig.receive(), NACK)
  abandon(rig)
  rig.produce('jobs', [{ value: 'new' }])
  expect(rig.receive()).toHaveLength(21)
})

test('an isolated record stays isolated after a release and a restart', () => {
  const rig = createRig(1, { attemptsMax: 2 })
  abandon(rig)
  rig.settle(rig.receive(), { kind: 'release' })
  rig.produce('jobs', [{ value: 'new' }])
  expect(abandon(rig.crash())).toBe('alone')
})

test.each([2, 3, 5, 8])(
  'with attemptsMax %d, records that crash their receiver take no other record with them',
  (attemptsMax) => {
    for (const recordsMax of [3, 100]) {
      const rig = createRig(12, { attemptsMax })
      for (let got = rig.receive(recordsMax); got.length > 0; got = rig.receive(recordsMax)) {
        if (got.some(({ offset }) => offset % 5 === 1)) rig.pass(LEASE_MS + 100)
        else rig.settle(got)
      }
      rig.pass(1_000)
      expect(
        rig
          .records('jobs.q.dead')
          .flat()
          .map(({ value }) => value)
          .sort(),
      ).toEqual(['1', '11', '6'])
    }
  },
)

test.each(['nack', 'expiry'])(
  'a retry after a %s is due at the same time however often the broker restarts',
  (failure) => {
    const rig = createRig(1, { backoffMs: [60_000] })
    const received = rig.receive()
    if (failure === 'nack') rig.settle(received, NACK)
    else rig.pass(LEASE_MS)
    const failedAt = rig.broker.nowMs()
    for (let i = 0; i < 5; i++) {
      rig.pass(9_000)
      expect(rig.crash().receive()).toEqual([])
    }
    expect(rig.receive(1, { waitMs: 100_000 })).toHaveLength(1)
    expect(rig.broker.nowMs() - failedAt).toBeWithin(59_900, 60_200)
  },
)

test('a delayed retry of a consumer group is due at the same time however often the broker restarts', () => {
  const rig = createRig(1).create('g.retry')
  const member = { group: 'g', member: 'm' }
  rig.run(rig.broker.groups.join({ ...member, topics: ['jobs', 'g.retry'] }))
  const retry = { ...member, records: [{ topic: 'jobs', partition: 0, offset: 0 }], attemptsMax: 5, reason: null }
  expect(rig.run(rig.broker.retries.retry({ ...retry, delayMs: 60_000 })).kind).toBe('retried')
  for (let i = 0; i < 6; i++) {
    rig.pass(9_000)
    expect(rig.crash().records('g.retry').flat()).toEqual([])
  }
  rig.pass(6_500)
  expect(rig.records('g.retry').flat()).toHaveLength(1)
})

test('a repeated retry of a consumer group copies the record again only if the retry topic has lost data', () => {
  const rig = createRig(1).create('g.retry')
  const member = { group: 'g', member: 'm' }
  rig.run(rig.broker.groups.join({ ...member, topics: ['jobs', 'g.retry'] }))
  const records = [{ topic: 'jobs', partition: 0, offset: 0 }]
  const retry = () => {
    rig.run(rig.broker.retries.retry({ ...member, records, attemptsMax: 5, delayMs: 0, reason: null }))
    rig.pass(1_000)
    return rig.records('g.retry').flat().length
  }
  expect([retry(), retry()]).toEqual([1, 1])
  Object.assign(rig.broker.image.topicNamed('g.retry')!.partitions[0], { losses: [{ epoch: 1, offset: 0 }] })
  expect([retry(), retry()]).toEqual([2, 2])
})

/** Lets a record die, and stops the queue from learning that its dead-letter copy has committed. */
function copyWithoutReply(rig: QueueRig): void {
  const { transactions } = rig.broker
  const end = transactions.end.bind(transactions)
  transactions.end = (...args) => end(...args).then(() => new Promise(() => {}))
  rig.settle(rig.receive(), { ...NACK, isDead: true })
  rig.pass(1_000)
  expect(rig.values('jobs.q.dead')).toEqual(['0'])
}

test('a dead record is copied again if its copy is lost before the queue has stored that it was copied', () => {
  const rig = createRig(1).create('jobs.q.dead')
  const earlier = saveTopicFiles(rig, 'jobs.q.dead')
  copyWithoutReply(rig)
  recoverWithLoss(rig, earlier).pass(30_000)
  expect(rig.values('jobs.q.dead')).toEqual(['0'])
})

test('a new record at the offset of a lost dead record is delivered and not copied', () => {
  const rig = createRig(0).create('jobs.q.dead')
  const earlier = saveTopicFiles(rig, 'jobs')
  rig.produce('jobs', ['0'])
  copyWithoutReply(rig)
  recoverWithLoss(rig, earlier).produce('jobs', ['new'])
  rig.pass(30_000)
  expect([rig.receive().map(({ value }) => value), rig.values('jobs.q.dead')]).toEqual([['new'], ['0']])
})
