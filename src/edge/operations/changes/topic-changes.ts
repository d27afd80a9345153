// The operations that create, change, trim and delete topics.

import type { Partitioner } from '../../../core/foundation/base/index.ts'
import type { Broker as CoreBroker } from '../../../core/broker/index.ts'
import { type TopicCommand, type TopicConfigPatch, isReservedName } from '../../../core/cluster/metadata/index.ts'
import type { AuthenticatedCaller } from '../../auth/index.ts'
import { type Broker, coreOf } from '../broker.ts'

export type TopicChangeReply = Awaited<ReturnType<CoreBroker['submit']>>

export function submitTopicChange(broker: Broker, command: TopicCommand): Promise<TopicChangeReply> {
  return coreOf(broker).submit(command)
}

export function trimPartition(
  broker: Broker,
  topic: string,
  partition: number,
  beforeOffset: number,
): ReturnType<CoreBroker['trim']> {
  return coreOf(broker).trim(topic, partition, beforeOffset)
}

/** Creates a topic on its first use, if automatic creation is enabled and the caller has the `create` permission. */
export async function ensureTopic(
  broker: Broker,
  caller: AuthenticatedCaller,
  name: string,
  fields?: { readonly config: TopicConfigPatch; readonly partitioner?: Partitioner },
): Promise<TopicChangeReply | { readonly kind: 'may-not-create'; readonly topic: string }> {
  const topic = broker.image.topicNamed(name)
  if (topic !== null) return { kind: 'exists', topic }
  if (!broker.autoCreates || isReservedName(broker.image, name)) return { kind: 'unknown-topic', name }
  if (!caller.mayOnTopic('create', name)) return { kind: 'may-not-create', topic: name }
  return submitTopicChange(broker, { kind: 'create-topic', name, isAuto: true, ...fields })
}
