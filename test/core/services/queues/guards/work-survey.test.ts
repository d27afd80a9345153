// Tests that cleanup acts only on complete answers from the coordinators, and on the most cautious of them.

import { expect, mock, test } from 'bun:test'
import { WORK_SURVEY_PROTOCOL } from '../../../../../src/core/services/queues/cleanup/work-survey.ts'
import { hashOfKey } from '../../../../../src/core/storage/record/index.ts'
import { Timers } from '../../../../../src/core/foundation/timers/index.ts'
import { AcknowledgedRecordTrimmer } from '../../../../../src/core/services/queues/cleanup/acknowledged-record-trimmer.ts'
import { FinishedRecordDeleter, WorkSurvey } from '../../../../../src/core/services/queues/index.ts'
import { NO_KEY_HASH } from '../../../../../src/core/services/queues/machine/state/key-index.ts'
import { SimClock } from '../../../../sim/clock.ts'

const LOADING = { kind: 'coordinator-loading' }
const TOPIC = { id: 't', partitions: [{ partition: 0 }, { partition: 1 }] } as never
const RANGE = { topicId: 't', partition: 0, from: 0, until: 10 } as never

/** Each scripted coordinator has a reply, or a function that returns it. */
const remotes = (replies: object[]) => () =>
  replies.map((remoteCoordinator, partition) => ({ partition, remoteCoordinator }))
const callCoordinator = (reply: object, command: object): unknown =>
  typeof reply === 'function' ? (reply as (command: object) => unknown)(command) : reply

function surveyOf(queues: object[], groups: object[] = [], isUpToDate = true): WorkSurvey {
  return new WorkSurvey({
    queues: { partitions: remotes(queues) },
    groups: { partitions: remotes(groups) },
    callCoordinator,
    isUpToDate: () => isUpToDate,
    yieldToEventLoop() {},
  } as never)
}

function progress(queueCount: number, tag: string | null, offsets: number[]): object {
  const partitions = offsets.map((offset, partition) => ({ partition, nextOffset: offset, firstOffset: offset }))
  return { kind: 'progress', partitions, queueCount, deletingCount: 0, claims: [{ tag }], reserved: [] }
}

const QUEUE = progress(1, 'a', [5, 9])

test.each([
  ['the metadata may be stale', surveyOf([QUEUE], [], false)],
  ['a queue coordinator is loading', surveyOf([QUEUE, LOADING])],
  ['a group coordinator is loading', surveyOf([QUEUE], [LOADING])],
  ['a coordinator does not know the newest partition', surveyOf([QUEUE, progress(1, null, [5])])],
])('a survey has no answer if %s', async (_, survey) => {
  expect(await survey.progress(TOPIC)).toBeNull()
})

test('a group beside a queue holds records, but claims none', async () => {
  expect(await surveyOf([QUEUE], [progress(0, null, [7, 2])]).progress(TOPIC)).toMatchObject({
    partitions: [{ firstOffset: 5 }, { firstOffset: 2 }],
    claims: [{ tag: 'a' }],
  })
})

const page = (until: number, ranges: number[][], keys: number[][] = []) => ({ kind: 'unfinished', until, ranges, keys })

test.each([LOADING, page(0, [])])('the unfinished jobs are unknown after the reply %j', async (reply) => {
  const replies = [reply]
  expect(await surveyOf([page(10, []), () => replies.pop() ?? page(10, [])]).unfinished(RANGE)).toBeNull()
})

test('the unfinished jobs include every page of every coordinator, and a deferred key from its lowest offset', async () => {
  const paged = ({ from }: { from: number }) =>
    from === 0 ? page(4, [[1, 2]], [[NO_KEY_HASH, 8]]) : page(10, [[5, 6]])
  const { has } = (await surveyOf([paged, page(10, [[3, 4]], [[NO_KEY_HASH, 9]])]).unfinished(RANGE))!
  const kept = [...Array(10).keys()].filter((offset) => has({ offset, keyStart: -1 } as never, new Uint8Array(), 0, 0))
  expect(kept).toEqual([1, 3, 5, 8, 9])
})

