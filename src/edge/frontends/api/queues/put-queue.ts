// Creates or updates a queue: checks the request, prepares the topics that it names, and reports what needs attention.

import { isReservedName, refusedCopies } from '../../../../core/cluster/metadata/index.ts'
import { isValidResourceName } from '../../../../core/foundation/base/index.ts'
import { pushOrigin, QUEUE_SETTINGS } from '../../../../core/services/queues/index.ts'
import type { AuthenticatedCaller } from '../../../auth/index.ts'
import {
  authorizeRecordCopyToTopics,
  type ControlPathDeps,
  type ControlRequestContext,
  jsonResponse,
  problemResponse,
  withAuditedSettings,
  type ChangeRequestContext,
} from '../../../http/index.ts'
import { observedEffect, type Effect, changeQueue } from '../../../operations/index.ts'
import {
  omitUndefined,
  parseJsonWithSchema,
  parseStartParameter,
  Problem,
  refusalToProblem,
  queueRefusalToProblem,
  QueuePutRequestSchema,
  planFields,
} from '../../../wire/index.ts'
import { parsePushUpdate } from './push.ts'
import { buildQueueView } from './queue-view.ts'
import { prepareResultsTopic } from './results-topic.ts'
import { createTopicOfQueue } from './topic-creation.ts'

type PutQueueBody = ReturnType<typeof QueuePutRequestSchema.parse>

export async function putQueue(path: ControlPathDeps, call: ChangeRequestContext): Promise<Response> {
  const { broker } = path
  const { address, caller, body } = call
  const { topic, queue } = address
  const given = body.length === 0 ? {} : parseJsonWithSchema(QueuePutRequestSchema, body)
  if (given instanceof Problem) return problemResponse(given)
  const { from: text = 'earliest', push: givenPush, paused: isPausedIfNew, ...settings } = given
  const from = parseStartParameter(text, broker.nowMs(), false, 'from')
  if (from instanceof Problem) return problemResponse(from)
  const denied = await validateSettings(path, call, given)
  if (denied !== null) return problemResponse(denied)
  const push = await parsePushUpdate(path, caller, topic, givenPush)
  if (push instanceof Problem) return problemResponse(push)
  const deadLetterIfNew = await chooseDefaultDeadLetter(path, call, given)
  if (deadLetterIfNew instanceof Problem) return problemResponse(deadLetterIfNew)
  const effects = await prepareTopics(path, call, given)
  if (effects instanceof Response) return effects
  const request = {
    topic,
    queue,
    settings: omitUndefined(settings),
    push,
    mayChangePushQueue: caller.mayOnTopic('push', topic),
    deadLetterIfNew,
    isPausedIfNew,
    from,
  }
  const put = await changeQueue(broker, call, queue, { kind: 'put', request })
  if ('kind' in put) {
    const needsLogin = put.kind === 'push-queue-protected' && caller.isAnonymous
    return problemResponse(needsLogin ? caller.refusal('push', { topic }) : queueRefusalToProblem(put, topic))
  }
  const described = put.queue!
  if (put.isNew === true && given.deadLetter === undefined && described.settings.deadLetter === null)
    effects.unshift(observedEffect('no-dead-letter', missingDeadLetterWarning(caller, defaultDeadLetterOf(address))))
  const view = buildQueueView(broker, caller, topic, described, put.isPushNew === true ? push?.secretIfNew : undefined)
  const plan = planFields([...effects, ...put.effects], call.isDryRun)
  if (call.isDryRun) return jsonResponse({ ...view, ...plan })
  const current = described.settings.push
  return withAuditedSettings(jsonResponse({ ...view, ...plan }, put.isNew ? 201 : 200), {
    ...((push !== undefined || put.isPushChanged) && { push: current === null ? 'off' : pushOrigin(current.url) }),
    ...(put.isPushChanged && Object.keys(settings).length > 0 && { changed: Object.keys(settings).join() }),
    ...(settings.deleteDone === true && { deleteDone: 'true' }),
  })
}

