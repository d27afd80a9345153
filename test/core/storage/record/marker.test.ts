import { describe, expect, test } from 'bun:test'
import { writeU16, writeU32 } from '../../../../src/core/foundation/base/index.ts'
import {
  validateClientBatch,
  writeLeaderAssignedFields,
  BatchAttribute,
  type BatchValidationError,
  isCommitMarker,
  isControlBatch,
  isTransactionMarker,
  isTransactional,
  NO_SEQUENCE,
  producerEpochOf,
  producerIdOf,
  validateStoredBatch,
  createTransactionMarker,
} from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import {
  buildBatchFromRecords,
  assembleRawBatch,
  editBatchCopy,
  encodeRawMetaEntry,
  encodeRawRecord,
  buildSampleBatch,
} from './batch-draft.ts'
import { readGoldenBatchFile } from './golden-batches.ts'
import { createPlainRecord } from './plain-record.ts'

const NOON = 1_795_780_800_000
const TRANSACTION = { producerId: 2 ** 40 + 3, producerEpoch: 2 }
const check = (batch: Uint8Array): BatchValidationError | null => validateStoredBatch(batch, 0, batch.length, bunCodec)

test.each([
  ['marker-committed', true],
  ['marker-aborted', false],
])('a transaction marker encodes to the golden file %s', async (name, isCommitted) => {
  const marker = createTransactionMarker(bunCodec, { ...TRANSACTION, isCommitted, atMs: NOON })
  writeLeaderAssignedFields(marker, 0, 42, NOON + 7, 3)
  expect(marker.toHex()).toBe((await readGoldenBatchFile(name)).toHex())
  expect(check(marker)).toBeNull()
  expect([isControlBatch(marker, 0), isTransactional(marker, 0), isTransactionMarker(marker, 0)]).toEqual([
    true,
    true,
    true,
  ])
  expect(isCommitMarker(marker, 0)).toBe(isCommitted)
  expect([producerIdOf(marker, 0), producerEpochOf(marker, 0)]).toEqual([2 ** 40 + 3, 2])
})

test('isTransactionMarker is false for a non-transactional control batch and for a transactional data batch', () => {
  expect(isTransactionMarker(buildSampleBatch({ attributes: BatchAttribute.control }), 0)).toBe(false)
  expect(isTransactionMarker(buildSampleBatch({ attributes: BatchAttribute.transactional, producerId: 7 }), 0)).toBe(
    false,
  )
})

test.each<[string, (bytes: Uint8Array) => void, RegExp]>([
  ['no record', (bytes) => writeU16(bytes, 36, 0), /exactly one record/],
  ['more than one offset', (bytes) => writeU16(bytes, 38, 1), /exactly one record/],
  ['a sequence number', (bytes) => writeU32(bytes, 68, 0), /not have a sequence/],
  ['compression', (bytes) => (bytes[33] = 1), /either a commit or an abort/],
  ['an invalid value', (bytes) => (bytes[86] = 2), /either a commit or an abort/],
  ['a key', (bytes) => (bytes[84] = 1), /either a commit or an abort/],
  ['no producer id', (bytes) => (bytes.fill(0xff, 56, 64), bytes.fill(0, 64, 72)), /must have a producer id/],
])('validation rejects a transaction marker with %s', (_, edit, detail) => {
  const marker = createTransactionMarker(bunCodec, { ...TRANSACTION, isCommitted: true, atMs: NOON })
  const fault = check(editBatchCopy(marker, edit, true))
  expect(fault).toMatchObject({ kind: 'structure' })
  expect(fault?.detail).toMatch(detail)
})

test('a marker is decoded after a metadata section and rejected if its value has extra bytes', () => {
  const meta = encodeRawMetaEntry(9, 0, Uint8Array.of(1))
  const named = (bytes: Uint8Array): void => (bytes.fill(0, 56, 64), writeU32(bytes, 68, NO_SEQUENCE))
  const draft = (...values: number[]): Uint8Array => {
    const records = encodeRawRecord(0, 0, 0, 0, values.length, Uint8Array.from(values), 0)
    return editBatchCopy(assembleRawBatch({ records, meta, attributes: 3 }), named, true)
  }
  expect([check(draft(1)), isCommitMarker(draft(1), 0), isCommitMarker(draft(0), 0)]).toEqual([null, true, false])
  expect(check(draft(1, 1))?.detail).toMatch(/either a commit or an abort/)
})

describe('admission of transactional batches', () => {
  const admit = (batch: Uint8Array, transaction: typeof TRANSACTION | null): string | undefined =>
    validateClientBatch(batch, 0, batch.length, bunCodec, 1_000, transaction)?.detail
  const batch = (attributes: number, producer = TRANSACTION): Uint8Array =>
    buildBatchFromRecords([createPlainRecord({ value: 'v' })], { attributes, baseSequence: NO_SEQUENCE, ...producer })

  test('accepts a batch only if its transactional flag, producer id and epoch match the request', () => {
    const { transactional } = BatchAttribute
    expect(admit(batch(transactional), TRANSACTION)).toBeUndefined()
    expect(admit(batch(transactional), null)).toMatch(/request has no transaction/)
    expect(admit(batch(0), TRANSACTION)).toMatch(/not marked transactional/)
    expect(admit(batch(transactional, { ...TRANSACTION, producerEpoch: 3 }), TRANSACTION)).toMatch(/and epoch 2/)
    expect(admit(batch(transactional, { ...TRANSACTION, producerId: 3 }), TRANSACTION)).toMatch(/must use producer id/)
  })

  test('rejects transaction markers sent by a client', () => {
    const marker = createTransactionMarker(bunCodec, { ...TRANSACTION, isCommitted: true, atMs: NOON })
    for (const transaction of [null, TRANSACTION]) expect(admit(marker, transaction)).toMatch(/only brokers can write/)
  })
})
