import { describe, expect, test } from 'bun:test'
import { fc } from '../../fast-check.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'

const encodeUtf8 = (content: string) => new TextEncoder().encode(content)

describe('host checksums and UTF-8 validation', () => {
  test('CRC-32, xxHash64 and SHA-256 match the known values that stored data depends on', () => {
    expect(bunCodec.crc32(encodeUtf8('123456789'))).toBe(0xcbf43926)
    expect(bunCodec.xxHash64(encodeUtf8('naru'), 0n)).toBe(Bun.hash.xxHash64('naru', 0n))
    expect(bunCodec.xxHash64(encodeUtf8(''), 0n)).toBe(0xef46db3751d8e999n)
    expect(Buffer.from(bunCodec.sha256(encodeUtf8('abc'))).toString('hex')).toStartWith('ba7816bf8f01cfea')
    expect(bunCodec.sha256(encodeUtf8('')).length).toBe(32)
  })

  test('crc32 can be computed incrementally from a previous checksum', () => {
    const bytes = encodeUtf8('one two three')
    expect(bunCodec.crc32(bytes.subarray(4), bunCodec.crc32(bytes.subarray(0, 4)))).toBe(bunCodec.crc32(bytes))
  })

  test('isUtf8 accepts valid UTF-8 and rejects an invalid sequence', () => {
    expect(bunCodec.isUtf8(encodeUtf8('나루'))).toBe(true)
    expect(bunCodec.isUtf8(new Uint8Array([0xc3, 0x28]))).toBe(false)
  })
})

describe.each(['gzip', 'zstd'] as const)('%s compression', (codec) => {
  const repeated = encodeUtf8('a line of text\n'.repeat(500))

  test('decompression restores the original bytes if the output limit is exactly their size', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 3000 }), (bytes) => {
        const packed = bunCodec.compress(codec, bytes)
        expect(bunCodec.inflate(codec, packed, bytes.length)).toEqual(bytes)
      }),
      { numRuns: 200 },
    )
  })

  test('inflate returns null if the output exceeds the size limit by one byte', () => {
    const packed = bunCodec.compress(codec, repeated)
    expect(bunCodec.inflate(codec, packed, repeated.length - 1)).toBeNull()
    expect(bunCodec.inflate(codec, packed, 0)).toBeNull()
  })

  test('inflate returns null for input truncated at any position', () => {
    const packed = bunCodec.compress(codec, repeated)
    for (let length = 0; length < packed.length; length++)
      expect(bunCodec.inflate(codec, packed.subarray(0, length), repeated.length)).toBeNull()
  })

  test('inflate returns null if the input has trailing bytes', () => {
    const packed = bunCodec.compress(codec, repeated)
    expect(bunCodec.inflate(codec, new Uint8Array([...packed, 1, 2, 3]), 2 * repeated.length)).toBeNull()
  })

  test('inflate returns null for a decompression bomb', () => {
    const packed = bunCodec.compress(codec, new Uint8Array(64 * 1024 * 1024))
    expect(bunCodec.inflate(codec, packed, 8 * 1024 * 1024)).toBeNull()
  })

  test('asynchronous compression and decompression give the same results as the synchronous calls', async () => {
    const packed = await bunCodec.compressAsync(codec, repeated)
    expect(bunCodec.inflate(codec, packed, repeated.length)).toEqual(repeated)
    expect(await bunCodec.inflateAsync(codec, packed, repeated.length)).toEqual(repeated)
    expect(await bunCodec.inflateAsync(codec, packed, repeated.length - 1)).toBeNull()
    expect(await bunCodec.inflateAsync(codec, packed.subarray(0, 20), repeated.length)).toBeNull()
    const bomb = bunCodec.compress(codec, new Uint8Array(64 * 1024 * 1024))
    expect(await bunCodec.inflateAsync(codec, bomb, 8 * 1024 * 1024)).toBeNull()
  })

  test('inflate never throws or exceeds the size limit on corrupted input', async () => {
    const packed = bunCodec.compress(codec, repeated)
    await fc.assert(
      fc.property(fc.nat(packed.length - 1), fc.integer({ min: 1, max: 255 }), fc.nat(10_000), (at, flip, bound) => {
        const mutated = packed.slice()
        mutated[at] ^= flip
        const inflated = bunCodec.inflate(codec, mutated, bound)
        expect(inflated === null || inflated.length <= bound).toBe(true)
      }),
      { numRuns: 500 },
    )
  })
})

test('inflate rejects a zstd frame whose header declares a huge window or content size', () => {
  const window = new Uint8Array([0x28, 0xb5, 0x2f, 0xfd, 0x00, 0xf8, 0x01, 0x00, 0x00])
  expect(bunCodec.inflate('zstd', window, 100)).toBeNull()
  const size = new Uint8Array([0x28, 0xb5, 0x2f, 0xfd, 0xe0, 0, 0, 0, 0, 0, 1, 0, 0, 0x01, 0x00, 0x00])
  expect(bunCodec.inflate('zstd', size, 100)).toBeNull()
})

test.each([0, 1, 1_000, 199_999])('rejects a zstd frame of 200,000 bytes that declares %d', (declared) => {
  const frame = Buffer.from(Bun.zstdCompressSync(new Uint8Array(200_000)))
  expect(frame.readUInt32LE(5)).toBe(200_000)
  frame.writeUInt32LE(declared, 5)
  expect(bunCodec.inflate('zstd', frame, 1 << 20)).toBeNull()
})
