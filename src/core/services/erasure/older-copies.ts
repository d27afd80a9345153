// Handles the copies from before feature level 14. The metadata does not name their topics, a result lacks the hash of
// its job's key, and a dead letter of a dead letter names only the latter. Such a copy is traced through the record that
// it names. If that record is gone, the copy is an orphan: it stays, and the erasure ends as incomplete, unless the
// request has asked for the orphans of that topic too.

import {
  type ClusterImage,
  type CopyKind,
  type CopySourcesRecord,
  ORDER_FINGERPRINTS_MAX,
  type TopicImage,
  UNKNOWN_SOURCE,
} from '../../cluster/metadata/index.ts'
import { formatJobId, isInternalName, limits } from '../../foundation/base/index.ts'
import { appendedAtOf, RecordReader, type RecordFieldSpans } from '../../storage/record/index.ts'
import { identifyJob, readUnplacedResultTopic } from '../queues/index.ts'
import {
  type CopyOrigin,
  listCopyOrigins,
  readRecordsAtOffsets,
  readResultOrigin,
  type RecordPlace,
} from '../redelivery/index.ts'
import { type ErasureContext, Obstacle } from './context.ts'
import type { CopyChains } from './copy-chains.ts'
import type { ErasureSelector } from './selection.ts'
import { confirmEnds, findRecords } from './topic-search.ts'

/** The record through which a copy is traced. With `job`, it must have that id. */
type Link = CopyOrigin & { readonly job?: string }

/** A copy that is an orphan if the record of its link is gone. */
interface LinkedCopy {
  readonly link: Link
  readonly appendedAt: number
  /** The fingerprint of its job, if it is a result without a hash. Any other copy is selected by its link. */
  readonly job: string | null
}

export interface OrphanSearch {
  readonly selector: ErasureSelector
  readonly chains: CopyChains
  /** The fingerprints of the jobs whose results the erasure removes anyway. */
  readonly jobs: ReadonlySet<string>
  /** How many more such fingerprints it may store. */
  readonly jobsMax: number
}

export interface Orphans {
  readonly count: number
  readonly newestAt: number
  /** Some of the topics that had their records. */
  readonly sources: ReadonlySet<string>
  /** The fingerprints that select them, or null if an erasure has no room for so many. */
  readonly selection: { readonly jobs: Set<string>; readonly origins: Set<string> } | null
}

const COPY_KINDS = ['records', 'results'] as const
const SHOWN_SOURCES_MAX = 10
/** The link of a result that states no position. No topic has this name. */
const NO_RECORD: Link = { topic: '', partition: 0, offset: 0 }

function isOlderTopic(image: ClusterImage, { name, createdAt, restoredAt }: TopicImage): boolean {
  return !isInternalName(name) && (createdAt < image.hasFeatureSince('erasure') || restoredAt !== undefined)
}

function isOlderName(image: ClusterImage, name: string): boolean {
  const topic = image.topicNamed(name)
  return topic !== null && isOlderTopic(image, topic)
}

/** Whether a topic may have results that lack the hash of their job's key. */
export function mayHaveOlderResults({ copySources }: ClusterImage, { id }: TopicImage): boolean {
  const sources = copySources.of(id, 'results')
  return sources.size === 0 || sources.has(UNKNOWN_SOURCE)
}

/** Reads the first records of each older topic, and returns the entries that the metadata lacks for their copies. */
export async function probeOlderTopics(context: ErasureContext, source: string): Promise<CopySourcesRecord[]> {
  const image = context.image()
  const entries: CopySourcesRecord[] = []
  for (const topic of [...image.topics()].filter((one) => one.name !== source && isOlderTopic(image, one))) {
    const unknown = COPY_KINDS.filter((copies) => image.copySources.of(topic.id, copies).size === 0)
    if (unknown.length === 0) continue
    const seen = new Set<CopyKind>()
    const note = (record: RecordFieldSpans): false => {
      if (listCopyOrigins(record).length > 0) seen.add('records')
      if ((readResultOrigin(record) ?? readUnplacedResultTopic(record)) !== null) seen.add('results')
      return false
    }
    await Array.fromAsync(findRecords(context, topic, await confirmEnds(context, topic), note, true))
    for (const copies of unknown.filter((one) => seen.has(one)))
      entries.push({ kind: 'copy-sources-added', topicId: topic.id, copies, sources: [UNKNOWN_SOURCE] })
  }
  return entries
}

/** Lists the kinds of copies whose orphans an erasure removes from a topic that its request names for that. */
export function listOrphanKinds({ copyTopics }: CopyChains, name: string): readonly CopyKind[] {
  return copyTopics.has(name) ? COPY_KINDS : ['results']
}

