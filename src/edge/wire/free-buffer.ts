// Frees large buffers at once. The garbage collector can leave them for so long that they exceed all memory budgets.

const FREED_BYTES_MIN = 256 * 1024

/** Frees the whole buffer behind `bytes` if it is large. Nobody may use any view of that buffer afterwards. */
export function freeBuffer(bytes: Uint8Array | null | undefined): void {
  if (bytes && bytes.buffer.byteLength >= FREED_BYTES_MIN) (bytes.buffer as ArrayBuffer).transfer(0)
}
