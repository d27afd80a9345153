// The command with which `AcknowledgedRecordTrimmer` queries a group or queue coordinator on another broker.

import {
  isTopicIdField,
  type RemoteCoordinatorCall,
  type PeerProtocol,
  type RequiredOffsets,
  type RequiredOffsetsRequest,
} from '../coordinator/index.ts'
import { storedFieldValidators } from '../machine/index.ts'
import type { CoordinatorRefusal } from '../contracts/index.ts'
import { QUEUE_REPLY_SCHEMAS } from './peer-replies.ts'

type QueuePeerCommand = { readonly kind: 'needed-offsets' } & RequiredOffsetsRequest

export type QueueCommandSender = RemoteCoordinatorCall<
  QueuePeerCommand,
  { 'needed-offsets': RequiredOffsets | CoordinatorRefusal }
>

const { isWhole, oneOf } = storedFieldValidators

export const QUEUE_PROTOCOL: PeerProtocol<QueuePeerCommand> = {
  commands: {
    'needed-offsets': { by: oneOf('groups', 'queues'), coordinator: isWhole, topicId: isTopicIdField },
  },
  replies: QUEUE_REPLY_SCHEMAS,
}
