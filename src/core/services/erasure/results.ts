// Erases the results and the progress of jobs from one topic. It finds them by reading the topic, so it does not matter
// what has become of their queues.

import {
  type Erasure,
  type ErasureEnd,
  type ErasureOrderDraft,
  ORDER_FINGERPRINTS_MAX,
  type TopicImage,
} from '../../cluster/metadata/index.ts'
import { baseOffsetOf, leaderEpochOf, type RecordFieldSpans, RecordReader } from '../../storage/record/index.ts'
import { createErasureTombstone, decodeJobResult } from '../queues/index.ts'
import { readResultOrigin, type RecordPlace } from '../redelivery/index.ts'
import { type ErasureContext, Obstacle } from './context.ts'
import type { ErasureSelector } from './selection.ts'
import type { Search } from './shared-search.ts'
import { confirmEnds, type FoundRecord } from './topic-search.ts'

const CONCURRENT_KEY_REQUESTS_MAX = 16
const encoder = new TextEncoder()

export interface ResultSearch {
  readonly selector: ErasureSelector
  /** The fingerprints of the erased jobs that this round has found, if their results may be from before level 14. */
  readonly jobs: ReadonlySet<string>
  /** The same, together with those of earlier rounds. Their results may have been copied since. */
  readonly allJobs: ReadonlySet<string>
  readonly search: Search
  /** Ends the jobs that the queues of the results topic have for these results. */
  stopJobs(results: readonly FoundRecord[]): Promise<void>
}

export interface ErasedResults {
  readonly orders: ErasureOrderDraft[]
  /** The number of results that were current. The erasure's own cancellations do not count. */
  readonly count: number
  readonly hasFound: boolean
}

/** Deletes the results from the key index, and returns the orders that erase their values. Their jobs have all ended. */
export async function eraseResults(
  context: ErasureContext,
  { topic: source }: Erasure,
  topic: TopicImage,
  given: ResultSearch,
): Promise<ErasedResults> {
  const { selector, allJobs, search } = given
  const { codec, image } = context
  const ends = await confirmEnds(context, topic)
  const jobs = new Set(given.jobs)
  // The files of such a topic can also have results that no read returns.
  let hasAny = image().copySources.of(topic.id, 'results').has(source)
  const selects = (record: RecordFieldSpans, place: RecordPlace): boolean => {
    hasAny ||= readResultOrigin(record)?.topic === source
    if (!selector.isResult(record, allJobs, place)) return false
    const job = selector.identifyOlderResult(record)
    if (job !== null) jobs.add(job)
    return true
  }
  let count = 0
  let hasFound = false
  const onPage = async (page: readonly FoundRecord[]): Promise<void> => {
    hasFound = true
    await given.stopJobs(page)
    const keys = [...new Map(page.map(({ key }) => [key.toBase64(), key])).values()]
    for (let at = 0; at < keys.length; at += CONCURRENT_KEY_REQUESTS_MAX) {
      const some = keys.slice(at, at + CONCURRENT_KEY_REQUESTS_MAX)
      for (const outcome of await Promise.all(some.map((key) => deleteResult(context, topic, ends, key, selects)))) {
        if (typeof outcome === 'string')
          throw new Obstacle(`A result in topic "${topic.name}" cannot be deleted (${outcome}).`)
        count += outcome
      }
    }
  }
  await search({ topic, ends, selector, among: hasAny ? 'results' : 'all', selects, onPage })
  const all = [...jobs]
  const pageCount = hasAny || hasFound ? Math.max(1, Math.ceil(all.length / ORDER_FINGERPRINTS_MAX)) : 0
  const orders = Array.from({ length: pageCount }, (_, page): ErasureOrderDraft => {
    const keys = all.slice(page * ORDER_FINGERPRINTS_MAX, (page + 1) * ORDER_FINGERPRINTS_MAX)
    // A repeated round gives the same order again.
    const digest = codec.sha256(encoder.encode(keys.join())).subarray(0, 16).toHex()
    return {
      name: `results/${topic.id}/${digest}`,
      topicId: topic.id,
      topic: topic.name,
      erases: 'results',
      ends,
      keys,
    }
  })
  return { orders, count, hasFound }
}

/** Deletes a key if its current value is selected. Resolves to the number to count, or to the reason for a failure. */
async function deleteResult(
  { keys, codec }: ErasureContext,
  { id: topicId, name: topic }: TopicImage,
  ends: readonly ErasureEnd[],
  key: Uint8Array,
  selects: (record: RecordFieldSpans, place: RecordPlace) => boolean,
): Promise<number | string> {
  const read = await keys.read({ topic, key })
  if (read.kind === 'absent' || read.kind === 'key-index-off') return 0
  if (read.kind !== 'found') return read.kind
  const { batch, partition } = read
  const reader = new RecordReader()
  const current = reader.open(batch, 0, codec) ? reader.next() : null
  if (current === null) return 'corrupt'
  // Another job may have reused the id.
  if (!selects(current, { topicId, partition, offset: current.offset, epoch: leaderEpochOf(batch, 0) })) return 0
  if (baseOffsetOf(batch, 0) >= (ends.find((end) => end.partition === partition)?.offset ?? 0)) return 'just stored'
  const { run, tags } = decodeJobResult(batch, codec)!
  const record = Object.assign(createErasureTombstone(topicId), { tags })
  const condition = { ifMatch: [read.etag], ifNoneMatch: null }
  const { kind } = await keys.put({ topic, key, record, condition, isCopy: true })
  return kind === 'written' ? Number(run?.isCancelled !== true) : kind
}
