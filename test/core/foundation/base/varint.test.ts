import { describe, expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import {
  readVarint,
  unzigzag,
  varintBytes,
  varintEnd,
  writeVarint,
  zigzag,
} from '../../../../src/core/foundation/base/index.ts'

const EDGES = [0, 1, 2 ** 7, 2 ** 14, 2 ** 21, 2 ** 28, 2 ** 31, 2 ** 32, 2 ** 35, 2 ** 42, 2 ** 49, 2 ** 53]
const values = fc.oneof(
  fc.constantFrom(...EDGES.flatMap((edge) => [edge - 1, edge, edge + 1])).filter(Number.isSafeInteger),
  fc.nat(),
  fc.maxSafeNat(),
)
const unsigned = values.filter((value) => value >= 0)

/** Reference implementation of LEB128 that uses BigInt. */
function encodeWithBigInt(value: number): number[] {
  const bytes: number[] = []
  let rest = BigInt(value)
  do {
    bytes.push(Number(rest & 127n) | (rest > 127n ? 128 : 0))
    rest >>= 7n
  } while (rest > 0n)
  return bytes
}

function encode(value: number): number[] {
  const bytes = new Uint8Array(16)
  return [...bytes.subarray(0, writeVarint(bytes, 0, value))]
}

describe('varint', () => {
  test('an unsigned varint matches the reference encoding, decodes to the original value and has the predicted length', async () => {
    await fc.assert(
      fc.property(unsigned, (value) => {
        const bytes = encode(value)
        expect(bytes).toEqual(encodeWithBigInt(value))
        expect(varintBytes(value)).toBe(bytes.length)
        expect(readVarint(Uint8Array.from([9, ...bytes, 9]), 1, bytes.length + 1)).toBe(value)
        expect(varintEnd).toBe(bytes.length + 1)
      }),
      { numRuns: 2_000 },
    )
  })

  test('the varint decoder rejects input that is truncated at any byte', async () => {
    await fc.assert(
      fc.property(unsigned, (value) => {
        const bytes = Uint8Array.from(encode(value))
        for (let end = 0; end < bytes.length; end++) expect(readVarint(bytes, 0, end)).toBe(-1)
      }),
    )
  })

  test.each([
    ['2^53', encodeWithBigInt(2 ** 53)],
    ['the maximum eight-byte value', [255, 255, 255, 255, 255, 255, 255, 127]],
    ['a nine-byte encoding', [255, 255, 255, 255, 255, 255, 255, 255, 1]],
    ['zero encoded in two bytes', [128, 0]],
    ['one encoded in three bytes', [129, 128, 0]],
    ['no terminating byte', Array(32).fill(255)],
  ])('rejects an oversized or non-canonical encoding: %s', (_, bytes) => {
    expect(readVarint(Uint8Array.from(bytes), 0, bytes.length)).toBe(-1)
  })
})

describe('zigzag', () => {
  const signed = fc.oneof(
    fc.constantFrom(
      0,
      1,
      -1,
      2 ** 30 - 1,
      2 ** 30,
      -(2 ** 30),
      -(2 ** 30) - 1,
      2 ** 31,
      -(2 ** 31),
      2 ** 52 - 1,
      -(2 ** 52),
    ),
    fc.integer(),
    fc.integer({ min: -(2 ** 52), max: 2 ** 52 - 1 }),
  )

  test('encodes signed integers like the BigInt reference and decodes them again', async () => {
    await fc.assert(
      fc.property(signed, (value) => {
        const big = BigInt(value)
        expect(BigInt(zigzag(value))).toBe(big >= 0n ? big * 2n : -big * 2n - 1n)
        expect(unzigzag(zigzag(value))).toBe(value)
      }),
      { numRuns: 2_000 },
    )
  })
})
