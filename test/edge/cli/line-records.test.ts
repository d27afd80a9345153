// Tests the conversion of the input lines of `naru produce` into producer records.

import { expect, test } from 'bun:test'
import type { ProducerRecord } from '../../../src/client/index.ts'
import { LineRecordParser } from '../../../src/edge/cli/records/line-records.ts'
import { BodyReport } from '../../../src/edge/wire/index.ts'

test('passes each field of a record to the producer, and none to the next record', () => {
  const encoder = new TextEncoder()
  const fields = { headers: { source: 'shop' }, tags: ['new'], timestamp: 5, ttlMs: 60_000, idempotencyKey: 'row-1' }
  const records: ProducerRecord[] = []
  const parser = new LineRecordParser({ format: 'record' }, new BodyReport(), 1024, (record) => records.push(record))
  const lines = `${JSON.stringify({ key: 'ann', value: 1, ...fields })}\n{"value":2}\n`
  expect(parser.push(encoder.encode(lines)) ?? parser.end()).toBeNull()
  expect(records).toEqual([
    { key: encoder.encode('ann'), json: encoder.encode('1'), ...fields },
    { json: encoder.encode('2') },
  ])
})
