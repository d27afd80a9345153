// A chunk decoder converts a byte stream, such as gzip or CSV, before records are parsed from it. It works in steps of
// bounded size and reads more input only when its output has been consumed.

import { limits } from '../../../core/foundation/base/index.ts'
import { Problem } from '../problems/problem.ts'

export type ChunkDecoder = (chunks: AsyncIterable<Uint8Array>, reserve?: DecoderMemory) => AsyncIterable<Uint8Array>

/** Reserves a decoder's working memory, and resolves to a function that releases it. Rejects with a `DecodingError`. */
export type DecoderMemory = (bytes: number) => Promise<() => void>

/** The amount of input that a decoder processes in one step. */
const STEP_BYTES = 16 * 1024

/** Thrown by a chunk decoder if its input is invalid. */
export class DecodingError extends Error {
  readonly problem: Problem

  constructor(problem: Problem) {
    super(problem.detail)
    this.problem = problem
  }
}

/**
 * Applies `decoders` in order. Each decoder may output up to `freeBytes` without restriction. Beyond that, it fails if
 * the ratio of its output to its input exceeds `BODY_EXPANSION_RATIO_MAX`.
 */
export function decodeChunks(
  chunks: AsyncIterable<Uint8Array>,
  decoders: readonly ChunkDecoder[],
  freeBytes: number,
  reserve?: DecoderMemory,
): AsyncIterable<Uint8Array> {
  return decoders.reduce(
    (input, decoder) => decodeInSteps(input, (steps) => decoder(steps, reserve), freeBytes),
    chunks,
  )
}

async function* decodeInSteps(
  chunks: AsyncIterable<Uint8Array>,
  decoder: ChunkDecoder,
  freeBytes: number,
): AsyncIterable<Uint8Array> {
  let inputBytes = 0
  let outputBytes = 0
  async function* steps(): AsyncIterable<Uint8Array> {
    for await (const chunk of chunks) {
      for (let at = 0; at < chunk.length; at += STEP_BYTES) {
        const step = chunk.subarray(at, at + STEP_BYTES)
        inputBytes += step.length
        yield step
      }
    }
  }
  for await (const chunk of decoder(steps())) {
    outputBytes += chunk.length
    if (outputBytes > freeBytes && outputBytes > inputBytes * limits.BODY_EXPANSION_RATIO_MAX)
      throw new DecodingError(expansionProblem(freeBytes))
    yield chunk
  }
}

function expansionProblem(bytesMax: number): Problem {
  return new Problem(
    'body-too-large',
    `The decoded request body exceeds ${bytesMax} bytes and is more than ${limits.BODY_EXPANSION_RATIO_MAX} times ` +
      'as large as the data that was sent. Send it in several smaller requests.',
    { bytesMax },
  )
}
