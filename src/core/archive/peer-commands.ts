// The commands that a broker sends to an archive coordinator on another broker.

import { isTopicIdField, type RemoteCoordinatorCall, type PeerProtocol } from '../coordinator/index.ts'
import { storedFieldValidators } from '../machine/index.ts'
import type { CoordinatorRefusal } from '../contracts/index.ts'
import type { ArchivedLogCommand, ArchivedLogReply } from './machine/commands.ts'
import { isUploadAttemptId, isArchivedObjectName } from './machine/names.ts'
import { isArchivedPart } from './machine/records.ts'
import { ARCHIVE_REPLY_SCHEMAS } from './peer-replies.ts'

type Replies = Record<ArchivedLogCommand['kind'], ArchivedLogReply | CoordinatorRefusal>

export type ArchiveCommandSender = RemoteCoordinatorCall<ArchivedLogCommand, Replies>

const { isWhole, listOf } = storedFieldValidators
const ofPartition = { topicId: isTopicIdField, partition: isWhole }

export const ARCHIVE_PROTOCOL: PeerProtocol<ArchivedLogCommand> = {
  commands: {
    'read-archive': { ...ofPartition, from: isWhole },
    'begin-upload': { ...ofPartition, leaderEpoch: isWhole, baseOffset: isWhole, attempt: isUploadAttemptId },
    'add-part': { ...ofPartition, leaderEpoch: isWhole, part: isArchivedPart },
    'raise-archive': { ...ofPartition, leaderEpoch: isWhole, startOffset: isWhole },
    'adopt-parts': { ...ofPartition, parts: listOf(isArchivedPart), dead: listOf(isArchivedObjectName) },
  },
  replies: ARCHIVE_REPLY_SCHEMAS,
}
