// Tests what one round of an erasure cancels, deletes and orders. The topics are lists of records in memory.

import { afterAll, beforeAll, expect, spyOn, test } from 'bun:test'
import {
  type CopyKind,
  CopySources,
  ORDER_FINGERPRINTS_MAX,
  type Erasure,
  type ErasureCommand,
  type TopicImage,
} from '../../../../src/core/cluster/metadata/index.ts'
import { limits, type TopicId } from '../../../../src/core/foundation/base/index.ts'
import type { ErasureContext } from '../../../../src/core/services/erasure/context.ts'
import { ErasureRound } from '../../../../src/core/services/erasure/round.ts'
import { createSalt, Fingerprinter } from '../../../../src/core/services/erasure/selection.ts'
import { createRequestSearch } from '../../../../src/core/services/erasure/shared-search.ts'
import * as search from '../../../../src/core/services/erasure/topic-search.ts'
import { writeLeaderAssignedFields } from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { buildBatchFromRecords } from '../../storage/record/batch-draft.ts'
import {
  createPlainRecord,
  decodeUtf8Text,
  type PlainRecord,
  toRecordSpans,
} from '../../storage/record/plain-record.ts'

const salt = createSalt((bytes) => void bytes.fill(1))
const fingerprintOf = (text: string): string => new Fingerprinter(bunCodec, salt).ofText(text)
const endsAt = (offset: number) => [{ partition: 0, offset, epoch: 1 }]
const recordOf = (key: string, headers: Record<string, string> = {}): PlainRecord =>
  createPlainRecord({ key, headers: Object.entries(headers) })
const deathOf = (key: string, topic: string, offset: number): PlainRecord =>
  recordOf(key, { 'naru-dead-topic': topic, 'naru-dead-partition': '0', 'naru-dead-offset': String(offset) })
/** A result without `user` is from before feature level 14. */
const resultOf = (job: string, offset: number, user?: string, more = {}): PlainRecord =>
  recordOf(`t:q:${job}`, { 'job-position': `0-${offset}`, ...(user && { 'job-key-hash': `hash-of-${user}` }), ...more })

let current: Rig
const spies = new DisposableStack()
const replaceSearches = () => [
  spyOn(search, 'confirmEnds').mockImplementation(async (_, { name }) => [
    ...endsAt(current.records[name].length),
    ...current.emptyEnds,
  ]),
  spyOn(search, 'cancelDelayed').mockImplementation(async (_, { name }, { ends }, isDryRun) => {
    current.actions.push(`cancel the delayed copies of ${ends[0].offset} records in ${name}`)
    return isDryRun ? 0 : current.delayed
  }),
  spyOn(search, 'findRecords').mockImplementation(async function* (_, { id: topicId, name }, [end], selects) {
    const found = current.records[name].slice(0, end.offset).flatMap((record, offset) => {
      const isSelected = selects(toRecordSpans(record), { topicId, partition: 0, offset, epoch: 1 }, 1)
      return isSelected ? { partition: 0, offset, key: record.key!, job: `job${offset}` } : []
    })
    if (found.length > 0) yield found
  }),
]
beforeAll(() => replaceSearches().forEach((spy) => spies.use(spy)))
afterAll(() => spies.dispose())

/** Erases `ann` from the first two offsets of `t`, whose copies are in `d` and `r`. Only `t` and `d` have a queue. */
class Rig {
  readonly records: Record<string, PlainRecord[]> = { t: [], d: [], r: [], __schedules: [] }
  readonly actions: string[] = []
  /** The records that arrive in `r` after it was searched. */
  late: PlainRecord[] = []
  delayed = 0
  losses: object[] = []
  otherErasures: object[] = []
  resultSource = 't'
  /** Further entries of the metadata, each as the topic, the kind of its copies and their source. */
  entries: [string, CopyKind, string][] = []
  emptyEnds: ReturnType<typeof endsAt> = []
  /** The replies that replace those to a command, a read or a write of this kind. */
  readonly replies: Record<string, object> = {}
  ended: Extract<ErasureCommand, { kind: 'order-erasure' }>['ended']

  constructor(records: Rig['records']) {
    Object.assign(this.records, records)
  }

