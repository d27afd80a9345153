// Checks for the replies to the commands in `peer-commands.ts`.

import { limits } from '../base/index.ts'
import type { ReplySchemasByKind } from '../coordinator/index.ts'
import { messageChecks } from '../remote/index.ts'
import type { TransactionsRefusal } from '../contracts/index.ts'
import type { TransactionBeginResult, TransactionEndResult } from './requests.ts'

const {
  isBoolean,
  isNonNegativeSafeInteger: isCount,
  isValidTopicIdField: isId,
  isPartitionNumber: isPartition,
  isText,
  isTimestampMs: isTime,
  listOf,
  nullable,
  oneOf,
  objectMatchingSchema: shaped,
} = messageChecks

const isToken = (value: unknown): boolean => typeof value === 'string' && /^[0-9a-f]{16}$/.test(value)
const isHandle = shaped({ producerId: isCount, producerEpoch: isCount, token: isToken, coordinator: isPartition })
const ENDINGS = [null, 'holder', 'successor', 'time-out', 'operator', 'broker-gone']
const isDescribed = shaped({
  producerId: isCount,
  producerEpoch: isCount,
  coordinator: isPartition,
  name: nullable(isText),
  state: oneOf('open', 'committing', 'aborting', 'committed', 'aborted'),
  by: oneOf(...ENDINGS),
  partitions: listOf(
    shaped({ topicId: isId, partitions: listOf(isPartition, limits.TRANSACTION_PARTITIONS_MAX) }),
    limits.TRANSACTION_PARTITIONS_MAX,
  ),
  groups: listOf(isText, limits.TRANSACTION_GROUPS_MAX),
  startedAt: isTime,
  timeoutMs: isCount,
})

export const TRANSACTION_REPLY_SCHEMAS: ReplySchemasByKind<
  TransactionBeginResult | TransactionEndResult | { kind: 'joined' | 'described' } | TransactionsRefusal
> = {
  begun: { handle: isHandle, expiresAt: isTime },
  'request-kept': { result: (value) => typeof value === 'string' },
  joined: {},
  ended: { isCommitted: isBoolean, isVisible: isBoolean },
  described: { transaction: isDescribed },
  'unknown-transaction': {},
  'transaction-fenced': { currentEpoch: isCount },
  'transaction-ended': { isCommitted: isBoolean, by: oneOf(...ENDINGS) },
  'transaction-expired': {},
  'transaction-pending': { producerId: isCount, producerEpoch: isCount },
  'transaction-too-large': { what: oneOf('partitions', 'groups'), max: isCount },
  'too-many-transactions': { transactionsMax: isCount },
  'request-conflict': {},
}
