// The command with which `DoneTrimmer` queries a group or queue coordinator on another broker.

import { isTopicField, type AskOther, type PeerProtocol, type Needed, type NeededAsk } from '../coordinator/index.ts'
import { storedChecks } from '../machine/index.ts'
import type { CoordinatorRefusal } from '../contracts/index.ts'
import { QUEUE_REPLIES } from './peer-replies.ts'

type QueuePeerCommand = { readonly kind: 'needed-offsets' } & NeededAsk

export type QueueCommandSender = AskOther<QueuePeerCommand, { 'needed-offsets': Needed | CoordinatorRefusal }>

const { isWhole, oneOf } = storedChecks

export const QUEUE_PROTOCOL: PeerProtocol<QueuePeerCommand> = {
  commands: {
    'needed-offsets': { by: oneOf('groups', 'queues'), coordinator: isWhole, topicId: isTopicField },
  },
  replies: QUEUE_REPLIES,
}
