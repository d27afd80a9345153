// Tests queues with per-key ordering. At most one record per key is leased at a time, and the records of a key are
// first delivered in offset order.

import { expect, test } from 'bun:test'
import type { DeliveryReceipt } from '../../../../../src/core/services/queues/index.ts'
import { fc } from '../../../../fast-check.ts'
import { TEST_QUEUE_NAME, QueueMachineRig } from './queue-machine-rig.ts'

const offsets = (taken: readonly DeliveryReceipt[]): number[] => taken.map(({ offset }) => offset)

function createKeyOrderedRig(keys: string, more: object = {}): QueueMachineRig {
  const rig = new QueueMachineRig().put({ order: 'key', backoffMs: [1_000], ...more })
  rig.keyOf = (offset) => (keys[offset] === '-' ? null : keys.charCodeAt(offset))
  return rig
}

test('withholds a record until its predecessor with the same key is acknowledged or dead, without blocking other keys', () => {
  const rig = createKeyOrderedRig('aab-a-', { attemptsMax: 2 })
  const first = rig.take(6)
  expect(offsets(first)).toEqual([0, 2, 3, 5])
  expect(rig.take(0)).toEqual([])
  rig.nack([first[0]])
  expect(rig.take(0)).toEqual([])
  rig.pass(1_000)
  const again = rig.take(0)
  expect(offsets(again)).toEqual([0])
  rig.nack(again)
  const second = rig.take(0)
  expect(offsets(second)).toEqual([1])
  rig.ack(second)
  // A redriven record is delivered before the remaining records of its key.
  rig.settleDead('redrive')
  const back = rig.take(0)
  expect(offsets(back)).toEqual([0])
  rig.ack(back)
  expect(offsets(rig.take(0))).toEqual([4])
})

test('a record without a key does not affect the delivery order of keyed records', () => {
  const rig = createKeyOrderedRig('-aab')
  const first = rig.take(2)
  expect(offsets(first)).toEqual([0, 1])
  expect(offsets(rig.take(2))).toEqual([3])
  rig.ack([first[0]])
  expect(rig.take(0)).toEqual([])
  rig.ack([first[1]])
  expect(offsets(rig.take(0))).toEqual([2])
})

test('a key-ordered queue respects recordsMax and delivers at-most-once records in offset order', () => {
  const rig = createKeyOrderedRig('abcdaa')
  expect(offsets(rig.take(4, { recordsMax: 2 }))).toEqual([0, 1])
  expect(rig.state()).toBe('next 4 ready 2 leased 2 waiting 0 dead 0')
  expect(offsets(rig.take(0, { recordsMax: 1 }))).toEqual([2])
  const done = createKeyOrderedRig('aaa')
  expect(offsets(done.take(3, { isDone: true }))).toEqual([0, 1, 2])
})

test('rejects changing the order setting of an existing queue', () => {
  const rig = createKeyOrderedRig('a')
  const put = { kind: 'put-queue', ...TEST_QUEUE_NAME, deadLetterIfNew: null, starts: [] } as const
  expect(rig.ask({ ...put, settings: { order: 'none' } })).toMatchObject({ kind: 'queue-differs' })
  expect(rig.ask({ ...put, settings: { order: 'key', leaseMs: 5_000 } })).toMatchObject({ kind: 'put', isNew: false })
})

test('preserves per-key order under random deliveries, acks, nacks, timeouts and reloads', async () => {
  const act = fc.oneof(
    fc.record({ kind: fc.constant('take' as const), next: fc.nat(6), max: fc.integer({ min: 1, max: 4 }) }),
    fc.record({ kind: fc.constantFrom('ack' as const, 'nack' as const, 'release' as const), which: fc.nat(9) }),
    fc.record({ kind: fc.constant('pass' as const), ms: fc.constantFrom(500, 1_000, 31_000) }),
    fc.record({ kind: fc.constant('load' as const) }),
  )
  await fc.assert(
    fc.property(fc.array(act, { maxLength: 60 }), (acts) => {
      const keyOf = (offset: number): number | null => [null, 1, 2, 3][(offset * 7) % 4]
      const rig = new QueueMachineRig().put({ order: 'key', attemptsMax: 0, backoffMs: [0, 1_000] })
      rig.keyOf = keyOf
      const inHand = new Map<number, DeliveryReceipt>()
      const begun = new Map<number, number>()
      for (const one of acts) {
        if (one.kind === 'take') {
          for (const taken of rig.take(one.next, { recordsMax: one.max })) {
            const key = keyOf(taken.offset)
            if (key !== null) {
              expect([...inHand.keys()].filter((offset) => keyOf(offset) === key)).toEqual([])
              expect(taken.offset).toBeGreaterThanOrEqual(begun.get(key) ?? 0)
              begun.set(key, taken.offset)
            }
            inHand.set(taken.offset, taken)
          }
        } else if (one.kind === 'pass') {
          rig.pass(one.ms)
          const held = rig.machine.queue(TEST_QUEUE_NAME)!.partitions.get(0)
          for (const offset of [...inHand.keys()]) {
            if (held?.at(offset)?.state !== 'leased') inHand.delete(offset)
          }
        } else if (one.kind === 'load') {
          rig.reload()
        } else {
          const receipt = [...inHand.values()][one.which]
          if (receipt === undefined) continue
          inHand.delete(receipt.offset)
          if (one.kind === 'ack') rig.ack([receipt])
          else if (one.kind === 'nack') rig.nack([receipt])
          else rig.settle([receipt], { kind: 'release' })
        }
      }
    }),
  )
})
