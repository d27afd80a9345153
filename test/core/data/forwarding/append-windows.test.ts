// Tests the order in which forwarded batches of different sizes may be sent.

import { drainMicrotasks } from 'bun:jsc'
import { expect, test } from 'bun:test'
import { AppendSendWindows } from '../../../../src/core/data/forwarding/append-windows.ts'
import { limits, type TopicId } from '../../../../src/core/foundation/base/index.ts'

const SMALL = limits.PLACE_BATCH_BYTES_MAX
const LARGE = SMALL + 1
const [FIRST, SECOND] = [0, 1].map((partition) => ({ topicId: 't' as TopicId, partition }))

test('grants the batches of a partition in order, for each sequence of six sizes', () => {
  const order = [0, 1, 2, 3, 4, 5]
  for (let sizes = 0; sizes < 2 ** order.length; sizes++) {
    const windows = new AppendSendWindows()
    const granted: number[] = []
    const reservations = order.map((i) => {
      const reservation = windows.take(1, (sizes >> i) & 1 ? LARGE : SMALL, () => granted.push(i), FIRST)
      if (reservation.isTaken) granted.push(i)
      return reservation
    })
    for (const i of granted) {
      reservations[i].end()
      drainMicrotasks()
    }
    expect(granted).toEqual(order)
  }
})

test('a large batch delays only the small ones of its partition, and only while it waits', () => {
  const windows = new AppendSendWindows()
  const take = (bytes: number, target = FIRST) => windows.take(1, bytes, () => {}, target)
  const isGranted = (target: typeof FIRST): boolean => {
    const reservation = take(SMALL, target)
    reservation.end()
    drainMicrotasks()
    return reservation.isTaken
  }
  const [sent, waiting] = [take(LARGE), take(LARGE)]
  expect([FIRST, FIRST, SECOND].map(isGranted)).toEqual([false, false, true])
  sent.end()
  drainMicrotasks()
  expect([waiting.isTaken, isGranted(FIRST)]).toEqual([true, true])
})
