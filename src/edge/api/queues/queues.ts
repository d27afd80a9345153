// Queue operations under /v1/topics/{topic}/queues. Record delivery is in queue-records.ts.

import { isInternalName, isName } from '../../../core/base/index.ts'
import type { AppendedRange, QueuesRefusal, Settlement } from '../../../core/queues/index.ts'
import type { Caller } from '../../auth/index.ts'
import { Problem, problemOf, readShape, readStart, type ProblemCode } from '../../wire/index.ts'
import { problemOfQueue } from './queue-refusal.ts'
import {
  QueueAck,
  QueueDeletedShape,
  QueueExtend,
  QueueListShape,
  QueueNack,
  QueuePut,
  QueuePutShape,
  QueueRedrive,
  QueueRedriveShape,
  QueueShape,
  type QueueView,
  queueView,
  SettledShape,
} from './schemas.ts'
import { readReceipts } from './receipt.ts'
import {
  jsonAnswer,
  problemAnswer,
  PASSED_ON,
  copiesRefusal,
  defined,
  type ControlCall,
  type ControlPath,
  type Operation,
} from '../../http/index.ts'

const QUEUE = '/v1/topics/{topic}/queues/{queue}'
const READS = [['read', 'topic']] as const
/**
 * Consuming requires more than `read`, so that a read-only client cannot take records away from the queue's receivers.
 */
const CONSUMES = [
  ['read', 'topic'],
  ['consume', 'queue'],
] as const
const ALTERS = [['alter', 'topic']] as const
const ABOUT_QUEUE: readonly ProblemCode[] = [
  ...(['internal-topic', 'unknown-topic', 'unknown-queue', 'loading', 'not-coordinator'] as const),
  ...(['partition-offline', 'shutting-down'] as const),
]
const CHANGES: readonly ProblemCode[] = [...ABOUT_QUEUE, 'disk-low', 'outcome-unknown']
/**
 * Errors of the operations that remove dead records. A dead record can be removed only after it has been copied to the
 * dead-letter topic.
 */
const AFTER_COPIES: readonly ProblemCode[] = [...CHANGES, 'copies-pending']
const SETTLES: readonly ProblemCode[] = ['malformed', 'invalid', 'lease-lost', ...CHANGES]
const settled = { 200: { about: 'The number of records affected.', shape: SettledShape } }

