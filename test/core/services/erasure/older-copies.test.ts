// Tests which copies from before feature level 14 count as orphans. The topics are lists of records in memory.

import { afterAll, beforeAll, expect, spyOn, test } from 'bun:test'
import {
  COPY_SOURCES_MAX,
  type CopyKind,
  CopySources,
  ORDER_FINGERPRINTS_MAX,
  type TopicImage,
} from '../../../../src/core/cluster/metadata/index.ts'
import { formatJobId, type TopicId } from '../../../../src/core/foundation/base/index.ts'
import type { ErasureContext } from '../../../../src/core/services/erasure/context.ts'
import { CopyChains } from '../../../../src/core/services/erasure/copy-chains.ts'
import { findOrphans, probeOlderTopics } from '../../../../src/core/services/erasure/older-copies.ts'
import { createSalt, ErasureSelector, Fingerprinter } from '../../../../src/core/services/erasure/selection.ts'
import * as search from '../../../../src/core/services/erasure/topic-search.ts'
import { identifyJob } from '../../../../src/core/services/queues/index.ts'
import * as redelivery from '../../../../src/core/services/redelivery/index.ts'
import { writeLeaderAssignedFields } from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { buildBatchFromRecords } from '../../storage/record/batch-draft.ts'
import { createPlainRecord, type PlainRecord, toRecordSpans } from '../../storage/record/plain-record.ts'

const LEVEL_RAISED_AT = 100
const salt = createSalt((bytes) => void bytes.fill(1))
const fingerprints = new Fingerprinter(bunCodec, salt)
const recordOf = (key: string, headers: Record<string, string> = {}): PlainRecord =>
  createPlainRecord({ key, headers: Object.entries(headers) })
const deathOf = (key: string, topic: string, offset = 9, more = {}): PlainRecord =>
  recordOf(key, { 'naru-dead-topic': topic, 'naru-dead-partition': '0', 'naru-dead-offset': String(offset), ...more })
const resultOf = (topic: string, position = '0-9', job = 'gone', more = {}): PlainRecord =>
  recordOf(`${topic}:q:${job}`, { 'job-position': position, ...more })
const hashedOf = (origins: string): PlainRecord =>
  resultOf('d2', '0-0', 'job', { 'job-key-hash': 'hash-of-ann', 'job-origins': origins })
const unplacedOf = (topic: string): PlainRecord =>
  createPlainRecord({ key: `${topic}:q:a`, value: '{"status":"done"}' })
const JOB = recordOf('bob')
const jobAt = (offset: number): string =>
  formatJobId(identifyJob(bunCodec, 't' as TopicId, 0, Object.assign(toRecordSpans(JOB), { offset }), 1))

/** The source `t` has dead letters in `d`. The topic `other` has them in `e`. The searched topic is `x`. */
interface World {
  readonly records?: Record<string, PlainRecord[]>
  readonly deadLetters?: Record<string, string>
  /** The topics that were created after the upgrade. */
  readonly newer?: string[]
  readonly appendedAt?: number
  readonly hasUnknownSources?: boolean
  readonly jobs?: string[]
  readonly jobsMax?: number
}

let world: Required<World>
const spies = new DisposableStack()
const replaceReads = () => [
  spyOn(search, 'confirmEnds').mockResolvedValue([]),
  spyOn(search, 'listQueues').mockImplementation(async (_, { name }) => [
    { queue: 'q', deadLetter: world.deadLetters[name] ?? null, results: null, progress: null },
  ]),
  spyOn(search, 'findRecords').mockImplementation(async function* (_, { id: topicId, name }, _ends, selects) {
    const found = world.records[name].filter((record, offset) =>
      selects(toRecordSpans(record), { topicId, partition: 0, offset, epoch: 1 }, world.appendedAt - offset),
    )
    if (found.length > 0) yield []
  }),
  spyOn(redelivery, 'readRecordsAtOffsets').mockImplementation(async (_, route, _partition, [offset]) => {
    const batch = buildBatchFromRecords([world.records[route as unknown as string][offset]])
    writeLeaderAssignedFields(batch, 0, offset, 1, 1)
    return { batches: [batch], nextOffset: offset + 1 } as never
  }),
]
beforeAll(() => replaceReads().forEach((spy) => spies.use(spy)))
afterAll(() => spies.dispose())

