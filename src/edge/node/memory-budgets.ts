// Sizes the broker's largest memory pools so that they fit the memory of its host or container.

import { limits, RESERVED_MEMORY_BYTES } from '../../core/foundation/base/index.ts'

const MIB = 1024 * 1024
/**
 * The fraction of the unreserved memory that the pools may use. The rest is headroom for objects that await garbage
 * collection.
 */
const POOL_SHARE = 1 / 2
const SCALE_MIN = 1 / 16
/**
 * Minimum ratio of the body pool's size to the largest allowed request body. The pool reserves an eighth of its memory
 * for small bodies, and the rest must hold the largest body.
 */
const BODY_POOL_PER_REQUEST = 8 / 7

/** The pool sizes. Each field is named after the limit that it replaces in `GET /v1/limits`. */
export type MemoryBudgets = Readonly<Record<'answerBytesMax' | 'produceBytesMax' | 'pushBufferedBytesMax', number>>

/** Returns the default pool sizes, reduced in proportion if they do not fit in `memoryBytes`. */
export function memoryBudgetsFor(memoryBytes: number, requestBytesMax: number): MemoryBudgets {
  const defaultBytes = limits.ANSWER_BYTES_MAX + limits.PRODUCE_BYTES_MAX + limits.PUSH_BUFFERED_BYTES_MAX
  const scale = Math.min(1, Math.max(SCALE_MIN, ((memoryBytes - RESERVED_MEMORY_BYTES) * POOL_SHARE) / defaultBytes))
  const toWholeMib = (bytes: number): number => Math.ceil(bytes / MIB) * MIB
  const bodyBytesMin = Math.min(limits.PRODUCE_BYTES_MAX, requestBytesMax * BODY_POOL_PER_REQUEST)
  return {
    answerBytesMax: toWholeMib(limits.ANSWER_BYTES_MAX * scale),
    produceBytesMax: toWholeMib(Math.max(limits.PRODUCE_BYTES_MAX * scale, bodyBytesMin)),
    pushBufferedBytesMax: toWholeMib(limits.PUSH_BUFFERED_BYTES_MAX * scale),
  }
}
