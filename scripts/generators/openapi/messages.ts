// The summary, description and example of each message in the AsyncAPI document, keyed by message name. They are
// wrapped in functions, so that they are built only when the document is requested.

export interface MessageDoc {
  readonly summary: string
  readonly description: string
  readonly example: object
}

export type MessageDocsByName = Readonly<Record<string, MessageDoc | undefined>>

/** Messages that a client sends over a WebSocket. */
export function clientMessageDocs(): MessageDocsByName {
  return {
    hello: {
      summary: 'Renew the credential of the connection',
      description:
        'The `hello` message is optional. To keep the connection authenticated, send `hello` with a new `token` ' +
        'before the current credential expires. The broker responds with ' +
        '`welcome`.',
      example: { op: 'hello', id: '1', token: 'naru_wc5e2oaxa2m5_secret' },
    },
    subscribe: {
      summary: 'Subscribe to topics',
      description:
        'Opens a subscription to all partitions of the topics. The broker responds with `subscribed` and then sends' +
        ' `records`.',
      example: { op: 'subscribe', id: 'orders', topics: ['orders'], from: 'latest' },
    },
    subscribePartition: {
      summary: 'Subscribe to one partition',
      description:
        'Opens a subscription to the single partition given in `partition`. Set the start position `from` to an ' +
        'offset, `earliest`, `latest`, a negative number of records or a time.',
      example: { op: 'subscribe', id: 'orders', topics: ['orders'], partition: 0, from: '1' },
    },
    resume: {
      summary: 'Resume a subscription from a cursor',
      description: 'Opens a subscription at the last cursor that the client received, for example after a reconnect.',
      example: { op: 'subscribe', id: 'orders', topics: ['orders'], cursor: 'jpkru3pbj3ui6pwjbggi_0.2.4' },
    },
    resumePartition: {
      summary: 'Resume one topic from given offsets',
      description:
        'Opens a subscription to a single topic or partition. To choose the start offsets, set the `cursor` field ' +
        'to `<partition>.<offset>` pairs joined by underscores. For example, `0.42_1.17` starts partition 0 at ' +
        'offset 42 and partition 1 at offset 17.',
      example: { op: 'subscribe', id: 'orders', topics: ['orders'], partition: 0, cursor: '0.1' },
    },
    join: {
      summary: 'Join a consumer group',
      description:
        'Opens a subscription as a group member. The broker responds with `subscribed`, and sends `assigned` and ' +
        '`revoked` as partitions move. Unsubscribing or closing the connection leaves the group.',
      example: { op: 'subscribe', id: 'billing', topics: ['orders'], group: 'billing', member: 'worker-1' },
    },
    credit: {
      summary: 'Grant more flow control credit',
      description:
        'Increases the number of records and bytes that the broker may send on a subscription. Applies to ' +
        'subscriptions that enabled flow control with the `credit` field.',
      example: { op: 'credit', sub: 'orders', records: 100, bytes: 1048576 },
    },
    produce: {
      summary: 'Produce records',
      description: 'Appends records to a topic. The broker responds with `produced` once they are acknowledged.',
      example: {
        op: 'produce',
        id: '2',
        topic: 'orders',
        records: [{ key: 'customer-9', value: { orderId: 1002, total: 80 } }],
        idempotencyKey: 'order-1002',
      },
    },
    produceInTransaction: {
      summary: 'Produce records in a transaction',
      description:
        'Adds records to a transaction that was begun over HTTP. The records become visible to consumers when the ' +
        'transaction commits.',
      example: {
        op: 'produce',
        id: '3',
        topic: 'orders',
        records: [{ key: 'customer-9', value: { orderId: 1002, total: 80 } }],
        transaction: '11-3827469081640962-1-ff3d7374a7dde54c-su2mshf3',
      },
    },
    produceUnawaited: {
      summary: 'Produce records without waiting for storage',
      description:
        'The broker responds with `produced` before the records are stored, so the response has no offsets and the ' +
        'records can be lost.',
      example: {
        op: 'produce',
        id: '4',
        topic: 'orders',
        records: [{ key: 'customer-9', value: { orderId: 1002, total: 80 } }],
        acks: '0',
      },
    },
    commit: {
      summary: 'Commit a cursor for the group',
      description:
        'Commits offsets for the consumer group. The offsets come from the cursor of a `records` message. The broker ' +
        'responds with `ok`.',
      example: { op: 'commit', id: '5', sub: 'billing', cursor: 'jpkru3pbj3ui6pwjbggi_0.2.4' },
    },
    commitOffsets: {
      summary: 'Commit offsets for the group',
      description:
        'Commits an offset for each listed partition. An offset is ignored if the group has already committed a ' +
        'higher offset for that partition. The broker ' +
        'responds with `ok`.',
      example: { op: 'commit', id: '6', sub: 'billing', offsets: [{ topic: 'orders', partition: 0, nextOffset: 2 }] },
    },
    release: {
      summary: 'Release revoked partitions',
      description:
        'Confirms that the member has stopped processing its revoked partitions. The member can omit this ' +
        'message if it has committed every record that it received from those partitions.',
      example: { op: 'release', id: '7', sub: 'billing', revocation: 1 },
    },
    unsubscribe: {
      summary: 'Close a subscription',
      description:
        'Ends a subscription. A group member leaves its group, and a queue receiver releases its leased records. ' +
        'The broker responds with `ok`.',
      example: { op: 'unsubscribe', id: '8', sub: 'orders' },
    },
    receive: {
      summary: 'Receive records from a queue',
      description:
        'Opens a queue subscription. The broker responds with `ok` and then sends `delivery` messages. The `credit` ' +
        'field limits how many delivered records can be unacknowledged at once. If the connection closes, each ' +
        'unacknowledged record counts ' +
        'as a failed delivery attempt.',
      example: { op: 'receive', id: 'jobs', topic: 'emails', queue: 'send', credit: 10 },
    },
    ack: {
      summary: 'Acknowledge queue records',
      description:
        'Marks leased records as processed, so that the queue does not deliver them again. The broker responds with' +
        ' `ok`.',
      example: { op: 'ack', id: '9', sub: 'jobs', receipts: ['0.0.2xcav3wpwgov2n4e4axadg.iil4fxuq'] },
    },
    nack: {
      summary: 'Report that queue records failed',
      description:
        'Counts a failed delivery attempt for each record. The record is redelivered after a delay, or is marked as ' +
        'dead if it has no attempts left. The ' +
        'broker responds with `ok`.',
      example: {
        op: 'nack',
        id: '10',
        sub: 'jobs',
        receipts: ['0.0.2xcav3wpwgov2n4e4axadg.iil4fxuq'],
        reason: 'SMTP server timed out',
      },
    },
    postpone: {
      summary: 'Postpone queue records',
      description:
        'Returns the records to the queue without counting an attempt. They are redelivered after `delayMs`. The ' +
        'broker responds with `ok`.',
      example: {
        op: 'postpone',
        id: '14',
        sub: 'jobs',
        receipts: ['0.0.2xcav3wpwgov2n4e4axadg.iil4fxuq'],
        delayMs: 600000,
      },
    },
    visibility: {
      summary: 'Set when queue records become visible again',
      description:
        'Hides the records for `leaseMs` from now, even if their leases have expired, or ends their leases if it is 0. ' +
        'The records no longer use credit, and stay hidden if the connection ends. The broker responds with `ok`.',
      example: {
        op: 'visibility',
        id: '13',
        sub: 'jobs',
        receipts: ['0.0.2xcav3wpwgov2n4e4axadg.iil4fxuq'],
        leaseMs: 600000,
      },
    },
    extend: {
      summary: 'Extend the leases of queue records',
      description: 'Restarts the leases with a new duration, counted from now. The broker responds with `ok`.',
      example: {
        op: 'extend',
        id: '11',
        sub: 'jobs',
        receipts: ['0.0.2xcav3wpwgov2n4e4axadg.iil4fxuq'],
        leaseMs: 120000,
      },
    },
    get: {
      summary: 'Get the values of keys',
      description:
        'Reads the newest values of keys in an indexed topic, with the guarantees of an HTTP read. Each key counts as one request.',
      example: { op: 'get', id: '13', topic: 'prices', keys: ['apple', 'pear'] },
    },
    ping: {
      summary: 'Check that the connection is alive',
      description:
        'The broker responds with `pong`. The `ping` message is intended for browsers, which cannot send WebSocket ping frames.',
      example: { op: 'ping', id: '12' },
    },
  }
}

