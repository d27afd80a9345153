// Reads records from a local or remote partition, either once at a fetch position or at a list of possibly scattered
// offsets.

import { isExpired, type FetchHost, FetchSession } from '../fetch/index.ts'
import type { FetchPosition, FetchRequest } from '../contracts/index.ts'
import type { TopicRoute } from '../replicas/index.ts'
import { type CutPart, type IsExpired, RecordCut, type Wanted } from './record-cut.ts'

const READ_BYTES = 256 * 1024
/** How long to wait for records from another broker. */
const ARRIVAL_MS = 1_000
const AT: Omit<FetchRequest, 'start'> = { topics: [], partition: null, until: null, clamp: true, isStanding: true }

/** Builds a fetch request that starts at `offset`, or at the first record if the log starts after it. */
export function requestAt({ topic: { id: topicId } }: TopicRoute, partition: number, offset: number): FetchRequest {
  return { ...AT, start: { kind: 'cursor', entries: [{ topicId, partition, offset, epoch: null }] } }
}

/** Reads once at a ready position. Returns null if there are no records or the position has an error. */
export async function cutAt(
  host: FetchHost,
  session: FetchSession,
  position: FetchPosition,
): Promise<RecordCut | null> {
  const { offset, place } = position
  const hasExpired: IsExpired = (batches, at) => isExpired(batches, at, place, host.nowMs())
  let cut: RecordCut | null = null
  const taken = session.read(position, READ_BYTES, (bytes): undefined => {
    cut = new RecordCut(bytes.slice(), offset, host.codec, hasExpired)
    cut.readAtMs = host.monotonicMs()
  })
  if (taken instanceof Promise) await taken
  return cut
}

const nothing = (): CutPart => ({ offsets: [], keyHashes: [], batches: [], expired: [], bytes: 0 })

/**
 * Reads as many of the ascending `offsets` as one read covers, starting with the lowest. The result includes the offset
 * at which the read ended. Returns null if they are currently unreadable.
 */
export async function cutOffsets(
  host: FetchHost,
  route: TopicRoute,
  partition: number,
  offsets: readonly number[],
  bounds: Pick<Wanted, 'recordsMax' | 'bytesMax' | 'takesExpired'>,
): Promise<(CutPart & { readonly nextOffset: number }) | null> {
  const position = await host.positionIn(route, partition, requestAt(route, partition, offsets[0]))
  if (!('place' in position)) return null
  const session = new FetchSession(host, [position], [route], false)
  session.seesExpired = true
  try {
    for (;;) {
      if (session.ready() === null) {
        if (session.stepOver()) continue
        // The part of the log that contained these offsets has been trimmed.
        if (position.offset > offsets[0]) return { ...nothing(), nextOffset: position.offset }
        if (!session.isPending || !(await session.arrival(host.monotonicMs() + ARRIVAL_MS))) return null
        continue
      }
      const cut = await cutAt(host, session, position)
      if (cut === null && position.problem === null) return null
      if (cut === null) continue
      const part = await cut.take({ ...bounds, tags: null, offsets: new Set(offsets), isKeyed: false })
      const { damagedUntil, nextOffset } = cut
      // Do not skip corrupt records, because another leader may have an intact copy.
      return damagedUntil >= 0 && part.offsets.length === 0 ? null : { ...part, nextOffset }
    }
  } finally {
    session.close()
  }
}