  async run(given: Partial<Erasure> = {}): Promise<string[]> {
    const erasure = {
      topic: 't',
      topicId: 't',
      salt,
      keys: [fingerprintOf('ann')],
      keyHashes: [fingerprintOf('hash-of-ann')],
      ends: endsAt(2),
      nextPartition: 1,
      counts: { records: 0, jobs: 0, delayed: 0, results: 0, copies: 0 },
      round: 0,
      earlier: [],
      origins: [],
      orders: [],
      untraced: [],
      ...given,
    }
    const context = this.#createContext() as ErasureContext
    await new ErasureRound(context, erasure as Erasure, createRequestSearch(context)).run()
    return this.actions.filter((action) => !action.includes('delayed copies'))
  }

  #createContext(): unknown {
    const topics = Object.keys(this.records).map(
      (name) => ({ id: name, name, createdAt: 1, config: {}, partitions: [{ partition: 0 }] }) as unknown as TopicImage,
    )
    const find = (name: string): TopicImage | null => topics.find((one) => one.name === name) ?? null
    const entries: Rig['entries'] = [['d', 'records', 't'], ['r', 'results', this.resultSource], ...this.entries]
    const copySources = entries.reduce(
      (all, [name, copies, source]) =>
        all.apply({ kind: 'copy-sources-added', topicId: name as TopicId, copies, sources: [source] }),
      CopySources.empty,
    )
    const image = {
      topics: () => topics,
      topicNamed: find,
      topicById: find,
      losses: () => this.losses,
      copySources,
      hasFeatureSince: () => 0,
      erasures: { inForce: () => this.otherErasures },
    }
    return {
      codec: bunCodec,
      topicDefaults: {},
      image: () => image,
      isUpToDate: async () => true,
      queues: { coordinated: () => [{}], remoteCoordinator: () => null },
      fetchPath: { statuses: async () => new Map([[0, { endOffset: 0 }]]) },
      call: async (
        _: unknown,
        { kind, topicId, jobs }: { kind: string; topicId: string; jobs: { offset: number }[] },
      ) => {
        if (kind === 'erasure-queues')
          return { kind: 'erasure-queue-list', queues: topicId === 'r' ? [] : [{ queue: 'q' }] }
        if (kind === 'erasure-schedules')
          return this.replies[kind] ?? { kind: 'erasure-schedule-list', names: [], count: 0 }
        this.actions.push(`stop ${topicId} ${jobs.map(({ offset }) => offset).join()}`)
        return this.replies[kind] ?? { kind: 'erasure-count', count: jobs.length }
      },
      keys: {
        read: async ({ key }: { key: Uint8Array }) => this.replies['read'] ?? this.#readKey(decodeUtf8Text(key)),
        put: async ({ key, condition }: { key: Uint8Array; condition: { ifMatch: string[] } }) => {
          this.actions.push(`delete ${decodeUtf8Text(key)} at ${condition.ifMatch.join()}`)
          return this.replies['put'] ?? { kind: 'written' }
        },
      },
      submit: async ({ kind, orders, ended }: Extract<ErasureCommand, { kind: 'order-erasure' }>) => {
        for (const { erases, topic, ends, keys = [], reused } of orders)
          this.actions.push(
            `order ${erases} ${topic} ${ends[0].offset}${'+job'.repeat(keys.length)}${reused ? ` reused ${reused[0].offset}` : ''}`,
          )
        this.ended = ended
        return this.replies[kind] ?? { kind: 'erasure-stored' }
      },
    }
  }

  #readKey(key: string): object {
    const all = [...this.records['r'], ...this.late]
    const offset = all.findLastIndex((record) => decodeUtf8Text(record.key!) === key)
    const batch = buildBatchFromRecords([all[offset]])
    writeLeaderAssignedFields(batch, 0, offset, 1, 1)
    return { kind: 'found', batch, partition: 0, etag: String(offset) }
  }
}

function start(records: Rig['records'] = {}): Rig {
  return (current = new Rig(records))
}

const SOURCE = ['bob', 'ann', 'ann'].map((key) => recordOf(key))
const ANN_RESULT = resultOf('job1', 1, 'ann')

test('stops the jobs and deletes the results before it orders the rewrite of their records', async () => {
  const rig = start({
    t: SOURCE,
    d: [deathOf('ann', 'invoices', 1), deathOf('ann', 't', 1), deathOf('ann', 't', 2), deathOf('bob', 't', 0)],
    r: [resultOf('job0', 0, 'bob'), ANN_RESULT, resultOf('job2', 2, 'ann')],
  })
  expect(await rig.run()).toEqual([
    'stop t 1',
    'stop d 1',
    'delete t:q:job1 at 1',
    'order results r 3',
    'order source t 2',
    'order copies d 4',
  ])
  expect(rig.ended).toEqual({
    counts: { records: 1, jobs: 2, delayed: 0, results: 1, copies: 1 },
    origins: [fingerprintOf('d/0/1')],
    isLastRound: false,
    untraced: [],
  })
})

