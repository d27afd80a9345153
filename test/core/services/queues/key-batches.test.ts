// Tests the order in which a key-ordered queue delivers several records of one key.

import { expect, test } from 'bun:test'
import { withInjectedBug } from '../../../sim/injected-bugs.ts'
import { QueueRig, type ReceivedQueueRecord } from './queue-rig.ts'

const range = (from: number, until: number): number[] => Array.from({ length: until - from }, (_, i) => from + i)
const offsetsOf = (records: readonly ReceivedQueueRecord[]): number[] => records.map(({ offset }) => offset)

function receiveSecondBatch(rig: QueueRig): ReceivedQueueRecord[] {
  rig.start().create('jobs').put({ order: 'key' })
  rig.produce(
    'jobs',
    range(0, 80).map((i) => ({ key: 'a', value: `${i}` })),
  )
  const first = rig.receive(10, { perKeyMax: 10 })
  expect(rig.receive(10, { perKeyMax: 10 })).toEqual([])
  rig.settle(first)
  return rig.receive(10, { perKeyMax: 10 })
}

test('delivers the next batch of a key in order after an empty receive', () => {
  expect(offsetsOf(receiveSecondBatch(new QueueRig()))).toEqual(range(10, 20))
})

test('delivers the remaining records in order from state that was stored after a misordered delivery', () => {
  const rig = new QueueRig()
  const misordered = withInjectedBug('index-before-removal', () => receiveSecondBatch(rig))
  expect(misordered).toHaveLength(10)
  expect(offsetsOf(misordered)).not.toEqual(range(10, 20))
  rig.restart()
  expect(rig.receive()).toEqual([])
  expect(rig.settle(misordered)).toEqual([])
  expect(offsetsOf(rig.receive(80, { perKeyMax: 80 }))).toEqual(
    range(10, 80).filter((offset) => !offsetsOf(misordered).includes(offset)),
  )
})
