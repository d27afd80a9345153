// Reads a sealed segment from its start in windows of complete, validated batches. The buffer is private to this
// reader, so the caller may use a window across several event-loop ticks.

import { limits } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import {
  batchBytesOf,
  type BatchValidationError,
  lastOffsetOf,
  leaderEpochOf,
  validateStoredBatch,
} from '../../record/index.ts'
import { validateBatchContinuity } from '../batch-walk.ts'
import type { Segment } from '../segment.ts'

/** Size of a window. Validating this many bytes of small batches takes about a millisecond. */
const WINDOW_BYTES = 256 * 1024

export class BufferedBatchReader {
  /** Holds consecutive batches up to `end`. Valid until the next call to `next`. */
  bytes = new Uint8Array(WINDOW_BYTES)
  end = 0
  /** The error that stopped reading, or null if there was none. */
  error: BatchValidationError | null = null
  /** The expected base offset of the next batch. */
  offset = 0
  readonly #codec: Codec
  #segment: Segment | null = null
  #position = 0
  #epoch = 0

  constructor(codec: Codec) {
    this.#codec = codec
  }

  open(segment: Segment): void {
    this.#segment = segment
    this.#position = 0
    this.#epoch = 0
    this.offset = segment.base
    this.error = null
  }

  async next(): Promise<boolean> {
    const segment = this.#segment
    let size = WINDOW_BYTES
    while (segment !== null && this.#position < segment.bytes && this.error === null) {
      const wanted = Math.min(size, segment.bytes - this.#position)
      const reachesSegmentEnd = this.#position + wanted === segment.bytes
      const count = await segment.readCold(this.bytes.subarray(0, wanted), this.#position)
      const error = this.#check(count)
      this.#position += this.end
      if (error !== null && (error.kind !== 'cut' || reachesSegmentEnd || count < wanted)) this.error = error
      else if (this.end > 0) return true
      else if (size === limits.BATCH_BYTES_MAX) this.error = error
      else size = this.#widen()
    }
    return false
  }

  /** Grows the buffer for a batch that is larger than a window, and returns the new window size. */
  #widen(): number {
    if (this.bytes.length < limits.BATCH_BYTES_MAX) this.bytes = new Uint8Array(limits.BATCH_BYTES_MAX)
    return limits.BATCH_BYTES_MAX
  }

  #check(count: number): BatchValidationError | null {
    const { bytes } = this
    this.end = 0
    let error: BatchValidationError | null = count === 0 ? { kind: 'cut', detail: 'the file was truncated' } : null
    while (this.end < count) {
      error =
        validateStoredBatch(bytes, this.end, count, this.#codec) ??
        validateBatchContinuity(bytes, this.end, this.offset, this.#epoch)
      if (error !== null) return error
      this.offset = lastOffsetOf(bytes, this.end) + 1
      this.#epoch = leaderEpochOf(bytes, this.end)
      this.end += batchBytesOf(bytes, this.end)
    }
    return error
  }
}
