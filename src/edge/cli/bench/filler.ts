// What the values of naru bench are filled with: random hexadecimal digits, which compress to about half. One letter repeated would make
// compression seem free.

const POOL_CHARS = 1 << 20
let pool: string | undefined

/** `head`, and as much behind it as makes `size` bytes of JSON. */
export function filled(head: string, size: number): string {
  pool ??= crypto.getRandomValues(new Uint8Array(POOL_CHARS / 2)).toHex()
  const at = Math.floor(Math.random() * POOL_CHARS)
  return head.padEnd(size - 2, pool.slice(at, at + size))
}
