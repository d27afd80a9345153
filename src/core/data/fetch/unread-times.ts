// Looks up the append time of the oldest unprocessed record of each group or queue, to measure time lag. A result is
// cached while any consumer remains at that offset, so an idle consumer causes no further reads.

import type { TopicId } from '../../foundation/base/index.ts'
import { appendedAtOf } from '../../storage/record/index.ts'
import type { FetchRequest } from '../contracts/index.ts'
import { type FetchSessionDependencies, FetchSession } from './session.ts'

export interface FirstUnreadOffset {
  readonly topicId: TopicId
  readonly partition: number
  readonly nextOffset: number
}

/** The position of a group that has unread records in a partition. */
export interface GroupFirstUnreadOffset extends FirstUnreadOffset {
  readonly group: string
  /** The time at which the group committed this offset. */
  readonly committedAt: number
}

interface WithAppendTime {
  /** The wall-clock append time of the first unread record. */
  readonly appendedAt: number
}

export type UnreadOffsetWithAppendTime = GroupFirstUnreadOffset & WithAppendTime

/** Maximum number of concurrent lookups. */
const LOOKUP_CONCURRENCY = 16
/** How long a lookup waits for a batch from another broker. */
const REMOTE_READ_TIMEOUT_MS = 1_000
const LOOKUP_REQUEST: Omit<FetchRequest, 'start'> = {
  topics: [],
  partition: null,
  until: null,
  clamp: true,
  isStanding: true,
  expectedRecords: 1,
}

export class OldestUnreadTimestampCache {
  readonly #host: FetchSessionDependencies
  /** Cached append times, keyed by topic id, partition and offset. */
  #cache = new Map<string, number>()

  constructor(host: FetchSessionDependencies) {
    this.#host = host
  }

  /** Adds the append time to each position. Omits positions whose time cannot currently be read. */
  async lookUp<Place extends FirstUnreadOffset>(positions: readonly Place[]): Promise<(Place & WithAppendTime)[]> {
    const before = this.#cache
    this.#cache = new Map()
    const aged: (Place & WithAppendTime)[] = []
    const reads = new Map<string, Promise<number | null>>()
    const age = async (position: Place): Promise<void> => {
      const key = `${position.topicId}/${position.partition}/${position.nextOffset}`
      const appendedAt =
        before.get(key) ?? (await reads.getOrInsertComputed(key, () => appendedAtOffset(this.#host, position)))
      if (appendedAt === null) return
      this.#cache.set(key, appendedAt)
      aged.push({ ...position, appendedAt })
    }
    for (let at = 0; at < positions.length; at += LOOKUP_CONCURRENCY) {
      // Yield between chunks, because lookups that need no I/O would otherwise block the event loop.
      if (at > 0) await this.#host.waiting.yieldToEventLoop()
      await Promise.all(positions.slice(at, at + LOOKUP_CONCURRENCY).map(age))
    }
    return aged
  }
}

/** Returns the append time from the header of the batch at the offset, or null if it cannot be read. */
export async function appendedAtOffset(
  host: FetchSessionDependencies,
  { topicId, partition, nextOffset: offset }: FirstUnreadOffset,
): Promise<number | null> {
  const route = host.route(topicId)
  if (route?.has(partition) !== true) return null
  const start = { kind: 'cursor', entries: [{ topicId, partition, offset, epoch: null }] } as const
  const position = await host.positionIn(route, partition, {
    ...LOOKUP_REQUEST,
    start,
    measuredRange: { from: offset, end: offset + 1 },
  })
  if (!('reader' in position)) return null
  const session = new FetchSession(host, [position], [route], false)
  try {
    while (session.ready() === null) {
      if (session.skipUnreadable()) continue
      if (!session.isPending || !(await session.waitForInFlight(host.monotonicMs() + REMOTE_READ_TIMEOUT_MS)))
        return null
    }
    let appendedAt: number | null = null
    await session.read(position, 1, (bytes): undefined => {
      appendedAt = position.reader.wallMsOf(appendedAtOf(bytes, 0))
    })
    return appendedAt
  } finally {
    session.close()
  }
}
