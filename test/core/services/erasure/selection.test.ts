// Tests the boundaries of what an erasure selects. A mistake here erases a wrong record.

import { expect, test } from 'bun:test'
import type { ErasureOrderDraft, OrderInForce } from '../../../../src/core/cluster/metadata/index.ts'
import type { TopicId } from '../../../../src/core/foundation/base/index.ts'
import {
  combineOrders,
  createOrderTest,
  ErasureSelector,
  createSalt,
  Fingerprinter,
} from '../../../../src/core/services/erasure/selection.ts'
import { RecordFieldSpans, setRecordHeaders } from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'

const saltOf = (byte: number): string => createSalt((bytes) => void bytes.fill(byte))
const fingerprintOf = (text: string, salt = saltOf(1)): string => new Fingerprinter(bunCodec, salt).ofText(text)
/** Partitions 1 and 3 have been removed, and partition 4 is added after the request. */
const ENDS = [0, 2].map((partition) => ({ partition, offset: 10, epoch: 5 }))
const ERASURE = {
  topic: 't',
  salt: saltOf(1),
  keys: [fingerprintOf('ann'), fingerprintOf('')],
  keyHashes: [fingerprintOf('hash-of-ann')],
  ends: ENDS,
  earlier: [
    { topicId: 'other' as TopicId, ends: [{ partition: 0, offset: 9, epoch: 5 }] },
    { topicId: 'id' as TopicId, ends: [{ partition: 2, offset: 3, epoch: 5 }] },
  ],
  nextPartition: 4,
  origins: [fingerprintOf('t.dead/0/7')],
}

interface Case {
  readonly key?: string | null
  readonly partition?: number
  readonly offset?: number
  readonly epoch?: number
  readonly headers?: Record<string, string>
  /** The kind of copy, and the topic, partition and offset that it names. */
  readonly copy?: string
}

function recordOf({ key = 'ann', offset = 0, headers = {}, copy }: Case): RecordFieldSpans {
  const record = Object.assign(new RecordFieldSpans(), { offset })
  if (key !== null) Object.assign(record, { key: Buffer.from(key), keyStart: 0, keyEnd: key.length })
  const [kind, ...values] = copy?.split(' ') ?? []
  setRecordHeaders(
    record,
    values.map((value, i) => [`naru-${kind}-${['topic', 'partition', 'offset'][i]}`, value]),
  )
  setRecordHeaders(record, Object.entries(headers))
  return record
}

function isErased(order: Pick<ErasureOrderDraft, 'erases' | 'keys' | 'reused'>, given: Case): boolean {
  const { partition = 0, epoch = 5 } = given
  const draft = { name: 'order', topicId: 'id' as TopicId, topic: 't', ends: ENDS, ...order }
  return createOrderTest(bunCodec, ERASURE, draft, partition)?.(recordOf(given), epoch) ?? false
}

test('a fingerprint depends on the salt and the whole key, but not on earlier keys', () => {
  const texts = ['', 'ann', 'ann', 'anm', 'bnm', 'xyz', 'bn', 'bnm', 'x'.repeat(500), 'ann', 'an\0', '']
  const reused = new Fingerprinter(bunCodec, saltOf(1))
  const fingerprints = texts.map((text) => reused.of(Buffer.from(`[${text}]`), 1, text.length + 1))
  expect(fingerprints).toEqual(texts.map((text) => fingerprintOf(text)))
  expect(new Set(fingerprints).size).toBe(new Set(texts).size)
  expect(fingerprintOf('x'.repeat(500), saltOf(2))).not.toBe(fingerprints[8])
  expect(fingerprints[1]).toHaveLength(22)
})

test.each<[Case, boolean]>([
  [{ offset: 9 }, true],
  [{ offset: 10 }, false],
  [{ offset: 10, epoch: 4 }, true],
  [{ offset: 9, epoch: 6 }, false],
  [{ key: 'anna' }, false],
  [{ key: '' }, true],
  [{ key: null }, false],
  [{ partition: 1, offset: 99, epoch: 9 }, true],
  [{ partition: 2, offset: 10 }, false],
  [{ partition: 3 }, true],
  [{ partition: 4 }, false],
])('in the source, %j is erased: %p', (record, expected) => {
  expect(isErased({ erases: 'source' }, record)).toBe(expected)
})