test.each<[string, Rig['records'], number, boolean]>([
  ['nothing', { t: SOURCE }, 0, true],
  ['a dead letter', { d: [deathOf('ann', 't', 1)] }, 0, false],
  ['a delayed copy', {}, 1, false],
  ['a result that does not count', { r: [resultOf('job1', 1, 'ann', { 'job-cancelled': 'true' })] }, 0, false],
])('a later round that finds %s is the last only if that is nothing', async (_, records, delayed, isLastRound) => {
  const rig = Object.assign(start(records), { delayed })
  const untraced = [{ topic: 'r', copies: 'results', count: 1, isErasable: true }] as const
  expect((await rig.run({ round: 1, untraced })).includes('order delayed __schedules 0')).toBe(isLastRound)
  expect(rig.ended).toMatchObject({ isLastRound, untraced, counts: { records: 0, results: 0 } })
})

test('the first round is never the last, and a later one orders only the topics that have changed', async () => {
  const records = { d: [deathOf('bob', 't', 0)], r: [resultOf('job0', 0, 'bob')] }
  const first = start(records)
  expect(await first.run()).toEqual(['order source t 2', 'order copies d 1', 'order results r 1'])
  expect(first.ended!.isLastRound).toBe(false)
  const orderOf = (name: string, end: number) => ({ name, ends: endsAt(end) }) as unknown as Erasure['orders'][number]
  const resultsName = `results/r/${bunCodec.sha256(new Uint8Array()).subarray(0, 16).toHex()}/0`
  const run = (end: number) =>
    start(records).run({ round: 1, orders: [orderOf('copies/d/0', end), orderOf(resultsName, end)] })
  expect(await run(1)).toEqual(['order delayed __schedules 0'])
  expect(await run(0)).toEqual(['order copies d 1', 'order results r 1', 'order delayed __schedules 0'])
})

test('spares the copies of records that have replaced lost ones', async () => {
  const rig = start({ d: [deathOf('ann', 't', 0), deathOf('ann', 't', 1)], r: [ANN_RESULT] })
  rig.losses = [{ epoch: 2, offset: 1 }]
  expect(await rig.run({ round: 1 })).toEqual(['stop d 0', 'order copies d 2 reused 1', 'order results r 1 reused 1'])
  expect(rig.actions).toContain('cancel the delayed copies of 1 records in d')
})

test('spares the records and copies of a topic that has replaced the source', async () => {
  const rig = start({ t: SOURCE, d: [deathOf('ann', 't', 1)] })
  expect(await rig.run({ topicId: 'earlier' as TopicId })).toEqual([
    'order source t 2',
    'order copies d 1 reused 0',
    'order results r 0 reused 0',
  ])
})

test('keeps the key of a result whose id another job has reused', async () => {
  const rig = start({ r: [ANN_RESULT, resultOf('job1', 0, 'bob')] })
  expect(await rig.run()).toEqual(['order results r 2', 'order source t 2'])
})

test('lists the jobs of results from before level 14, also for their later copies', async () => {
  const first = Object.assign(start({ t: SOURCE, r: [resultOf('job0', 0), resultOf('job1', 1)] }), {
    resultSource: '*',
  })
  expect(await first.run()).toEqual(['stop t 1', 'delete t:q:job1 at 1', 'order results r 2+job', 'order source t 2'])
  expect(first.ended!.untraced).toMatchObject([{ topic: 'r', copies: 'results', count: 1 }])
  const orders = [{ keys: [fingerprintOf('t/0/1/job1')] }] as unknown as Erasure['orders']
  const later = Object.assign(start({ r: [resultOf('job1', 1)] }), { resultSource: '*' })
  expect(await later.run({ round: 1, orders })).toEqual(['delete t:q:job1 at 0', 'order results r 1+job'])
})

