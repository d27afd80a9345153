// Checks the rules for job endings one by one, without a broker. `endings.test.ts` checks them together.

import { expect, test } from 'bun:test'
import { classifyJob, inferAttempts } from '../../../../../src/core/services/queues/ids/job-ending.ts'
import {
  type EndingRange,
  isEndingRange,
  isExactCause,
  limitRanges,
  overlayRanges,
  toRangeList,
} from '../../../../../src/core/services/queues/machine/stored/ending-ranges.ts'
import { packEndings } from '../../../../../src/core/services/queues/machine/stored/ending-pages.ts'
import {
  constantTagsAfter,
  findEndingRange,
  withEndings,
} from '../../../../../src/core/services/queues/machine/decisions/endings.ts'
import {
  findRetagged,
  listLeaseDepartures,
} from '../../../../../src/core/services/queues/machine/decisions/lease-exits.ts'
import { encodeBitmapPage } from '../../../../../src/core/services/queues/machine/stored/offset-bitmap.ts'
import { QueueState } from '../../../../../src/core/services/queues/machine/state/queue.ts'
import { readyState } from '../../../../../src/core/services/queues/machine/stored/unacknowledged-record.ts'
import { attemptsOfResult } from '../../../../../src/core/services/queues/results/job-result-record.ts'
import {
  BatchBuilder,
  createEmptyBatch,
  hasHoles,
  RecordFieldSpans,
} from '../../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../../src/edge/host/codec.ts'
import { fc } from '../../../../fast-check.ts'

const NOW = 5_000
const causeAt = (list: readonly EndingRange[], offset: number) =>
  list.find(([from, until]) => from <= offset && offset < until)?.[2]

/** Ranges are written as `from-until:cause@at`. */
const parse = (text = '') =>
  Array.from(
    text.matchAll(/(\d+)-(\d+):([a-z-]+)(?:@(\d+))?/g),
    ([, from, until, cause, at = 0]) => [+from, +until, cause, +at] as EndingRange,
  )
const departuresOf = (text: string, more = {}) =>
  parse(text).map(([from, until, cause]) => ({ partition: 0, from, until, cause, ...more }))

const DEFAULTS = {
  ranges: '' as string | null,
  nextOffset: 9,
  retaggedUntil: 0,
  tags: [] as string[],
  constantTags: undefined as string[] | undefined,
  deadLetterExpired: false,
  stateLossEpoch: 0,
  hasDeferred: false,
  /** What the queue stores for offset 1. */
  job: null as 'ready' | 'dead' | 'cancelled' | null,
}
type Given = Partial<typeof DEFAULTS>

function queueWith(given: Given = {}): QueueState {
  const { ranges, nextOffset, retaggedUntil, constantTags, stateLossEpoch, hasDeferred, job, ...settings } = {
    ...DEFAULTS,
    ...given,
  }
  const queue = new QueueState(
    {} as never,
    {
      freeBytes: () => 0,
      stateLossEpoch: () => stateLossEpoch,
    } as never,
  )
  queue.record = { settings, constantTags } as never
  const endings = ranges === null ? null : { ranges: parse(ranges), retaggedUntil, stateLossEpoch: 0 }
  Object.assign(queue.partition(0), { nextOffset, endings, deferred: hasDeferred ? [{}] : [] })
  queue.partition(1)
  if (job === 'cancelled') queue.partition(0).cancelled.put(0, encodeBitmapPage([1]))
  else if (job !== null)
    queue.putBlock({ partition: 0, block: 0, runs: [{ ...readyState(undefined), state: job, offset: 1, count: 1 }] })
  return queue
}

/** Offsets 0 to 2, appended at time 0 with a TTL of 100 ms. Only offset 1 has the tag `a`. */
const builder = new BatchBuilder(bunCodec)
for (const tag of 'bab') builder.add(Object.assign(new RecordFieldSpans(), { tags: [tag], ttlMs: 100 }), 0)
const batch = builder.finish().slice()
const [EXPIRED, CANCELLED, STALE] = [{ isExpired: true }, { isCancelled: true }, { isCurrent: false }]