test.each<[Case, boolean]>([
  [{}, false],
  [{ copy: 'dead t 0 9' }, true],
  [{ copy: 'dead t 0 9', key: 'bob' }, false],
  [{ copy: 'dead t 0 9', offset: 10 }, false],
  [{ copy: 'dead t 0 9', partition: 1 }, true],
  [{ copy: 'dead t 0 9', partition: 3 }, false],
  [{ copy: 'dead t 0 10' }, false],
  [{ copy: 'retry t 0 9' }, true],
  [{ copy: 'dead invoices 0 9' }, false],
  [{ copy: 'dead t 1 99' }, true],
  [{ copy: 'dead t 4 0' }, false],
  [{ copy: 'dead t 2 3' }, true],
  [{ copy: 'dead t 2 4' }, false],
  [{ copy: 'dead t.dead 0 7' }, true],
  [{ copy: 'dead t.dead 0 8' }, false],
  [{ copy: 'dead t 0 99', partition: 2, offset: 2 }, true],
  [{ copy: 'dead t 0 99', partition: 2, offset: 3 }, false],
  [{ copy: 'dead t 0 99', partition: 2, offset: 2, key: 'bob' }, false],
  [{ copy: 'dead invoices 0 99', partition: 2, offset: 2 }, false],
  [{ copy: 'dead gone 0 0', headers: { 'naru-dead-earlier': 'a/0/0,t/0/9' } }, true],
  [{ copy: 'dead gone 0 0', headers: { 'naru-dead-earlier': 't/0/10,invoices/0/0' } }, false],
  [{ copy: 'dead t.dead 0 7', headers: { 'naru-dead-earlier': 'invoices/0/0' } }, false],
  [{ copy: 'retry t 0 99', headers: { 'naru-copy-trail': 'a/b/0/0/0,t/other/0/8/5' } }, true],
  [{ copy: 'retry t 0 99', headers: { 'naru-copy-trail': 't/other/0/9/5' } }, false],
  [{ copy: 'retry t 0 99', headers: { 'naru-copy-trail': 't/other/0/8/6' } }, false],
  [{ copy: 'retry t 0 99', headers: { 'naru-copy-trail': 't/other/1/8/5' } }, false],
  [{ copy: 'retry t 0 99', headers: { 'naru-copy-trail': 't/third/0/8/5' } }, false],
  [{ copy: 'retry t 0 99', headers: { 'naru-copy-trail': 'invoices/other/0/8/5' } }, false],
  [{ copy: 'retry invoices 0 99', headers: { 'naru-copy-trail': 't/other/0/8/5' } }, false],
  [{ copy: 'dead t 0' }, false],
  [{ copy: 'dead t 0 -1' }, false],
  [{ copy: 'dead t 0 1.5' }, false],
  [{ copy: 'dead t -1 0' }, false],
  [{ copy: 'dead t 1.5 0' }, false],
])('among copies, after partition 2 has lost its records from offset 4, %j is erased: %p', (record, expected) => {
  expect(isErased({ erases: 'copies', reused: [{ partition: 2, offset: 4 }] }, record)).toBe(expected)
})

