// A copy of a long text without its line breaks, which is made in time slices.

import type { Pause } from '../../../core/storage/record/index.ts'

const LINE_FEED = 0x0a
const CARRIAGE_RETURN = 0x0d

export function hasLineBreak(bytes: Uint8Array): boolean {
  return bytes.includes(LINE_FEED) || bytes.includes(CARRIAGE_RETURN)
}

/** Copies all bytes except line breaks, and returns the position after them. `into` must have enough space. */
export function copyWithoutLineBreaks(into: Uint8Array, to: number, from: Uint8Array, at: number, end: number): number {
  for (; at < end; at++) {
    const byte = from[at]
    if (byte !== LINE_FEED && byte !== CARRIAGE_RETURN) into[to++] = byte
  }
  return to
}

export class SingleLineCopy {
  readonly #source: Uint8Array
  readonly #copy: Uint8Array
  readonly #blockBytes: number
  /** The position in the copy of each block of the source. */
  readonly #blockStarts = [0]

  private constructor(source: Uint8Array, blockBytes: number) {
    this.#source = source
    this.#copy = new Uint8Array(source.length)
    this.#blockBytes = blockBytes
  }

  static async of(source: Uint8Array, blockBytes: number, pause: Pause): Promise<SingleLineCopy> {
    const text = new SingleLineCopy(source, blockBytes)
    for (let at = 0, to = 0; at < source.length; at += blockBytes) {
      to = copyWithoutLineBreaks(text.#copy, to, source, at, Math.min(at + blockBytes, source.length))
      text.#blockStarts.push(to)
      await pause()
    }
    return text
  }

  /** Returns the part of the copy that corresponds to a range of the source. */
  rangeOf(start: number, end: number): Uint8Array {
    return this.#copy.subarray(this.#positionOf(start), this.#positionOf(end))
  }

  #positionOf(end: number): number {
    const block = Math.floor(end / this.#blockBytes)
    let position = this.#blockStarts[block]
    for (let at = block * this.#blockBytes; at < end; at++)
      if (this.#source[at] !== LINE_FEED && this.#source[at] !== CARRIAGE_RETURN) position++
    return position
  }
}
