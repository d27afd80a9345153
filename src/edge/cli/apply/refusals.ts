// Predicts the changes to topics that a broker would refuse, so that `apply` fails before its first change.

import { KAFKA_PARTITIONS_MESSAGE } from '../../../core/cluster/metadata/index.ts'
import { groupOf, labelOf, losesPartitions, type Resource, type Settings } from './resources.ts'

/** Returns one message for each refusal. `existing` has the resources of the cluster by label. */
export function predictRefusals(declared: readonly Resource[], existing: ReadonlyMap<string, Resource>): string[] {
  return declared
    .filter(({ kind }) => kind === 'topic')
    .flatMap((topic) => {
      const current = existing.get(labelOf(topic))
      const messages = [...topicRefusals(topic.settings, current?.settings)]
      if (current?.isSqsQueue === true) messages.push(...sqsRefusals(topic, current.settings))
      return messages.map((message) => `${labelOf(topic)}: ${message}`)
    })
}

function* topicRefusals(settings: Settings, current: Settings | undefined): Generator<string> {
  const config = groupOf(settings, 'config')!
  const replicationFactor = Number(settings['replicationFactor'] ?? current?.['replicationFactor'])
  const isKept = config['minInSyncReplicas'] === groupOf(current ?? null, 'config')?.['minInSyncReplicas']
  if (!isKept && Number(config['minInSyncReplicas']) > replicationFactor)
    yield `minInSyncReplicas must not exceed the replication factor of ${replicationFactor}`
  if (current !== undefined && config['kafkaProducers'] === 'on' && losesPartitions(settings, current))
    yield KAFKA_PARTITIONS_MESSAGE
}

function* sqsRefusals({ name, settings }: Resource, current: Settings): Generator<string> {
  if (name.endsWith('.fifo') && (settings['partitions'] ?? current['partitions']) !== current['partitions'])
    yield 'partitions must be 1, because the sequence numbers of an SQS FIFO queue are the offsets of one partition'
  if ((groupOf(settings, 'config')!['keep'] ?? 'recent') !== 'recent')
    yield 'keep must be "recent" for an SQS queue, whose messages expire with its MessageRetentionPeriod'
}
