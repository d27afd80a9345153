import { expect, test } from 'bun:test'
import { writeU32 } from '../../../../src/core/foundation/base/index.ts'
import { KeyHasher } from '../../../../src/core/storage/partition/keys/key-hasher.ts'
import { KeyTable } from '../../../../src/core/storage/partition/keys/key-table.ts'
import { KEY_GROUP_RECORDS_MAX, RecordKeyGroup } from '../../../../src/core/storage/record/index.ts'
import { SimRandom } from '../../../sim/random.ts'

/** The key of the test vectors in the Chaskey reference implementation. */
const secret = new Uint8Array(Uint32Array.of(0x833d3433, 0x009f389f, 0x2398e64f, 0x417acf39).buffer)
const hasher = new KeyHasher(secret)
const scratch = new Uint8Array(4)

function fingerprintOf(id: number) {
  writeU32(scratch, 0, id)
  const { a, b, c } = hasher.hash(scratch, 0, 4)
  return [a, b, c] as const
}

test.each([
  [0, 0x792e8fe5, 0x75ce87aa, 0x2d1450b5],
  [1, 0x13a9307b, 0x50e62c89, 0x4577bd88],
  [7, 0x7f670454, 0xf25b03e0, 0x19d68362],
  [15, 0x51b94da4, 0xefcc4de8, 0x192412ea],
  [16, 0x79271ca9, 0xd66a1c71, 0x81ca474e],
  [17, 0x048da968, 0x4e25d096, 0x2d6cf897],
])('hashes a key of %d bytes as the Chaskey reference implementation does', (length, a, b, c) => {
  const message = Uint8Array.from({ length: 40 }, (_, i) => i - 3)
  for (const bytes of [message, message.subarray(0, 3 + length)])
    expect(hasher.hash(bytes, 3, 3 + length)).toMatchObject({ a: a | 0, b: b | 0, c: c | 1 })
})

test('agrees with a Map under random writes, deletions and sweeps', () => {
  const random = new SimRandom(1, 'key table')
  const table = new KeyTable(hasher)
  const model = new Map<number, { offset: number; expiresAt: number }>()
  const ids = 60_000
  for (let round = 0, offset = 2 ** 40; round < 4; round++) {
    for (let i = 0; i < 50_000; i++, offset++) {
      const id = random.int(0, ids - 1)
      if (random.chance(round % 2 === 0 ? 0.1 : 0.7)) {
        table.delete(...fingerprintOf(id))
        model.delete(id)
      } else {
        const expiresAt = id % 2 === 0 ? 0 : 2 ** 47 + id
        table.set(...fingerprintOf(id), offset, expiresAt)
        model.set(id, { offset, expiresAt })
      }
    }
    for (const [shard, first] of table.shards()) table.removeWhere(shard, first, (at) => at % 5 === 0)
    for (const [id, entry] of model) if (entry.offset % 5 === 0) model.delete(id)
    const wrong = Array.from({ length: ids }, (_, id) => id).filter(
      (id) => !Bun.deepEquals(table.get(...fingerprintOf(id)), model.get(id) ?? null),
    )
    expect([table.count, wrong]).toEqual([model.size, []])
  }
})

test('stores the exact offsets of groups of existing keys around every 32-bit boundary', () => {
  const table = new KeyTable(hasher)
  const keys = new RecordKeyGroup()
  const ids = Array.from({ length: KEY_GROUP_RECORDS_MAX }, (_, id) => id)
  keys.count = ids.length
  keys.bytes = new Uint8Array(Uint32Array.from(ids).buffer)
  for (const id of ids) [keys.starts[id], keys.ends[id], keys.offsetDeltas[id]] = [4 * id, 4 * id + 4, id]
  for (const boundary of [2 ** 31, 2 ** 32, 2 ** 47]) {
    for (const baseOffset of [boundary - 200, boundary - 50, boundary + 100]) {
      for (const expiresAt of [2 ** 47 + 2 ** 31 + 1, 0]) {
        table.update(keys, table.hashAndPrefetch(keys), baseOffset, expiresAt)
        const entries = ids.map((id) => table.get(...fingerprintOf(id)))
        expect(entries).toEqual(ids.map((id) => ({ offset: baseOffset + id, expiresAt })))
      }
    }
  }
})

test('takes at most 48 bytes per key after every insertion and deletion', () => {
  const table = new KeyTable(hasher)
  let worst = 0
  for (let id = 0; id < 300_000; id++) {
    table.set(...fingerprintOf(id), id, 0)
    if (table.count >= 4) worst = Math.max(worst, table.bytes / table.count)
  }
  for (let id = 0; table.count > 1_000; id++) {
    table.delete(...fingerprintOf(id))
    worst = Math.max(worst, table.bytes / table.count)
  }
  expect(worst).toBeLessThanOrEqual(48)
  expect(table.bytes).toBe([...table.shards()].reduce((sum, [shard]) => sum + shard.words.byteLength, 0))
})
