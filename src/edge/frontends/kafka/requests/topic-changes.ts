// Carries out or validates a change to a topic.

import {
  type PreviewableTopicCommand,
  previewTopicCommand,
  type TopicImage,
} from '../../../../core/cluster/metadata/index.ts'
import type { Failure } from '../protocol/errors.ts'
import { topicFailure } from '../protocol/refusals.ts'
import type { Call } from './call.ts'

/** Resolves to the changed topic. Kafka's responses have no warnings, so the `adjustments` to its settings are logged. */
export async function changeTopic(
  call: Call,
  command: PreviewableTopicCommand,
  validateOnly: boolean,
  adjustments: readonly string[] = [],
): Promise<TopicImage | Failure> {
  const broker = call.permitted
  const { events, topicDefaults } = call.context
  const preview = previewTopicCommand(broker.image, command, broker.nowMs(), topicDefaults)
  // The controller would take a command with an invalid name or count for a corrupt message.
  const isInvalid = preview.kind === 'invalid-name' || preview.kind === 'invalid-topic'
  const reply = validateOnly || isInvalid ? preview : await call.submitTopicChange(command)
  if (reply.kind !== 'created' && reply.kind !== 'altered' && reply.kind !== 'grown') return topicFailure(reply)
  if (validateOnly) return reply.topic
  if (adjustments.length > 0)
    events.warn('kafka-settings-adjusted', { topic: command.name, why: adjustments.join('; ') })
  return reply.topic
}
