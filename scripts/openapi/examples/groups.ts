// Examples of the consumer group operations.

import type { Examples } from './operation-example.ts'

/** Joins a group, consumes records and manages its offsets. */
export function groupExamples(): Examples {
  return {
    joinGroup: {
      parameters: { group: 'billing', member: 'worker-1' },
      body: { topics: ['orders', 'billing.retry'], from: 'earliest' },
      status: 200,
      response: {
        generation: 1,
        state: 'stable',
        assignment: [{ topic: 'orders', partitions: [0] }],
        leader: null,
        heartbeatMs: 5000,
      },
    },
    poll: {
      parameters: { group: 'billing', member: 'worker-1', limit: 1, wait: '5s' },
      status: 200,
      response: {
        records: [
          {
            topic: 'orders',
            partition: 0,
            offset: 0,
            timestamp: 1798268345117,
            appendedAt: 1798268345118,
            key: 'customer-7',
            value: { orderId: 1001, total: 25.5 },
            tags: ['eu'],
          },
        ],
        cursor: 'jpkru3pbj3ui6pwjbggi_0.1-1.4',
        caughtUp: false,
        partitions: [{ topic: 'orders', partition: 0, nextOffset: 1, highWatermark: 3, logStartOffset: 0 }],
        state: 'stable',
        generation: 1,
      },
    },
    heartbeat: {
      parameters: { group: 'billing', member: 'worker-1' },
      body: { generation: 1 },
      status: 200,
      response: {
        generation: 1,
        state: 'stable',
        assignment: [{ topic: 'orders', partitions: [0] }],
        leader: null,
        heartbeatMs: 5000,
      },
    },
    putGroupOffsets: {
      parameters: { group: 'billing' },
      body: { member: 'worker-1', offsets: [{ topic: 'orders', partition: 0, nextOffset: 1 }] },
      status: 200,
      response: { group: 'billing', count: 1 },
    },
    getGroupOffsets: {
      parameters: { group: 'billing' },
      status: 200,
      response: {
        group: 'billing',
        offsets: [
          {
            topic: 'orders',
            partition: 0,
            member: 'worker-1',
            nextOffset: 1,
            lag: 2,
            isEstimate: false,
            highWatermark: 3,
            logStartOffset: 0,
            committedAt: '2026-12-26T06:59:05.326Z',
            metadata: null,
            pending: null,
          },
        ],
        cursor: 'jpkru3pbj3ui6pwjbggi_0.1',
      },
    },
    getGroup: {
      parameters: { group: 'billing' },
      status: 200,
      response: {
        group: 'billing',
        state: 'stable',
        epoch: 1,
        from: 'earliest',
        delivery: 'at-least-once',
        tags: [],
        assignor: 'sticky',
        leader: null,
        emptySince: null,
        members: [
          {
            member: 'worker-1',
            state: 'stable',
            generation: 1,
            topics: ['billing.retry', 'orders'],
            assignment: [{ topic: 'orders', partitions: [0] }],
            revoke: [],
            target: [{ topic: 'orders', partitions: [0] }],
            static: null,
            sessionMs: 45000,
            pollMs: 300000,
            rebalanceMs: 60000,
            joinedAt: '2026-12-26T06:59:05.299Z',
          },
        ],
        partitions: [
          {
            topic: 'orders',
            partition: 0,
            member: 'worker-1',
            nextOffset: 1,
            lag: 2,
            isEstimate: false,
            highWatermark: 3,
            logStartOffset: 0,
            committedAt: '2026-12-26T06:59:05.326Z',
            metadata: null,
            pending: null,
          },
        ],
      },
    },
    listGroups: {
      parameters: { stats: true },
      status: 200,
      response: {
        groups: [
          {
            group: 'billing',
            state: 'stable',
            members: 1,
            stats: { topics: 1, lagRecords: 2, isEstimate: false, lagMs: 216, coordinator: 1 },
          },
        ],
        after: null,
      },
    },
    retryRecords: {
      parameters: { group: 'billing', member: 'worker-1' },
      body: { records: [{ topic: 'orders', partition: 0, offset: 1 }], reason: 'Payment service timed out' },
      status: 200,
      response: { records: [{ topic: 'billing.retry', attempts: 1 }] },
    },
    leaveGroup: {
      parameters: { group: 'billing', member: 'worker-1' },
      status: 200,
      response: { group: 'billing', member: 'worker-1' },
    },
    resetGroupOffsets: {
      parameters: { group: 'billing' },
      body: { to: 'earliest', topic: 'orders' },
      status: 200,
      response: {
        group: 'billing',
        dryRun: false,
        offsets: [{ topic: 'orders', partition: 0, before: 1, nextOffset: 0 }],
      },
    },
    putPlan: {
      parameters: { group: 'shipping' },
      body: {
        member: 'worker-1',
        epoch: 1,
        plan: [{ member: 'worker-1', partitions: [{ topic: 'orders', partitions: [0] }] }],
      },
      status: 200,
      response: { group: 'shipping', epoch: 1 },
    },
  }
}

/** Deletes the group `billing`, which the transaction examples also use. */
export function groupDeletionExamples(): Examples {
  return {
    deleteGroupOffsets: {
      parameters: { group: 'billing', topic: 'orders' },
      status: 200,
      response: { group: 'billing', topic: 'orders', count: 1 },
    },
    deleteGroup: { parameters: { group: 'billing' }, status: 200, response: { group: 'billing' } },
  }
}