function needed(offset: number, ...settings: boolean[]): object {
  const queues = settings.map((deletesDone) => ({ queue: 'q', deletesDone }))
  return { kind: 'needed', offsets: [{ partition: 0, offset }], queues }
}

test.each<[string, object[], object[], number[]]>([
  ['the slowest queue', [needed(4, true), needed(9, true)], [], [4]],
  ['the slowest group', [needed(9, true)], [needed(3), needed(5)], [3]],
  ['a queue without the setting', [needed(9, true), needed(9, false)], [], []],
  ['the deletion of the last queue', [needed(9)], [], []],
  ['a queue coordinator that is loading', [needed(9, true), LOADING], [], []],
  ['a group coordinator that is loading', [needed(9, true)], [LOADING], []],
])('deleteDone stops at %s', (_, queues, groups, expected) => {
  const clock = new SimClock()
  const ends: number[] = []
  const trimmer = new AcknowledgedRecordTrimmer({
    queues: { coordinated: remotes(queues) },
    groups: { coordinated: remotes(groups) },
    callCoordinator,
    timers: new Timers(clock),
    isDeleted: () => false,
    announceDeleting: () => false,
    trim: (_topic: string, _partition: number, end: number) => ends.push(end),
  } as never)
  trimmer.progressed('t' as never)
  clock.pass(6_000)
  expect(ends).toEqual(expected)
})

test.each([
  ['copy', 1, 0],
  ['off', 1, 0],
])('with archive %s, a remote leader gets %d deletions and %d trims', async (archive, deletions, trims) => {
  const route = {
    topic: { partitions: [{ partition: 0, leader: 2 }] },
    config: { archive, cleanup: 'delete' },
    replica: () => null,
  }
  const [trim, callBroker] = [mock(() => LOADING), mock(() => LOADING)]
  const routes = { image: { topicById: () => route.topic }, metadataRouteOf: () => route }
  const deleter = new FinishedRecordDeleter({ routes, fetchPath: { trim }, callBroker } as never)
  expect(await deleter.delete('t' as never, 0, 5)).toBe(false)
  expect([callBroker.mock.calls.length, trim.mock.calls.length]).toEqual([deletions, trims])
})

test('a survey adds up the queues of all coordinators, and lets groups claim a topic without queues', async () => {
  const [deleting, idle] = [
    { ...QUEUE, deletingCount: 1 },
    { ...progress(0, null, []), claims: [] },
  ]
  expect(await surveyOf([deleting, QUEUE, idle]).progress(TOPIC)).toMatchObject({ queueCount: 2, deletingCount: 1 })
  expect(await surveyOf([idle], [progress(0, 'g', [1, 1])]).progress(TOPIC)).toMatchObject({ claims: [{ tag: 'g' }] })
})

test('the unfinished jobs are counted, apart from those of a deferred key, which are found by that key', async () => {
  const key = Buffer.from('ab')
  const list = (keys: number[][]) => surveyOf([page(10, [[2, 5]], keys)]).unfinished(RANGE)
  expect(await list([])).toMatchObject({ offsetCount: 3, hasUncounted: false })
  const { has, hasUncounted } = (await list([[hashOfKey(key, 0, 1), 6]]))!
  const kept = [0, 1].map((keyStart) => has({ offset: 6, key, keyStart, keyEnd: keyStart + 1 } as never, key, 0, 0))
  expect([hasUncounted, kept]).toEqual([true, [true, false]])
})

test('a list of unfinished jobs from another broker must consist of pairs of offsets', () => {
  const { ranges } = WORK_SURVEY_PROTOCOL.replies['unfinished']
  expect([[1, 2], [1], [1, 2, 3], [1, -2], 'ab'].filter((range) => ranges([range]))).toEqual([[1, 2]])
})

