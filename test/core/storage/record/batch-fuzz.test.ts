// Fuzzes batch validation with malformed bytes. The checks must never throw, must accept exactly the batches that the
// reference decoder accepts, and the reader must return the same records as that decoder.

import { expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import { writeU16, writeU32 } from '../../../../src/core/foundation/base/index.ts'
import {
  baseOffsetOf,
  validateClientBatch,
  RecordKeyGroup,
  RecordReader,
  validateStoredBatch,
} from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { buildBatchFromRecords, encodeRawMetaEntry, recomputeBatchChecksums, truncateRawBatch } from './batch-draft.ts'
import { type PlainRecord, createPlainRecord, plainRecordsArbitrary } from './plain-record.ts'
import { readPlainRecords } from './read-batch.ts'
import { createSeededRandom } from './seeded-random.ts'
import { decodeWithReferenceDecoder } from './reference-decoder.ts'

const MUTATIONS_PER_BATCH = 60
const BOUNDARY_BYTES = [0, 1, 2, 0x7f, 0x80, 0xff]

/**
 * Returns a randomly mutated copy of the batch: changed bytes after the checksum, an altered header field, a moved
 * range or a truncation.
 */
function mutateBatch(batch: Uint8Array, below: (bound: number) => number): Uint8Array {
  const bytes = batch.slice()
  const at = 28 + below(bytes.length - 28)
  switch (below(6)) {
    case 0:
      bytes[at] = BOUNDARY_BYTES[below(BOUNDARY_BYTES.length)]
      break
    case 1:
      bytes[at] ^= 1 << below(8)
      break
    case 2:
      for (let i = 0; i < 4; i++) bytes[28 + below(bytes.length - 28)] = below(256)
      break
    case 3:
      writeU32(bytes, [28, 72, 76][below(3)], [0, 1, 0xffff_ffff, bytes.length, bytes.length - 80][below(5)])
      break
    case 4:
      bytes.copyWithin(at, 80 + below(bytes.length - 80))
      break
    default:
      writeU16(bytes, [36, 38][below(2)], below(20))
  }
  return below(8) === 0
    ? truncateRawBatch(bytes.length > 81 ? withSize(bytes) : batch, 80 + below(bytes.length - 80))
    : recomputeBatchChecksums(bytes)
}

function readKeys(bytes: Uint8Array): Pick<PlainRecord, 'offset' | 'attributes' | 'key'>[] {
  const reader = new RecordReader()
  const group = new RecordKeyGroup()
  const keys = []
  reader.open(bytes, 0, bunCodec)
  while (reader.nextKeys(group)) {
    for (let i = 0; i < group.count; i++) {
      const key = group.bytes.slice(group.starts[i], group.ends[i])
      keys.push({ offset: baseOffsetOf(bytes, 0) + group.offsetDeltas[i], attributes: group.attributes[i], key })
    }
  }
  return keys
}

function keysOf(records: readonly PlainRecord[]): ReturnType<typeof readKeys> {
  return records.flatMap(({ offset, attributes, key }) => (key === null ? [] : { offset, attributes, key }))
}

function withSize(bytes: Uint8Array): Uint8Array {
  writeU32(bytes, 28, bytes.length)
  return bytes
}

function tryReferenceDecode(bytes: Uint8Array): PlainRecord[] | null {
  try {
    return decodeWithReferenceDecoder(bytes)
  } catch {
    return null
  }
}

test('validateClientBatch and the reference decoder agree on randomly mutated batches', async () => {
  let admitted = 0
  await fc.assert(
    fc.property(
      plainRecordsArbitrary,
      fc.constantFrom('none', 'none', 'gzip', 'zstd'),
      fc.nat(),
      (records, compression, seed) => {
        const batch = buildBatchFromRecords(records, { compression })
        const below = createSeededRandom(seed)
        for (let i = 0; i < MUTATIONS_PER_BATCH; i++) {
          const bytes = mutateBatch(batch, below)
          const fault = validateClientBatch(bytes, 0, bytes.length, bunCodec)
          const twin = tryReferenceDecode(bytes)
          if ((fault === null) !== (twin !== null)) throw new Error(`mutant ${i}: ${fault?.detail ?? 'admitted'}`)
          const keys = readKeys(bytes)
          if (twin === null) continue
          expect(keys).toEqual(keysOf(twin))
          expect(readPlainRecords(bytes)).toEqual(twin)
          admitted++
        }
      },
    ),
    { numRuns: 300 },
  )
  expect(admitted).toBeGreaterThan(100)
})

test('the reader returns the keys of a batch with several groups and with lengths of up to three bytes', () => {
  const sizes = [0, 1, 126, 127, 128, 16_370, 16_384]
  const records = Array.from({ length: 300 }, (_, i) =>
    createPlainRecord({
      ...(i % 11 > 0 && { key: 'k'.repeat(sizes[i % 5]) }),
      value: 'v'.repeat(sizes[i % 7]),
      timestamp: i ** 5,
    }),
  )
  const batch = buildBatchFromRecords(records)
  expect(readKeys(batch)).toEqual(keysOf(decodeWithReferenceDecoder(batch)))
})

test('validateClientBatch rejects a zstd frame that declares a checksum but omits it', () => {
  const whole = buildBatchFromRecords([createPlainRecord({ value: 'row '.repeat(50) })], { compression: 'zstd' })
  const cut = whole.slice()
  cut[84] |= 4
  expect([
    tryReferenceDecode(recomputeBatchChecksums(whole)),
    tryReferenceDecode(recomputeBatchChecksums(cut)),
  ]).toEqual([[expect.anything()], null])
  expect(validateClientBatch(cut, 0, cut.length, bunCodec)).toMatchObject({ kind: 'structure' })
})

test('random bytes fail stored-batch validation and never make the reader loop forever', () => {
  const below = createSeededRandom(20_261_122)
  const reader = new RecordReader()
  for (let i = 0; i < 20_000; i++) {
    const bytes = new Uint8Array(below(200)).map(() => (below(3) === 0 ? below(256) : below(4)))
    if (bytes.length > 80 && i % 4 > 0) {
      bytes[32] = 1
      bytes[33] = below(3)
      writeU16(bytes, 34, 0)
      writeU16(bytes, 36, 1 + below(3))
      writeU32(bytes, 76, below(i % 3 === 0 ? 30 : 1))
      if (i % 3 === 0 && bytes.length > 120)
        bytes.set(
          encodeRawMetaEntry(
            1,
            1,
            new Uint8Array(below(20)).map(() => below(4)),
          ),
          80,
        )
      if (i % 4 > 1) recomputeBatchChecksums(withSize(bytes))
    }
    expect(validateStoredBatch(bytes, 0, bytes.length, bunCodec)).not.toBeNull()
    const fault = validateClientBatch(bytes, 0, bytes.length, bunCodec)
    if (fault === null) expect(tryReferenceDecode(bytes)).not.toBeNull()
    // The reader does not validate records, but it must still terminate on invalid ones.
    if (!reader.open(bytes, 0, bunCodec)) continue
    let count = 0
    while (reader.next() !== null) count++
    expect(count).toBeLessThanOrEqual(0xffff)
  }
})