function createContext(given: World): ErasureContext {
  const defaults = { newer: [], appendedAt: LEVEL_RAISED_AT, hasUnknownSources: false, jobs: [], jobsMax: 9 }
  const records = { t: [JOB, JOB], d: [JOB], other: [], e: [], x: [], ...given.records }
  world = { ...defaults, ...given, records, deadLetters: given.deadLetters ?? { t: 'd', other: 'e' } }
  const topics = Object.keys(records).map((name) => {
    const createdAt = world.newer.includes(name) ? LEVEL_RAISED_AT : 1
    return { id: name, name, createdAt, partitions: [{ partition: 0 }] } as unknown as TopicImage
  })
  const entry = { kind: 'copy-sources-added', topicId: 'x' as TopicId, copies: 'results', sources: ['*'] } as const
  const image = {
    topics: () => topics,
    topicNamed: (name: string) => topics.find((one) => one.name === name) ?? null,
    copySources: world.hasUnknownSources ? CopySources.empty.apply(entry) : CopySources.empty,
    hasFeatureSince: () => LEVEL_RAISED_AT,
  }
  const fetchPath = {
    statuses: async ({ name }: TopicImage) => new Map([[0, { endOffset: world.records[name].length }]]),
    route: (id: string) => id,
    waiting: { yieldToEventLoop() {} },
  }
  return { codec: bunCodec, image: () => image, fetchPath } as unknown as ErasureContext
}

function find(copies: CopyKind, x: PlainRecord[], given: World = {}): ReturnType<typeof findOrphans> {
  const context = createContext({ ...given, records: { ...given.records, x } })
  const [keys, keyHashes] = ['ann', 'hash-of-ann'].map((text) => [fingerprints.ofText(text)])
  const selection = { topic: 't', salt, keys, keyHashes, ends: [], earlier: [], nextPartition: 1, origins: [] }
  return findOrphans(context, context.image().topicNamed('x')!, copies, {
    selector: new ErasureSelector(bunCodec, selection),
    chains: new CopyChains(context, 't', new Set(['d', 'e', 'other.q.dead', 'other.dead'])),
    jobs: new Set(world.jobs),
    jobsMax: world.jobsMax,
  })
}

const RECENT = { appendedAt: LEVEL_RAISED_AT + 1 }

test.each<[string, boolean, PlainRecord, World?]>([
  ['a dead letter that is gone', true, deathOf('ann', 'd')],
  ['a dead letter that exists', false, deathOf('ann', 'd', 0)],
  ['another key', false, deathOf('bob', 'd')],
  ['the source', false, deathOf('ann', 't')],
  ['a topic without copies', false, deathOf('ann', 'other')],
  ['a deleted topic', true, deathOf('ann', 'deleted')],
  ['a deleted topic, in a newer topic', false, deathOf('ann', 'deleted'), { newer: ['x'] }],
  ['an older topic, in a newer topic', true, deathOf('ann', 'd'), { newer: ['x'] }],
  ['a newer topic', false, deathOf('ann', 'd'), { newer: ['d'] }],
  ['a record that was no copy, since the upgrade', false, deathOf('ann', 'd'), RECENT],
  ['an older copy, since the upgrade', true, deathOf('ann', 'e', 9, { 'naru-dead-earlier': 'd/0/9' }), RECENT],
  ['a traced copy', false, deathOf('ann', 't', 9, { 'naru-dead-earlier': 'd/0/9' })],
  ['another pipeline', false, deathOf('ann', 'e')],
  ['a pipeline that the source feeds', true, deathOf('ann', 'e'), { deadLetters: { t: 'other', other: 'e' } }],
  ['a topic that no queue names', true, deathOf('ann', 'e'), { deadLetters: {} }],
  ['a topic that the source has shared', true, deathOf('ann', 'e'), { records: { e: [deathOf('bob', 't')] } }],
  ['a topic that only another has used', false, deathOf('ann', 'e'), { records: { e: [deathOf('bob', 'other')] } }],
  ["another topic's default name", false, deathOf('ann', 'other.q.dead')],
  ["the source's default name", true, deathOf('ann', 't.q.dead')],
  ["a group's name", true, deathOf('ann', 'other.dead')],
])('a dead letter of %s is an orphan: %p', async (_, isOrphan, record, given = {}) => {
  expect((await find('records', [record], given)).count).toBe(Number(isOrphan))
})