test.each<[string, Given, object]>([
  ['completed completed', {}, EXPIRED],
  ['completed completed', { ranges: '0-1:purged 2-3:purged', tags: ['a'], retaggedUntil: 1 }, {}],
  ['completed completed', { retaggedUntil: 2, constantTags: ['a'] }, {}],
  ['unknown tags-changed', { retaggedUntil: 2 }, {}],
  ['unknown unavailable', {}, STALE],
  ['unknown upgrade', { ranges: null, tags: ['c'] }, {}],
  ['unknown data-loss', { stateLossEpoch: 1, tags: ['c'] }, {}],
  ['unknown overflow cancelled', { ranges: '1-2:overflow', job: 'cancelled' }, {}],
  ['unknown unreadable', { ranges: '1-2:expired' }, {}],
  ['expired expired', { ranges: '1-2:expired' }, EXPIRED],
  ['filtered', { tags: ['b'], ranges: '0-3:purged' }, {}],
  ['skipped 7', { tags: ['c'], ranges: '0-3:skipped@7' }, {}],
  ['moved', { tags: ['c'], ranges: '1-2:moved' }, {}],
  ['dead-lettered', { tags: ['c'], ranges: '1-2:dead-lettered' }, {}],
  ['discarded cancelled', { job: 'cancelled', ranges: '1-2:discarded' }, {}],
  ['cancelled cancelled', { job: 'cancelled', ranges: '0-3:purged' }, {}],
  ['cancelled cancelled', { nextOffset: 0 }, { ...CANCELLED, ...STALE }],
  ['expired expired', { ranges: '0-3:purged-waiting@100' }, EXPIRED],
  ['purged 99 cancelled', { ranges: '0-3:purged-waiting@99' }, EXPIRED],
  ['purged 100 cancelled', { ranges: '0-3:purged-waiting@100' }, {}],
  ['purged cancelled', { ranges: '0-3:purged-waiting' }, {}],
  ['unknown overflow', { ranges: '0-3:purged-waiting' }, EXPIRED],
  ['filtered', { nextOffset: 0, tags: ['c'] }, {}],
  ['expired expired', { nextOffset: 0 }, EXPIRED],
  ['waiting', { deadLetterExpired: true }, { ...EXPIRED, partition: 2 }],
  ['waiting', { job: 'ready', tags: ['c'] }, {}],
  ['dead', { job: 'dead' }, EXPIRED],
])('a job reads "%s" given %j and %j', (answer, given, fields) => {
  const job = {
    partition: 0,
    offset: 1,
    keyHash: null,
    batch,
    isExpired: false,
    isCancelled: false,
    isCurrent: true,
    ...fields,
  }
  const { state, ending, outcome } = classifyJob(bunCodec, queueWith(given), job, job.isCurrent)
  expect(state === 'finished' ? [...Object.values(ending!), outcome].join(' ').trim() : state).toBe(answer)
})

test.each<[string, Given, object, number | undefined]>([
  ['expired', {}, {}, 0],
  ['filtered', {}, {}, 0],
  ['completed', {}, {}, undefined],
  ['unknown', { nextOffset: 0 }, {}, undefined],
  ['cancelled', {}, CANCELLED, 0],
  ['cancelled', { nextOffset: 1 }, {}, 0],
  ['cancelled', {}, { partition: 2 }, 0],
  ['cancelled', { nextOffset: 2 }, {}, undefined],
  ['purged', { ranges: '0-3:purged-waiting@99' }, {}, 0],
  ['purged', { ranges: '0-3:purged-waiting' }, {}, undefined],
  ['purged', { ranges: '0-3:purged@99' }, {}, 1],
  ['purged', { ranges: '0-3:purged@99', deadLetterExpired: true }, {}, undefined],
  ['purged', { ranges: '0-3:purged@99' }, { terms: { waitsFor: {} } }, undefined],
])('the attempts of a job that is %s, given %j and %j, are %p', (cause, given, fields, attempts) => {
  const job = { partition: 0, offset: 1, isCancelled: false, terms: {}, ...fields }
  expect(inferAttempts(queueWith(given), job as never, cause as never)).toBe(attempts)
})

test.each<[object, number | undefined]>([
  [{ run: null }, undefined],
  [{ run: null, cancellation: 'idle' }, 0],
  [{ run: { attempts: 2 } }, 2],
  [{}, undefined],
  [{ isFailure: true }, 0],
  [{ text: '{"status":"completed","value":null,"mergedInto":"a"}' }, 0],
])('the attempts of a result with %j are %p', (fields, attempts) => {
  const result = { text: '{"status":"completed"}', run: { attempts: 0 }, isFailure: false, cancellation: null }
  expect(attemptsOfResult({ ...result, ...fields } as never)).toBe(attempts)
})

const moveTo = (nextOffset: number, partition = 0) => ({ records: [{ kind: 'place', partition, nextOffset }] })
const storedBy = (queue: QueueState, decision: object) =>
  withEndings(queue, { records: [], departures: [], ...decision } as never, NOW).records.flatMap((one) =>
    one.kind === 'endings' ? one.endings! : [],
  )

