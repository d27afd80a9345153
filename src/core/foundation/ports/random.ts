export interface Random {
  /** Returns a random integer in [0, 2^32). */
  u32(): number
  /** Fills `into` with unpredictable bytes, suitable for ids and secrets. */
  fill(into: Uint8Array): void
}
