// Operations on recurring schedules. A schedule delivers its record to a topic, so managing it requires the `write`
// permission on that topic.

import { isName, limits } from '../../../core/base/index.ts'
import type { Broker } from '../../../core/broker/index.ts'
import type { CronsRefusal, ShownCron } from '../../../core/schedules/index.ts'
import { ProduceSession } from '../../../core/produce/index.ts'
import type { RecordSpans } from '../../../core/record/index.ts'
import { CronDeletedShape, CronListShape, CronPutShape, CronShape, cronText } from './cron-shapes.ts'
import { type GivenCron, readCronBody } from './cron-body.ts'
import { jsonItemsIn, Problem, type ProblemCode, problemOf, RecordsWriter } from '../../wire/index.ts'
import { NO_TOPIC_ID } from './trial-session.ts'
import { problemOfSchedule } from './schedule-refusal.ts'
import type { Caller } from '../../auth/index.ts'
import {
  jsonAnswer,
  jsonText,
  problemAnswer,
  PASSED_ON,
  type ControlCall,
  type ControlPath,
  type Operation,
} from '../../http/index.ts'

const ONE = '/v1/schedules/{schedule}'
const PROBLEMS: readonly ProblemCode[] = [
  ...(['unknown-schedule', 'loading', 'not-coordinator', 'partition-offline', 'shutting-down', 'disk-low'] as const),
  'outcome-unknown',
]
const told = { 200: { about: 'The schedule with its next run times.', shape: CronShape } }
const common = { leader: 'schedule', needs: 'admitted', tag: 'schedules' } as const

export const cronOperations: readonly Operation[] = [
  {
    id: 'listSchedules',
    method: 'GET',
    path: '/v1/schedules',
    ...common,
    summary: 'List recurring schedules',
    answers: {
      200: { about: 'The schedules whose topics the caller can read, ordered by name.', shape: CronListShape },
    },
    problems: PROBLEMS.filter((code) => code !== 'unknown-schedule'),
    run: list,
  },
  {
    id: 'getSchedule',
    method: 'GET',
    path: ONE,
    ...common,
    summary: 'Get a recurring schedule',
    answers: told,
    problems: PROBLEMS,
    run: (path, call) => withCron(path, call, 'read', (cron) => ({ cron })),
  },
  {
    id: 'putSchedule',
    method: 'PUT',
    path: ONE,
    ...common,
    summary: 'Create or replace a recurring schedule',
    body: { shape: CronPutShape, isOptional: false },
    answers: {
      200: { about: 'The schedule was replaced. If it was paused, it stays paused.', shape: CronShape },
      201: { about: 'The schedule was created.', shape: CronShape },
    },
    problems: ['malformed', 'invalid', 'limit-reached', 'record-too-large', 'key-required', 'unsupported', ...PROBLEMS],
    run: put,
  },
  {
    id: 'deleteSchedule',
    method: 'DELETE',
    path: ONE,
    ...common,
    summary: 'Delete a recurring schedule',
    answers: {
      200: {
        about: 'The schedule was deleted. A record that was already due may still be delivered.',
        shape: CronDeletedShape,
      },
    },
    problems: PROBLEMS,
    run: remove,
  },
  {
    id: 'pauseSchedule',
    method: 'POST',
    path: `${ONE}/pause`,
    ...common,
    summary: 'Pause a recurring schedule',
    answers: told,
    problems: PROBLEMS,
    run: (path, call) => withCron(path, call, 'write', ({ name }) => path.broker.schedules.crons.pause(name, true)),
  },
  {
    id: 'resumeSchedule',
    method: 'POST',
    path: `${ONE}/resume`,
    ...common,
    summary: 'Resume a paused schedule',
    answers: told,
    problems: PROBLEMS,
    run: (path, call) => withCron(path, call, 'write', ({ name }) => path.broker.schedules.crons.pause(name, false)),
  },
  {
    id: 'runSchedule',
    method: 'POST',
    path: `${ONE}/run`,
    ...common,
    summary: 'Run a schedule now',
    answers: told,
    problems: ['unknown-topic', ...PROBLEMS],
    run: (path, call) => withCron(path, call, 'write', ({ name }) => path.broker.schedules.crons.run(name)),
  },
]

function refused(refusal: CronsRefusal): Response {
  return problemAnswer(problemOfSchedule(refusal, ''))
}

function answerOf({ broker }: ControlPath, cron: ShownCron, status = 200): Response {
  return jsonText(cronText(cron, new RecordsWriter(broker.codec)), status)
}

/** Lists the schedules by merging the results of all schedule coordinators. */
async function list(path: ControlPath, { caller, headers, request }: ControlCall): Promise<Response> {
  const { crons } = path.broker.schedules
  const others = headers[PASSED_ON] === undefined ? crons.others() : { addresses: [] }
  if ('kind' in others) return refused(others)
  const [listed, ...answers] = await Promise.all([
    crons.list(),
    ...others.addresses.map((url) => path.askOther(request, caller, url)),
  ])
  if ('kind' in listed) return refused(listed)
  const records = new RecordsWriter(path.broker.codec)
  const found = new Map<string, string>()
  for (const cron of listed) if (caller.mayOnTopic('read', cron.topic)) found.set(cron.name, cronText(cron, records))
  for (const answer of answers) {
    if (answer.status !== 200) return answer
    // Parse only the name and retain the original JSON text, so that record values are preserved exactly.
    for (const text of jsonItemsIn(await answer.bytes())) found.set((JSON.parse(text) as { name: string }).name, text)
  }
  const sorted = [...found].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, text]) => text)
  return jsonText(`{"schedules":[${sorted.join(',')}]}`)
}

