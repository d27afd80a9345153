// Reads one backward page of a history from a broker in this process.

import type { CursorEntry } from '../../src/core/data/contracts/index.ts'
import { FetchSession, openFetchOrState } from '../../src/core/data/fetch/index.ts'
import type { Broker } from '../../src/core/broker/index.ts'
import { buildFetchRequest, decodeBatchRecords } from './broker-rig.ts'

export interface PageRequest {
  topic: string
  keys: ReadonlySet<string> | null
  count: number
  before?: readonly CursorEntry[] | undefined
}

/** Returns the matching records of a bounded session, or null if it cannot be read to its end. */
export async function readMatches(session: FetchSession, keys: PageRequest['keys'], onRead?: (read) => void) {
  const records = []
  while (!session.isComplete) {
    const read = await session.next(20_000)
    if (read === null) {
      if (session.isPending && (await session.waitForInFlight(session.host.monotonicMs() + 500))) continue
      break
    }
    onRead?.(read)
    const { position, bytes, nextOffset } = read
    for (const record of decodeBatchRecords(bytes, position.offset))
      if (record.offset < position.untilOffset && keys?.has(record.key!) !== false)
        records.push({ ...record, partition: position.reader.partition })
    position.offset = nextOffset
  }
  const isWhole = session.isComplete && session.positions.every(({ problem }) => problem === null)
  session.close()
  return isWhole ? records : null
}

/** Returns the kind of the refusal if the page cannot be read. */
export async function readHistoryPage(broker: Broker, { topic, keys, count, before }: PageRequest) {
  const request = buildFetchRequest(topic, {
    start: { kind: 'last', count, countsMatches: true },
    until: before === undefined ? { kind: 'latest' } : { kind: 'cursor', entries: before },
  })
  const session = await openFetchOrState(broker, request, { keys, tags: null })
  if (!(session instanceof FetchSession)) return session.kind
  const records = await readMatches(session, keys)
  return records === null ? 'unreadable' : { ...session.historyPage!, records, isTruncated: session.isSearchTruncated }
}