export const queueOperations: readonly Operation[] = [
  {
    id: 'listQueues',
    method: 'GET',
    path: '/v1/topics/{topic}/queues',
    leader: 'queue',
    needs: READS,
    tag: 'queues',
    summary: 'List the queues of a topic',
    answers: { 200: { about: 'The queues of the topic, ordered by name.', shape: QueueListShape } },
    problems: ABOUT_QUEUE.filter((code) => code !== 'unknown-queue'),
    run: listQueues,
  },
  {
    id: 'getQueue',
    method: 'GET',
    path: QUEUE,
    leader: 'queue',
    needs: READS,
    tag: 'queues',
    summary: 'Get a queue',
    answers: { 200: { about: 'The queue with its settings and record counts.', shape: QueueShape } },
    problems: ABOUT_QUEUE,
    run: getQueue,
  },
  {
    id: 'putQueue',
    method: 'PUT',
    path: QUEUE,
    leader: 'queue',
    needs: CONSUMES,
    tag: 'queues',
    summary: 'Create or update a queue',
    body: { shape: QueuePutShape, isOptional: true },
    answers: {
      200: { about: 'The queue already existed and now has the given settings.', shape: QueueShape },
      201: { about: 'The queue was created.', shape: QueueShape },
    },
    problems: [
      ...CHANGES.filter((code) => code !== 'unknown-queue'),
      'malformed',
      'invalid',
      'queue-differs',
      'limit-reached',
      'unsupported',
    ],
    run: putQueue,
  },
  {
    id: 'deleteQueue',
    method: 'DELETE',
    path: QUEUE,
    leader: 'queue',
    needs: ALTERS,
    tag: 'queues',
    summary: 'Delete a queue',
    answers: { 200: { about: 'The queue was deleted.', shape: QueueDeletedShape } },
    problems: AFTER_COPIES,
    run: deleteQueue,
  },
  {
    id: 'ackRecords',
    method: 'POST',
    path: `${QUEUE}/ack`,
    leader: 'queue',
    needs: CONSUMES,
    label: 'settle',
    tag: 'queues',
    summary: 'Acknowledge records',
    body: { shape: QueueAck, isOptional: false },
    answers: settled,
    problems: SETTLES,
    run: (path, call) => settle(path, call, QueueAck, () => ({ kind: 'ack' })),
  },
  {
    id: 'ackRecord',
    method: 'DELETE',
    path: `${QUEUE}/leases/{receipt}`,
    leader: 'queue',
    needs: CONSUMES,
    label: 'settle',
    tag: 'queues',
    summary: 'Acknowledge one record',
    answers: settled,
    problems: SETTLES,
    run: (path, call) => settleAll(path, call, [call.address.receipt], { kind: 'ack' }),
  },
  {
    id: 'nackRecords',
    method: 'POST',
    path: `${QUEUE}/nack`,
    leader: 'queue',
    needs: CONSUMES,
    label: 'settle',
    tag: 'queues',
    summary: 'Report that records failed',
    body: { shape: QueueNack, isOptional: false },
    answers: settled,
    problems: SETTLES,
    run: (path, call) =>
      settle(path, call, QueueNack, ({ delayMs = null, dead: isDead = false, reason = null }) => {
        return { kind: 'nack', delayMs, isDead, reason }
      }),
  },
  {
    id: 'releaseRecords',
    method: 'POST',
    path: `${QUEUE}/release`,
    leader: 'queue',
    needs: CONSUMES,
    label: 'settle',
    tag: 'queues',
    summary: 'Return records to the queue without counting an attempt',
    body: { shape: QueueAck, isOptional: false },
    answers: settled,
    problems: SETTLES,
    run: (path, call) => settle(path, call, QueueAck, () => ({ kind: 'release' })),
  },
  {
    id: 'extendLeases',
    method: 'POST',
    path: `${QUEUE}/extend`,
    leader: 'queue',
    needs: CONSUMES,
    label: 'settle',
    tag: 'queues',
    summary: 'Extend the leases of records',
    body: { shape: QueueExtend, isOptional: false },
    answers: settled,
    problems: SETTLES,
    run: (path, call) => settle(path, call, QueueExtend, ({ leaseMs }) => ({ kind: 'extend', leaseMs })),
  },
  {
    id: 'redrive',
    method: 'POST',
    path: `${QUEUE}/redrive`,
    leader: 'queue',
    needs: ALTERS,
    tag: 'queues',
    summary: 'Requeue dead records',
    body: { shape: QueueRedriveShape, isOptional: true },
    answers: settled,
    problems: ['malformed', 'invalid', ...AFTER_COPIES],
    run: redrive,
  },
  {
    id: 'discardDead',
    method: 'DELETE',
    path: `${QUEUE}/dead`,
    leader: 'queue',
    needs: ALTERS,
    tag: 'queues',
    summary: 'Discard dead records',
    answers: settled,
    problems: AFTER_COPIES,
    run: (path, { address }) => settleDead(path, address, 'discard-dead', Infinity),
  },
]

function refused(refusal: QueuesRefusal, topic: string): Response {
  return problemAnswer(problemOfQueue(refusal, topic))
}

function seenBy(caller: Caller): (topic: string) => boolean {
  return (topic) => caller.mayOnTopic('describe', topic)
}

/** Lists the queues of a topic by merging the results of all queue coordinators. */
async function listQueues(
  path: ControlPath,
  { address: { topic }, caller, headers, request }: ControlCall,
): Promise<Response> {
  const { queues } = path.broker
  const others = headers[PASSED_ON] === undefined ? queues.others() : { addresses: [] }
  if ('kind' in others) return refused(others, topic)
  const [listed, ...answers] = await Promise.all([
    queues.list(topic),
    ...others.addresses.map((url) => path.askOther(request, caller, url)),
  ])
  if ('kind' in listed) return refused(listed, topic)
  const found = listed.map((queue) => queueView(queue, topic, seenBy(caller)))
  for (const answer of answers) {
    if (answer.status !== 200) return answer
    found.push(...((await answer.json()) as { queues: QueueView[] }).queues)
  }
  return jsonAnswer({ queues: found.sort((a, b) => (a.queue < b.queue ? -1 : 1)) })
}

async function getQueue({ broker }: ControlPath, { address, caller }: ControlCall): Promise<Response> {
  const { topic } = address
  const described = await broker.queues.describe(address)
  if (!('settings' in described)) return refused(described, topic)
  return jsonAnswer(queueView(described, topic, seenBy(caller)))
}

