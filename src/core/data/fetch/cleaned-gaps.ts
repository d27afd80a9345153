// Tells a reader about the records that sparse cleaning removed before it read them. Unfinished jobs may leave thousands
// of gaps in one response, so each partition gets a single reset, from the first gap to the end of the last.

import { batchBytesOf, cleanedRangesOf } from '../../storage/record/index.ts'
import type { FetchPosition, OutOfRangeOffsetReset } from '../contracts/index.ts'

type Gap = readonly [from: number, until: number]

export class CleanedGaps {
  /** The gaps in the latest read that had any, of which the reader may consume only a part. */
  readonly #ahead = new WeakMap<FetchPosition, Gap[]>()
  readonly #passed = new Map<FetchPosition, Gap>()

  /** Returns the gaps in the batches, or null if there are none. */
  static findIn(batches: Uint8Array): Gap[] | null {
    let gaps: Gap[] | null = null
    for (let at = 0; at < batches.length; at += batchBytesOf(batches, at)) {
      const ranges = cleanedRangesOf(batches, at)
      if (ranges !== null) (gaps ??= []).push(...ranges)
    }
    return gaps
  }

  get hasPassedAny(): boolean {
    return this.#passed.size > 0
  }

  noteRead(position: FetchPosition, gaps: Gap[]): void {
    this.#ahead.set(position, gaps)
  }

  /** Call it before the position moves. */
  noteAdvance(position: FetchPosition, nextOffset: number): void {
    const gaps = this.#ahead.get(position) ?? []
    for (const gap of gaps) {
      const [from, until] = [Math.max(gap[0], position.offset), Math.min(gap[1], nextOffset)]
      if (from < until) this.#passed.set(position, [this.#passed.get(position)?.[0] ?? from, until])
    }
    if (nextOffset >= (gaps.at(-1)?.[1] ?? Infinity)) this.#ahead.delete(position)
  }

  takeResets(): OutOfRangeOffsetReset[] {
    const resets = Array.from(this.#passed, ([position, [from, to]]): OutOfRangeOffsetReset => {
      const where = { topic: position.topic.name, partition: position.reader.partition }
      return { ...where, from, to, refusal: { kind: 'below-start', ...where, offset: from, logStartOffset: to } }
    })
    this.#passed.clear()
    return resets
  }
}