test.each([
  [2, ['delete t:q:job0 at 0', 'delete t:q:job1 at 1', 'order results r 2+job+job'], []],
  [1, ['order results r 2'], [{ topic: 'r', count: 2, isErasable: false }]],
])('with room for %d fingerprints, a request for two untraced results leads to %j', async (room, actions, untraced) => {
  const rig = Object.assign(start({ r: [resultOf('job0', 0), resultOf('job1', 1)] }), { resultSource: '*' })
  rig.otherErasures = [{ id: 'other', orders: [{ keys: Array(limits.ERASURE_FINGERPRINTS_MAX - room) }] }]
  expect((await rig.run({ untracedIn: ['r'] })).filter((action) => !action.includes('source'))).toEqual(actions)
  expect(rig.ended!.untraced).toMatchObject(untraced)
})

test.each([
  ['other:q:job', []],
  ['t:q:job', ['order results r 1']],
])('a topic of unknown sources that has the result %s gets the orders %j', async (key, orders) => {
  const rig = start({ r: [recordOf(key, { 'job-position': '0-0', 'job-key-hash': 'hash-of-bob' })] })
  expect(await Object.assign(rig, { resultSource: '*' }).run()).toEqual(['order source t 2', ...orders])
})

test.each<[Rig['replies'], string | null]>([
  [{ 'erasure-jobs': { kind: 'erasure-pending', obstacles: ['Not yet.'] } }, 'Not yet.'],
  [{ 'erasure-jobs': { kind: 'closing' } }, 'unavailable (closing)'],
  [{ read: { kind: 'loading' } }, 'cannot be deleted (loading)'],
  [{ read: { kind: 'absent' } }, null],
  [{ read: { kind: 'key-index-off' } }, null],
  [{ put: { kind: 'precondition-failed' } }, 'cannot be deleted (precondition-failed)'],
  [{ 'order-erasure': { kind: 'no-controller' } }, 'not confirmed'],
  [{ 'order-erasure': { kind: 'erasure-refused', why: 'too-many' } }, 'no room'],
  [{ 'order-erasure': { kind: 'erasure-refused', why: 'outdated' } }, 'not confirmed'],
])('after the replies %j, a round fails with %p before it orders the source', async (replies, obstacle) => {
  const rig = start({ t: SOURCE, r: [ANN_RESULT] })
  Object.assign(rig.replies, replies)
  const failure = await rig.run().then(() => null, String)
  expect([failure, rig.actions.includes('order source t 2')]).toEqual([
    obstacle && expect.stringContaining(obstacle),
    obstacle === null,
  ])
})

test('is repeated if a result has been stored since the search', async () => {
  const rig = Object.assign(start({ r: [ANN_RESULT] }), { late: [ANN_RESULT] })
  expect(await rig.run().catch(String)).toContain('just stored')
  expect(rig.actions.filter((action) => /^(delete|order)/.test(action))).toEqual([])
})

test('cancels the delayed copies of results, but no delayed record of the source', async () => {
  const cancelledIn = async (entries: Rig['entries']): Promise<string[]> => {
    const rig = Object.assign(start(), { entries })
    await rig.run()
    return rig.actions.filter((action) => action.startsWith('cancel')).map((action) => action.at(-1)!)
  }
  expect(await cancelledIn([])).toEqual(['d'])
  expect(
    await cancelledIn([
      ['r', 'records', 'other'],
      ['t', 'records', 'other'],
      ['t', 'results', 't'],
    ]),
  ).toEqual(['d', 'r'])
})

test('orders the copies of a topic that also has an empty partition', async () => {
  const rig = Object.assign(start({ d: [deathOf('bob', 't', 0)] }), {
    emptyEnds: [{ partition: 1, offset: 0, epoch: 1 }],
  })
  expect(await rig.run()).toContain('order copies d 1')
})

test('orders the copies again once it knows more of their origins', async () => {
  const orders = [{ name: 'copies/d/0', ends: endsAt(1) }] as unknown as Erasure['orders']
  expect(await start({ d: [deathOf('ann', 't', 1)] }).run({ round: 1, orders })).toContain('order copies d 1')
})

test('lists the jobs of records and of dead letters in as many orders as they need', async () => {
  const t = Array(ORDER_FINGERPRINTS_MAX).fill(recordOf('ann'))
  const rig = start({ t, d: [deathOf('ann', 't', 1)] })
  rig.entries = [['r', 'results', '*']]
  const orders = (await rig.run({ ends: endsAt(t.length) })).filter((action) => action.startsWith('order results'))
  expect(orders.map((action) => action.split('+job').length - 1)).toEqual([ORDER_FINGERPRINTS_MAX, 1])
})
