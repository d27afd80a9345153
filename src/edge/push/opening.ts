// Opens the session of a push. A plain request for offsets that no longer exist is refused; a push continues at the nearest offset that
// does, and reports a reset, so that a client which resumes after a long time needs no special case.

import { limits } from '../../core/base/index.ts'
import type { Broker } from '../../core/broker/index.ts'
import type { FetchRequest, FetchStart, ReadMode } from '../../core/contracts/index.ts'
import { FetchSession } from '../../core/fetch/index.ts'
import { cursorOf, Problem, problemOf, resetView } from '../wire/index.ts'
import type { PushContext } from './context.ts'
import type { Credit } from './feed/credit.ts'
import { type Outlet, Subscription } from './subscription.ts'
import { type Reset, UnitReader } from './feed/unit-reader.ts'

/** What a push reads: a fetch without an end. */
export interface PushRequest extends ReadMode {
  readonly topics: readonly string[]
  /** Null means all partitions of each topic. */
  readonly partition: number | null
  readonly start: FetchStart
  readonly tags: ReadonlySet<string> | null
}

export interface Opened {
  readonly session: FetchSession
  /** The requested positions that no longer exist. */
  readonly resets: readonly Reset[]
}

export async function openPush(broker: Broker, asked: PushRequest): Promise<Opened | Problem> {
  const { start } = asked
  const opened = await broker.openFetch(fetchOf(asked, start))
  if (!(opened instanceof FetchSession)) return problemOf(opened)
  const partitions = opened.positions.length
  if (partitions > limits.FETCH_PARTITIONS_MAX) {
    opened.close()
    return tooManyPartitions(partitions)
  }
  const cursor = cursorOf(opened)
  const resets = opened.takeJumps().map((jump): Reset => ({ kind: 'reset', ...resetView(jump), cursor }))
  return { session: opened, resets }
}

export function subscriptionOn(
  context: PushContext,
  outlet: Outlet,
  { name, credit }: { name: string; credit: Credit | null },
  asked: PushRequest,
  opened: Opened,
): Subscription {
  const reader = new UnitReader(context.drafts, opened.session, asked.tags, { key: readKey(asked, opened), sub: name })
  return new Subscription(name, credit, reader, outlet, context)
}

/** Two readers with the same key read the same partitions through the same filter. */
function readKey({ partition, tags, isNearest, isUncommitted }: PushRequest, { session }: Opened): string {
  const ids = new Set(session.positions.map(({ topic }) => topic.id))
  const wanted = tags === null ? null : [...tags].sort()
  return JSON.stringify([[...ids], partition, wanted, isNearest, isUncommitted])
}

function fetchOf({ topics, partition, isNearest, isUncommitted }: PushRequest, start: FetchStart): FetchRequest {
  return { topics, partition, start, until: null, clamp: true, isStanding: true, isNearest, isUncommitted }
}

function tooManyPartitions(partitions: number): Problem {
  const partitionsMax = limits.FETCH_PARTITIONS_MAX
  return new Problem(
    'limit-reached',
    `The subscription covers ${partitions} partitions, but the limit is ${partitionsMax}. Subscribe to fewer ` +
      'topics, or to each partition separately.',
    { partitions, partitionsMax },
  )
}
