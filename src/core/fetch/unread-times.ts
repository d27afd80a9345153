// Since when groups, and queues, have had something to do: when the first record that each has yet to deal with was appended, as its leader
// has it. What was looked up is remembered as long as one of them stands there, so that one that does not move costs nothing.

import type { TopicId } from '../base/index.ts'
import { appendedAtOf } from '../record/index.ts'
import type { FetchRequest } from '../contracts/index.ts'
import { type FetchHost, FetchSession } from './session.ts'

export interface UnreadPlace {
  readonly topicId: TopicId
  readonly partition: number
  readonly nextOffset: number
}

/** Where a group stands below the end of a partition. */
export interface Unread extends UnreadPlace {
  readonly group: string
  /** When it came there. */
  readonly committedAt: number
}

interface Aged {
  /** By the wall clock. */
  readonly appendedAt: number
}

export type AgedUnread = Unread & Aged

/** Records are looked up for so many places at once. */
const AT_ONCE = 16
/** How long another broker may take to send one. */
const ARRIVAL_MS = 1_000
const AT: Omit<FetchRequest, 'start'> = { topics: [], partition: null, until: null, clamp: true, isStanding: true }

export class UnreadTimes {
  readonly #host: FetchHost
  /** By topic id, partition and offset. */
  #known = new Map<string, number>()

  constructor(host: FetchHost) {
    this.#host = host
  }

  /** Leaves out what no leader tells at present. */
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
      // Where nothing has to be waited for, all of them would else be one step of the loop.
      if (at > 0) await this.#host.waiting.nextTurn()
      await Promise.all(places.slice(at, at + AT_ONCE).map(age))
    }
    return aged
  }
}

/** Reads the batch there, of which the header is all that is wanted. */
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