/** Finds the orphans in a topic that may belong to the keys. Call it before the records of the keys are rewritten. */
export async function findOrphans(
  context: ErasureContext,
  topic: TopicImage,
  copies: CopyKind,
  search: OrphanSearch,
): Promise<Orphans> {
  const { selector, chains, jobsMax } = search
  const [jobs, origins] = [new Set<string>(), new Set<string>()]
  // The other half of the origins is for the copies that can be traced.
  const hasRoom = (): boolean => jobs.size <= jobsMax && origins.size <= ORDER_FINGERPRINTS_MAX / 2
  const sources = new Set<string>()
  let [count, newestAt] = [0, 0]
  for await (const linked of findLinkedCopies(context, topic, copies, search)) {
    const gone = await listGone(context, linked)
    const name = gone.at(0)?.link.topic
    if (name === undefined || (name !== NO_RECORD.topic && !(await chains.mayDescend(name)))) continue
    if (sources.size < SHOWN_SOURCES_MAX) sources.add(name === NO_RECORD.topic ? chains.source : name)
    for (const { link, appendedAt, job } of gone) {
      count++
      newestAt = Math.max(newestAt, appendedAt)
      if (!hasRoom()) continue
      if (job === null) origins.add(selector.fingerprints.ofPosition(link.topic, link.partition, link.offset))
      else jobs.add(job)
    }
  }
  return { count, newestAt, sources, selection: hasRoom() ? { jobs, origins } : null }
}

/** Yields the copies that only another record can trace, in groups whose links name one partition. */
async function* findLinkedCopies(
  context: ErasureContext,
  topic: TopicImage,
  copies: CopyKind,
  { selector, chains: { source, copyTopics }, jobs }: OrphanSearch,
): AsyncGenerator<LinkedCopy[]> {
  const image = context.image()
  const isOlder = isOlderTopic(image, topic)
  const hasOlderSource = [...copyTopics].some((name) => isOlderName(image, name))
  if (!isOlder && !hasOlderSource && !image.copySources.of(topic.id, copies).has(UNKNOWN_SOURCE)) return
  /** A deleted topic may have had dead letters of the source. */
  const mayHaveHadCopies = (name: string): boolean => copyTopics.has(name) || image.topicNamed(name) === null
  const mayHideSource = ({ topic: name }: CopyOrigin): boolean =>
    name !== source && (image.topicNamed(name) === null ? isOlder : copyTopics.has(name) && isOlderName(image, name))
  const linkOfCopy = (record: RecordFieldSpans, place: RecordPlace, isRecent: boolean): Link | null => {
    if (!selector.hasKey(record) || selector.isCopy(record, place)) return null
    const origins = listCopyOrigins(record)
    // A recent copy would also name the origin of its record, if that had one.
    return origins.length > Number(isRecent) && mayHideSource(origins[0]) ? origins[0] : null
  }
  const linkOfResult = (record: RecordFieldSpans, place: RecordPlace, isRecent: boolean): Link | null => {
    if (selector.isResult(record, jobs, place)) return null
    const origin = readResultOrigin(record)
    if (origin === null) return !isRecent && readUnplacedResultTopic(record) === source ? NO_RECORD : null
    if (origin.keyHash === null) return origin.topic === source || mayHaveHadCopies(origin.topic) ? origin : null
    const first = origin.earlier.at(0)
    return first !== undefined && selector.hasKeyHash(first) && mayHideSource(first) ? first : null
  }
  const linked: LinkedCopy[] = []
  const selects = (record: RecordFieldSpans, place: RecordPlace, appendedAt: number): boolean => {
    if (topic.name === source && selector.hasKey(record)) return false
    const isRecent = appendedAt > image.hasFeatureSince('erasure')
    const link = (copies === 'records' ? linkOfCopy : linkOfResult)(record, place, isRecent)
    if (link !== null)
      linked.push({ link, appendedAt, job: copies === 'results' ? selector.identifyOlderResult(record) : null })
    return link !== null
  }
  for await (const _ of findRecords(context, topic, await confirmEnds(context, topic), selects))
    yield* Map.groupBy(linked.splice(0), ({ link }) => `${link.topic}/${link.partition}`).values()
}

/** Lists the copies whose record is gone. Their links all name one partition. */
async function listGone({ fetchPath, image, codec }: ErasureContext, linked: LinkedCopy[]): Promise<LinkedCopy[]> {
  const { topic: name, partition } = linked[0].link
  const topic = image().topicNamed(name)
  if (topic === null || !topic.partitions.some((one) => one.partition === partition)) return linked
  const endOffset = (await fetchPath.statuses(topic)).get(partition)?.endOffset ?? Infinity
  const offsets = linked.map(({ link }) => link.offset).filter((offset) => offset < endOffset)
  const jobs = new Map<number, string>()
  const reader = new RecordReader()
  for (let left = [...new Set(offsets)].sort((a, b) => a - b); left.length > 0;) {
    const route = fetchPath.route(topic.id)
    const bounds = { recordsMax: left.length, bytesMax: limits.BATCH_BYTES_MAX, takesExpired: true }
    const slice = route && (await readRecordsAtOffsets(fetchPath, route, partition, left, bounds))
    if (slice === null || slice.nextOffset <= left[0])
      throw new Obstacle(`Partition ${partition} of topic "${name}" cannot be read.`)
    for (const batch of slice.batches) {
      reader.open(batch, 0, codec)
      for (let record = reader.next(); record !== null; record = reader.next())
        jobs.set(record.offset, formatJobId(identifyJob(codec, topic.id, partition, record, appendedAtOf(batch, 0))))
    }
    left = left.filter((offset) => offset >= slice.nextOffset)
    await fetchPath.waiting.yieldToEventLoop()
  }
  return linked.filter(
    ({ link: { offset, job } }) => !jobs.has(offset) || (job !== undefined && job !== jobs.get(offset)),
  )
}
