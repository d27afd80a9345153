// A table-driven CRC-32 (IEEE 802.3) for very short inputs. The 28 bytes of a leader header are checksummed on every
// append and read. The native implementation needs a subarray and is three times slower for such a header, although it
// is much faster for a kilobyte.

const POLYNOMIAL = 0xedb8_8320
const TABLE = Int32Array.from({ length: 256 }, (_, byte) => {
  let sum = byte
  for (let bit = 0; bit < 8; bit++) sum = (sum & 1) === 1 ? (sum >>> 1) ^ POLYNOMIAL : sum >>> 1
  return sum
})

/** Updates a CRC register with `bytes[start, end)`. The caller starts with all ones and inverts the final value. */
export function updateCrcRegister(bytes: Uint8Array, start: number, end: number, register: number): number {
  for (let at = start; at < end; at++) register = TABLE[(register ^ bytes[at]) & 0xff] ^ (register >>> 8)
  return register
}
