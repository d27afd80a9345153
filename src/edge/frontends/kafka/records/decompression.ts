// Decompresses the records of a producer's batch, up to `KAFKA_BATCH_BYTES_MAX`.

import { promisify } from 'node:util'
import { constants, gunzip, gunzipSync, zstdDecompress, zstdDecompressSync } from 'node:zlib'
import { snappyUncompressor } from 'hysnappy'
import { equalBytes, limits, readVarint, type TimeSlicer, varintEnd } from '../../../../core/foundation/base/index.ts'
import { type KafkaCodec, viewOf } from './batch-format.ts'
import { decodeSnappyElements } from './long-snappy-block.ts'
import { decodeLz4Frame, type DecompressionFault } from './lz4.ts'

/** Java and Python put snappy blocks in the xerial format: this magic number, two versions, and blocks with lengths. */
const XERIAL_MAGIC = Buffer.from('\x82SNAPPY\0', 'latin1')
const XERIAL_HEADER_BYTES = 16
/** Input and output up to these sizes are decompressed on the event loop, which is cheaper than using another thread. */
const SYNC_INPUT_BYTES_MAX = 128 * 1024
const SYNC_OUTPUT_BYTES_MAX = 1024 * 1024
const ZLIB_DECODERS = {
  gzip: { now: gunzipSync, later: promisify(gunzip), params: {} },
  zstd: { now: zstdDecompressSync, later: promisify(zstdDecompress), params: { [constants.ZSTD_d_windowLogMax]: 27 } },
}

let uncompressSnappy = snappyUncompressor()

export class Decompressor {
  #output: Uint8Array | null = null

  /** The result is valid until the next call. */
  decompress(
    codec: Exclude<KafkaCodec, 'none'>,
    input: Uint8Array,
    slices: TimeSlicer,
  ): Promise<Uint8Array | DecompressionFault> {
    if (codec === 'gzip' || codec === 'zstd') return decodeWithZlib(codec, input)
    this.#output ??= new Uint8Array(limits.KAFKA_BATCH_BYTES_MAX)
    return (codec === 'lz4' ? decodeLz4Frame : decodeSnappy)(input, this.#output, slices)
  }
}

async function decodeWithZlib(codec: 'gzip' | 'zstd', input: Uint8Array): Promise<Uint8Array | DecompressionFault> {
  const { now, later, params } = ZLIB_DECODERS[codec]
  const attempt = async (
    decode: typeof now | typeof later,
    maxOutputLength: number,
  ): Promise<Uint8Array | DecompressionFault> => {
    try {
      const { buffer, byteOffset, length } = await decode(input, { maxOutputLength, params })
      return new Uint8Array(buffer, byteOffset, length)
    } catch (error) {
      return (error as NodeJS.ErrnoException).code === 'ERR_BUFFER_TOO_LARGE' ? 'too-large' : 'corrupt'
    }
  }
  const small = input.length > SYNC_INPUT_BYTES_MAX ? 'too-large' : await attempt(now, SYNC_OUTPUT_BYTES_MAX)
  return small === 'too-large' ? attempt(later, limits.KAFKA_BATCH_BYTES_MAX) : small
}

async function decodeSnappy(
  input: Uint8Array,
  output: Uint8Array,
  slices: TimeSlicer,
): Promise<Uint8Array | DecompressionFault> {
  if (!equalBytes(input.subarray(0, XERIAL_MAGIC.length), XERIAL_MAGIC)) return decodeSnappyBlock(input, output, slices)
  const view = viewOf(input)
  let to = 0
  for (let at = XERIAL_HEADER_BYTES; at < input.length;) {
    const end = at + 4 > input.length ? Infinity : at + 4 + view.getUint32(at)
    const block =
      end > input.length ? 'corrupt' : await decodeSnappyBlock(input.subarray(at + 4, end), output.subarray(to), slices)
    if (typeof block === 'string') return block
    output.set(block, to)
    to += block.length
    at = end
    await slices.pause()
  }
  return output.subarray(0, to)
}

/** The result must fit in `room`, and may be its start. */
async function decodeSnappyBlock(
  block: Uint8Array,
  room: Uint8Array,
  slices: TimeSlicer,
): Promise<Uint8Array | DecompressionFault> {
  const declaredBytes = readVarint(block, 0, block.length)
  if (declaredBytes < 0) return 'corrupt'
  if (declaredBytes > room.length) return 'too-large'
  if (declaredBytes > SYNC_OUTPUT_BYTES_MAX) {
    const output = room.subarray(0, declaredBytes)
    return (await decodeSnappyElements(block.subarray(varintEnd), output, slices)) ? output : 'corrupt'
  }
  try {
    return uncompressSnappy(block, declaredBytes)
  } catch (error) {
    // A trap leaves the module's stack in an unknown state.
    if (error instanceof WebAssembly.RuntimeError) uncompressSnappy = snappyUncompressor()
    return 'corrupt'
  }
}