test.each<[string, boolean, PlainRecord, World?]>([
  ['a record that is gone', true, resultOf('t')],
  ['a record that exists', false, resultOf('t', '0-1', jobAt(1))],
  ['the end of the log', true, resultOf('t', '0-2', jobAt(2))],
  ['an offset that another job has', true, resultOf('t', '0-1')],
  ['a removed partition', true, resultOf('t', '1-0', jobAt(0))],
  ['an erased job', false, resultOf('t'), { jobs: [fingerprints.ofText('t/0/9/gone')] }],
  ['a dead letter that is gone', true, resultOf('d')],
  ['a deleted topic', true, resultOf('deleted')],
  ['a topic without copies', false, resultOf('other')],
  ['another pipeline', false, resultOf('e')],
  ['no position', true, unplacedOf('t')],
  ['no position, in another topic', false, unplacedOf('other')],
  ['no position, since the upgrade', false, unplacedOf('t'), RECENT],
  ['an older dead letter with the key', true, hashedOf('d/0/9/hash-of-ann')],
  ['an older dead letter with another key', false, hashedOf('d/0/9/hash-of-bob')],
  ['a traced dead letter', false, hashedOf('d/0/9/hash-of-ann,t/0/0/hash-of-ann')],
  ['newer topics only', false, resultOf('t'), { newer: ['x', 'd', 'e'] }],
  ['newer topics with unknown sources', true, resultOf('t'), { newer: ['x', 'd', 'e'], hasUnknownSources: true }],
])('a result of %s is an orphan: %p', async (_, isOrphan, record, given = {}) => {
  expect((await find('results', [record], given)).count).toBe(Number(isOrphan))
})

test('selects each orphan and no other copy, if there is room for all of them', async () => {
  const results = [resultOf('t', '0-0', jobAt(0)), resultOf('t'), resultOf('t', '0-1', jobAt(1)), unplacedOf('t')]
  const jobs = new Set(['t/0/9/gone', 't:q:a'].map((text) => fingerprints.ofText(text)))
  expect(await find('results', results, { jobsMax: 2 })).toEqual({
    count: 2,
    newestAt: LEVEL_RAISED_AT - 1,
    sources: new Set(['t']),
    selection: { jobs, origins: new Set() },
  })
  expect(await find('results', results, { jobsMax: 1 })).toMatchObject({ count: 2, selection: null })
  const deaths = Array.from({ length: ORDER_FINGERPRINTS_MAX / 2 + 1 }, (_, i) => deathOf('ann', 'd', i + 1))
  expect((await find('records', deaths.slice(1))).selection!.origins).toContain(fingerprints.ofPosition('d', 0, 2))
  expect((await find('records', deaths)).selection).toBeNull()
})

test('a topic with too many sources may have copies from any topic', async () => {
  const names = Array.from({ length: COPY_SOURCES_MAX + 1 }, (_, i) => `source-${i}`)
  const countWith = async (some: string[]): Promise<number> => {
    const records = { ...Object.fromEntries(some.map((name) => [name, []])), e: some.map((one) => deathOf('bob', one)) }
    return (await find('records', [deathOf('ann', 'e', 999)], { records })).count
  }
  expect([await countWith(names.slice(1)), await countWith(names)]).toEqual([0, 1])
})

test('probes only the older topics, for the kinds of copies that the metadata lacks', async () => {
  const both = [deathOf('bob', 't'), resultOf('t')]
  const records = { t: both, x: both, e: both, __queues: both, other: [unplacedOf('t')] }
  const entries = await probeOlderTopics(createContext({ records, newer: ['e'], hasUnknownSources: true }), 't')
  expect(entries.map(({ topicId, copies, sources }) => [topicId, copies, ...sources].join())).toEqual([
    'other,results,*',
    'x,records,*',
  ])
})