async function putQueue(path: ControlPath, { address, caller, body }: ControlCall): Promise<Response> {
  const { broker } = path
  const given = body.length === 0 ? {} : readShape(QueuePut, body)
  if (given instanceof Problem) return problemAnswer(given)
  const { from: text = 'earliest', ...settings } = given
  const from = readStart(text, broker.nowMs(), false, 'from')
  if (from instanceof Problem) return problemAnswer(from)
  const { topic, queue } = address
  const { deadLetter = null } = settings
  if (deadLetter === topic) return problemAnswer(Problem.at('/deadLetter', 'must differ from the topic of the queue'))
  if (deadLetter !== null && isInternalName(deadLetter)) {
    return problemAnswer(problemOf({ kind: 'internal-topic', topic: deadLetter }))
  }
  const denied =
    (deadLetter === null ? null : await lettersRefusal(path, caller, deadLetter)) ??
    // `deleteDone` trims the topic, so it requires the `alter` permission.
    (settings.deleteDone === true ? caller.topicsRefusal('alter', [topic]) : null)
  if (denied !== null) return problemAnswer(denied)
  const own = `${topic}.${queue}.dead`
  const unfit = await lettersRefusal(path, caller, own)
  if (settings.deadLetter === undefined && unfit?.code === 'invalid' && isName(queue)) {
    const known = await broker.queues.describe(address)
    if ('kind' in known && known.kind === 'unknown-queue') return problemAnswer(unfit)
  }
  const deadLetterIfNew = unfit === null ? own : null
  const put = await broker.queues.put({ topic, queue, settings: defined(settings), deadLetterIfNew, from })
  return 'queue' in put && 'isNew' in put
    ? jsonAnswer(queueView(put.queue, topic, seenBy(caller)), put.isNew ? 201 : 200)
    : refused(put, topic)
}

/** Returns an error if the topic `name` cannot be used as a dead-letter topic, otherwise null. */
async function lettersRefusal(path: ControlPath, caller: Caller, name: string): Promise<Problem | null> {
  if (!isName(name))
    return Problem.at(
      '/deadLetter',
      `"${name}" is not a valid topic name. Choose another dead-letter topic, or set null.`,
    )
  const denied = await copiesRefusal(path, caller, [name])
  const topic = denied === null ? path.broker.image.topicNamed(name) : null
  if (topic === null || path.broker.pictureOf(topic).config.cleanup === 'delete') return denied
  return Problem.at(
    '/deadLetter',
    `topic "${name}" is compacted and could discard dead records. Choose another dead-letter topic, or set null.`,
  )
}

async function deleteQueue({ broker }: ControlPath, { address }: ControlCall): Promise<Response> {
  const { topic, queue } = address
  const reply = await broker.queues.delete(address)
  return reply.kind === 'deleted' ? jsonAnswer({ topic, queue }) : refused(reply, topic)
}

type SettleShape = typeof QueueAck | typeof QueueNack | typeof QueueExtend

async function settle<Shape extends SettleShape>(
  path: ControlPath,
  call: ControlCall,
  shape: Shape,
  settlementOf: (given: ReturnType<Shape['parse']>) => Settlement,
): Promise<Response> {
  const given = readShape(shape, call.body) as ReturnType<Shape['parse']> | Problem
  return given instanceof Problem ? problemAnswer(given) : settleAll(path, call, given.receipts, settlementOf(given))
}

async function settleAll(
  { broker }: ControlPath,
  { address: { topic, queue }, caller }: ControlCall,
  texts: readonly string[],
  settlement: Settlement,
): Promise<Response> {
  const receipts = readReceipts(texts, caller)
  if (receipts instanceof Problem) return problemAnswer(receipts)
  const done = await broker.queues.settle({ topic, queue, receipts, settlement })
  if ('kind' in done) return refused(done, topic)
  const lost = done.lost.map((i) => texts[i])
  const count = texts.length - lost.length
  if (lost.length === 0) return jsonAnswer({ count })
  const detail =
    `${lost.length} of ${texts.length} receipts are no longer valid: their leases expired or the records were ` +
    'already settled'
  return problemAnswer(new Problem('lease-lost', detail, { lost, count }, count === 0 ? 'none' : 'partial'))
}

function redrive(path: ControlPath, { address, body }: ControlCall): Response | Promise<Response> {
  const given = body.length === 0 ? {} : readShape(QueueRedrive, body)
  if (given instanceof Problem) return problemAnswer(given)
  const [from, until] = (['from', 'until'] as const).map((name) => {
    const text = given[name]
    return text === undefined ? undefined : readStart(text, path.broker.nowMs(), false, name)
  })
  if (from instanceof Problem) return problemAnswer(from)
  if (until instanceof Problem) return problemAnswer(until)
  return settleDead(path, address, 'redrive', given.limit ?? Infinity, defined({ from, until }))
}

async function settleDead(
  { broker }: ControlPath,
  address: ControlCall['address'],
  kind: 'redrive' | 'discard-dead',
  limit: number,
  range: AppendedRange = {},
): Promise<Response> {
  const done = await broker.queues.settleDead(address, kind, limit, range)
  return 'kind' in done ? refused(done, address.topic) : jsonAnswer({ count: done.count })
}
