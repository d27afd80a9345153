// Commands and replies of the attempt history's state machine. Other brokers send the same objects.

import { type InferByKind, schema } from '../../../foundation/base/index.ts'
import { BATCH_ENTRIES_MAX, ENTRY_BATCH_SCHEMA } from './entry-batch.ts'
import { STREAM_BATCH_SCHEMA } from './records.ts'
import { isStreamName } from './stream.ts'

const { integerBetween, isBoolean, isCount, isPartitionNumber, listOf, nonEmptyListOf, optional, strictObject } = schema

export const ATTEMPT_COMMAND_SCHEMAS = {
  /** Stores batches. All their streams must have the same coordinator. */
  'add-attempts': { batches: nonEmptyListOf(strictObject(STREAM_BATCH_SCHEMA), BATCH_ENTRIES_MAX) },
  /** Reads the matching entries of the streams of one owner, newest first. */
  'list-attempts': {
    streams: nonEmptyListOf(isStreamName, 3),
    /** For each stream, the position below which to read. A stream without one is read from its end. */
    before: listOf(isCount, 3),
    limit: integerBetween(1, BATCH_ENTRIES_MAX),
    partition: optional(isPartitionNumber),
    offset: optional(isCount),
    isDelivered: optional(isBoolean),
    subject: optional(schema.isString),
  },
  /** Removes the texts that a worker or an endpoint has supplied from the entries of some jobs. */
  'erase-attempt-texts': {
    streams: nonEmptyListOf(isStreamName, 3),
    jobs: listOf(strictObject({ partition: isPartitionNumber, offset: isCount }), BATCH_ENTRIES_MAX),
  },
}

export const ATTEMPT_REPLY_SCHEMAS = {
  /** `dropped` lists the indexes of the batches that were not stored. */
  'attempts-added': { dropped: listOf(isCount) },
  /** `before` continues the listing. */
  'attempts-listed': { ...ENTRY_BATCH_SCHEMA, before: listOf(isCount, 3), isMore: isBoolean },
  /** With `isMore`, the command must be repeated. */
  'attempt-texts-erased': { isMore: isBoolean },
}

export type AddAttemptsCommand = InferByKind<typeof ATTEMPT_COMMAND_SCHEMAS, 'add-attempts'>
export type ListAttemptsCommand = InferByKind<typeof ATTEMPT_COMMAND_SCHEMAS, 'list-attempts'>
export type EraseTextsCommand = InferByKind<typeof ATTEMPT_COMMAND_SCHEMAS, 'erase-attempt-texts'>
export type TextsErased = InferByKind<typeof ATTEMPT_REPLY_SCHEMAS, 'attempt-texts-erased'>
export type AttemptsAdded = InferByKind<typeof ATTEMPT_REPLY_SCHEMAS, 'attempts-added'>
export type AttemptsListed = InferByKind<typeof ATTEMPT_REPLY_SCHEMAS, 'attempts-listed'>

/** `expire` removes old batches and the streams of deleted topics. */
export type AttemptCommand = AddAttemptsCommand | ListAttemptsCommand | EraseTextsCommand | { readonly kind: 'expire' }
export type AttemptReply = AttemptsAdded | AttemptsListed | TextsErased | { readonly kind: 'expired' }