test.each<[key: string, position: string | null, keyHash: string | null, place: Case, expected: boolean]>([
  ['t:q:job', '0-9', 'hash-of-ann', {}, true],
  ['t:q:job', '0-10', 'hash-of-ann', {}, false],
  ['t:q:job', '0-10', 'hash-of-ann', { partition: 2, offset: 2 }, true],
  ['t:q:job', '0-9', 'hash-of-ann', { offset: 10 }, false],
  ['t:q:job', '0-9', 'hash-of-bob', {}, false],
  ['t:q:job', '0-9', null, {}, false],
  ['t:q:job', null, 'hash-of-ann', {}, false],
  ['invoices:q:job', '0-9', 'hash-of-ann', {}, false],
  ['d:q:a:b', '0-1', null, {}, true],
  ['d:q:a:b', '0-1', 'hash-of-bob', {}, false],
  ['d:other:a:b', '0-1', null, {}, true],
  ['d:q:a:b', '0-2', null, {}, false],
  ['d:q:a', '0-1', null, {}, false],
  ['e:q:a:b', '0-1', null, {}, false],
])('the result %s of position %s with the hash %s at %j is erased: %p', (key, position, keyHash, place, expected) => {
  const headers = { ...(position && { 'job-position': position }), ...(keyHash && { 'job-key-hash': keyHash }) }
  const order = { erases: 'results', keys: [fingerprintOf('d/0/1/a:b')] } as const
  expect(isErased(order, { key, headers, ...place })).toBe(expected)
})

test.each<[key: string, origins: string, expected: boolean]>([
  ['d:q:job', 't/0/9/hash-of-ann', true],
  ['d:q:job', 'a/0/0/hash-of-bob,t/0/9/hash-of-ann', true],
  ['d:q:job', 't/0/10/hash-of-ann', false],
  ['d:q:job', 't/0/9/hash-of-bob', false],
  ['d:q:job', 'invoices/0/9/hash-of-ann', false],
  ['d:q:job', 't.dead/0/7/hash-of-ann', true],
  ['d:q:job', 'invoices/0/0/hash-of-ann,t.dead/0/7/hash-of-ann', false],
  ['d:q:job', 't/0/9', false],
  ['t:q:job', 't/0/9/hash-of-ann', false],
])('the result %s of a later record that descends from %s is erased: %p', (key, origins, expected) => {
  const headers = { 'job-position': '0-99', 'job-key-hash': 'hash-of-ann', 'job-origins': origins }
  expect(isErased({ erases: 'results' }, { key, headers })).toBe(expected)
})

const RESULT = { key: 't:q:job', headers: { 'job-position': '0-9', 'job-key-hash': 'hash-of-ann' } }

test('the order for delayed records selects none by their key', () => {
  expect([{}, RESULT].map((record) => isErased({ erases: 'delayed' }, record))).toEqual([false, false])
})

test.each<[Case, boolean]>([
  [{}, false],
  [{ copy: 'retry t 0 9' }, true],
  [{ copy: 'retry t 0 10' }, false],
  [RESULT, true],
])('the delayed record %j is a copy: %p', (record, expected) => {
  expect(new ErasureSelector(bunCodec, ERASURE).isDelayedCopy(recordOf(record))).toBe(expected)
})

test('a pass obeys every later order that covers its partition, each up to its own end', () => {
  const orderOf = (serial: number, key: string, offset: number, erases = 'source', salt = saltOf(serial)) =>
    ({
      erasure: { ...ERASURE, salt, keys: [fingerprintOf(key, salt)] },
      order: {
        serial,
        erases,
        ends: [
          { partition: 1, offset: 0, epoch: 5 },
          { partition: 0, offset, epoch: 5 },
        ],
      },
    }) as unknown as OrderInForce
  const orders = [orderOf(1, 'ann', 9), orderOf(2, 'bob', 8), orderOf(3, 'cat', 4), orderOf(4, 'dan', 2, 'delayed')]
  const combined = combineOrders(bunCodec, orders, 0, 1)!
  expect(combined).toMatchObject({ serial: 4, end: 8, ends: [{ offset: 8 }, { offset: 4 }, { offset: 2 }] })
  const erasedAt = (offset: number): string[] =>
    ['ann', 'bob', 'cat', 'dan'].filter((key) => combined.isErased!(recordOf({ key, offset }), 5))
  expect([0, 4, 8].map(erasedAt)).toEqual([['bob', 'cat'], ['bob'], []])
  expect(combineOrders(bunCodec, orders, 0, 3)).toMatchObject({ serial: 4, isErased: null })
  expect([combineOrders(bunCodec, orders, 0, 4), combineOrders(bunCodec, orders, 1, 0)]).toEqual([null, null])
})
