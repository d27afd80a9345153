// Describes the contents of the golden files: the records, the batch fields and the leader header. Each file covers one
// feature.

import {
  BatchAttribute,
  type BatchHeaderOptions,
  type HeaderNameValuePair,
  NO_SEQUENCE,
  RecordAttribute,
} from '../../../../src/core/storage/record/index.ts'
import { type PlainRecord, createPlainRecord } from './plain-record.ts'

export interface GoldenBatch {
  name: string
  records: PlainRecord[]
  fields: BatchHeaderOptions
  baseOffset: number
  appendedAt: number
  leaderEpoch: number
  /** The TTL that applies to every record in the batch. */
  ttlMs?: number
  /** Shared headers. They apply to every record that does not set the first of these headers itself. */
  headers?: readonly HeaderNameValuePair[]
}

const NOON = 1_795_780_800_000

const many = Array.from({ length: 12 }, (_, i) =>
  createPlainRecord({
    timestamp: NOON + i,
    attributes: RecordAttribute.json,
    value: `{"flight":${100 + i},"delay":${(i * 7) % 5}}`,
  }),
)

export const goldenBatches: GoldenBatch[] = [
  golden('plain', [createPlainRecord({ timestamp: NOON, value: 'hello' })], {}),
  golden(
    'keyed-with-headers',
    [
      createPlainRecord({
        timestamp: NOON,
        attributes: RecordAttribute.json,
        key: 'k1',
        value: '{"a":1}',
        headers: [
          ['h', 'é'],
          ['x', ''],
        ],
      }),
      createPlainRecord({ timestamp: NOON - 1, attributes: RecordAttribute.tombstone, key: 'k1' }),
      createPlainRecord({ timestamp: NOON + 300, key: '', value: 'v'.repeat(130) }),
    ],
    {},
  ),
  golden(
    'tags',
    [
      createPlainRecord({ timestamp: NOON, value: 'a', tags: ['vip'] }),
      createPlainRecord({ timestamp: NOON, value: 'b' }),
      createPlainRecord({ timestamp: NOON, value: 'c', tags: ['vip', '나루'] }),
    ],
    {},
  ),
  golden('idempotency', [createPlainRecord({ timestamp: NOON, value: 'once' })], {
    idempotency: {
      keyHash: Uint8Array.from({ length: 16 }, (_, i) => 0xa0 + i),
      firstOrdinal: 1_000,
      partitionCount: 4,
      digest: 0x0123_4567_89ab_cdefn,
    },
  }),
  { ...golden('ttl', [createPlainRecord({ timestamp: NOON, value: 'today' })], {}), ttlMs: 86_400_000 },
  {
    ...golden(
      'shared-headers',
      [
        createPlainRecord({ timestamp: NOON, value: 'a' }),
        createPlainRecord({ timestamp: NOON, value: 'b', headers: [['traceparent', 'own']] }),
      ],
      {},
    ),
    headers: [
      ['traceparent', '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'],
      ['x', 'all'],
    ],
  },
  golden('producer', [createPlainRecord({ timestamp: NOON, value: 'exactly' })], {
    producerId: 2 ** 40 + 3,
    producerEpoch: 2,
    baseSequence: 77,
  }),
  golden('control', [createPlainRecord({ timestamp: 0, value: 'marker' })], { attributes: 1 }),
  golden('transactional', [createPlainRecord({ timestamp: NOON, value: 'both or neither' })], {
    attributes: BatchAttribute.transactional,
    producerId: 2 ** 40 + 3,
    producerEpoch: 2,
    baseSequence: NO_SEQUENCE,
  }),
  {
    ...golden(
      'extremes',
      [createPlainRecord({ timestamp: -62_167_219_200_000 }), createPlainRecord({ timestamp: 253_402_300_799_999 })],
      {
        producerId: Number.MAX_SAFE_INTEGER,
        producerEpoch: 0xffff_ffff,
        baseSequence: 0xffff_ffff,
      },
    ),
    baseOffset: Number.MAX_SAFE_INTEGER - 1,
    leaderEpoch: 0xffff_ffff,
  },
  golden('gzip', many, { compression: 'gzip' }),
  golden('zstd', many, { compression: 'zstd' }),
]

function golden(name: string, records: PlainRecord[], fields: BatchHeaderOptions): GoldenBatch {
  return { name, records, fields, baseOffset: 42, appendedAt: NOON + 7, leaderEpoch: 3 }
}

/** Reads a golden file. `#` starts a comment, and all other text is hexadecimal. */
export async function readGoldenBatchFile(name: string): Promise<Uint8Array> {
  const text = await Bun.file(new URL(`golden/${name}.hex`, import.meta.url)).text()
  return Uint8Array.fromHex(text.replaceAll(/#.*$/gm, '').replaceAll(/\s/g, ''))
}
