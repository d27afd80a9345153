import { expect, test } from 'bun:test'
import type { TopicId } from '../../../src/core/base/index.ts'
import { Deliveries } from '../../../src/core/broker/schedules/deliveries.ts'
import type { DeliveryContext, DeliveryHost } from '../../../src/core/broker/schedules/delivery-host.ts'
import type { StoredRecords } from '../../../src/core/broker/schedules/stored-records.ts'
import { TargetDelivery } from '../../../src/core/broker/schedules/target-delivery.ts'
import { Timers } from '../../../src/core/control/index.ts'
import { ScheduleMachine } from '../../../src/core/schedule/index.ts'
import { SimClock } from '../../sim/clock.ts'

test('a coordinator that had no lease when it was loaded begins to deliver once it has one, without any other change', () => {
  const clock = new SimClock()
  let hasLease = false
  let answered = 0
  const deliveries = new Deliveries(
    { clock, timers: new Timers(clock) } as unknown as DeliveryContext,
    new ScheduleMachine(clock.now()),
    {} as StoredRecords,
    () => {
      if (!hasLease) return Promise.resolve({ kind: 'not-coordinator', leader: null })
      answered++
      return Promise.resolve({ kind: 'done' })
    },
  )
  deliveries.wake()
  clock.pass(5_000)
  expect(answered).toBe(0)
  hasLease = true
  clock.pass(5_000)
  expect(answered).toBe(1)
  deliveries.end()
})

test('a batch that needs another number, which a full disk refuses at once, is tried again after a pause', () => {
  const clock = new SimClock()
  const name = { topicId: 'aaaaaaaaaaaaaaaaaaaa' as TopicId, partition: 0 }
  const target = { ...name, producerId: 1, producerEpoch: 0, sequence: 5, places: [] }
  let refused = 0
  const host = {
    get isOver() {
      return refused === 100
    },
    submit: ({ kind }: { kind: string }) => {
      if (kind === 'hand-over') return Promise.resolve({ kind: 'handing-over', target })
      refused++
      return Promise.resolve({ kind: 'no-space' })
    },
    wait: (ms: number) => new Promise<void>((resolve) => clock.after(ms, resolve)),
    routes: {
      image: { isDeleted: () => false },
      dataRoute: () => ({ replica: () => ({ end() {} }), acksRefusal: () => ({ kind: 'producer-unknown' }) }),
    },
    producePath: { builders: { take: () => ({ finish: () => new Uint8Array(0), clear() {} }), give() {} } },
  }
  new TargetDelivery(host as unknown as DeliveryHost, name, { drained() {}, retired() {} }).run()
  clock.pass(1_000)
  expect(refused).toBeWithin(2, 10)
})
