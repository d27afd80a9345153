// Examples of the queue operations.

import type { Examples } from './operation-example.ts'

/** Returns a queue with one record, which is either not delivered yet or leased. */
function exampleQueue(state: 'new' | 'leased'): Record<string, unknown> {
  const leased = state === 'leased' ? 1 : 0
  const counts = { backlog: 1 - leased, isEstimate: false, ready: 0, leased, waiting: 0, dead: 0 }
  return {
    topic: 'emails',
    queue: 'send',
    tags: [],
    backoffMs: [1000, 5000, 30000, 120000],
    leaseMs: 60000,
    attemptsMax: 3,
    order: 'none',
    deleteDone: false,
    deadLetterExpired: false,
    paused: false,
    ratePerS: null,
    inFlightMax: null,
    deadLetter: 'emails.send.dead',
    createdAt: '2026-12-26T06:59:05.930Z',
    oldestAt: '2026-12-26T06:59:05.808Z',
    ...counts,
    completed: 0,
    failed: 0,
    lost: 0,
    partitions: [{ partition: 0, nextOffset: leased, firstHeld: leased === 1 ? 0 : null, isFull: false, ...counts }],
  }
}

export function queueExamples(): Examples {
  const parameters = { topic: 'emails', queue: 'send' }
  return {
    putQueue: { parameters, body: { leaseMs: 60000, attemptsMax: 3 }, status: 201, response: exampleQueue('new') },
    pauseQueue: { parameters, status: 200, response: { ...exampleQueue('new'), paused: true } },
    resumeQueue: { parameters, status: 200, response: exampleQueue('new') },
    receive: {
      parameters: { topic: 'emails', queue: 'send', wait: '5s' },
      body: { receipts: ['1.7.k3w5ybqnuxz2m7hawgov2n.p5dmc2ra'] },
      status: 200,
      response: {
        records: [
          {
            partition: 0,
            offset: 0,
            timestamp: 1798268345794,
            appendedAt: 1798268345808,
            value: { to: 'ann@example.com' },
            receipt: '0.0.2xcav3wpwgov2n4e4axadg.iil4fxuq',
            attempt: 1,
            leasedUntil: 1798268405953,
          },
        ],
        ready: 1,
        waiting: 0,
        lost: [],
      },
    },
    rotatePushSecret: {
      parameters: { topic: 'orders', queue: 'billing' },
      body: { graceMs: 3600000 },
      status: 200,
      response: {
        secret: 'whsec_YW4gZXhhbXBsZSBvZiBhIHNpZ25pbmcgc2VjcmV0Li4=',
        previousExpiresAt: '2026-12-26T07:59:05.930Z',
      },
    },
    extendLeases: {
      parameters,
      body: { receipts: ['0.0.2xcav3wpwgov2n4e4axadg.iil4fxuq'], leaseMs: 120000 },
      status: 200,
      response: { count: 1 },
    },
    getQueue: { parameters, status: 200, response: exampleQueue('leased') },
    listQueues: { parameters: { topic: 'emails' }, status: 200, response: { queues: [exampleQueue('leased')] } },
    listAllQueues: {
      parameters: { q: 'emails' },
      status: 200,
      response: { queues: [exampleQueue('leased')], after: null },
    },
    releaseRecords: {
      parameters,
      body: { receipts: ['0.0.2xcav3wpwgov2n4e4axadg.iil4fxuq'] },
      status: 200,
      response: { count: 1 },
    },
    nackRecords: {
      parameters,
      body: { receipts: ['0.0.2xcav3wpwgov2n4e4axadg.iil4fxuq'], dead: true, reason: 'Mailbox does not exist' },
      status: 200,
      response: { count: 1 },
    },
    getQueueRecords: {
      parameters: { topic: 'emails', queue: 'send', state: 'dead' },
      status: 200,
      response: {
        records: [
          {
            partition: 0,
            offset: 0,
            timestamp: 1798268345794,
            appendedAt: 1798268345808,
            value: { to: 'ann@example.com' },
            state: 'dead',
            attempts: 1,
            reason: 'Mailbox does not exist',
          },
        ],
      },
    },
    redrive: {
      parameters,
      body: { limit: 100 },
      status: 200,
      response: { count: 1 },
    },
    ackRecords: {
      parameters,
      body: { receipts: ['0.0.2xcav3wpwgov2n4e4axadg.iil4fxuq'] },
      status: 200,
      response: { count: 1 },
    },
    ackRecord: {
      parameters: { topic: 'emails', queue: 'send', receipt: '0.0.2xcav3wpwgov2n4e4axadg.iil4fxuq' },
      status: 200,
      response: { count: 1 },
    },
    discardRecords: {
      parameters,
      body: { records: [{ partition: 0, offset: 2 }] },
      status: 200,
      response: { count: 1 },
    },
    discardDead: { parameters, status: 200, response: { count: 1 } },
    deleteQueue: {
      parameters,
      status: 200,
      response: { topic: 'emails', queue: 'send' },
    },
  }
}
