// The metadata that makes a topic an SQS queue. Every broker has it, and so can validate a message
// without asking the queue's coordinator.

import { type Infer, limits, schema, type Validator } from '../../foundation/base/index.ts'

const { isBoolean, isCount, isObject, isResourceName, listOf, nullable, objectWith, oneOf, stringUpTo } = schema

const ATTRIBUTES_MAX = 64
const isText = stringUpTo(1_024)
/** Only `RedriveAllowPolicy` can have more than 1,024 characters. */
const isAttributeValue = stringUpTo(4_096)

/** Attributes by their SQS names. The SQS API validates and interprets them. */
export const isSqsAttributes = (value: unknown): value is Readonly<Record<string, string>> =>
  isObject(value) && Object.keys(value).length <= ATTRIBUTES_MAX && Object.values(value).every(isAttributeValue)

const isTag = ((value) => listOf(isText, 2)(value) && value.length === 2) as Validator<readonly [string, string]>
export const isSqsTags = listOf(isTag, limits.SQS_TAGS_MAX)

const MOVE_TASK_SCHEMA = {
  id: isText,
  /** The principal with whose permissions the task runs. */
  by: isText,
  status: oneOf('RUNNING', 'COMPLETED', 'CANCELLED', 'FAILED'),
  /** Null if each message returns to the queue that it came from. */
  destination: nullable(isResourceName),
  ratePerS: nullable(isCount),
  startedAt: isCount,
  /** The number of visible messages when the task started. The task moves no more than that. */
  total: isCount,
  moved: isCount,
  /** The queue's total of completed messages, less `moved`. It reveals the moves since the last save. */
  othersCompleted: schema.optional(isCount),
  failure: nullable(isText),
}

/** A task that moves messages out of a dead-letter queue. */
export type SqsMoveTask = Infer<typeof MOVE_TASK_SCHEMA>
export const isSqsMoveTask = objectWith(MOVE_TASK_SCHEMA)

const SQS_QUEUE_SCHEMA = {
  /** False until the topic's queue has been created. Until then, SQS clients do not see the topic. */
  isComplete: isBoolean,
  modifiedAt: isCount,
  /** The attributes that a client has set. */
  attributes: isSqsAttributes,
  tags: isSqsTags,
  /** The latest move tasks, newest first. Only the first can be running. */
  moves: listOf(isSqsMoveTask, limits.SQS_MOVE_TASKS_MAX),
}

export type SqsQueueMetadata = Infer<typeof SQS_QUEUE_SCHEMA>
export const isSqsQueueMetadata = objectWith(SQS_QUEUE_SCHEMA)
