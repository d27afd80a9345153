// The commands that a broker sends to a group coordinator on another broker.

import { isTopicIdField, type RemoteCoordinatorCall, type PeerProtocol } from '../coordinator/index.ts'
import { storedFieldValidators } from '../machine/index.ts'
import type { GroupsRefusal, TransactionalOffsetCommitRequest, ResolvePendingOffsetsRequest } from './requests.ts'
import { GROUP_REPLY_SCHEMAS } from './peer-replies.ts'

export type GroupPeerCommand =
  | ({ readonly kind: 'hold' } & TransactionalOffsetCommitRequest)
  | ({ readonly kind: 'settle' } & ResolvePendingOffsetsRequest)

export interface GroupPeerReplies {
  hold: { kind: 'held' } | GroupsRefusal
  settle: { kind: 'settled' } | GroupsRefusal
}

export type GroupCommandSender = RemoteCoordinatorCall<GroupPeerCommand, GroupPeerReplies>

const { isWhole, isFlag, isText, orNull, optional, listOf, objectOf } = storedFieldValidators
const isNumber = (value: unknown): boolean => typeof value === 'number'

export const GROUP_PROTOCOL: PeerProtocol<GroupPeerCommand> = {
  commands: {
    hold: {
      group: isText,
      member: orNull(isText),
      generation: orNull(isNumber),
      // Sent only at feature levels at which members have owners.
      by: optional(isText),
      offsets: listOf(
        objectOf({
          topicId: isTopicIdField,
          partition: isNumber,
          nextOffset: isNumber,
          leaderEpoch: orNull(isNumber),
          metadata: orNull(isText),
          from: orNull(isNumber),
        }),
      ),
      transaction: objectOf({ producerId: isWhole, producerEpoch: isWhole, coordinator: isWhole }),
    },
    settle: { group: isText, producerId: isWhole, producerEpoch: isWhole, isCommitted: isFlag },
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
