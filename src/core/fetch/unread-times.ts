// Looks up the append time of the oldest unprocessed record of each group or queue, to measure time lag. A result is
// cached while any consumer remains at that offset, so an idle consumer causes no further reads.

import type { TopicId } from '../base/index.ts'
import { appendedAtOf } from '../record/index.ts'
import type { FetchRequest } from '../contracts/index.ts'
import { type FetchHost, FetchSession } from './session.ts'

export interface UnreadPlace {
  readonly topicId: TopicId
  readonly partition: number
  readonly nextOffset: number
}

/** The position of a group that has unread records in a partition. */
export interface Unread extends UnreadPlace {
  readonly group: string
  /** The time at which the group committed this offset. */
  readonly committedAt: number
}

interface Aged {
  /** The wall-clock append time of the first unread record. */
  readonly appendedAt: number
}

export type AgedUnread = Unread & Aged

/** Maximum number of concurrent lookups. */
const AT_ONCE = 16
/** How long a lookup waits for a batch from another broker. */
const ARRIVAL_MS = 1_000
const AT: Omit<FetchRequest, 'start'> = { topics: [], partition: null, until: null, clamp: true, isStanding: true }

export class UnreadTimes {
  readonly #host: FetchHost
  /** Cached append times, keyed by topic id, partition and offset. */
  #known = new Map<string, number>()

  constructor(host: FetchHost) {
    this.#host = host
  }

  /** Adds the append time to each position. Omits positions whose time cannot currently be read. */
  async of<Place extends UnreadPlace>(places: readonly Place[]): Promise<(Place & Aged)[]> {
    const before = this.#known
    this.#known = new Map()
    const aged: (Place & Aged)[] = []
    const age = async (place: Place): Promise<void> => {
      const key = `${place.topicId}/${place.partition}/${place.nextOffset}`
      const appendedAt = this.#known.get(key) ?? before.get(key) ?? (await appendedAtOffset(this.#host, place))
      if (appendedAt === null) return
      this.#known.set(key, appendedAt)
      aged.push({ ...place, appendedAt })
    }
    for (let at = 0; at < places.length; at += AT_ONCE) {
      // Yield between chunks, because lookups that need no I/O would otherwise block the event loop.
      if (at > 0) await this.#host.waiting.nextTurn()
      await Promise.all(places.slice(at, at + AT_ONCE).map(age))
    }
    return aged
  }
}

/** Returns the append time from the header of the batch at the offset, or null if it cannot be read. */
async function appendedAtOffset(
  host: FetchHost,
  { topicId, partition, nextOffset: offset }: UnreadPlace,
): Promise<number | null> {
  const route = host.route(topicId)
  if (route?.has(partition) !== true) return null
  const start = { kind: 'cursor', entries: [{ topicId, partition, offset, epoch: null }] } as const
  const position = await host.positionIn(route, partition, { ...AT, start })
  if (!('place' in position)) return null
  const session = new FetchSession(host, [position], [route], false)
  try {
    while (session.ready() === null) {
      if (session.stepOver()) continue
      if (!session.isPending || !(await session.arrival(host.monotonicMs() + ARRIVAL_MS))) return null
    }
    let appendedAt: number | null = null
    await session.read(position, 1, (bytes): undefined => {
      appendedAt = position.place.wallMsOf(appendedAtOf(bytes, 0))
    })
    return appendedAt
  } finally {
    session.close()
  }
}