/** Messages that the broker sends over a WebSocket. */
export function brokerMessageDocs(): MessageDocsByName {
  return {
    welcome: {
      summary: 'Announce the limits of the connection',
      description: 'The first message on a new connection, and the response to `hello`.',
      example: { op: 'welcome', broker: 1, frameBytesMax: 2097152, heartbeatMs: 15000 },
    },
    subscribed: {
      summary: 'Confirm a subscription',
      description: 'The response to `subscribe`. Later messages for the subscription carry its id as `sub`.',
      example: { op: 'subscribed', id: 'orders', cursor: 'jpkru3pbj3ui6pwjbggi_0.1' },
    },
    records: {
      summary: 'Deliver records to a subscription',
      description:
        'Contains records from one topic and a cursor that marks the position after the last of these records. Store ' +
        'the cursor to resume after a disconnect.',
      example: {
        op: 'records',
        sub: 'orders',
        topic: 'orders',
        records: [
          {
            partition: 0,
            offset: 1,
            timestamp: 1798268345126,
            appendedAt: 1798268345126,
            key: 'customer-9',
            value: { orderId: 1002, total: 80 },
          },
        ],
        cursor: 'jpkru3pbj3ui6pwjbggi_0.2.4',
        caughtUp: true,
      },
    },
    position: {
      summary: 'Report the position of a subscription',
      description:
        'Sent periodically as a keep-alive, and when the subscription catches up without records to send. The cursor ' +
        'can advance without records, for example when it skips records that a tag filter excludes.',
      example: { op: 'position', sub: 'orders', cursor: 'jpkru3pbj3ui6pwjbggi_0.2.4', caughtUp: true },
    },
    assigned: {
      summary: 'Assign partitions to a group member',
      description: 'The listed partitions are added to the current assignment of the group member.',
      example: {
        op: 'assigned',
        sub: 'billing',
        partitions: [{ topic: 'orders', partition: 0, nextOffset: 1 }],
        generation: 1,
        topicIds: { orders: 'k3v7q2m4x6a5b2c7d4ef' },
      },
    },
    revoked: {
      summary: 'Revoke partitions from a group member',
      description:
        'No more records are sent for these partitions. Commit the offsets of the processed records and send ' +
        '`release`, so that other group members can take over the partitions.',
      example: {
        op: 'revoked',
        sub: 'billing',
        partitions: [{ topic: 'orders', partition: 0 }],
        generation: 2,
        revocation: 1,
      },
    },
    produced: {
      summary: 'Confirm produced records',
      description: 'The response to a successful `produce` message, with the offsets of the records.',
      example: {
        op: 'produced',
        id: '2',
        topic: 'orders',
        count: 1,
        partitions: [{ partition: 0, baseOffset: 1, lastOffset: 1, count: 1, appendedAt: 1798268345126 }],
        cursor: 'jpkru3pbj3ui6pwjbggi_0.2.4',
      },
    },
    delivery: {
      summary: 'Deliver queue records',
      description:
        'Records that are now leased to this receiver. Send `ack` or `nack` with the receipt of each record before ' +
        'its lease expires. A delivery without records is a heartbeat and needs no response.',
      example: {
        op: 'delivery',
        sub: 'jobs',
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
      },
    },
    ok: {
      summary: 'Confirm a request',
      description:
        'Confirms that a request succeeded. Sent for requests that return no data, such as `commit` or `ack`.',
      example: { op: 'ok', id: '5' },
    },
    error: {
      summary: 'Report an error',
      description:
        'If the error has an `id` field, the client message with that id failed. If the error has a `sub` field but ' +
        'no `id`, the subscription named in `sub` has ended or is paused. The `problem` field has the same format as ' +
        'an HTTP error.',
      example: {
        op: 'error',
        id: 'orders',
        problem: {
          type: 'urn:naru:problem:unknown-topic',
          title: 'Topic not found',
          status: 404,
          detail: 'Topic "orders" does not exist',
          code: 'unknown-topic',
          outcome: 'none',
          retryable: false,
          topic: 'orders',
        },
      },
    },
    'state-complete': {
      summary: 'Report that the state is complete',
      description:
        'Sent once after `from` was `state`. The earlier records give the newest value of each key, and all later ' +
        'records are changes.',
      example: { op: 'state-complete', sub: 'orders', cursor: 'jpkru3pbj3ui6pwjbggi_0.2.4' },
    },
    reset: {
      summary: 'Report that a subscription skipped records',
      description:
        'The next record to read was unavailable, for example because retention deleted it. The subscription ' +
        'continues at the offset in the `to` field.',
      example: {
        op: 'reset',
        sub: 'orders',
        topic: 'orders',
        partition: 0,
        from: 0,
        to: 1,
        reason: 'below-log-start',
        cursor: 'jpkru3pbj3ui6pwjbggi_0.1',
      },
    },
    drain: {
      summary: 'Announce a broker shutdown',
      description:
        'The broker finishes the messages in progress, rejects new ones and closes the connection with code 1012. ' +
        'Reconnect and resume from the last cursor.',
      example: { op: 'drain', afterMs: 5000 },
    },
    values: {
      summary: 'Return the values of keys',
      description: 'The response to `get`. An entry has a `problem` if its key could not be read.',
      example: {
        op: 'values',
        id: '13',
        entries: [{ index: 0, etag: '"42-1-m5x0k2ab"', partition: 0, offset: 42, json: '{"cents":95}' }, { index: 1 }],
      },
    },
    pong: {
      summary: 'Respond to a ping',
      description: 'The response to `ping`, with the same `id` as that message.',
      example: { op: 'pong', id: '12' },
    },
  }
}

