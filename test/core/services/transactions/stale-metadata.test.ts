// Tests a broker that receives a transaction request before its metadata contains the transactions topic.

import { expect, test } from 'bun:test'
import {
  TransactionService,
  type TransactionServiceOptions,
} from '../../../../src/core/services/transactions/transactions.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'

const id = { producerId: 7, producerEpoch: 1, token: null }
const describeCommand = { kind: 'describe-transaction', coordinator: 0, id } as const

/**
 * Creates `TransactionService` on a broker with stale metadata. After it catches up, the transactions topic has `partitions`
 * partitions, led by another broker. If `partitions` is null, the broker cannot catch up.
 */
function createWithStaleMetadata(partitions: number | null): TransactionService {
  let nextPartition = 0
  const image = { topicNamed: () => (nextPartition === 0 ? null : { nextPartition }) }
  const checkLocalLeadership = () => ({ kind: 'not-leader', leader: { nodeId: 2, address: 'two' } })
  return new TransactionService({
    codec: bunCodec,
    routes: { image, checkLocalLeadership },
    isUpToDate: () => {
      nextPartition = partitions ?? 0
      return Promise.resolve(partitions !== null)
    },
  } as unknown as TransactionServiceOptions)
}

test('a broker refreshes its metadata before it responds with unknown-transaction', async () => {
  expect(await createWithStaleMetadata(1).handleLocally(describeCommand)).toEqual({
    kind: 'not-coordinator',
    leader: { nodeId: 2, address: 'two' },
  })
  expect(await createWithStaleMetadata(0).handleLocally(describeCommand)).toEqual({ kind: 'unknown-transaction' })
})

test('a broker responds with coordinator-loading if it cannot refresh its metadata', async () => {
  expect(await createWithStaleMetadata(null).handleLocally(describeCommand)).toEqual({ kind: 'coordinator-loading' })
})
