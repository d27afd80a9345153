// Operations that list, get and cancel the delayed records of a topic.

import { z } from '@hono/zod-openapi'
import { limits } from '../../../core/base/index.ts'
import { duePlaceText, isScheduledCopy, readDuePlace, readScheduledName, scheduledText } from './scheduled-out.ts'
import { Problem, type ProblemCode, readTime, RecordsWriter, TimeText } from '../../wire/index.ts'
import { problemOfSchedule } from './schedule-refusal.ts'
import { ScheduledCancelledShape, ScheduledListShape, ScheduledShape } from './scheduled-shapes.ts'
import {
  jsonAnswer,
  jsonText,
  problemAnswer,
  type ControlCall,
  type ControlPath,
  type Operation,
} from '../../http/index.ts'

const ONE = '/v1/topics/{topic}/scheduled/{scheduled}'
const LIMIT_DEFAULT = 100
const READS = [['read', 'topic']] as const
const WRITES = [['write', 'topic']] as const
const PROBLEMS: readonly ProblemCode[] = [
  ...(['unknown-topic', 'loading', 'not-coordinator', 'partition-offline', 'shutting-down', 'disk-low'] as const),
  'outcome-unknown',
]
const ABOUT_ONE: readonly ProblemCode[] = ['unknown-scheduled', 'already-delivered', 'already-cancelled', ...PROBLEMS]

export const scheduledOperations: readonly Operation[] = [
  {
    id: 'listScheduled',
    method: 'GET',
    path: '/v1/topics/{topic}/scheduled',
    leader: 'scheduled',
    needs: READS,
    tag: 'schedules',
    summary: 'List the delayed records of a topic',
    query: [
      {
        name: 'until',
        about: 'Return only records that are due before this time, such as @2026-12-24T08:00:00Z.',
        shape: TimeText.openapi({ example: '@2026-12-24T08:00:00Z' }),
      },
      {
        name: 'after',
        about: 'Pagination token: the `after` value of the previous page.',
        shape: z.string().regex(/^([0-9]{1,15}\.[0-9]{1,15})?$/),
      },
      {
        name: 'limit',
        about: 'Maximum number of records to return. A page is also limited to about 1 MiB.',
        shape: z.int().min(1).max(limits.FETCH_RECORDS_DEFAULT),
      },
    ],
    answers: { 200: { about: 'One page of delayed records, earliest first.', shape: ScheduledListShape } },
    problems: ['malformed', ...PROBLEMS],
    run: list,
  },
  {
    id: 'getScheduled',
    method: 'GET',
    path: ONE,
    leader: 'scheduled',
    needs: READS,
    tag: 'schedules',
    summary: 'Get a delayed record',
    answers: { 200: { about: 'The record, which has not been delivered yet.', shape: ScheduledShape } },
    problems: ABOUT_ONE,
    run: getOne,
  },
  {
    id: 'cancelScheduled',
    method: 'DELETE',
    path: ONE,
    leader: 'scheduled',
    needs: WRITES,
    tag: 'schedules',
    summary: 'Cancel a delayed record',
    answers: { 200: { about: 'The record is cancelled.', shape: ScheduledCancelledShape } },
    problems: [...ABOUT_ONE, 'invalid'],
    run: cancel,
  },
]

async function list({ broker }: ControlPath, { address: { topic }, query }: ControlCall): Promise<Response> {
  const until = query.get('until')
  const untilMs = until === undefined ? Infinity : readTime(until.replace(/^@/, ''), broker.nowMs(), 'until')
  if (untilMs instanceof Problem) return problemAnswer(untilMs)
  const limit = query.integer('limit', LIMIT_DEFAULT, 1, limits.FETCH_RECORDS_DEFAULT)
  if (limit instanceof Problem) return problemAnswer(limit)
  const behind = query.get('after') ?? ''
  const after = behind === '' ? null : readDuePlace(behind)
  if (after === null && behind !== '') {
    return problemAnswer(
      new Problem('malformed', 'after must be the `after` value of the previous page', { parameter: 'after' }),
    )
  }
  const image = broker.image.topicNamed(topic)
  if (image === null) return problemAnswer(problemOfSchedule(noTopic(topic), topic))
  const page = await broker.schedules.list(image.id, untilMs, limit, after)
  if ('kind' in page) return problemAnswer(problemOfSchedule(page, topic))
  const records = new RecordsWriter(broker.codec)
  const scheduled = page.scheduled.map((one) => scheduledText(one, topic, records)).join(',')
  const next = page.after === null ? null : duePlaceText(page.after)
  return jsonText(`{"scheduled":[${scheduled}],"after":${JSON.stringify(next)}}`)
}

async function getOne({ broker }: ControlPath, { address }: ControlCall): Promise<Response> {
  const { topic, scheduled } = address
  const image = broker.image.topicNamed(topic)
  if (image === null) return problemAnswer(problemOfSchedule(noTopic(topic), topic))
  const name = readScheduledName(scheduled)
  const found = name === null ? UNKNOWN : await broker.schedules.find(image.id, name)
  if ('kind' in found) return problemAnswer(problemOfSchedule(found, topic))
  return jsonText(scheduledText(found, topic, new RecordsWriter(broker.codec)))
}

async function cancel({ broker }: ControlPath, { address }: ControlCall): Promise<Response> {
  const { topic, scheduled } = address
  if (isScheduledCopy(scheduled)) {
    return problemAnswer(
      new Problem('invalid', 'This record is a delayed retry of a consumer group and cannot be cancelled'),
    )
  }
  const image = broker.image.topicNamed(topic)
  if (image === null) return problemAnswer(problemOfSchedule(noTopic(topic), topic))
  const name = readScheduledName(scheduled)
  const done = name === null ? UNKNOWN : await broker.schedules.cancel(image.id, name)
  return done.kind === 'cancelled'
    ? jsonAnswer({ id: scheduled, topic })
    : problemAnswer(problemOfSchedule(done, topic))
}

const UNKNOWN = { kind: 'unknown-scheduled' } as const

function noTopic(topic: string): { kind: 'unknown-topic'; topic: string; recentlyDeleted: false } {
  return { kind: 'unknown-topic', topic, recentlyDeleted: false }
}
