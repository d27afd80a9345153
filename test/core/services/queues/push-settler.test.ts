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
