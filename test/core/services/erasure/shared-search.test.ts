// Tests that each query of a shared search gets exactly its own records, or its failure. The topics are lists in memory.

import { afterEach, beforeEach, expect, mock, spyOn, test } from 'bun:test'
import type { ErasureEnd, TopicImage } from '../../../../src/core/cluster/metadata/index.ts'
import type { ErasureContext } from '../../../../src/core/services/erasure/context.ts'
import {
  createSalt,
  ErasureSelector,
  Fingerprinter,
  isCovered,
} from '../../../../src/core/services/erasure/selection.ts'
import {
  createRequestSearch,
  type Query,
  runWithSharedSearches,
  type Search,
} from '../../../../src/core/services/erasure/shared-search.ts'
import * as topicSearch from '../../../../src/core/services/erasure/topic-search.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { createPlainRecord, type PlainRecord, toRecordSpans } from '../../storage/record/plain-record.ts'

const context = {} as ErasureContext
const PAGE_RECORDS = 2
const recordOf = (key: string | null, headers: Record<string, string> = {}): PlainRecord =>
  createPlainRecord({ key, headers: Object.entries(headers) })
const endAt = (offset: number, epoch = 1, partition = 0): ErasureEnd => ({ partition, offset, epoch })

/** The records of every partition. Those from offset 4 have the leader epoch 2. A read fails at an error. */
let records: (PlainRecord | Error)[]
/** The topic of each read, and the number of records that it has passed. */
let reads: { topic: string; count: number }[]

beforeEach(() => {
  records = ['ann', 'bob', 'ann', null, 'ann', 'bob'].map((key) => recordOf(key))
  reads = []
  spyOn(topicSearch, 'findRecords').mockImplementation(async function* (_, { id: topicId, name }, ends, selects) {
    const read = { topic: name, count: 0 }
    const found: topicSearch.FoundRecord[] = []
    reads.push(read)
    for (const end of ends) {
      for (const [offset, record] of records.entries()) {
        const place = { topicId, partition: end.partition, offset, epoch: offset < 4 ? 1 : 2 }
        if (record instanceof Error) throw record
        read.count++
        if (isCovered(end, offset, place.epoch) && selects(toRecordSpans(record), place, 1))
          found.push({ partition: end.partition, offset, key: record.key!, job: '' })
        // A page can end before the last record that has been selected.
        if (found.length > PAGE_RECORDS) yield found.splice(0, PAGE_RECORDS)
      }
    }
    if (found.length > 0) yield found
  })
})
afterEach(() => mock.restore())

/** Resolves to the positions of the records that a query for these keys gets, or to its failure. */
async function find(
  search: Search,
  keys: string,
  given: Partial<Query> & { name?: string; salt?: number } = {},
): Promise<string> {
  const { name = 't', salt: saltByte = 1 } = given
  const salt = createSalt((bytes) => void bytes.fill(saltByte))
  const fingerprintsOf = (prefix: string): string[] =>
    keys.split(' ').map((key) => new Fingerprinter(bunCodec, salt).ofText(prefix + key))
  const selection = { topic: 't', salt, keys: fingerprintsOf(''), keyHashes: fingerprintsOf('hash-of-') }
  const found: string[] = []
  return search({
    topic: { id: name, name } as unknown as TopicImage,
    ends: [endAt(6, 2)],
    selector: new ErasureSelector(bunCodec, { ...selection, ends: [], earlier: [], nextPartition: 1, origins: [] }),
    among: 'keys',
    selects: () => true,
    onPage: (page) => void found.push(...page.map(({ partition, offset }) => `${partition}:${offset}`)),
    ...given,
  }).then(
    () => found.join(' '),
    (error: Error) => error.message,
  )
}

async function findTogether(...tasks: ((search: Search) => Promise<string>)[]): Promise<string[]> {
  const found: string[] = []
  await runWithSharedSearches(
    context,
    tasks.map((task, at) => async (search) => void (found[at] = await task(search))),
  )
  return found
}
const query = (keys: string, given?: Parameters<typeof find>[2]) => (search: Search) => find(search, keys, given)

