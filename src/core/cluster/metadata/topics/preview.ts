// Decides a topic command without committing it.

import type { TopicId } from '../../../foundation/base/index.ts'
import type { ClusterCommandOf } from '../command-schemas.ts'
import type { ClusterImage } from '../image.ts'
import type { TopicReply } from '../reply-schemas.ts'
import { decideResizeTopic } from './resizing.ts'
import { decideRetirePartition } from './retirement.ts'
import { decideAlterSqsQueue } from './sqs-queues.ts'
import {
  decideAddPartitions,
  decideAlterTopic,
  decideCreateTopic,
  decideDeleteTopic,
  type TopicDefaults,
} from './topics.ts'

export type PreviewableTopicCommand = ClusterCommandOf<
  | 'create-topic'
  | 'alter-topic'
  | 'alter-sqs-queue'
  | 'add-partitions'
  | 'resize-topic'
  | 'retire-partition'
  | 'delete-topic'
>

/** Returns the reply that the controller would give for this image. A new topic has a placeholder id. */
export function previewTopicCommand(
  image: ClusterImage,
  command: PreviewableTopicCommand,
  now: number,
  defaults: TopicDefaults,
): TopicReply {
  switch (command.kind) {
    case 'create-topic':
      return decideCreateTopic(image, command, now, defaults, () => 'a'.repeat(20) as TopicId).reply
    case 'alter-topic':
      return decideAlterTopic(image, command, now, defaults).reply
    case 'alter-sqs-queue':
      return decideAlterSqsQueue(image, command, now, defaults).reply
    case 'add-partitions':
      return decideAddPartitions(image, command).reply
    case 'resize-topic':
      return decideResizeTopic(image, command, now, defaults).reply
    case 'retire-partition':
      return decideRetirePartition(image, command, now).reply
    case 'delete-topic':
      return decideDeleteTopic(image, command, now).reply
  }
}
