// Tests which records a restore leaves out, and for how long a backup keeps the erasures that say so.

import { expect, test } from 'bun:test'
import { type Erasure, recordsOfErasure } from '../../../../src/core/cluster/metadata/index.ts'
import type { TopicId } from '../../../../src/core/foundation/base/index.ts'
import {
  RestoredErasures,
  stampErasedTopics,
  withKeptErasures,
} from '../../../../src/core/services/backup/tool/erasures.ts'
import type { Manifest, PartitionBackupManifest } from '../../../../src/core/services/backup/tool/manifest.ts'
import { createSalt, Fingerprinter } from '../../../../src/core/services/erasure/selection.ts'
import { ScheduledRecordWriter, scheduleRecordCodec } from '../../../../src/core/services/schedules/index.ts'
import { RecordAttribute, writeLeaderAssignedFields } from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { buildBatchFromRecords } from '../../storage/record/batch-draft.ts'
import { createPlainRecord, type PlainRecord, toRecordSpans } from '../../storage/record/plain-record.ts'
import { readPlainRecords } from '../../storage/record/read-batch.ts'

const idOf = (letter: string): TopicId => letter.repeat(20) as TopicId
const [SOURCE, EARLIER, DEAD, RESULTS, OTHER, SCHEDULES] = ['t', 'e', 'd', 'r', 'o', 's'].map(idOf)
const salt = createSalt((bytes) => void bytes.fill(1))
const fingerprintOf = (text: string): string => new Fingerprinter(bunCodec, salt).ofText(text)
const ends = [{ partition: 0, offset: 2, epoch: 1 }]
const PENDING: Erasure = {
  id: '0'.repeat(16),
  topic: 't',
  topicId: SOURCE,
  salt,
  keys: [fingerprintOf('ann')],
  keyHashes: [fingerprintOf('hash-of-ann')],
  ends,
  earlier: [],
  nextPartition: 1,
  origins: [],
  requestedBy: '',
  requestedAt: 100,
  keyCount: 1,
  counts: { records: 0, jobs: 0, delayed: 0, results: 0, copies: 0 },
  hasTombstones: false,
  disks: [],
  round: 0,
  isLastRound: false,
  untraced: [],
  obstacles: [],
  orders: [],
}
const COMPLETE: Erasure = {
  ...PENDING,
  completion: { at: 200, brokers: [], unverified: [], outside: [] },
  orders: [
    { name: 'copies', erases: 'copies', topic: 'd', topicId: DEAD, ends, serial: 1 },
    { name: 'results', erases: 'results', topic: 'r', topicId: RESULTS, ends, serial: 1 },
  ],
}
const EXPIRED: Erasure = { ...COMPLETE, keys: [] }
const textsOf = (erasure: Erasure): string[] => Array.from(recordsOfErasure(erasure), (one) => JSON.stringify(one))

function pointOf(createdAt: number, erasure: Erasure | null, more: object = {}): Manifest {
  const names = { [SOURCE]: 't', [EARLIER]: 't', [DEAD]: 'd', [RESULTS]: 'r', [OTHER]: 'o', [SCHEDULES]: '__schedules' }
  const topics = Object.entries(names).map(([id, name]) => ({
    id,
    name,
    config: name === 'r' ? { keyIndex: 'on' } : {},
  }))
  const entry = JSON.stringify({ kind: 'copy-sources-added', topicId: DEAD, copies: 'records', sources: ['t'] })
  return { createdAt, topics, metadata: [entry, ...(erasure ? textsOf(erasure) : [])], ...more } as unknown as Manifest
}

const POINTS = {
  before: pointOf(99, null),
  // Its metadata was read just before the request.
  racing: pointOf(100, null),
  pending: pointOf(150, PENDING),
  complete: pointOf(250, COMPLETE),
}
const recordOf = (key: string, headers: Record<string, string> = {}): PlainRecord =>
  createPlainRecord({ key, headers: Object.entries(headers) })
const deathOf = (topic: string, offset: number): PlainRecord =>
  recordOf('ann', { 'naru-dead-topic': topic, 'naru-dead-partition': '0', 'naru-dead-offset': String(offset) })
const resultOf = (offset: number, user?: string): PlainRecord =>
  recordOf(`t:q:0-${offset}-1`, { 'job-position': `0-${offset}`, ...(user && { 'job-key-hash': `hash-of-${user}` }) })

function delayedOf(topicId: TopicId, scheduledAt: number, record: PlainRecord): PlainRecord {
  const writer = new ScheduledRecordWriter(bunCodec, { scheduledAt, topicId, partition: null })
  const { bytes, end } = writer.written.partFor(1_000)
  writer.add(toRecordSpans(record), null, 999)
  return { ...createPlainRecord({}), value: bytes.slice(end, writer.written.partFor(0).end) }
}

const USERS = ['ann', 'bob', 'ann'].map((key) => recordOf(key))
const DEATHS = [deathOf('t', 0), deathOf('invoices', 0), deathOf('t', 2)]
const CONTENTS = {
  [SOURCE]: USERS,
  [EARLIER]: USERS,
  [DEAD]: DEATHS,
  [OTHER]: [...DEATHS, resultOf(0, 'ann')],
  [RESULTS]: [resultOf(1, 'ann'), resultOf(1, 'bob'), resultOf(0), resultOf(1), resultOf(9, 'ann'), recordOf('ann')],
  [SCHEDULES]: [
    delayedOf(SOURCE, 99, USERS[0]),
    delayedOf(SOURCE, 100, USERS[0]),
    delayedOf(SOURCE, 99, USERS[1]),
    delayedOf(OTHER, 99, USERS[0]),
    delayedOf(EARLIER, 99, USERS[0]),
    delayedOf(DEAD, 99, DEATHS[0]),
    recordOf('other'),
  ],
}

