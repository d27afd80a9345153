// The one account of how jobs leave a queue. Each decision lists its departures, and the totals, the losses and the
// endings all follow from that list.
//
// Invariant: a job that is unfinished before a decision and finished after it lies in one of its departures. Any other
// finished job reads as completed. The queue simulations check this for every decision.

import { ENDING_RANGE_JSON_BYTES, type RangeCause, type VAGUE_CAUSES } from '../stored/ending-ranges.ts'
import type { QueueState } from '../state/queue.ts'
import type { Removal } from '../stored/removals.ts'
import { bitmapPageOf } from '../stored/offset-bitmap.ts'
import { endingPageBytes } from '../stored/ending-pages.ts'

interface DepartureRule {
  /** The total that counts the jobs. A dead job that is lost counts as `deadLost`. */
  readonly total: 'completed' | 'cancelled' | 'expired' | 'deadMoved' | 'lost' | null
  /** What a lookup answers (see endings.ts). */
  readonly ending: RangeCause | null
  /** The cause under which the queue's history lists the jobs. */
  readonly removal?: Removal['cause']
}

const RULES = {
  completed: { total: 'completed', ending: null },
  moved: { total: 'completed', ending: 'moved' },
  delivered: { total: 'completed', ending: 'delivered' },
  merged: { total: 'completed', ending: 'merged' },
  'dead-lettered': { total: 'deadMoved', ending: 'dead-lettered' },
  /** The bitmap of cancelled jobs has the ending. */
  cancelled: { total: 'cancelled', ending: null },
  /** A header says that the job was cancelled before it was due, or is the tombstone of an erasure. */
  withdrawn: { total: 'cancelled', ending: null, removal: 'purge' },
  erased: { total: 'cancelled', ending: 'erased' },
  discarded: { total: 'cancelled', ending: 'discarded' },
  purged: { total: 'cancelled', ending: 'purged', removal: 'purge' },
  'purged-waiting': { total: 'cancelled', ending: 'purged-waiting', removal: 'purge' },
  ttl: { total: 'expired', ending: 'expired', removal: 'ttl' },
  deletion: { total: 'lost', ending: 'unreadable', removal: 'deletion' },
  compaction: { total: 'lost', ending: 'unreadable', removal: 'compaction' },
  recovery: { total: 'lost', ending: 'unreadable', removal: 'recovery' },
  truncation: { total: 'lost', ending: 'unreadable', removal: 'truncation' },
  /** The endings are removed with the partition. */
  'partition-removal': { total: 'lost', ending: null, removal: 'partition-removal' },
  skipped: { total: null, ending: 'skipped' },
  /** The offsets may have had jobs, which another replica or a backup may still have. */
  unreadable: { total: null, ending: 'unreadable' },
  /** The job was counted when it was cancelled, and its bit is now cleared. */
  forgotten: { total: null, ending: 'cancelled' },
} as const satisfies Record<string, DepartureRule>

export type DepartureCause = keyof typeof RULES

export const DEPARTURE_RULES: Readonly<Record<DepartureCause, DepartureRule>> = RULES

/** The jobs from offset `from` up to `until` have left a queue. */
export interface Departure {
  readonly cause: DepartureCause
  readonly partition: number
  readonly from: number
  readonly until: number
  /** The number to add to the totals. It omits the offsets that had no job, and the jobs that are counted elsewhere. */
  readonly count: number
  readonly isDead?: boolean
  /**
   * Replaces the ending of the cause if the range also has jobs that have ended otherwise. It is null if other
   * departures of the decision cover the jobs.
   */
  readonly vagueEnding?: (typeof VAGUE_CAUSES)[number] | null
}

export function departureAt(partition: number, offset: number, cause: DepartureCause, isDead = false): Departure {
  return { cause, partition, from: offset, until: offset + 1, count: 1, isDead }
}

/**
 * Describes the unread jobs in a range. The cancelled ones have been counted. The count is an upper bound if the queue
 * has tags or the topic has transactions.
 */
export function departureOfUnread(
  queue: QueueState,
  partition: number,
  from: number,
  until: number,
  cause: DepartureCause,
): Departure {
  const count = queue.partitions.get(partition)?.countUncancelled(from, until) ?? Math.max(0, until - from)
  return { cause, partition, from, until, count }
}

export function endingOfDeparture({ cause, vagueEnding }: Departure): RangeCause | null {
  return vagueEnding === undefined ? DEPARTURE_RULES[cause].ending : vagueEnding
}

/** Collects the departures of a decision, and estimates the size of the records that will store their endings. */
export class DepartureList {
  readonly all: Departure[] = []
  bytes = 0
  readonly #queue: QueueState
  #latestPage = { partition: -1, page: -1 }

  constructor(queue: QueueState) {
    this.#queue = queue
  }

  add(departure: Departure): void {
    this.all.push(departure)
    if (endingOfDeparture(departure) === null) return
    const { partition } = departure
    const page = bitmapPageOf(departure.from)
    this.bytes += ENDING_RANGE_JSON_BYTES
    if (partition === this.#latestPage.partition && page === this.#latestPage.page) return
    this.#latestPage = { partition, page }
    // The pages may use half of a decision.
    this.bytes += 2 * endingPageBytes(this.#queue.partitions.get(partition)?.endingPages.get(page))
  }
}