test('passes each record to the queries that name and select it, in one read', async () => {
  const found = await findTogether(
    query('ann'),
    query('bob', { salt: 2 }),
    query('ann bob', { selects: (_, { offset }) => offset > 1 }),
    query('cat'),
    query('cat', { among: 'all', selects: (_, { offset }) => offset === 3 }),
  )
  expect([found, reads.length]).toEqual([['0:0 0:2 0:4', '0:1 0:5', '0:2 0:4 0:5', '', '0:3'], 1])
})

test.each([[[0, 1, 2, 3]], [[3, 2, 1, 0]]])(
  'reads to the furthest ends, and keeps each query below its own (order %j)',
  async (order) => {
    const ends = [[endAt(2)], [endAt(5, 2)], [endAt(6)], [endAt(1, 1, 1)]]
    const expected = ['0:0', '0:0 0:2 0:4', '0:0 0:2', '1:0']
    expect(await findTogether(...order.map((at) => query('ann', { ends: ends[at] })))).toEqual(
      order.map((at) => expected[at]),
    )
  },
)

test('finds a result by the hash of its key, once, and offers a result without a hash to every query for results', async () => {
  const resultOf = (user: string | null, more = {}): PlainRecord =>
    recordOf('t:q:job', { 'job-position': '0-0', ...(user && { 'job-key-hash': `hash-of-${user}` }), ...more })
  const origins = (user: string) => ({ 'job-origins': `t/0/0/hash-of-${user}` })
  records = [
    resultOf('ann'),
    resultOf('bob'),
    resultOf(null),
    resultOf('cat', origins('ann')),
    resultOf('ann', origins('ann')),
    recordOf('other'),
  ]
  const found = await findTogether(query('ann', { among: 'results' }), query('bob', { among: 'results' }), query('ann'))
  expect(found).toEqual(['0:0 0:2 0:3 0:4 0:5', '0:1 0:2 0:5', ''])
})

test('fails only the query whose page has failed, and gives it no further page', async () => {
  const onPage = mock(() => Promise.reject(new Error('refused')))
  expect(await findTogether(query('ann', { onPage }), query('ann bob'))).toEqual(['refused', '0:0 0:1 0:2 0:4 0:5'])
  expect(onPage).toHaveBeenCalledTimes(1)
})

test('stops reading once every query has failed', async () => {
  const onPage = (): never => {
    throw new Error('refused')
  }
  expect([await findTogether(query('ann bob', { onPage })), reads]).toEqual([['refused'], [{ topic: 't', count: 3 }]])
})

test('fails every query if the read fails, and keeps an earlier failure', async () => {
  records[4] = new Error('unreadable')
  const onPage = (): Promise<void> => Promise.reject(new Error('refused'))
  expect(await findTogether(query('ann', { onPage }), query('bob'), query('cat'))).toEqual([
    'refused',
    'unreadable',
    'unreadable',
  ])
})

test('shares the later searches of tasks, also in a topic that has been read before', async () => {
  const inTurn = (key: string) => async (search: Search) =>
    [await find(search, key), await find(search, key, { name: 'd' }), await find(search, key)].join()
  const found = await findTogether(inTurn('bob'), async () => 'no search', inTurn('cat'))
  expect([found, reads.map(({ topic }) => topic)]).toEqual([
    ['0:1 0:5,0:1 0:5,0:1 0:5', 'no search', ',,'],
    ['t', 'd', 't'],
  ])
})

test('a request searches at once, and those that arrive meanwhile share the next read of their topic', async () => {
  const search = createRequestSearch(context)
  const all = [find(search, 'cat'), find(search, 'ann'), find(search, 'bob'), find(search, 'bob', { name: 'd' })]
  expect(await Promise.all(all)).toEqual(['', '0:0 0:2 0:4', '0:1 0:5', '0:1 0:5'])
  expect(await find(search, 'bob')).toBe('0:1 0:5')
  expect(reads.map(({ topic }) => topic)).toEqual(['t', 'd', 't', 't'])
})