function startTrimmer(change: object = {}) {
  const clock = new SimClock()
  const startMs = clock.monotonic()
  const checkedAtS: number[] = []
  const trimmer = new AcknowledgedRecordTrimmer({
    queues: { coordinated: remotes([needed(9, true)]) },
    groups: { coordinated: remotes([]) },
    callCoordinator,
    timers: new Timers(clock),
    isDeleted() {
      checkedAtS.push(Math.round((clock.monotonic() - startMs) / 1_000))
      return 'isGone' in change
    },
    announceDeleting: () => false,
    trim: () => true,
    ...change,
  } as never)
  const progressAndPass = (ms: number): void => {
    trimmer.progressed('t' as never)
    clock.pass(ms)
  }
  return { trimmer, checkedAtS, progressAndPass }
}

const answering = (...replies: object[]) => ({ coordinated: remotes(replies) })
const FAILING = { trim: () => false }

test.each<[string, object, boolean]>([
  ['everything was trimmed', {}, false],
  ['the topic is gone', { ...FAILING, isGone: true }, false],
  ['no job is finished', { ...FAILING, queues: answering(needed(0, true)) }, false],
  ['no queue has the setting', { queues: answering(needed(9, false)) }, false],
  ['one queue lacks the setting', { queues: answering(needed(9, true, false)) }, true],
  ['a coordinator is loading', { queues: answering(LOADING) }, true],
  ['a group lags', { groups: answering(needed(3)) }, true],
  ['the trim has failed', FAILING, true],
  ['the replicas need the announcement', { announceDeleting: () => true }, true],
])('deleteDone checks an idle topic again only if work remains: %s', (_, change, isRepeated) => {
  const { checkedAtS, progressAndPass } = startTrimmer(change)
  progressAndPass(40_000)
  expect(checkedAtS).toEqual(isRepeated ? [5, 35] : [5])
})

test('steady progress does not postpone a trim, and a slow trim is not overlapped', () => {
  const slow = Promise.withResolvers<boolean>()
  const { trimmer, checkedAtS, progressAndPass } = startTrimmer({ trim: () => slow.promise })
  for (let i = 0; i < 4; i++) progressAndPass(3_000)
  slow.resolve(false)
  for (const ms of [6_000, 6_000, 1_000]) progressAndPass(ms)
  trimmer.close()
  progressAndPass(60_000)
  expect(checkedAtS).toEqual([5, 17, 23])
})

test('the queue that lacks deleteDone is reported until it has the setting', async () => {
  const replies = [needed(9, true, false)]
  const { trimmer, progressAndPass } = startTrimmer({ queues: { coordinated: remotes(replies) } })
  const reports = [replies[0], needed(9, true)].map((reply) => {
    replies[0] = reply
    progressAndPass(6_000)
    return [...trimmer.lacking.values()]
  })
  expect(reports).toEqual([['q'], []])
  expect(await trimmer.listQueues('t' as never)).toHaveLength(1)
  replies.push(LOADING)
  expect(await trimmer.listQueues('t' as never)).toEqual([])
})

test.each([true, false])('a deletion is complete only if a leader says so: %p', async (isComplete) => {
  const topic = { partitions: [1, 2, null].map((leader, partition) => ({ partition, leader })) }
  const route = { replica: (partition: number) => (partition === 0 ? { deleteFinished: () => isComplete } : null) }
  const image = { topicById: (id: string) => (id === 't' ? topic : null) }
  const callBroker = mock(() => ({ kind: 'finished-deleted', isComplete }))
  const routes = { image, metadataRouteOf: () => route, route: () => route }
  const deleter = new FinishedRecordDeleter({ routes, callBroker } as never)
  const results = [
    ...[0, 1, 2].map((one) => deleter.delete('t' as never, one, 5)),
    deleter.delete('gone' as never, 0, 5),
  ]
  expect(await Promise.all(results)).toEqual([isComplete, isComplete, false, false])
  expect(callBroker).toHaveBeenCalledTimes(1)
})
