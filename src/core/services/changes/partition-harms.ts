// What adding, replacing, trimming and removing partitions can do to the uses of a topic.

import { type Harm, hasRecords, implied, note, mayHaveRecords } from './effect.ts'
import { type TopicState, unindexedHarms } from './topic-harms.ts'
import { isCompacted, isArchived } from '../../cluster/metadata/index.ts'

export type PartitionChange =
  | { readonly kind: 'grow' | 'resize' | 'delete-topic' }
  | { readonly kind: 'trim'; readonly partition: number; readonly beforeOffset: number }
  /** `lifetimeMs` is the time from the last write to the deletion. */
  | { readonly kind: 'retire'; readonly partition: number; readonly isActive: boolean; readonly lifetimeMs: number }

const MOVED_KEYS = 'Some keys move to another partition, so their new records may be read before their older ones.'

/** Describes what adding partitions or retiring an active partition does to the keys of a topic. */
function partitionChangeWarning(change: 'grow' | 'retire', compacts: boolean): string {
  if (!compacts) return `${MOVED_KEYS} Use naru topic resize to keep each key in order.`
  return change === 'grow'
    ? `${MOVED_KEYS} The topic is compacted, so a moved key keeps its old value in its old partition, even after you delete the key.`
    : `${MOVED_KEYS} The topic is compacted, so removing the partition deletes its live keys, unless you write them again.`
}

export function findPartitionHarms(topic: TopicState, change: PartitionChange): Iterable<Harm> {
  switch (change.kind) {
    case 'grow':
      return [
        { ...movedKeysHarm(topic, 'grow'), harmsIf: mayHaveRecords },
        {
          ...note(
            'kafka-late-discovery',
            'Kafka consumers can take five minutes to find the new partitions. With auto.offset.reset=latest, they skip ' +
              'the records written there until then. Before any producer writes again, stop each group, and run ' +
              'naru group reset GROUP --topic TOPIC --partition NUMBER --to earliest for each new partition.',
          ),
          when: (_, usage) => usage.hasKafkaListener,
        },
      ]
    case 'resize':
      return [
        kafkaHarm('stops', 'can never write to a resized topic. To keep them, use naru topic grow.'),
        kafkaHarm('reorders', 'read the old and new partitions at the same time, so they may read a key out of order.'),
        {
          ...note(
            'history-gap',
            'retentionBytes can delete records of a new partition before those of a sealed one, which leaves a hole in ' +
              'the history of a busy key. To prevent that, raise it until the sealed partitions are removed.',
          ),
          when: () => topic.retentionBytes >= 0,
        },
      ]
    case 'retire':
      return retirement(topic, change)
    case 'trim':
      return [
        deletedRecordsHarm(),
        unfinishedHarm(`has not finished all records before offset ${change.beforeOffset}.`),
      ]
    case 'delete-topic':
      return topicDeletion(topic)
  }
}

function movedKeysHarm(topic: TopicState, change: 'grow' | 'retire'): Harm {
  const message: Harm['message'] = (_who, _use, usage) => {
    if (isCompacted(topic)) return partitionChangeWarning(change, true)
    if (change === 'grow' && !mayHaveRecords(usage))
      return 'Some keys move to another partition. The topic is empty, so their order is not affected.'
    // A resize would stop Kafka clients, and its own plan advises against it.
    return usage.hasKafkaListener || topic.kafkaProducers === 'on' ? MOVED_KEYS : partitionChangeWarning(change, false)
  }
  return { kind: 'reorders', code: 'keys-move', on: ['topic'], message }
}

function kafkaHarm(kind: 'stops' | 'reorders', consequence: string): Harm {
  return {
    kind,
    code: kind === 'stops' ? 'kafka-writes' : 'kafka-reads',
    on: ['topic'],
    when: (_, usage) => usage.hasKafkaListener,
    message: `Kafka clients ${consequence}`,
  }
}

function deletedRecordsHarm(): Harm {
  return {
    kind: 'deletes',
    code: 'records',
    on: ['records'],
    isCertain: true,
    isImplied: true,
    message: (_, { count }) => `Records are deleted (up to ${count}).`,
  }
}

function unfinishedHarm(predicate: string): Harm {
  return {
    kind: 'deletes',
    code: 'unfinished-work',
    on: ['queue', 'group'],
    when: hasRecords,
    message: (who) => `${who} ${predicate}`,
  }
}

function* retirement(
  topic: TopicState,
  { partition, isActive, lifetimeMs }: Extract<PartitionChange, { kind: 'retire' }>,
): Iterable<Harm> {
  if (isActive || isCompacted(topic)) yield movedKeysHarm(topic, 'retire')
  if (lifetimeMs < topic.idempotencyMs)
    yield {
      kind: 'repeats',
      code: 'late-retries',
      on: ['topic'],
      message:
        `The partition and its idempotency keys will be deleted before idempotencyMs (${topic.idempotencyMs}) has passed. ` +
        'After that, a retry of an earlier write to this topic may be stored again or fail with key-conflict.',
    }
  yield deletedRecordsHarm()
  yield {
    kind: 'deletes',
    code: 'archived-records',
    on: [isArchived(topic) ? 'records' : 'archive'],
    needsEvidence: true,
    message:
      `The archive of partition ${partition} is deleted with it, whatever archiveRetentionMs says. ` +
      'To keep it, do not retire the partition.',
  }
  yield unfinishedHarm(`has not finished partition ${partition}, and loses the records that remain when it is deleted.`)
  if (isActive) yield kafkaHarm('stops', 'can never write to a topic that has retired a partition.')
}

function* topicDeletion(topic: TopicState): Iterable<Harm> {
  yield implied(
    'stops',
    'topic-deleted',
    `Clients can no longer use topic "${topic.name}", its queues or its webhooks.`,
  )
  yield deletedRecordsHarm()
  yield { ...unfinishedHarm('loses its unfinished records.'), isImplied: true }
  yield { ...implied('deletes', 'delayed-records', 'The delayed records of the topic are discarded.'), on: ['delayed'] }
  yield* unindexedHarms(topic)
  if (topic.isSqs)
    yield {
      kind: 'stops',
      code: 'sqs-dead-letters',
      on: ['dead-letters'],
      message: (who) =>
        `${who} recreates "${topic.name}" as an ordinary topic with its next dead letter, which SQS clients cannot ` +
        'receive. Remove its redrive policy first, or use the SQS action DeleteQueue.',
    }
  yield {
    kind: 'stops',
    code: 'schedule-dropped',
    on: ['schedule'],
    isCertain: true,
    message: (who) => `${who} writes to topic "${topic.name}", so its occurrences are dropped. Delete it too.`,
  }
}