test.each<[Given, object, string | null, number?]>([
  [{}, moveTo(9), null],
  [{}, { records: [{ kind: 'block', partition: 1 }], departures: departuresOf('3-3:purged') }, null],
  [{ ranges: null }, moveTo(10), '0-9:upgrade'],
  [{}, moveTo(1, 2), ''],
  [{ ranges: '1-5:moved 6-7:moved', retaggedUntil: 8 }, moveTo(3), '1-3:moved', 3],
  [
    { ranges: '10-11:erased 20-21:erased' },
    { ...moveTo(9), departures: departuresOf('15-9:truncation') },
    '10-11:erased',
  ],
  [{ retaggedUntil: 2 }, { retagged: [{ partition: 0, until: 4 }] }, '', 4],
  [{}, { departures: departuresOf('1-2:ttl 2-3:deletion') }, '1-2:expired 2-3:unreadable'],
  [{ ranges: '1-2:moved' }, { departures: departuresOf('0-3:unreadable') }, '0-1:unreadable 1-2:moved 2-3:unreadable'],
  [{ ranges: '1-2:moved' }, { departures: departuresOf('0-3:forgotten', { vagueEnding: 'overflow' }) }, '0-3:overflow'],
  [
    { ranges: '0-5:upgrade' },
    { departures: departuresOf('0-1:skipped 1-2:purged 2-3:purged-waiting 3-4:discarded') },
    '0-1:skipped@5000 1-2:purged@5000 2-3:purged-waiting@5000 3-4:discarded@5000 4-5:upgrade',
  ],
  ...['upgrade', 'data-loss'].map((cause): [Given, object, string] => [
    { ranges: `0-5:${cause} 5-6:overflow`, tags: ['a'] },
    { departures: departuresOf('0-1:skipped 1-3:purged 3-4:discarded 5-7:purged') },
    `0-1:skipped@5000 1-3:${cause} 3-4:discarded@5000 4-5:${cause} 5-7:purged@5000`,
  ]),
])('given %j, the decision %j stores %p', (given, decision, ranges, retaggedUntil = 0) => {
  const expected = ranges === null ? [] : [{ ranges: parse(ranges), retaggedUntil, stateLossEpoch: 0 }]
  expect(storedBy(queueWith(given), decision)).toEqual(expected)
})

test.each([
  [1, 9_000, 128],
  [128, 65, 64],
])('limits the ranges of %d partitions with %d long exits each to %d', (partitions, each, kept) => {
  const exits = Array.from({ length: partitions * each }, (_, i) => ({
    partition: i % partitions,
    from: 100_000 * i,
    until: 100_000 * i + 50_000,
    cause: 'moved',
  }))
  expect(storedBy(queueWith(), { departures: exits })[0].ranges).toHaveLength(kept)
})

test.each<[Given, string[], string[]]>([
  [{}, ['a'], ['a']],
  [{ retaggedUntil: 1 }, ['a'], []],
  [{ tags: ['a', 'b'] }, ['b', 'c'], ['b']],
  [{ tags: ['a'] }, [], ['a']],
  [{ constantTags: ['a'], retaggedUntil: 1 }, ['a', 'b'], ['a']],
])('given %j and the new tags %j, the constant tags are %j', (given, tags, constant) => {
  expect(constantTagsAfter(queueWith(given), tags)).toEqual(constant)
})

const read = (offsets: number[], missed: object[] = []) => ({ next: { from: 2, offsets, scan: { missed } } })

test.each<[Given, object, number[], string]>([
  [{}, read([3, 5]), [3, 5], '2-9:delivered'],
  [{}, { ...read([3]), partition: 2 }, [3], '2-9:delivered'],
  [{}, { ...read([3]), isDone: false }, [3], ''],
  [{}, read([3, 5]), [3], '3-4:delivered'],
  [{}, { ...read([3]), redeliveries: [1] }, [1], '1-2:delivered'],
  [{}, { next: null }, [1], '1-2:delivered'],
  [{ hasDeferred: true }, read([3]), [3], '3-4:delivered'],
  [{ ranges: '0-2:delivered' }, read([]), [], '2-9:delivered'],
  [{ ranges: '0-1:delivered' }, read([]), [], ''],
  [{ ranges: '0-2:purged' }, read([]), [], ''],
  [{ ranges: null }, read([]), [], ''],
  [{}, { ...read([]), partition: 2 }, [], ''],
  [{}, { next: { from: 2, offsets: [] } }, [], '2-9:unreadable'],
  [{}, read([3], [{ from: 4, until: 12, isExpired: true }]), [3], '4-9:ttl 3-4:delivered'],
])('given %j, the read %j that takes %j has the departures "%s"', (given, fields, offsets, exits) => {
  const take = { partition: 0, isDone: true, redeliveries: [], ...fields }
  const taken = offsets.map((offset) => ({ offset, attempt: 1 }))
  const departures = listLeaseDepartures(queueWith(given), take as never, taken, [], 9)
  expect(departures).toMatchObject(departuresOf(exits, { partition: take.partition }))
  expect(departures.reduce((sum, { count }) => sum + count, 0)).toBe(take.isDone ? taken.length : 0)
})

