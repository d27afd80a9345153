// Tests a remote transaction coordinator that hangs while its connection stays open, until the cluster elects a new
// coordinator.

import { expect, test } from 'bun:test'
import {
  TransactionService,
  type TransactionServiceOptions,
} from '../../../../src/core/services/transactions/transactions.ts'
import { TRANSACTIONS_TOPIC } from '../../../../src/core/cluster/metadata/index.ts'
import { Timers } from '../../../../src/core/foundation/timers/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { createRetrier } from '../../../support/leader-retrier.ts'

const HANGING_BROKER = { nodeId: 2, address: 'http://two' }
const NEXT_COORDINATOR = { nodeId: 3, address: 'http://three' }
const BEGUN_RESPONSE = {
  kind: 'begun',
  handle: { coordinator: 0, producerId: 1, producerEpoch: 0, token: '' },
  expiresAt: 1,
}

const IDEMPOTENT_REQUEST = { keyHash: 'k', digest: 'd' }

test.each([
  ['a begin request is retried at the new coordinator', {}, 'begun'],
  [
    'a begin request with an idempotency key and an attempt number is retried',
    { request: IDEMPOTENT_REQUEST, runner: { nodeId: 1, epoch: 1, attempt: 1 } },
    'begun',
  ],
  [
    'a begin request with an idempotency key but no attempt number returns unknown-outcome',
    { request: IDEMPOTENT_REQUEST },
    'unknown-outcome',
  ],
])('after an unresponsive transaction coordinator is replaced, %s', (_, asked, kind) => {
  const clock = new SimClock()
  let leader = HANGING_BROKER
  const topic = { nextPartition: 1, partitions: [] }
  const options = {
    clock,
    codec: bunCodec,
    timers: new Timers(clock),
    retrier: createRetrier(new Timers(clock)),
    routes: {
      image: { topicNamed: () => topic },
      checkLocalLeadership: () => ({ kind: 'not-leader', leader }),
    },
    callCoordinator: ({ leader: asked }: { leader: typeof HANGING_BROKER }) =>
      asked.nodeId === NEXT_COORDINATOR.nodeId ? Promise.resolve(BEGUN_RESPONSE) : new Promise(() => {}),
  }
  const transactions = new TransactionService(options as unknown as TransactionServiceOptions)
  const begun = transactions.begin({
    name: null,
    timeoutMs: 60_000,
    waitMs: 0,
    partitions: [],
    request: null,
    ...asked,
  })
  clock.pass(3_000)
  leader = NEXT_COORDINATOR
  transactions.topicChanged(TRANSACTIONS_TOPIC)
  expect(clock.run(begun).kind).toBe(kind as 'begun')
  expect(clock.monotonic()).toBeLessThan(5_000)
})

test.each([
  ['unknown-outcome', 'unknown-outcome'],
  ['not-coordinator', 'coordinator-loading'],
])('a commit that first gets %s, and then finds no loaded coordinator, returns %s', (first, kind) => {
  const clock = new SimClock()
  const replies = [first]
  const transactions = new TransactionService({
    clock,
    codec: bunCodec,
    timers: new Timers(clock),
    retrier: createRetrier(new Timers(clock)),
    routes: {
      image: { topicNamed: () => ({ nextPartition: 1, partitions: [] }) },
      checkLocalLeadership: () => ({ kind: 'not-leader', leader: NEXT_COORDINATOR }),
    },
    callCoordinator: async () => ({ kind: replies.shift() ?? 'coordinator-loading' }),
  } as never)
  const request = { id: BEGUN_RESPONSE.handle, by: 'holder', isCommitted: true, result: null, waitMs: 0 }
  expect(clock.run(transactions.end(0, request as never)).kind).toBe(kind as never)
})
