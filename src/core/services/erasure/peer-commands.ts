// The commands by which the broker that drives an erasure reaches coordinators and replicas.

import {
  ERASURE_SELECTION_SCHEMA,
  FOUND_SCHEDULES_SCHEMA,
  isErasureId,
  isObstacleList,
} from '../../cluster/metadata/index.ts'
import { type Infer, type InferByKind, limits, schema } from '../../foundation/base/index.ts'
import type { CoordinatorRefusal, PeerCommandCall, PeerProtocol } from '../coordinator/index.ts'

const {
  isBoolean,
  isCount,
  isPartitionNumber,
  isResourceName,
  isString,
  isTopicIdField,
  listOf,
  nullable,
  objectWith,
} = schema

export const JOBS_PER_COMMAND = 500

const COMMANDS = {
  /** Lists the queues of a topic that one partition of `__queues` has. */
  'erasure-queues': { coordinator: isCount, topicId: isTopicIdField },
  /** Cancels those of the jobs that are unfinished, and removes the texts of their attempts. */
  'erasure-jobs': {
    topicId: isTopicIdField,
    queue: isResourceName,
    jobs: listOf(objectWith({ partition: isPartitionNumber, offset: isCount }), JOBS_PER_COMMAND),
    waitMs: isCount,
  },
  /** Cancels the delayed records of a topic that have one of the keys, or with `areCopies` those that are copies. */
  'erasure-delayed': {
    topicId: isTopicIdField,
    selection: objectWith(ERASURE_SELECTION_SCHEMA),
    areCopies: isBoolean,
    isDryRun: isBoolean,
    waitMs: isCount,
  },
  /** Finds the schedules that write one of the keys, in these partitions of `__schedules`. */
  'erasure-schedules': {
    coordinators: listOf(isPartitionNumber),
    selection: objectWith(ERASURE_SELECTION_SCHEMA),
    waitMs: isCount,
  },
  /** Asks a broker whether its files are free of what the orders of an erasure cover. */
  'erasure-check': { id: isErasureId, round: isCount },
}

const QUEUE_SCHEMA = {
  queue: isResourceName,
  deadLetter: nullable(isResourceName),
  results: nullable(isResourceName),
  progress: nullable(isResourceName),
}
export type ErasedQueue = Infer<typeof QUEUE_SCHEMA>

const REPLIES = {
  'erasure-queue-list': { queues: listOf(objectWith(QUEUE_SCHEMA), limits.QUEUES_MAX) },
  'erasure-count': { count: isCount },
  'erasure-schedule-list': FOUND_SCHEDULES_SCHEMA,
  /** `proof` stays the same for as long as the broker's files stay free. */
  'erasure-confirmed': { proof: isString, at: isCount },
  'erasure-pending': { obstacles: isObstacleList },
}

export type ErasurePeerCommand = InferByKind<typeof COMMANDS>
export type ErasurePeerCommandOf<Kind> = Extract<ErasurePeerCommand, { kind: Kind }>
type Reply<Kind extends keyof typeof REPLIES> =
  InferByKind<typeof REPLIES, Kind | 'erasure-pending'> | CoordinatorRefusal

export interface ErasurePeerReplies {
  'erasure-queues': Reply<'erasure-queue-list'>
  'erasure-jobs': Reply<'erasure-count'>
  'erasure-delayed': Reply<'erasure-count'>
  'erasure-schedules': Reply<'erasure-schedule-list'>
  'erasure-check': Reply<'erasure-confirmed'>
}

export type ErasureCall = PeerCommandCall<ErasurePeerCommand, ErasurePeerReplies>

export const ERASURE_PROTOCOL: PeerProtocol<ErasurePeerCommand> = { commands: COMMANDS, replies: REPLIES }
