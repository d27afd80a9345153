// An immutable, ordered list of a log's segments. A reader keeps the snapshot that it started with, while rolling,
// retention and truncation install new ones.

import type { Segment } from './segment.ts'

export interface SealedSegment {
  readonly segment: Segment
  /** The offset after the segment's last record. */
  readonly end: number
}

export class SegmentSet {
  static readonly empty = new SegmentSet([])
  readonly list: readonly Segment[]

  constructor(list: readonly Segment[]) {
    this.list = list
  }

  get last(): Segment | null {
    return this.list.at(-1) ?? null
  }

  get bytes(): number {
    let bytes = 0
    for (const segment of this.list) bytes += segment.bytes
    return bytes
  }

  /** Returns the index of the last segment that starts at or below `offset`, or -1. */
  indexOf(offset: number): number {
    let low = 0
    let high = this.list.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.list[middle].base <= offset) low = middle + 1
      else high = middle
    }
    return low - 1
  }

  /**
   * Estimates the bytes between two offsets from each segment's average record size. `endOffset` is the log end offset.
   */
  bytesBetween(from: number, to: number, endOffset: number): number {
    let bytes = 0
    for (let i = Math.max(this.indexOf(from), 0); i < this.list.length && this.list[i].base < to; i++) {
      const segment = this.list[i]
      const end = this.list[i + 1]?.base ?? endOffset
      const shared = Math.min(to, end) - Math.max(from, segment.base)
      if (shared > 0) bytes += (segment.bytes * shared) / (end - segment.base)
    }
    return Math.ceil(bytes)
  }

  with(segment: Segment): SegmentSet {
    return new SegmentSet([...this.list, segment])
  }

  /**
   * Returns a copy of this list. In the copy, the adjacent segments in `group` are replaced by the single segment `by`.
   */
  replaced(group: readonly Segment[], by: Segment): SegmentSet {
    return new SegmentSet(
      this.list.flatMap((segment) => (segment === group[0] ? [by] : group.includes(segment) ? [] : [segment])),
    )
  }

  without(removed: ReadonlySet<Segment>): SegmentSet {
    return new SegmentSet(this.list.filter((segment) => !removed.has(segment)))
  }

  /** Returns the segments that are entirely below `startOffset`. `endOffset` is the log end offset. */
  below(startOffset: number, endOffset: number): Segment[] {
    return this.list.filter((_, i) => (this.list[i + 1]?.base ?? endOffset) <= startOffset)
  }

  /** Counts the segments that contain offsets in [startOffset, endOffset). */
  countWithin(startOffset: number, endOffset: number): number {
    const { list } = this
    let count = 0
    for (let i = 0; i < list.length; i++) {
      const end = i + 1 < list.length ? list[i + 1].base : endOffset
      if (list[i].base < endOffset && end > startOffset) count++
    }
    return count
  }

  /** Returns all segments except `active`, each with its end offset. `endOffset` is the log end offset. */
  sealed(active: Segment | null, endOffset: number): SealedSegment[] {
    const all = this.list.map((segment, i) => ({ segment, end: this.list[i + 1]?.base ?? endOffset }))
    return all.filter(({ segment }) => segment !== active)
  }

  from(offset: number): Segment[] {
    return this.list.filter((segment) => segment.base >= offset)
  }
}
