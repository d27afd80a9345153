// Frees large buffers without waiting for the garbage collector.

import type { BufferFreeing } from '../../core/foundation/base/index.ts'

export const bunBufferFreeing: BufferFreeing = {
  bytesMin: 16 * 1024,
  free: (buffer) => void (buffer as ArrayBuffer).transfer(0),
}

/** Frees the buffer of `bytes` if it is large and contains nothing else. The caller must be its only user. */
export function freeUnsharedBytes(bytes: Uint8Array): void {
  if (bytes.length >= bunBufferFreeing.bytesMin && bytes.length === bytes.buffer.byteLength)
    bunBufferFreeing.free(bytes.buffer)
}
