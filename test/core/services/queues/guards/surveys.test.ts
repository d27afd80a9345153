// Tests that cleanup acts only on complete answers from the coordinators, and on the most cautious of them.

import { expect, mock, test } from 'bun:test'
import { Timers } from '../../../../../src/core/foundation/timers/index.ts'
import { AcknowledgedRecordTrimmer } from '../../../../../src/core/services/queues/cleanup/acknowledged-record-trimmer.ts'
import { FinishedRecordDeleter, WorkSurvey } from '../../../../../src/core/services/queues/index.ts'
import { NO_KEY_HASH } from '../../../../../src/core/services/queues/machine/key-index.ts'
import { SimClock } from '../../../../sim/clock.ts'

const LOADING = { kind: 'coordinator-loading' }
const TOPIC = { id: 't', partitions: [{ partition: 0 }, { partition: 1 }] } as never
const RANGE = { topicId: 't', partition: 0, from: 0, until: 10 } as never

/** Each scripted coordinator has a reply, or a function that returns it. */
const remotes = (replies: object[]) => () =>
  replies.map((remoteCoordinator, partition) => ({ partition, remoteCoordinator }))
const callRemoteCoordinator = (reply: object, command: object): unknown =>
  typeof reply === 'function' ? (reply as (command: object) => unknown)(command) : reply

function surveyOf(queues: object[], groups: object[] = [], isUpToDate = true): WorkSurvey {
  return new WorkSurvey({
    queues: { partitions: remotes(queues) },
    groups: { partitions: remotes(groups) },
    callRemoteCoordinator,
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
    callRemoteCoordinator,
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
  [10, 'copy', 1, 0],
  [10, 'off', 1, 0],
  [9, 'copy', 0, 0],
  [9, 'off', 0, 1],
])(
  'at level %d with archive %s, a remote leader gets %d deletions and %d trims',
  async (featureLevel, archive, deletions, trims) => {
    const route = {
      topic: { partitions: [{ partition: 0, leader: 2 }] },
      config: { archive, cleanup: 'delete' },
      replica: () => null,
    }
    const [trim, callRemoteBroker] = [mock(() => LOADING), mock(() => LOADING)]
    const routes = { image: { featureLevel, topicById: () => route.topic }, metadataRouteOf: () => route }
    const deleter = new FinishedRecordDeleter({ routes, fetchPath: { trim }, callRemoteBroker } as never)
    expect(await deleter.delete('t' as never, 0, 5)).toBe(false)
    expect([callRemoteBroker.mock.calls.length, trim.mock.calls.length]).toEqual([deletions, trims])
  },
)
