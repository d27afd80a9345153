// The commands that a broker sends to a group coordinator on another broker.

import { schema } from '../../foundation/base/index.ts'
import type { PeerCommandCall, PeerProtocol } from '../coordinator/index.ts'
import type { GroupServiceRefusal, TransactionalOffsetCommitRequest, ResolvePendingOffsetsRequest } from './requests.ts'
import { GROUP_REPLY_SCHEMAS } from './peer-replies.ts'
import type { ReadOffsetsRequest, StoredOffsets } from './stored-offsets.ts'

const { isBoolean, isCount, isNumber, isString, isTopicIdField, listOf, nullable, optional, strictObject } = schema

export type GroupPeerCommand =
  | ({ readonly kind: 'hold' } & TransactionalOffsetCommitRequest)
  | ({ readonly kind: 'settle' } & ResolvePendingOffsetsRequest)
  | ({ readonly kind: 'read-offsets' } & ReadOffsetsRequest)

export interface GroupPeerReplies {
  hold: { kind: 'held' } | GroupServiceRefusal
  settle: { kind: 'settled' } | GroupServiceRefusal
  'read-offsets': StoredOffsets | GroupServiceRefusal
}

export type GroupCommandSender = PeerCommandCall<GroupPeerCommand, GroupPeerReplies>

export const GROUP_PROTOCOL: PeerProtocol<GroupPeerCommand> = {
  commands: {
    hold: {
      group: isString,
      member: nullable(isString),
      generation: nullable(isNumber),
      by: optional(isString),
      offsets: listOf(
        strictObject({
          topicId: isTopicIdField,
          partition: isNumber,
          nextOffset: isNumber,
          leaderEpoch: nullable(isNumber),
          metadata: nullable(isString),
          from: nullable(isNumber),
        }),
      ),
      transaction: strictObject({ producerId: isCount, producerEpoch: isCount, coordinator: isCount }),
    },
    settle: { group: isString, producerId: isCount, producerEpoch: isCount, isCommitted: isBoolean },
    'read-offsets': { group: isString, member: nullable(isString), dropsOrphans: isBoolean },
  },
  replies: GROUP_REPLY_SCHEMAS,
  normalize(command) {
    if (command.kind !== 'hold') return command
    const offsets = command.offsets.map(({ leaderEpoch = null, metadata = null, from = null, ...place }) => {
      const { topicId, partition, nextOffset } = place
      return { topicId, partition, nextOffset, leaderEpoch, metadata, from }
    })
    return { ...command, offsets }
  },
}
