// Describes how to find the coordinator for a request. The request can concern a group, a queue, delayed records or a
// recurring schedule.

import type { Broker } from '../../../core/broker/index.ts'
import { GROUPS_TOPIC, QUEUES_TOPIC, SCHEDULES_TOPIC } from '../../../core/cluster/metadata/index.ts'
import {
  groupRefusalToProblem,
  queueRefusalToProblem,
  scheduleRefusalToProblem,
  type Problem,
} from '../../wire/index.ts'
import type { RouteParams } from '../../http/index.ts'

type NotCoordinatorRefusal = NonNullable<ReturnType<Broker['groups']['remoteCoordinator']>>
type GroupRefusal = Parameters<typeof groupRefusalToProblem>[0]
type QueueRefusal = Parameters<typeof queueRefusalToProblem>[0]
type ScheduleRefusal = Parameters<typeof scheduleRefusalToProblem>[0]

/** The feature-specific steps of routing one request to its coordinator. `Refusal` is the feature's error type. */
export interface CoordinatorLookup<Refusal> {
  /** The topics that this broker's metadata must contain before the broker can look up the coordinator. */
  readonly topics: readonly string[]
  /** Creates the internal topic for a PUT request, and resolves to null on success. Absent if no route creates it. */
  readonly ensureTopic?: () => Promise<Refusal | null>
  /**
   * Identifies the coordinator if it is another broker. Returns null if the request is handled locally. List requests
   * are always handled locally: they have an empty name, and their handlers query the other coordinators.
   */
  readonly findRemote: () => NotCoordinatorRefusal | null
  readonly toProblem: (refusal: Refusal | NotCoordinatorRefusal) => Problem
}

export function createGroupCoordinatorLookup(broker: Broker, { group }: RouteParams): CoordinatorLookup<GroupRefusal> {
  return {
    topics: [GROUPS_TOPIC],
    ensureTopic: () => broker.groups.ensureTopic(),
    findRemote: () => (group === '' ? null : broker.groups.remoteCoordinator(group)),
    toProblem: (refusal) => groupRefusalToProblem(refusal, broker.image),
  }
}

export function createQueueCoordinatorLookup(broker: Broker, address: RouteParams): CoordinatorLookup<QueueRefusal> {
  const { topic, queue } = address
  return {
    topics: [topic, QUEUES_TOPIC],
    // A queue cannot be created on a nonexistent topic, so such a request does not create `__queues` either.
    ensureTopic: async () => (broker.image.topicNamed(topic) === null ? null : broker.queues.ensureTopic()),
    findRemote: () => (queue === '' ? null : broker.queues.remoteCoordinator(address)),
    toProblem: (refusal) => queueRefusalToProblem(refusal, topic),
  }
}

export function createDelayedRecordCoordinatorLookup(
  broker: Broker,
  { topic }: RouteParams,
): CoordinatorLookup<ScheduleRefusal> {
  return {
    topics: [topic, SCHEDULES_TOPIC],
    findRemote: () => {
      const image = broker.image.topicNamed(topic)
      return image === null ? null : broker.schedules.remoteCoordinator(image.id)
    },
    toProblem: (refusal) => scheduleRefusalToProblem(refusal, topic),
  }
}

export function createCronCoordinatorLookup(
  broker: Broker,
  { schedule }: RouteParams,
): CoordinatorLookup<ScheduleRefusal> {
  return {
    topics: [SCHEDULES_TOPIC],
    ensureTopic: () => broker.schedules.ensureTopic(),
    findRemote: () => (schedule === '' ? null : broker.schedules.crons.remoteCoordinator(schedule)),
    toProblem: (refusal) => scheduleRefusalToProblem(refusal, ''),
  }
}
