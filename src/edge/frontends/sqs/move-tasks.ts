// The actions that start, list and cancel the tasks that move messages out of a dead-letter queue. A task is stored in
// the metadata of that queue, and `MoveTaskRunner` performs it.

import { limits } from '../../../core/foundation/base/index.ts'
import { protectsData, type SqsMoveTask } from '../../../core/cluster/metadata/index.ts'
import { checkCopyTarget, checkProtection } from '../../operations/index.ts'
import { invalidParameter, SqsError } from './errors.ts'
import type { Parameters } from './parameters.ts'
import { alterQueue, countMessages, findSourcesInEffect, sourcesOf } from './queue-actions.ts'
import { isFifoName, parseQueueArn, type SqsCall, type SqsQueue } from './sqs-call.ts'

const RATE_PER_S_MAX = 500

export async function startMessageMoveTask(call: SqsCall, parameters: Parameters): Promise<object> {
  const source = await openByArn(call, parameters, 'SourceArn')
  if (sourcesOf(call, source.name).length === 0 && (await findSourcesInEffect(call, source.name)).length === 0)
    throw new SqsError('InvalidParameterValue', 'Source queue must be configured as a Dead Letter Queue.')
  const destination = parameters.string('DestinationArn')
    ? await openByArn(call, parameters, 'DestinationArn', 'produce')
    : null
  if (
    destination !== null &&
    (destination.id === source.id || isFifoName(destination.name) !== isFifoName(source.name))
  )
    throw invalidParameter(
      'DestinationArn',
      call.arnOf(destination.name),
      'It must be another queue of the same type as the source.',
    )
  if (destination !== null) await checkDestination(call, source, destination)
  const move: SqsMoveTask = {
    id: crypto.randomUUID(),
    by: call.caller.principal,
    status: 'RUNNING',
    destination: destination?.name ?? null,
    ratePerS: parameters.integer('MaxNumberOfMessagesPerSecond', 1, RATE_PER_S_MAX) ?? null,
    startedAt: call.broker.nowMs(),
    total: (await countMessages(call, source)).visible,
    moved: 0,
    failure: null,
  }
  const { sqs } = await alterQueue(call, source, { move })
  if (!sqs.moves.some(({ id }) => id === move.id))
    throw new SqsError(
      'InvalidParameterValue',
      'There is already a task running. Only one active task is allowed for a source queue arn at a given time.',
    )
  call.auditDetails = describeMove(move)
  return { TaskHandle: handleOf(source, move) }
}

/** Refuses a destination that would keep the messages of a protected queue less safely. */
export async function checkDestination({ broker }: SqsCall, source: SqsQueue, destination: SqsQueue): Promise<void> {
  const refusal = await (protectsData(destination.config)
    ? checkCopyTarget(broker, source.name, destination.name)
    : checkProtection(broker, source.name, 'move-messages', destination.name))
  if (refusal !== null) throw SqsError.of(refusal)
}

export async function listMessageMoveTasks(call: SqsCall, parameters: Parameters): Promise<object> {
  const source = await openByArn(call, parameters, 'SourceArn')
  const moves = source.sqs.moves.slice(0, parameters.integer('MaxResults', 1, limits.SQS_MOVE_TASKS_MAX) ?? 1)
  const Results = moves.map((move) => ({
    TaskHandle: move.status === 'RUNNING' ? handleOf(source, move) : undefined,
    Status: move.status,
    SourceArn: call.arnOf(source.name),
    DestinationArn: move.destination === null ? undefined : call.arnOf(move.destination),
    MaxNumberOfMessagesPerSecond: move.ratePerS ?? undefined,
    ApproximateNumberOfMessagesMoved: move.moved,
    ApproximateNumberOfMessagesToMove: move.total,
    FailureReason: move.failure ?? undefined,
    StartedTimestamp: move.startedAt,
  }))
  return { Results }
}

export async function cancelMessageMoveTask(call: SqsCall, parameters: Parameters): Promise<object> {
  const [name, id] = Buffer.from(parameters.requiredString('TaskHandle'), 'base64').toString().split('/', 2)
  const source = await call.findQueue(name, true)
  const move = source?.sqs.moves.find((one) => one.id === id && one.status === 'RUNNING')
  if (source === null || move === undefined)
    throw new SqsError('ResourceNotFoundException', 'No running task has this handle.')
  await alterQueue(call, source, { move: { ...move, status: 'CANCELLED' } })
  call.auditDetails = describeMove(move)
  return { ApproximateNumberOfMessagesMoved: move.moved }
}

function describeMove({ id, destination, ratePerS, total, moved }: SqsMoveTask): SqsCall['auditDetails'] {
  return {
    parameters: { destination: destination ?? '(the original queues)', ratePerS },
    // A running task stores its count only at intervals.
    result: { task: id, total, movedAtLeast: moved },
  }
}

function handleOf({ name }: SqsQueue, { id }: SqsMoveTask): string {
  return btoa(`${name}/${id}`)
}

async function openByArn(
  call: SqsCall,
  parameters: Parameters,
  parameter: string,
  operation = call.operation,
): Promise<SqsQueue> {
  const arn = parameters.requiredString(parameter)
  const name = parseQueueArn(arn)
  if (name === null) throw invalidParameter(parameter, arn, 'It must be the ARN of a queue.')
  const queue = await call.findQueue(name, true, operation)
  if (queue !== null) return queue
  throw new SqsError(
    'ResourceNotFoundException',
    `The resource that you specified for the ${parameter} parameter doesn't exist.`,
  )
}
