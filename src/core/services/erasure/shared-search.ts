// Lets the erasures that wait for a topic read it together. A search tests each record only against the erasures that
// name its key, so its time and memory hardly depend on their number.

import type { ErasureEnd, TopicImage } from '../../cluster/metadata/index.ts'
import type { TopicId } from '../../foundation/base/index.ts'
import type { RecordFieldSpans } from '../../storage/record/index.ts'
import { readResultOrigin, type RecordPlace } from '../redelivery/index.ts'
import type { ErasureContext } from './context.ts'
import { type ErasureSelector, type Fingerprinter, isCovered } from './selection.ts'
import { findRecords, type FoundRecord } from './topic-search.ts'

/** What one erasure looks for in one topic. */
export interface Query {
  readonly topic: TopicImage
  readonly ends: readonly ErasureEnd[]
  readonly selector: ErasureSelector
  /** The records that `selects` may accept: those with one of the selector's keys, the results of those, or any. */
  readonly among: 'keys' | 'results' | 'all'
  readonly selects: (record: RecordFieldSpans, place: RecordPlace) => boolean
  /** Must not search. If it fails, only this query fails. */
  readonly onPage: (page: readonly FoundRecord[]) => Promise<void> | void
}

/** Resolves once the query has got all its records. */
export type Search = (query: Query) => Promise<void>

interface WaitingQuery extends Query {
  readonly outcome: PromiseWithResolvers<void>
  failure?: { readonly error: unknown }
}

/** Finds the queries that may select a record. */
class QueryIndex {
  readonly #unindexed: WaitingQuery[] = []
  readonly #ofResults: WaitingQuery[] = []
  readonly #bySalt = new Map<string, { fingerprints: Fingerprinter; queries: Map<string, WaitingQuery[]> }>()

  constructor(queries: readonly WaitingQuery[]) {
    for (const query of queries) {
      const { selection, fingerprints } = query.selector
      if (query.among === 'all') this.#unindexed.push(query)
      else {
        const index = this.#bySalt.getOrInsert(selection.salt, { fingerprints, queries: new Map() })
        for (const one of query.among === 'keys' ? selection.keys : selection.keyHashes)
          index.queries.getOrInsert(one, []).push(query)
      }
      if (query.among === 'results') this.#ofResults.push(query)
    }
  }

  find(record: RecordFieldSpans): readonly WaitingQuery[] {
    const origin = this.#ofResults.length === 0 ? null : readResultOrigin(record)
    const hashes = origin === null ? [] : [origin, ...origin.earlier].flatMap(({ keyHash }) => keyHash ?? [])
    // A result from before feature level 14 has no hash.
    const found = [...this.#unindexed, ...(origin === null || origin.keyHash === null ? this.#ofResults : [])]
    for (const { fingerprints, queries } of this.#bySalt.values()) {
      if (record.keyStart >= 0)
        found.push(...(queries.get(fingerprints.of(record.key, record.keyStart, record.keyEnd)) ?? []))
      for (const hash of hashes) found.push(...(queries.get(fingerprints.ofText(hash)) ?? []))
    }
    return found.length > 1 ? [...new Set(found)] : found
  }
}

/** Reads a topic once for all the queries, and notes their failures. */
async function searchTogether(context: ErasureContext, queries: readonly WaitingQuery[]): Promise<void> {
  const index = new QueryIndex(queries)
  const furthest = new Map<number, ErasureEnd>()
  for (const { partition, offset, epoch } of queries.flatMap(({ ends }) => ends)) {
    const known = furthest.get(partition) ?? { offset, epoch }
    furthest.set(partition, { partition, offset: Math.max(offset, known.offset), epoch: Math.max(epoch, known.epoch) })
  }
  /** For each record that is found and not yet passed on, the queries that have selected it. */
  const owners: WaitingQuery[][] = []
  const selects = (record: RecordFieldSpans, place: RecordPlace): boolean => {
    const own = index.find(record).filter((query) => {
      const end = query.ends.find(({ partition }) => partition === place.partition)
      return end !== undefined && isCovered(end, place.offset, place.epoch) && query.selects(record, place)
    })
    if (own.length > 0) owners.push(own)
    return own.length > 0
  }
  try {
    for await (const page of findRecords(context, queries[0].topic, [...furthest.values()], selects)) {
      const pages = new Map<WaitingQuery, FoundRecord[]>()
      for (const [at, own] of owners.splice(0, page.length).entries())
        for (const query of own) pages.getOrInsert(query, []).push(page[at])
      for (const [query, own] of pages) {
        if (query.failure === undefined)
          await Promise.try(query.onPage, own).catch((error: unknown) => (query.failure = { error }))
      }
      if (queries.every(({ failure }) => failure !== undefined)) return
    }
  } catch (error) {
    for (const query of queries) query.failure ??= { error }
  }
}

function settle({ outcome, failure }: WaitingQuery): void {
  if (failure === undefined) outcome.resolve()
  else outcome.reject(failure.error)
}

/** Returns a search for requests. It starts at once, unless its topic is being read. It then shares the next reading. */
export function createRequestSearch(context: ErasureContext): Search {
  const waiting = new Map<TopicId, WaitingQuery[]>()
  const drain = async (topicId: TopicId): Promise<void> => {
    for (const next = waiting.get(topicId)!; next.length > 0;) {
      const queries = next.splice(0)
      await searchTogether(context, queries)
      queries.forEach(settle)
    }
    waiting.delete(topicId)
  }
  return (query) => {
    const outcome = Promise.withResolvers<void>()
    const isIdle = !waiting.has(query.topic.id)
    waiting.getOrInsert(query.topic.id, []).push({ ...query, outcome })
    if (isIdle) void drain(query.topic.id)
    return outcome.promise
  }
}

/**
 * Runs one task at a time, each until it ends or waits for a search. Once all are waiting, it reads each topic once for
 * all of them. A task must not reject, and may wait for only one search at a time.
 */
export async function runWithSharedSearches(
  context: ErasureContext,
  tasks: readonly ((search: Search) => Promise<void>)[],
): Promise<void> {
  const waiting = new Map<TopicId, WaitingQuery[]>()
  let endTurn: () => void
  const takeTurn = (resume: () => void): Promise<void> =>
    new Promise((resolve) => {
      endTurn = resolve
      resume()
    })
  const search: Search = (query) => {
    const outcome = Promise.withResolvers<void>()
    waiting.getOrInsert(query.topic.id, []).push({ ...query, outcome })
    endTurn()
    return outcome.promise
  }
  for (const task of tasks) await takeTurn(() => void task(search).finally(() => endTurn()))
  // The iteration also visits the entries that the resumed tasks add.
  for (const [topicId, queries] of waiting) {
    waiting.delete(topicId)
    await searchTogether(context, queries)
    for (const query of queries) await takeTurn(() => settle(query))
  }
}
