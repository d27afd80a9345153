// Turns the standard output of a command of `naru work` into the result of its job.

import { NonRetryableError } from '../../../client/index.ts'
import { limits } from '../../../core/foundation/base/index.ts'
import { parseJsonLossless } from '../exact-json.ts'
import { tryPrintInBackground } from '../output.ts'

export class JobOutput {
  readonly #chunks: Uint8Array[] = []
  #bytes = 0
  /** Resolves when the output so far has been passed through. */
  printed: Promise<unknown> = Promise.resolve()

  /** Passes the output through, and keeps as much as a result can hold. */
  async forward(stream: ReadableStream<Uint8Array>): Promise<void> {
    for await (const chunk of stream) {
      this.printed = this.printed.then(() => tryPrintInBackground(chunk)).catch(() => {})
      // A slow reader must not delay the output that belongs to the result.
      if ((this.#bytes += chunk.length) <= limits.RECORD_BYTES_MAX) this.#chunks.push(chunk)
      else await this.printed
    }
  }

  /** Returns the output as JSON if it is valid JSON, and otherwise as text without its final newline. */
  toResult(): unknown {
    if (this.#bytes > limits.RECORD_BYTES_MAX)
      throw new NonRetryableError(
        `the result cannot be stored: the output exceeds ${limits.RECORD_BYTES_MAX} bytes. Store it elsewhere, and print a reference to it`,
      )
    if (this.#bytes === 0) return undefined
    let text: string
    try {
      text = new TextDecoder('utf-8', { fatal: true }).decode(Buffer.concat(this.#chunks))
    } catch {
      throw new NonRetryableError('the result cannot be stored: the output is not UTF-8')
    }
    try {
      return parseJsonLossless(text)
    } catch {
      return text.replace(/\r?\n$/, '')
    }
  }
}