/** Looks up a schedule. If the caller may not describe its topic, the schedule is reported as unknown. */
async function cronFor(
  { broker }: ControlPath,
  caller: Caller,
  name: string,
): Promise<{ readonly cron: ShownCron } | CronsRefusal> {
  const found = await broker.schedules.crons.get(name)
  const isHidden = 'cron' in found && !caller.mayOnTopic('describe', found.cron.topic)
  return isHidden ? { kind: 'unknown-cron', name } : found
}

/** Looks up a schedule, checks that the caller has the `action` permission on its topic, and calls `run`. */
async function withCron(
  path: ControlPath,
  { address, caller }: ControlCall,
  action: 'read' | 'write',
  run: (cron: ShownCron) => { cron: ShownCron } | Promise<{ cron: ShownCron } | CronsRefusal>,
): Promise<Response> {
  const found = await cronFor(path, caller, address.schedule)
  if (!('cron' in found)) return refused(found)
  const denied = caller.topicsRefusal(action, [found.cron.topic])
  if (denied !== null) return problemAnswer(denied)
  const done = await run(found.cron)
  return 'cron' in done ? answerOf(path, done.cron) : refused(done)
}

async function remove(path: ControlPath, { address, caller }: ControlCall): Promise<Response> {
  const { crons } = path.broker.schedules
  const name = address.schedule
  const found = await cronFor(path, caller, name)
  if (!('cron' in found)) return refused(found)
  const denied = caller.topicsRefusal('write', [found.cron.topic])
  if (denied !== null) return problemAnswer(denied)
  const done = await crons.delete(name)
  return done.kind === 'cron-deleted' ? jsonAnswer({ name }) : refused(done)
}

async function put(path: ControlPath, { address, caller, body }: ControlCall): Promise<Response> {
  const { broker } = path
  const { crons } = broker.schedules
  const name = address.schedule
  if (!isName(name))
    return problemAnswer(new Problem('invalid', 'A schedule name must have 1 to 249 characters from A-Z a-z 0-9 . _ -'))
  const given = readCronBody(body, broker.codec)
  if (given instanceof Problem) return problemAnswer(given)
  const { topic, rule, missed } = given
  const fault = crons.faultOf(rule)
  if (fault !== null) return problemAnswer(Problem.at(`/${fault.of}`, fault.message))
  const before = await crons.get(name)
  if (!('cron' in before) && before.kind !== 'unknown-cron') return refused(before)
  const denied = caller.topicsRefusal('write', [topic])
  if (denied !== null) return problemAnswer(denied)
  if ('cron' in before && !caller.mayOnTopic('write', before.cron.topic)) {
    // The name belongs to a schedule that the caller may not change. Do not reveal that schedule's topic.
    return problemAnswer(caller.refusal('write', { schedule: name }))
  }
  // Validate the record first, because a rejected request must not create the topic.
  const unfit = recordProblem(broker, given)
  if (unfit !== null) return problemAnswer(unfit)
  // No client can receive an error at delivery time, so validate the record as if it were produced now.
  const session = await broker.openProduce({
    topic,
    partition: null,
    acks: 'all',
    timeoutMs: null,
    streaming: false,
    expectOffset: null,
    producer: null,
    idempotency: null,
    mayCreate: () => caller.mayOnTopic('create', topic),
  })
  if (!(session instanceof ProduceSession)) return problemAnswer(problemOf(session))
  let record!: Uint8Array
  given.readRecord({
    add(spans: RecordSpans, source, start, end) {
      session.add(spans, source, start, end)
      record = crons.recordOf(session.topic.id, spans)
    },
  })
  session.abandon()
  if (session.refusal !== null) return problemAnswer(problemOf(session.refusal))
  const done = await crons.put({ name, rule, missed, topic, record })
  return 'cron' in done ? answerOf(path, done.cron, done.isNew ? 201 : 200) : refused(done)
}

/** Applies the checks that do not depend on the topic to a schedule's record. Returns null if the record is valid. */
function recordProblem({ schedules }: Broker, given: GivenCron): Problem | null {
  let bytes = 0
  const problem = given.readRecord({
    add(spans: RecordSpans) {
      bytes = schedules.crons.recordOf(NO_TOPIC_ID, spans).length
    },
  })
  if (problem !== null) return problem
  if (bytes === 0) return Problem.at('/record', 'must be exactly one record')
  const bytesMax = limits.CRON_RECORD_BYTES_MAX
  if (bytes <= bytesMax) return null
  const detail = `The record is ${bytes} bytes, which exceeds the limit of ${bytesMax} bytes for a schedule`
  return new Problem('record-too-large', detail, { record: 0, bytes, recordBytesMax: bytesMax })
}
