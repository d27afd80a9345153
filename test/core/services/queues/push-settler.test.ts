// Tests that the result of a push follows its queue, however the previous coordinator has failed to store it.

import { expect, mock, test } from 'bun:test'
import { PushSettler } from '../../../../src/core/services/queues/push/push-settler.ts'
import { SimRandom } from '../../../sim/random.ts'

const QUEUE = { topicId: 'topic', queue: 'q' } as never
const RECEIPTS = [{ partition: 0, offset: 7, lease: 'lease' }] as never

test.each(['not-coordinator', 'unknown-outcome', 'coordinator-loading', 'results-unavailable'])(
  'an acknowledgement goes to the next coordinator if the previous one ends with %s',
  async (kind) => {
    const forward = mock()
    const ended = { submit: async () => ({ kind }), queue: () => null }
    const context = { random: new SimRandom(1, 'leases'), forwarder: { forward } }
    await new PushSettler(QUEUE, ended as never, context as never, () => {}).settle(RECEIPTS, { kind: 'ack' })
    expect(forward.mock.calls).toEqual([[QUEUE, RECEIPTS, { kind: 'ack' }]])
  },
)

test.each([
  [['disk-low', 'settled'], 0],
  [['disk-low', 'not-coordinator'], 1],
])(
  'a coordinator that still has the queue and replies %j causes %d forwarded acknowledgements',
  async (kinds, count) => {
    const [forward, onIdle] = [mock(), mock()]
    const submit = mock(async () => ({ kind: kinds[submit.mock.calls.length - 1], count: 1 }))
    const context = { random: new SimRandom(1, 'leases'), forwarder: { forward }, timers: { sleep: async () => {} } }
    const settler = new PushSettler(QUEUE, { submit, queue: () => ({}) } as never, context as never, onIdle)
    const settling = settler.settle(RECEIPTS, { kind: 'ack' })
    expect(settler.isIdle).toBe(false)
    await settling
    expect([submit, forward, onIdle].map(({ mock }) => mock.calls.length)).toEqual([2, count, 1])
  },
)
