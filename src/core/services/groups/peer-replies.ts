// Field validators for the replies that a group coordinator sends to other brokers. `peer-commands.ts` defines the
// commands. An error reply can contain values from the client's request.

import { schema } from '../../foundation/base/index.ts'
import type { ReplySchemasByKind } from '../coordinator/index.ts'
import { isBoundedPeerString } from '../../data/forwarding/index.ts'
import type { GroupServiceRefusal } from './requests.ts'
import { STORED_OFFSETS_SCHEMA } from './stored-offsets.ts'

const { isCount, isNumber, isPartitionNumber, isTopicIdField, nullable, objectWith } = schema

const isTransaction = objectWith({ producerId: isCount, producerEpoch: isCount, coordinator: isPartitionNumber })
const inGroup = { group: isBoundedPeerString, topicId: isTopicIdField, partition: isNumber }

export const GROUP_REPLY_SCHEMAS: ReplySchemasByKind<
  { kind: 'held' | 'settled' | 'stored-offsets' } | GroupServiceRefusal
> = {
  held: {},
  settled: {},
  'stored-offsets': STORED_OFFSETS_SCHEMA,
  'unknown-group': { group: isBoundedPeerString },
  'unknown-member': { group: isBoundedPeerString, member: isBoundedPeerString },
  'foreign-member': { group: isBoundedPeerString, member: isBoundedPeerString },
  fenced: { group: isBoundedPeerString, member: isBoundedPeerString, generation: isNumber, currentGeneration: isCount },
  'not-held': { ...inGroup, member: isBoundedPeerString },
  'foreign-topic': { group: isBoundedPeerString, topicId: isTopicIdField },
  'invalid-offset': {
    topicId: isTopicIdField,
    partition: isNumber,
    nextOffset: isNumber,
    leaderEpoch: nullable(isNumber),
  },
  'unknown-partition': { topicId: isTopicIdField, partition: isNumber },
  'beyond-end': { topicId: isTopicIdField, partition: isNumber, nextOffset: isCount, endOffset: isCount },
  'metadata-too-large': { bytes: isCount, bytesMax: isCount },
  'too-many-offsets': { given: isCount, offsetsMax: isCount },
  'offsets-moved': { ...inGroup, nextOffset: isCount },
  'offsets-settled': { group: isBoundedPeerString, producerId: isCount, producerEpoch: isCount },
  'offsets-pending': { ...inGroup, transaction: isTransaction },
  'too-many-groups': { groupsMax: isCount },
  'invalid-name': { field: isBoundedPeerString, name: isBoundedPeerString },
  'group-not-empty': { group: isBoundedPeerString, members: isCount },
}
