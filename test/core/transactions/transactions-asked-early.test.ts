// A broker that is asked for a transaction before it has heard that there are transactions.

import { expect, test } from 'bun:test'
import { Transactions, type TransactionsOptions } from '../../../src/core/transactions/transactions.ts'
import { hostCodec } from '../../../src/edge/host/index.ts'

const id = { producerId: 7, producerEpoch: 1, token: null }
const describing = { kind: 'describe-transaction', coordinator: 0, id } as const

/** Its metadata gets the topic of the coordinators, led by another broker, when it catches up; null: it cannot. */
function lagging(partitions: number | null): Transactions {
  let nextPartition = 0
  const image = { topicNamed: () => (nextPartition === 0 ? null : { nextPartition }) }
  const elsewhere = () => ({ kind: 'not-leader', leader: { nodeId: 2, address: 'two' } })
  return new Transactions({
    codec: hostCodec,
    routes: { image, elsewhere },
    isUpToDate: () => {
      nextPartition = partitions ?? 0
      return Promise.resolve(partitions !== null)
    },
  } as unknown as TransactionsOptions)
}

test('it asks for the news before it says that there is no such transaction', async () => {
  expect(await lagging(1).ask(describing)).toEqual({ kind: 'not-coordinator', leader: { nodeId: 2, address: 'two' } })
  expect(await lagging(0).ask(describing)).toEqual({ kind: 'unknown-transaction' })
})

test('without news it does not know', async () => {
  expect(await lagging(null).ask(describing)).toEqual({ kind: 'coordinator-loading' })
})
