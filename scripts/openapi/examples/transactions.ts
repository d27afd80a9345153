// Examples of the transaction operations.

import type { Examples } from './operation-example.ts'

/** Begins, inspects and ends a transaction. */
export function transactionExamples(): Examples {
  return {
    beginTransaction: {
      body: { name: 'invoicer-1', timeoutMs: 30000 },
      status: 201,
      response: {
        transaction: '11-3827469081640962-1-ff3d7374a7dde54c-su2mshf3',
        producerId: 3827469081640962,
        producerEpoch: 1,
        expiresAt: '2026-12-26T06:59:35.625Z',
      },
    },
    putTransactionOffsets: {
      parameters: { transaction: '11-3827469081640962-1-ff3d7374a7dde54c-su2mshf3' },
      body: { group: 'billing', offsets: [{ topic: 'orders', partition: 0, nextOffset: 2 }] },
      status: 200,
      response: { group: 'billing', count: 1 },
    },
    getTransaction: {
      parameters: { transaction: '11-3827469081640962-1-ff3d7374a7dde54c-su2mshf3' },
      status: 200,
      response: {
        transaction: '11-3827469081640962-1',
        name: 'invoicer-1',
        state: 'open',
        endedBy: null,
        startedAt: '2026-12-26T06:59:05.625Z',
        ageMs: 31,
        timeoutMs: 30000,
        producerId: 3827469081640962,
        producerEpoch: 1,
        partitions: [],
        groups: ['billing'],
      },
    },
    listTransactions: {
      status: 200,
      response: {
        transactions: [
          {
            transaction: '11-3827469081640962-1',
            name: 'invoicer-1',
            state: 'open',
            endedBy: null,
            startedAt: '2026-12-26T06:59:05.625Z',
            ageMs: 33,
            timeoutMs: 30000,
            producerId: 3827469081640962,
            producerEpoch: 1,
            partitions: [],
            groups: ['billing'],
          },
        ],
        isCut: false,
      },
    },
    commitTransaction: {
      parameters: { transaction: '11-3827469081640962-1-ff3d7374a7dde54c-su2mshf3' },
      status: 200,
      response: { transaction: '11-3827469081640962-1-ff3d7374a7dde54c-su2mshf3', state: 'committed', visible: true },
    },
    abortTransaction: {
      parameters: { transaction: '0-3827469081640963-1-4d05f1cd33df1995-7amcaso7' },
      status: 200,
      response: { transaction: '0-3827469081640963-1-4d05f1cd33df1995-7amcaso7', state: 'aborted', visible: true },
    },
  }
}

/** Produces to several topics in one atomic request. */
export function atomicProduceExamples(): Examples {
  return {
    produceTopics: {
      body: {
        records: [
          { topic: 'invoices', value: { orderId: 1001 } },
          { topic: 'emails', value: { to: 'ann@example.com' } },
        ],
      },
      status: 200,
      response: {
        count: 2,
        topics: [
          {
            topic: 'invoices',
            count: 1,
            created: true,
            partitions: [{ partition: 0, baseOffset: 0, lastOffset: 0, count: 1, appendedAt: 1798268345807 }],
            cursor: 'l3ncwaccf3csdgcyg3uk_0.1.8',
          },
          {
            topic: 'emails',
            count: 1,
            created: true,
            partitions: [{ partition: 0, baseOffset: 0, lastOffset: 0, count: 1, appendedAt: 1798268345808 }],
            cursor: 'u6j4garbxb2v3d5lk6av_0.1.9',
          },
        ],
      },
    },
  }
}
