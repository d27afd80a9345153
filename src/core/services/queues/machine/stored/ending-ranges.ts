// A bounded list of the offset ranges whose jobs have left a queue without an acknowledgement.

import { assert, schema } from '../../../../foundation/base/index.ts'

/** Every job in such a range has ended in this way, unless it was cancelled. */
export const EXACT_CAUSES = [
  'delivered',
  'discarded',
  'dead-lettered',
  'moved',
  'purged',
  'expired',
  'skipped',
  'merged',
  'erased',
] as const
/** Any job in such a range may have left without an acknowledgement. The cause says why no more is known. */
export const VAGUE_CAUSES = ['upgrade', 'data-loss', 'overflow', 'key-backlog', 'unreadable'] as const

/**
 * A `purged-waiting` job was purged unless its TTL had ended by then, which the queue notices only when it reads.
 * `cancelled` replaces the bit of a cancelled job, and is stored from feature level 14.
 */
const STORED_EXACT_CAUSES = [...EXACT_CAUSES, 'purged-waiting', 'cancelled'] as const

type ExactCause = (typeof STORED_EXACT_CAUSES)[number]
export type RangeCause = ExactCause | (typeof VAGUE_CAUSES)[number]

/** The ranges of these causes contain only jobs. The others also span the records that the tags have excluded. */
export const JOB_ONLY_CAUSES: ReadonlySet<RangeCause | undefined> = new Set([
  'erased',
  'discarded',
  'dead-lettered',
  'moved',
  'merged',
  'cancelled',
] as const)

/** `at` is the wall-clock time of the ending, or 0 if it is not kept. A list is ascending, and has no overlaps. */
export type EndingRange = readonly [from: number, until: number, cause: RangeCause, at: number]

/** The size of a range in a stored list. */
export const ENDING_RANGE_JSON_BYTES = 50

/** Adjacent ranges with one cause are joined if their times are this close, as those of one bulk operation are. */
const SAME_TIME_MS = 2_000
const isCause = schema.oneOf(...STORED_EXACT_CAUSES, ...VAGUE_CAUSES)

export const isExactCause: (cause: RangeCause) => cause is ExactCause = schema.oneOf(...STORED_EXACT_CAUSES)

export function isEndingRange(value: unknown): value is EndingRange {
  return (
    Array.isArray(value) &&
    value.length === 4 &&
    value.every((part, i) => (i === 2 ? isCause(part) : schema.isCount(part)))
  )
}

/** Turns ranges in any order into a list. Where they overlap, the one that starts first applies. */
export function toRangeList(ranges: readonly EndingRange[]): EndingRange[] {
  const list: EndingRange[] = []
  for (const [start, until, cause, at] of ranges.toSorted((a, b) => a[0] - b[0])) {
    const last = list.at(-1)
    const from = Math.max(start, last?.[1] ?? 0)
    if (from >= until) continue
    const sameTimeMs = cause === 'purged-waiting' ? 1 : SAME_TIME_MS
    const isJoined = last?.[1] === from && last[2] === cause && Math.abs(last[3] - at) < sameTimeMs
    if (isJoined) list[list.length - 1] = [last[0], until, cause, last[3]]
    else list.push([from, until, cause, at])
  }
  return list
}

/** An unread job can be erased. That ending stays when the queue later passes the job in a range of another cause. */
export function isFinalRange(range: EndingRange | undefined): boolean {
  return range?.[2] === 'erased'
}

/** Combines two lists. Where they overlap, `top` applies, unless the other range is final. */
export function overlayRanges(bottom: readonly EndingRange[], top: readonly EndingRange[]): readonly EndingRange[] {
  return cover(cover(bottom, top), bottom.filter(isFinalRange))
}

function cover(bottom: readonly EndingRange[], top: readonly EndingRange[]): readonly EndingRange[] {
  if (bottom.length === 0 || top.length === 0) return bottom.length === 0 ? top : bottom
  const pieces = [...top]
  let first = 0
  for (const [start, until, cause, at] of bottom) {
    while (first < top.length && top[first][1] <= start) first++
    let from = start
    for (let i = first; i < top.length && top[i][0] < until; i++) {
      pieces.push([from, top[i][0], cause, at])
      from = top[i][1]
    }
    pieces.push([from, until, cause, at])
  }
  return toRangeList(pieces)
}

/** Removes the offsets from `end` on. */
export function cutRanges(list: readonly EndingRange[], end: number): EndingRange[] {
  return toRangeList(list.map(([from, until, cause, at]) => [from, Math.min(until, end), cause, at]))
}

/**
 * Merges the neighbours whose merge makes the fewest stored records unknown, until `countMax` ranges are left. No range
 * is dropped, because another replica or a backup may still have the records below `logStartOffset`.
 */
export function limitRanges(
  list: readonly EndingRange[],
  countMax: number,
  logStartOffset: number,
): readonly EndingRange[] {
  if (list.length <= countMax) return list
  const costs = list.slice(1).map((next, i) => {
    const previous = list[i]
    if (commonCauseOf(previous, next) !== null) return 0
    const from = previous[isExactCause(previous[2]) ? 0 : 1]
    return Math.max(0, next[isExactCause(next[2]) ? 1 : 0] - Math.max(from, logStartOffset))
  })
  const merged = new Set([...costs.keys()].sort((a, b) => costs[a] - costs[b]).slice(0, list.length - countMax))
  const limited: EndingRange[] = []
  for (const [i, range] of list.entries()) {
    const previous = merged.has(i - 1) ? limited.pop() : undefined
    limited.push(previous ? [previous[0], range[1], commonCauseOf(previous, range) ?? 'overflow', 0] : range)
  }
  assert(limited.length === countMax, 'each merge removes one range')
  return limited
}

/** Returns a cause that describes two adjacent ranges once their times are forgotten, or null if there is none. */
function commonCauseOf([, end, first]: EndingRange, [start, , second]: EndingRange): RangeCause | null {
  if (end !== start) return null
  if (first === second) return first
  return first.startsWith('purged') && second.startsWith('purged') ? 'purged-waiting' : null
}