test('a read that began with other tags marks the offsets that it has passed with them', () => {
  const scans = [{ tags: ['b'] }, { tags: ['a'], retaggedUntil: 4 }, { tags: ['a'], retaggedUntil: 2 }, null]
  const mark = (scan: object | null) =>
    findRetagged(queueWith({ tags: ['a'] }), { next: scan && { from: 2, scan } } as never, 9)?.[0].until
  expect(scans.map(mark)).toEqual([9, 4, undefined, undefined])
})

test.each([
  ['0-1:purged@3000 1-2:purged@4999 2-3:purged@5000', 9, '0-2:purged@3000 2-3:purged@5000'],
  ['1-2:purged-waiting@2 0-1:purged-waiting@1', 9, '0-1:purged-waiting@1 1-2:purged-waiting@2'],
  ['0-1:moved 1-2:purged@1 2-50:purged-waiting@1', 2, '0-1:moved 1-50:purged-waiting'],
  ['0-1:skipped@1 1-2:skipped@9000', 1, '0-2:skipped'],
  ['0-1:purged-waiting@1 1-2:purged@1', 1, '0-2:purged-waiting'],
  ['0-1:purged 1-2:moved', 1, '0-2:overflow'],
  ['0-1:purged 2-3:purged', 1, '0-3:overflow'],
  ['0-1:moved 5-6:moved 20-90:upgrade 92-99:overflow', 3, '0-1:moved 5-6:moved 20-99:overflow'],
])('reduces "%s" to at most %d ranges as "%s"', (ranges, countMax, reduced) => {
  expect(limitRanges(toRangeList(parse(ranges)), countMax, 0)).toEqual(parse(reduced))
})

test('loads only valid ranges', () => {
  const stored = [[0, 1, 'purged-waiting', 0], [0, 1, 'purged'], [0, 1, 'other', 0], [-1, 1, 'purged', 0], 'text']
  expect(stored.filter(isEndingRange)).toEqual([stored[0]] as never)
})

test('only a batch from which records were removed has holes', () => {
  const [removed, hidden] = [false, true].map((isHidden) => createEmptyBatch(0, 0, 0, 0, bunCodec, isHidden))
  const ofProducer = hidden.slice().fill(0, 56, 64)
  expect([batch, hidden, removed, ofProducer].map((one) => hasHoles(one, 0))).toEqual([false, false, true, true])
})

test('overlaying and limiting ranges uncovers no offset, and gives none a wrong cause', async () => {
  const lists = fc
    .array(
      fc.tuple(
        fc.nat(40),
        fc.nat(6),
        fc.constantFrom('purged', 'expired', 'erased', 'unreadable'),
        fc.constantFrom(0, 9_000),
      ),
    )
    .map((ranges) => toRangeList(ranges.map(([from, count, cause, at]) => [from, from + count, cause, at])))
  await fc.assert(
    fc.property(lists, lists, fc.integer({ min: 1, max: 6 }), fc.nat(40), (bottom, top, countMax, logStart) => {
      const list = overlayRanges(bottom, top)
      const limited = limitRanges(list, countMax, logStart)
      expect(limited).toHaveLength(Math.min(list.length, countMax))
      for (let offset = 0; offset < 50; offset++) {
        const below = causeAt(bottom, offset)
        expect(causeAt(list, offset)).toBe(below === 'erased' ? below : (causeAt(top, offset) ?? below))
        const cause = causeAt(limited, offset)
        if (cause === undefined || isExactCause(cause)) expect(cause).toBe(causeAt(list, offset) as never)
      }
    }),
  )
})

test('an erased job in a page stays erased under a later range of the list', () => {
  const queue = queueWith({ ranges: '0-4:expired' })
  queue.partition(0).endingPages.put(0, packEndings(parse('1-2:erased 2-3:purged'), 0))
  expect([0, 1, 2].map((offset) => findEndingRange(queue, 0, offset)[2])).toEqual(['expired', 'erased', 'expired'])
})

test('merges the ranges of deleted records before the closest ones', () => {
  const list = [0, 100, 200, 202].map((from): EndingRange => [from, from + 1, 'discarded', 0])
  expect(limitRanges(list, 3, 0)).toEqual([list[0], list[1], [200, 203, 'overflow', 0]])
  expect(limitRanges(list, 3, 150)).toEqual([[0, 101, 'overflow', 0], list[2], list[3]])
})
