// Field validators for the replies that a group coordinator sends to other brokers. `peer-commands.ts` defines the
// commands. An error reply can repeat values that the client sent.

import type { ReplySchemasByKind } from '../coordinator/index.ts'
import { messageChecks } from '../remote/index.ts'
import type { GroupsRefusal } from './requests.ts'

const {
  isNonNegativeSafeInteger: isCount,
  isValidTopicIdField: isId,
  isNumber,
  isPartitionNumber: isPartition,
  isText,
  nullable,
  objectMatchingSchema: shaped,
} = messageChecks

const isTransaction = shaped({ producerId: isCount, producerEpoch: isCount, coordinator: isPartition })
const inGroup = { group: isText, topicId: isId, partition: isNumber }

export const GROUP_REPLY_SCHEMAS: ReplySchemasByKind<{ kind: 'held' | 'settled' } | GroupsRefusal> = {
  held: {},
  settled: {},
  'unknown-group': { group: isText },
  'unknown-member': { group: isText, member: isText },
  fenced: { group: isText, member: isText, generation: isNumber, currentGeneration: isCount },
  'not-held': { ...inGroup, member: isText },
  'foreign-topic': { group: isText, topicId: isId },
  'invalid-offset': { topicId: isId, partition: isNumber, nextOffset: isNumber, leaderEpoch: nullable(isNumber) },
  'unknown-partition': { topicId: isId, partition: isNumber },
  'beyond-end': { topicId: isId, partition: isNumber, nextOffset: isCount, endOffset: isCount },
  'metadata-too-large': { bytes: isCount, bytesMax: isCount },
  'too-many-offsets': { given: isCount, offsetsMax: isCount },
  'offsets-moved': { ...inGroup, nextOffset: isCount },
  'offsets-settled': { group: isText, producerId: isCount, producerEpoch: isCount },
  'offsets-pending': { ...inGroup, transaction: isTransaction },
  'too-many-groups': { groupsMax: isCount },
  'invalid-name': { field: isText, name: isText },
  'group-not-empty': { group: isText, members: isCount },
}
