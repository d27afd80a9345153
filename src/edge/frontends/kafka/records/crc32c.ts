// Computes CRC-32C, for which the runtime has no native function. A table-driven CRC alone would be the largest cost of
// a fetch, so a long input is first folded into a short one with the same checksum.
//
// The CRC's polynomial divides y^209 + y^144 + y^54 + y^39 + y^14 + 1, for y = x and therefore for y = x^128. The
// remainder of a division by this multiple has the CRC of the input, and the division only XORs 16-byte vectors.

import { createCRC32 } from 'hash-wasm'

const CASTAGNOLI_POLYNOMIAL = 0x82f63b78
const VECTOR_BYTES = 16
/** The exponents of the multiple. */
const DEGREE = 209
const LOWER_EXPONENTS = [144, 54, 39, 14, 0]
const REMAINDER_BYTES = DEGREE * VECTOR_BYTES
/** The input is folded in windows that fit in the processor's first cache. */
const WINDOW_BYTES = 24 * 1024
const FOLDED_BYTES_MIN = 2 * REMAINDER_BYTES

/** Its memory holds the last `REMAINDER_BYTES` of the quotient so far, followed by the window. */
interface Folder {
  readonly memory: Uint8Array
  /** XORs each vector of the window from `at` until `end` with the earlier vectors that the exponents select. */
  readonly fold: (at: number, end: number, step: number) => void
}

const table = await createCRC32(CASTAGNOLI_POLYNOMIAL)
const folder = compileFolder()

/** Returns the checksum as a signed integer. */
export function crc32c(bytes: Uint8Array): number {
  table.init()
  if (folder === null || bytes.length < FOLDED_BYTES_MIN) table.update(bytes)
  else {
    const end = bytes.length - (bytes.length % VECTOR_BYTES)
    table.update(remainderOf(bytes.subarray(0, end), folder)).update(bytes.subarray(end))
  }
  const [a, b, c, d] = table.digest('binary')
  return (a << 24) | (b << 16) | (c << 8) | d
}

function remainderOf(vectors: Uint8Array, { memory, fold }: Folder): Uint8Array {
  memory.fill(0, 0, REMAINDER_BYTES)
  for (let at = 0; at < vectors.length; at += WINDOW_BYTES) {
    const window = vectors.subarray(at, at + WINDOW_BYTES)
    memory.set(window, REMAINDER_BYTES)
    if (at === 0) invertWindowStart(memory)
    fold(0, window.length, VECTOR_BYTES)
    memory.copyWithin(0, window.length, window.length + REMAINDER_BYTES)
  }
  // The last vectors are not part of the quotient. Folding them backwards undoes their effect on each other.
  memory.copyWithin(REMAINDER_BYTES, 0, REMAINDER_BYTES).fill(0, 0, REMAINDER_BYTES)
  fold(REMAINDER_BYTES - VECTOR_BYTES, -VECTOR_BYTES, -VECTOR_BYTES)
  invertWindowStart(memory)
  return memory.subarray(REMAINDER_BYTES, 2 * REMAINDER_BYTES)
}

/** A CRC inverts its first four bytes. That must apply to the input, and must be cancelled for the remainder. */
function invertWindowStart(memory: Uint8Array): void {
  for (let i = 0; i < 4; i++) memory[REMAINDER_BYTES + i] ^= 0xff
}

/** Assembles `fold` as WebAssembly, because JavaScript has no vectors. Returns null if the processor has none either. */
function compileFolder(): Folder | null {
  const Op = { loop: [0x03, 0x40], end: 0x0b, repeatIf: [0x0d, 0], get: 0x20, tee: 0x22, notEqual: 0x47, add: 0x6a }
  const VectorOp = { load: [0xfd, 0x00], store: [0xfd, 0x0b], xor: [0xfd, 0x51] }
  const [at, end, step] = [0, 1, 2]
  const varint = (value: number): number[] => [(value & 0x7f) | 0x80, value >> 7]
  const sized = (...bytes: number[]): number[] => [...varint(bytes.length), ...bytes]
  const address = (exponent: number): number[] => [Math.log2(VECTOR_BYTES), ...varint(exponent * VECTOR_BYTES)]
  const load = (exponent: number): number[] => [Op.get, at, ...VectorOp.load, ...address(exponent)]
  const body = [
    Op.loop,
    [Op.get, at, ...load(DEGREE)],
    LOWER_EXPONENTS.flatMap((exponent) => [...load(exponent), ...VectorOp.xor]),
    [...VectorOp.store, ...address(DEGREE)],
    [Op.get, at, Op.get, step, Op.add, Op.tee, at],
    [Op.get, end, Op.notEqual, ...Op.repeatIf],
    [Op.end, Op.end],
  ].flat()
  const sections = {
    header: [...Buffer.from('\0asm'), 1, 0, 0, 0],
    typeOfThreeIntegers: [1, ...sized(1, 0x60, 3, 0x7f, 0x7f, 0x7f, 0)],
    oneFunction: [3, ...sized(1, 0)],
    onePageOfMemory: [5, ...sized(1, 0, 1)],
    exports: [7, ...sized(2, ...sized(...Buffer.from('fold')), 0, 0, ...sized(...Buffer.from('memory')), 2, 0)],
    code: [10, ...sized(1, ...sized(0, ...body))],
  }
  const binary = Uint8Array.from(Object.values(sections).flat())
  if (!WebAssembly.validate(binary)) return null
  const { memory, fold } = new WebAssembly.Instance(new WebAssembly.Module(binary)).exports
  return { memory: new Uint8Array((memory as WebAssembly.Memory).buffer), fold: fold as Folder['fold'] }
}
