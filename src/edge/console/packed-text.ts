// Compresses the texts that macros embed. The executable stores a literal twice, in the source and in the bytecode, and
// with two bytes per character if one character needs them.

/** Returns `text` compressed with zstd, in base64. */
export function packText(text: string): string {
  return Bun.zstdCompressSync(text, { level: 9 }).toBase64()
}

export function unpackText(packed: string): string {
  return Bun.zstdDecompressSync(Uint8Array.fromBase64(packed)).toString()
}