/** Returns an error if a setting names an unsuitable topic or needs a permission that the caller lacks. */
async function validateSettings(
  path: ControlPathDeps,
  { address: { topic }, caller }: ControlRequestContext,
  given: PutQueueBody,
): Promise<Problem | null> {
  for (const [name, { kind }] of Object.entries(QUEUE_SETTINGS)) {
    const target = given[name as keyof PutQueueBody]
    if (kind !== 'topic' || typeof target !== 'string') continue
    if (target === topic) return Problem.at(`/${name}`, 'must differ from the topic of the queue')
    if (isReservedName(path.broker.image, target)) return refusalToProblem({ kind: 'internal-topic', topic: target })
    const refusal = await authorizeRecordCopyToTopics(path, caller, [target])
    if (refusal !== null) return refusal
  }
  const { deadLetter = null, deleteDone, paused } = given
  const unfit = deadLetter === null ? null : await validateDeadLetterTopic(path, caller, deadLetter)
  // The `deleteDone` setting deletes processed records from the topic, so enabling it requires the `alter` permission
  // on the topic, as pausing does.
  return unfit ?? (deleteDone === true || paused === true ? caller.topicsRefusal('alter', [topic]) : null)
}

function defaultDeadLetterOf({ topic, queue }: ControlRequestContext['address']): string {
  return `${topic}.${queue}.dead`
}

/** Returns the dead-letter topic for a new queue that names none, or null if the caller cannot use the default. */
async function chooseDefaultDeadLetter(
  path: ControlPathDeps,
  { address, caller }: ControlRequestContext,
  { deadLetter }: PutQueueBody,
): Promise<string | Problem | null> {
  const name = defaultDeadLetterOf(address)
  const unfit = await validateDeadLetterTopic(path, caller, name)
  if (unfit === null) return name
  if (deadLetter !== undefined || unfit.code !== 'invalid' || !isValidResourceName(address.queue)) return null
  const known = await path.broker.queues.describe(address)
  const isNew =
    path.broker.image.topicNamed(address.topic) === null || ('kind' in known && known.kind === 'unknown-queue')
  return isNew ? unfit : null
}

/** Creates the topic of the queue and its results topic. Returns a response if that ends the request. */
async function prepareTopics(
  path: ControlPathDeps,
  call: ChangeRequestContext,
  { results = null, deadLetter = defaultDeadLetterOf(call.address) }: PutQueueBody,
): Promise<Response | Effect[]> {
  if (results !== null && results === deadLetter)
    return problemResponse(Problem.at('/results', 'must differ from the dead-letter topic'))
  return (await createTopicOfQueue(path, call)) ?? (results === null ? [] : prepareResultsTopic(path, results, call))
}

/**
 * Builds the warning that a new queue has no dead-letter topic, because the caller lacks a permission on the default
 * dead-letter topic.
 */
function missingDeadLetterWarning(caller: AuthenticatedCaller, topic: string): string {
  const action = caller.mayOnTopic('write', topic) ? 'create' : 'write'
  return (
    `The queue has no dead-letter topic, because you do not have the \`${action}\` permission for topic "${topic}". ` +
    'Dead records stay in the queue and are not copied. Grant the permission, then set "deadLetter" on the queue.'
  )
}

/** Returns an error if the topic `name` cannot be used as a dead-letter topic, otherwise null. */
async function validateDeadLetterTopic(
  path: ControlPathDeps,
  caller: AuthenticatedCaller,
  name: string,
): Promise<Problem | null> {
  if (!isValidResourceName(name))
    return Problem.at(
      '/deadLetter',
      `"${name}" is not a valid topic name. Choose another dead-letter topic, or set null.`,
    )
  const denied = await authorizeRecordCopyToTopics(path, caller, [name])
  const topic = denied === null ? path.broker.image.topicNamed(name) : null
  if (topic === null) return denied
  const refused = refusedCopies(path.broker.metadataRouteOf(topic).config)
  if (refused === 'none') return null
  const why =
    refused === 'all' ? 'has a key index and cannot take dead records' : 'is compacted and could discard dead records'
  return Problem.at('/deadLetter', `topic "${name}" ${why}. Set "deadLetter" to another topic or to null.`)
}
