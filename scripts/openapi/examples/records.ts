// Examples of the operations that produce and fetch records.

import { BINARY_BODY_PLACEHOLDER, type Examples } from './operation-example.ts'

export function recordExamples(): Examples {
  return {
    produce: {
      parameters: { topic: 'orders', 'Idempotency-Key': 'order-1001' },
      body: { records: [{ key: 'customer-7', value: { orderId: 1001, total: 25.5 }, tags: ['eu'] }] },
      status: 200,
      response: {
        topic: 'orders',
        count: 1,
        as: 'records',
        partitions: [{ partition: 0, baseOffset: 0, lastOffset: 0, count: 1, appendedAt: 1798268345118 }],
        cursor: 'jpkru3pbj3ui6pwjbggi_0.1.4',
      },
    },
    produceToPartition: {
      parameters: { topic: 'orders', partition: 0, 'If-Match': '"1"' },
      body: { records: [{ key: 'customer-9', value: { orderId: 1002, total: 80 } }] },
      status: 200,
      response: {
        topic: 'orders',
        count: 1,
        as: 'records',
        partitions: [{ partition: 0, baseOffset: 1, lastOffset: 1, count: 1, appendedAt: 1798268345126 }],
        cursor: 'jpkru3pbj3ui6pwjbggi_0.2.4',
      },
    },
    fetch: {
      parameters: { topic: 'orders', from: 'earliest', limit: 10 },
      status: 200,
      response: {
        records: [
          {
            partition: 0,
            offset: 0,
            timestamp: 1798268345117,
            appendedAt: 1798268345118,
            key: 'customer-7',
            value: { orderId: 1001, total: 25.5 },
            tags: ['eu'],
          },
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
        partitions: [{ partition: 0, nextOffset: 2, highWatermark: 2, logStartOffset: 0 }],
      },
    },
    fetchPartition: {
      parameters: { topic: 'orders', partition: 0, from: '1' },
      status: 200,
      response: {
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
        partitions: [{ partition: 0, nextOffset: 2, highWatermark: 2, logStartOffset: 0 }],
      },
    },
    fetchTopics: {
      parameters: { topics: 'orders', from: '-1' },
      status: 200,
      response: {
        records: [
          {
            topic: 'orders',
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
        partitions: [{ topic: 'orders', partition: 0, nextOffset: 2, highWatermark: 2, logStartOffset: 0 }],
      },
    },
    stream: {
      parameters: { topic: 'orders', from: '-1' },
      status: 200,
      response: {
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
    streamTopics: {
      parameters: { topics: 'orders', from: '-1' },
      status: 200,
      response: {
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
    search: {
      parameters: { topic: 'orders', pointer: '/orderId', equals: '1002' },
      status: 200,
      response: {
        partition: 0,
        offset: 1,
        timestamp: 1798268345126,
        appendedAt: 1798268345126,
        key: 'customer-9',
        value: { orderId: 1002, total: 80 },
      },
    },
    getRecordValue: {
      parameters: { topic: 'orders', partition: 0, offset: 0 },
      status: 200,
      response: { orderId: 1001, total: 25.5 },
    },
    fetchBatches: {
      parameters: { topic: 'orders', partition: 0, from: '1' },
      status: 200,
      response: BINARY_BODY_PLACEHOLDER,
    },
    produceBatches: {
      parameters: { topic: 'orders', partition: 0 },
      body: BINARY_BODY_PLACEHOLDER,
      status: 200,
      response: {
        topic: 'orders',
        count: 1,
        as: 'records',
        partitions: [{ partition: 0, baseOffset: 2, lastOffset: 2, count: 1, appendedAt: 1798268345172 }],
        cursor: 'jpkru3pbj3ui6pwjbggi_0.3.4',
      },
    },
    createProducer: { body: {}, status: 201, response: { producerId: 3827469081640960, producerEpoch: 3988679220 } },
  }
}
