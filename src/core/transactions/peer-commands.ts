// The commands that a broker sends to a transaction coordinator, on the same broker or another one.

import { isTopicIdField, type RemoteCoordinatorCall, type PeerProtocol } from '../coordinator/index.ts'
import { storedFieldValidators } from '../machine/index.ts'
import type { TransactionsRefusal } from '../contracts/index.ts'
import type {
  BeginTransactionRequest,
  TransactionBeginResult,
  DescribedTransaction,
  EndTransactionRequest,
  TransactionEndResult,
  JoinTransactionRequest,
} from './requests.ts'
import { TRANSACTION_REPLY_SCHEMAS } from './peer-replies.ts'

/** Addresses a command to the coordinator of one partition of `__transactions`. */
interface CoordinatorAddress {
  readonly coordinator: number
}

export type TransactionPeerCommand =
  | ({ readonly kind: 'begin-transaction' } & CoordinatorAddress & BeginTransactionRequest)
  | ({ readonly kind: 'join-transaction' } & CoordinatorAddress & JoinTransactionRequest)
  | ({ readonly kind: 'end-transaction' } & CoordinatorAddress & EndTransactionRequest)
  | ({ readonly kind: 'describe-transaction' } & CoordinatorAddress & Pick<EndTransactionRequest, 'id'>)

interface Replies {
  'begin-transaction': TransactionBeginResult | TransactionsRefusal
  'join-transaction': { kind: 'joined' } | TransactionsRefusal
  'end-transaction': TransactionEndResult | TransactionsRefusal
  'describe-transaction': { kind: 'described'; transaction: DescribedTransaction } | TransactionsRefusal
}

export type TransactionPeerReply<Command extends TransactionPeerCommand> = Replies[Command['kind']]

export type TransactionCommandSender = RemoteCoordinatorCall<TransactionPeerCommand, Replies>

const { isWhole, isFlag, isText, orNull, optional, oneOf, listOf, objectOf } = storedFieldValidators
const areJoined = listOf(objectOf({ topicId: isTopicIdField, partition: isWhole }))
const transactionId = { producerId: isWhole, producerEpoch: isWhole, token: isText }
const isAnyId = objectOf({ ...transactionId, token: orNull(isText) })

export const TRANSACTION_PROTOCOL: PeerProtocol<TransactionPeerCommand> = {
  commands: {
    'begin-transaction': {
      coordinator: isWhole,
      name: orNull(isText),
      timeoutMs: isWhole,
      waitMs: isWhole,
      partitions: areJoined,
      request: orNull(objectOf({ keyHash: isText, digest: isText })),
      // Sent only at feature levels at which transactions have owners.
      owner: optional(isText),
      // Sent only at feature levels at which one-shot transactions identify the broker that runs them.
      runner: optional(objectOf({ nodeId: isWhole, epoch: isWhole, attempt: optional(isWhole) })),
    },
    'join-transaction': {
      coordinator: isWhole,
      id: objectOf(transactionId),
      partitions: areJoined,
      groups: listOf(isText),
    },
    'end-transaction': {
      coordinator: isWhole,
      id: isAnyId,
      by: oneOf('holder', 'successor', 'operator'),
      isCommitted: isFlag,
      result: orNull(isText),
      waitMs: isWhole,
    },
    'describe-transaction': { coordinator: isWhole, id: isAnyId },
  },
  replies: TRANSACTION_REPLY_SCHEMAS,
}
