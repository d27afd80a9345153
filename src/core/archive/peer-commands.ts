// The commands that a broker sends to an archive coordinator on another broker.

import { isTopicField, type AskOther, type PeerProtocol } from '../coordinator/index.ts'
import { storedChecks } from '../machine/index.ts'
import type { CoordinatorRefusal } from '../contracts/index.ts'
import type { ArchivedLogCommand, ArchivedLogReply } from './machine/commands.ts'
import { isAttempt, isObjectName } from './machine/names.ts'
import { isPart } from './machine/records.ts'
import { ARCHIVE_REPLIES } from './peer-replies.ts'

type Replies = Record<ArchivedLogCommand['kind'], ArchivedLogReply | CoordinatorRefusal>

export type ArchiveCommandSender = AskOther<ArchivedLogCommand, Replies>

const { isWhole, listOf } = storedChecks
const ofPartition = { topicId: isTopicField, partition: isWhole }

export const ARCHIVE_PROTOCOL: PeerProtocol<ArchivedLogCommand> = {
  commands: {
    'read-archive': { ...ofPartition, from: isWhole },
    'begin-upload': { ...ofPartition, leaderEpoch: isWhole, baseOffset: isWhole, attempt: isAttempt },
    'add-part': { ...ofPartition, leaderEpoch: isWhole, part: isPart },
    'raise-archive': { ...ofPartition, leaderEpoch: isWhole, startOffset: isWhole },
    'adopt-parts': { ...ofPartition, parts: listOf(isPart), dead: listOf(isObjectName) },
  },
  replies: ARCHIVE_REPLIES,
}
