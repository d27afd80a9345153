// Defines the command that `AcknowledgedRecordTrimmer` sends to query a group or queue coordinator on another broker.

import { schema } from '../../foundation/base/index.ts'
import type {
  RemoteCoordinatorCall,
  PeerProtocol,
  MinRequiredOffsets,
  MinRequiredOffsetsRequest,
} from '../coordinator/index.ts'
import type { CoordinatorRefusal } from '../../data/contracts/index.ts'
import { QUEUE_REPLY_SCHEMAS } from './peer-replies.ts'

const { isCount, isTopicIdField, oneOf } = schema

type QueuePeerCommand = { readonly kind: 'needed-offsets' } & MinRequiredOffsetsRequest

export type QueueCommandSender = RemoteCoordinatorCall<
  QueuePeerCommand,
  { 'needed-offsets': MinRequiredOffsets | CoordinatorRefusal }
>

export const QUEUE_PROTOCOL: PeerProtocol<QueuePeerCommand> = {
  commands: {
    'needed-offsets': { by: oneOf('groups', 'queues'), coordinator: isCount, topicId: isTopicIdField },
  },
  replies: QUEUE_REPLY_SCHEMAS,
}
