// Replaces the freeing of buffers in tests. Every adopted buffer is overwritten when it is freed, whatever its size, so
// code that still uses it stores or returns wrong bytes.

import type { BufferFreeing } from '../../src/core/foundation/base/index.ts'

const POISON = 0xdb

export const POISONING: BufferFreeing = { bytesMin: 1, free: (buffer) => void new Uint8Array(buffer).fill(POISON) }

export const isPoisoned = (bytes: Uint8Array): boolean => bytes.every((byte) => byte === POISON)
