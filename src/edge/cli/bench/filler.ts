// Generates record values for `naru bench` from random hexadecimal digits, which compress to about half their size.
// Values made of one repeated letter would compress unrealistically well.

const POOL_CHARS = 1 << 20
let pool: string | undefined

/** Pads `head` with random digits so that its JSON encoding is `size` bytes long. */
export function padWithRandomHex(head: string, size: number): string {
  pool ??= crypto.getRandomValues(new Uint8Array(POOL_CHARS / 2)).toHex()
  const at = Math.floor(Math.random() * POOL_CHARS)
  return head.padEnd(size - 2, pool.slice(at, at + size))
}