/** Server-sent events. */
export function streamEventDocs(): MessageDocsByName {
  return {
    position: {
      summary: 'Report the position of the stream',
      description:
        'Sent when the stream opens, when it catches up without records to send, and periodically as a keep-alive. ' +
        'The event id is a cursor that marks the current read position.',
      example: { type: 'position', cursor: 'jpkru3pbj3ui6pwjbggi_0.2.4', caughtUp: true },
    },
    records: {
      summary: 'Deliver records',
      description:
        'Records from one topic. The event id is a cursor that marks the position after these records. EventSource ' +
        'sends this id when it reconnects, so the stream resumes at that position.',
      example: {
        type: 'records',
        topic: 'orders',
        records: [
          {
            partition: 0,
            offset: 1,
            timestamp: 1798268345126,
            appendedAt: 1798268345126,
            key: 'customer-9',
            value: { orderId: 1002, total: 80 },
          },
        ],
        cursor: 'jpkru3pbj3ui6pwjbggi_0.2.4',
        caughtUp: true,
      },
    },
    'state-complete': {
      summary: 'Report that the state is complete',
      description:
        'Sent once after `from` was `state`. The earlier records give the newest value of each key, and all later ' +
        'records are changes.',
      example: { type: 'state-complete', cursor: 'jpkru3pbj3ui6pwjbggi_0.2.4' },
    },
    reset: {
      summary: 'Report that the stream skipped records',
      description:
        'The next record to read was unavailable, for example because retention deleted it. The stream continues at ' +
        'the offset in the `to` field.',
      example: {
        type: 'reset',
        topic: 'orders',
        partition: 0,
        from: 0,
        to: 1,
        reason: 'below-log-start',
        cursor: 'jpkru3pbj3ui6pwjbggi_0.1',
      },
    },
    problem: {
      summary: 'Report an error',
      description:
        'The broker closes the stream after this event. The error in the event has the same format as an HTTP error.',
      example: {
        type: 'problem',
        problem: {
          type: 'urn:naru:problem:shutting-down',
          title: 'Broker is shutting down',
          status: 503,
          detail:
            'The broker is shutting down. The request had no effect. Retry on another broker or after the restart.',
          code: 'shutting-down',
          outcome: 'none',
          retryable: true,
        },
      },
    },
    drain: {
      summary: 'Announce a broker shutdown',
      description: 'The broker is about to close the stream. EventSource reconnects and resumes automatically.',
      example: { type: 'drain', afterMs: 5000 },
    },
  }
}
