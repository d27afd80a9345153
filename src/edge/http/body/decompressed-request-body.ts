// Reads a request body through chunk decoders, such as gzip and CSV. Callers see only the decoded bytes, so limits and
// quotas apply to the decoded size.

import { limits } from '../../../core/foundation/base/index.ts'
import { type ChunkDecoder, decodeChunks, type DecoderMemory, DecodingError, Problem } from '../../wire/index.ts'
import type { BodyMemoryReservation, RequestBodyStream } from '../../operations/index.ts'

/** Decoding yields to the event loop after this much time. */
const STEP_MS = 4
const SOURCE_STEP_BYTES = 16 * 1024

export class DecompressedRequestBody implements RequestBodyStream {
  readonly #source: RequestBodyStream
  readonly #chunks: AsyncIterator<Uint8Array>
  /** Chunks that `readIfSmall` has decoded and `next` has not returned yet. */
  readonly #decoded: Uint8Array[] = []
  #withinMs = 0
  #hasSourceFailed = false
  #yieldedAtMs = performance.now()

  /** See `decodeChunks` for `freeBytes`. */
  constructor(
    source: RequestBodyStream,
    decoders: readonly ChunkDecoder[],
    freeBytes: number,
    reserve?: DecoderMemory,
  ) {
    this.#source = source
    this.#chunks = decodeChunks(this.#readSource(), decoders, freeBytes, reserve)[Symbol.asyncIterator]()
  }

  async next(withinMs: number): Promise<Uint8Array | null | Problem> {
    return this.#decoded.shift() ?? (await this.#decode(withinMs))
  }

  /**
   * Returns the entire decoded body if it has at most `bytesMax` bytes. Otherwise returns null, and `next` continues
   * from the start of the body.
   */
  async readIfSmall(
    bytesMax: number,
    withinMs: number,
    share: BodyMemoryReservation,
  ): Promise<Uint8Array | null | Problem> {
    const source = {
      next: (ms: number) => this.#decode(ms),
      shortenDeadline: () => this.shortenDeadline(),
      drain: () => this.drain(),
    }
    for (let bytes = 0, reservedBytes = 0; bytes <= bytesMax;) {
      const chunk = await share.readChunk(source, withinMs)
      if (chunk instanceof Problem) return chunk
      bytes += chunk?.length ?? 0
      // The allowance is reserved only with the rest of the body, so that stalled clients leave room for others.
      const wantedBytes = chunk === null || bytes > limits.TRANSFER_ALLOWANCE_BYTES ? bytes : 0
      if (wantedBytes > reservedBytes && !(await share.acquire(wantedBytes - reservedBytes))) {
        share.end()
        await this.drain()
        return share.memory.refusal()
      }
      reservedBytes = wantedBytes
      if (chunk === null) return Buffer.concat(this.#decoded.splice(0), bytes)
      this.#decoded.push(chunk)
    }
    return null
  }

  shortenDeadline(): void {
    this.#source.shortenDeadline()
  }

  /** Stops decoding, and discards the rest of the body without decoding it. */
  async drain(): Promise<boolean> {
    await this.#chunks.return?.()
    return !this.#hasSourceFailed && this.#source.drain()
  }

  async #decode(withinMs: number): Promise<Uint8Array | null | Problem> {
    this.#withinMs = withinMs
    await this.#yieldIfDue()
    try {
      const result = await this.#chunks.next()
      return result.done === true ? null : result.value
    } catch (error) {
      if (!(error instanceof DecodingError)) throw error
      await this.drain()
      return error.problem
    }
  }

  async #yieldIfDue(): Promise<void> {
    if (performance.now() - this.#yieldedAtMs < STEP_MS) return
    await new Promise((resolve) => setImmediate(resolve))
    this.#yieldedAtMs = performance.now()
  }

  async *#readSource(): AsyncIterable<Uint8Array> {
    for (;;) {
      const chunk = await this.#source.next(this.#withinMs)
      if (chunk === null) return
      if (chunk instanceof Problem) {
        this.#hasSourceFailed = true
        throw new DecodingError(chunk)
      }
      // Some input, such as blank CSV rows, produces no output. Yield to the event loop here, because `#decode` would
      // not yield during a large chunk of such input.
      for (let at = 0; at < chunk.length; at += SOURCE_STEP_BYTES) {
        await this.#yieldIfDue()
        yield chunk.subarray(at, at + SOURCE_STEP_BYTES)
      }
    }
  }
}
