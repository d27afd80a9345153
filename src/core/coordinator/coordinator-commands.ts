// What brokers ask coordinators on other brokers. A command travels as JSON, in the payload of an item whose head has its kind, and is read
// here, strictly: a peer that sends what this version does not know loses its lane.
//
// A command says by itself which coordinator it is for, so the broker that takes it finds it as for its own clients, and replies
// `not-coordinator` when the lead has moved. Names and numbers that clients gave are judged by the coordinator.

import type { ArchivedLogCommand, ArchivedLogReply } from '../archive/index.ts'
import { isAttempt, isObjectName } from '../archive/machine/names.ts'
import { isPart } from '../archive/machine/records.ts'
import { isTopicId } from '../base/index.ts'
import { type Checks, storedChecks, storedValue, UnreadableRecord } from '../machine/index.ts'
import { PeerMessageRefused } from '../ports/index.ts'
import type { KeepAsk, KeptScheduled, SchedulesRefusal } from '../schedules/index.ts'
import { isScheduledText } from '../schedules/machine/records.ts'
import type { GroupsRefusal, HoldAsk, SettleAsk } from '../groups/index.ts'
import type { BeginAsk, Begun, DescribedTransaction, EndAsk, Ended, JoinAsk } from '../transactions/index.ts'
import type { CoordinatorRefusal, TransactionsRefusal } from '../contracts/index.ts'
import type { Needed, NeededAsk } from './needed.ts'

/** For the one that coordinates this partition of `__transactions`. */
interface OfTransactions {
  readonly coordinator: number
}

export type TransactionsCommand =
  | ({ readonly kind: 'begin-transaction' } & OfTransactions & BeginAsk)
  | ({ readonly kind: 'join-transaction' } & OfTransactions & JoinAsk)
  | ({ readonly kind: 'end-transaction' } & OfTransactions & EndAsk)
  | ({ readonly kind: 'describe-transaction' } & OfTransactions & Pick<EndAsk, 'id'>)

export type CoordinatorCommand =
  | ({ readonly kind: 'needed-offsets' } & NeededAsk)
  | ({ readonly kind: 'hold' } & HoldAsk)
  | ({ readonly kind: 'settle' } & SettleAsk)
  | ({ readonly kind: 'keep-scheduled' } & KeepAsk)
  | TransactionsCommand
  | ArchivedLogCommand

type CommandKind = CoordinatorCommand['kind']

type ArchiveAnswer = ArchivedLogReply | CoordinatorRefusal

/** The reply to each kind of command. */
interface Replies {
  'needed-offsets': Needed | CoordinatorRefusal
  hold: { kind: 'held' } | GroupsRefusal
  settle: { kind: 'settled' } | GroupsRefusal
  'keep-scheduled': KeptScheduled | SchedulesRefusal
  'begin-transaction': Begun | TransactionsRefusal
  'join-transaction': { kind: 'joined' } | TransactionsRefusal
  'end-transaction': Ended | TransactionsRefusal
  'describe-transaction': { kind: 'described'; transaction: DescribedTransaction } | TransactionsRefusal
  'read-archive': ArchiveAnswer
  'begin-upload': ArchiveAnswer
  'add-part': ArchiveAnswer
  'raise-archive': ArchiveAnswer
  'adopt-parts': ArchiveAnswer
}

export type CoordinatorReply<Command extends CoordinatorCommand = CoordinatorCommand> = Replies[Command['kind']]

const { isWhole, isFlag, isText, orNull, optional, oneOf, listOf, objectOf } = storedChecks
const isNumber = (value: unknown): boolean => typeof value === 'number'

const isTopic = (value: unknown): boolean => typeof value === 'string' && isTopicId(value)
const isScheduled = (value: unknown): boolean => typeof value === 'string' && isScheduledText(value)
const areJoined = listOf(objectOf({ topicId: isTopic, partition: isWhole }))
const ofPartition = { topicId: isTopic, partition: isWhole }
const transactionId = { producerId: isWhole, producerEpoch: isWhole, token: isText }
const isAnyId = objectOf({ ...transactionId, token: orNull(isText) })

const COMMANDS: { readonly [Kind in CommandKind]: Checks } = {
  'needed-offsets': { by: oneOf('groups', 'queues'), coordinator: isWhole, topicId: isTopic },
  hold: {
    group: isText,
    member: orNull(isText),
    generation: orNull(isNumber),
    // From the feature level on at which members have owners.
    by: optional(isText),
    offsets: listOf(
      objectOf({
        topicId: isTopic,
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
  // From feature level 5 on.
  'keep-scheduled': {
    topicId: isTopic,
    records: listOf(objectOf({ record: isScheduled, delayMs: orNull(isWhole) })),
  },
  'begin-transaction': {
    coordinator: isWhole,
    name: orNull(isText),
    timeoutMs: isWhole,
    waitMs: isWhole,
    partitions: areJoined,
    request: orNull(objectOf({ keyHash: isText, digest: isText })),
    // From the feature level on at which transactions have owners.
    owner: optional(isText),
    // From the feature level on at which those that are one request name the broker that runs them.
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
  'read-archive': { ...ofPartition, from: isWhole },
  'begin-upload': { ...ofPartition, leaderEpoch: isWhole, baseOffset: isWhole, attempt: isAttempt },
  'add-part': { ...ofPartition, leaderEpoch: isWhole, part: isPart },
  'raise-archive': { ...ofPartition, leaderEpoch: isWhole, startOffset: isWhole },
  'adopt-parts': { ...ofPartition, parts: listOf(isPart), dead: listOf(isObjectName) },
}

const encoder = new TextEncoder()

export const coordinatorCommands = {
  encode(command: CoordinatorCommand): Uint8Array {
    const { kind: _, ...members } = command
    if (command.kind !== 'hold') return encoder.encode(JSON.stringify(members))
    const offsets = command.offsets.map(({ leaderEpoch = null, metadata = null, from = null, ...place }) => {
      const { topicId, partition, nextOffset } = place
      return { topicId, partition, nextOffset, leaderEpoch, metadata, from }
    })
    return encoder.encode(JSON.stringify({ ...members, offsets }))
  },

  /** Throws `PeerMessageRefused`. */
  decode(kind: string, bytes: Uint8Array): CoordinatorCommand {
    if (!isCommandKind(kind)) throw new PeerMessageRefused(`unknown coordinator command ${JSON.stringify(kind)}`)
    try {
      return { kind, ...storedValue(kind, bytes, COMMANDS[kind]) } as CoordinatorCommand
    } catch (error) {
      if (error instanceof UnreadableRecord) throw new PeerMessageRefused(error.message)
      throw error
    }
  },
}

function isCommandKind(kind: string): kind is CommandKind {
  return Object.hasOwn(COMMANDS, kind)
}
