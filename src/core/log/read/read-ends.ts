// Caches the end positions of a log's latest reads, so that sequential readers can continue without an index lookup.

import type { Segment } from '../segment.ts'

/** The start of a batch in a segment. */
export interface Place {
  readonly segment: Segment
  readonly position: number
  readonly offset: number
}

/** Number of cached positions. This many readers can interleave before one needs an index lookup. */
const PLACES_MAX = 8

export class ReadEnds {
  readonly #places: Place[] = []
  #next = 0

  at(offset: number): Place | null {
    for (const place of this.#places) {
      // A position at the end of a segment is unusable, because the next batch may be in a new segment.
      if (place.offset === offset && place.position < place.segment.bytes && !place.segment.isGone) return place
    }
    return null
  }

  /** Records that a read from offset `from` ended at `end`. */
  note(from: number, end: Place): void {
    const begun = this.#places.findIndex((place) => place.offset === from)
    if (begun >= 0) {
      this.#places[begun] = end
      return
    }
    this.#places[this.#next] = end
    this.#next = (this.#next + 1) % PLACES_MAX
  }

  clear(): void {
    this.#places.length = 0
    this.#next = 0
  }
}