/** Resolves to the offsets that the restore of a point leaves out, by the first letter of the topic's id. */
async function restore(
  point: Manifest,
  contents = CONTENTS,
): Promise<{ dropped: Record<string, number[]>; filter: RestoredErasures }> {
  const filter = new RestoredErasures(bunCodec, point, POINTS.complete)
  const partitions = Object.entries(contents).map(([topicId, records]) => {
    const batch = buildBatchFromRecords(records).slice()
    writeLeaderAssignedFields(batch, 0, 0, 1, 1)
    const copy = { topicId, partition: 0, startOffset: topicId === DEAD ? 1 : 0 } as PartitionBackupManifest
    filter.read(copy, batch)
    return { copy, batch, records }
  })
  const dropped: Record<string, number[]> = {}
  for (const { copy, batch, records } of partitions) {
    const kept = readPlainRecords(await filter.createFilter(copy)(batch)).map(({ offset }) => offset)
    if (kept.length < records.length)
      dropped[copy.topicId[0]] = [...records.keys()].filter((one) => !kept.includes(one))
  }
  return { dropped, filter }
}

test.each<[keyof typeof POINTS, Record<string, number[]>]>([
  ['before', { t: [0], e: [0, 2], d: [0, 2], r: [0, 2, 4], s: [0, 4, 5] }],
  ['racing', { t: [0], d: [0], r: [0, 2], s: [0, 5] }],
  ['pending', { t: [0], d: [0], r: [0, 2], s: [0, 5] }],
  ['complete', {}],
])('the restore of the point "%s" leaves out %j', async (name, expected) => {
  expect((await restore(POINTS[name])).dropped).toEqual(expected)
})

test('ends the jobs of the erased records that the topics still had', async () => {
  const { filter } = await restore(POINTS.pending)
  expect([[...filter.jobs], filter.inDeliveryCount]).toEqual([[[SOURCE, [{ partition: 0, offset: 0, epoch: 1 }]]], 0])
})

test('keeps a delayed record that is in delivery, and counts it', async () => {
  const target = {
    kind: 'target',
    topicId: SOURCE,
    partition: 0,
    places: [0],
    producerId: 1,
    producerEpoch: 0,
    sequence: 0,
  } as const
  const { key, value } = scheduleRecordCodec.encode(target)
  const bound = { ...createPlainRecord({}), key, value: value! }
  const released = { ...createPlainRecord({ attributes: RecordAttribute.tombstone }), key }
  const restoreWith = async (...records: PlainRecord[]) => {
    const { dropped, filter } = await restore(POINTS.pending, { [SCHEDULES]: [CONTENTS[SCHEDULES][0], ...records] })
    return [dropped, filter.inDeliveryCount]
  }
  expect([await restoreWith(bound), await restoreWith(bound, released)]).toEqual([
    [{}, 1],
    [{ s: [0] }, 0],
  ])
})

test('leaves out the copies of results in a topic without a key index', async () => {
  const entry = JSON.stringify({ kind: 'copy-sources-added', topicId: OTHER, copies: 'results', sources: ['t'] })
  expect((await restore(pointOf(99, null, { metadata: [entry] }))).dropped['o']).toEqual([3])
})

test('refuses a backup with an erasure that it cannot read', () => {
  const newest = pointOf(300, null, { metadata: ['{"kind":"erasure-of-a-later-version"}'] })
  expect(() => new RestoredErasures(bunCodec, POINTS.before, newest)).toThrow('Upgrade Naru')
})

test('stamps a topic anew whenever an erasure has completed there', () => {
  const stampOf = (...erasures: Erasure[]) => stampErasedTopics(bunCodec, erasures.flatMap(textsOf)).get(DEAD)
  const second = { ...COMPLETE, id: '1'.repeat(16) }
  expect(stampOf({ ...PENDING, orders: COMPLETE.orders })).toBeUndefined()
  expect(new Set([undefined, stampOf(COMPLETE), stampOf(second), stampOf(COMPLETE, second)]).size).toBe(4)
})

test.each<[oldestAt: number | null, current: Erasure | null, previous: Manifest | null, isKept: boolean]>([
  [200, EXPIRED, POINTS.complete, true],
  [201, EXPIRED, POINTS.complete, false],
  [null, EXPIRED, POINTS.complete, false],
  [200, COMPLETE, POINTS.complete, false],
  [200, EXPIRED, null, false],
  [200, EXPIRED, POINTS.pending, true],
  [150, null, POINTS.pending, true],
  [151, null, POINTS.pending, false],
  [200, null, pointOf(300, EXPIRED, { erasures: textsOf(COMPLETE) }), true],
])(
  'a manifest keeps expired fingerprints for as long as an older point needs them: %#',
  (oldestAt, current, previous, isKept) => {
    const earlier = oldestAt === null ? [] : [{ createdAt: 900 }, { createdAt: 800 }, { createdAt: oldestAt }]
    const { erasures } = withKeptErasures(pointOf(999, current, { history: { earlier } }), previous)
    expect(erasures?.join().includes(PENDING.keys[0]) ?? false).toBe(isKept)
  },
)
