// The sessions of Kafka producers. A Kafka producer keeps one epoch for many transactions, whereas each transaction here
// has its own `producerEpoch`. A session maps Kafka's epoch to the latest transaction of the producer id.
//
// Kafka has no request that begins a transaction, so a producer would not notice an abort that it has not requested: its
// next partition would begin another transaction, and it would commit half of its records. Every such abort therefore
// ends the session.
//
// A producer that follows KIP-890 ends its session with each transaction, so that no late request can affect the next.

import { isBugInjected, type TransactionEndCause, type TransactionRefusal } from '../../../foundation/base/index.ts'
import type { SessionId, StartSessionCommand } from './commands.ts'
import type { KafkaSession, TransactionStateRecord } from './records.ts'

/** Kafka's epochs have 16 bits. This one is never issued: the name gets a new producer id instead. */
export const EXHAUSTED_SESSION_EPOCH = 0x7fff

export type SessionRecord = TransactionStateRecord & { readonly name: string; readonly session: KafkaSession }

export function hasSession(record: TransactionStateRecord | null | undefined): record is SessionRecord {
  return record?.session !== undefined
}

/** Returns the reason why `id` is not the record's current session, or null. */
export function validateSession({ name, owner, session }: SessionRecord, id: SessionId): TransactionRefusal | null {
  if (name !== id.name || (owner ?? id.owner) !== (id.owner ?? owner)) return { kind: 'unknown-transaction' }
  return session.epoch === id.epoch ? null : { kind: 'transaction-fenced', currentEpoch: session.epoch }
}

/** Returns the record with an epoch that no producer has yet. */
export function withNextSession(record: SessionRecord, replaces: KafkaSession['replaces']): SessionRecord {
  const session = { epoch: record.session.epoch + 1, firstEpoch: record.producerEpoch + 1, isUnused: false, replaces }
  return { ...record, session }
}

/** Ends the session of a transaction, unless its own producer ends the transaction. */
export function fenceUnlessHolder(
  record: TransactionStateRecord,
  by: TransactionEndCause,
  replaces: KafkaSession['replaces'],
): TransactionStateRecord {
  if (NARU_INJECT_BUGS && isBugInjected('timeout-without-fencing') && by === 'time-out') return record
  if (!hasSession(record) || by === 'holder') return record
  // As in Kafka, a producer that has timed out may ask for a new session, unless another producer does so first.
  return withNextSession(
    record,
    by === 'time-out' ? { producerId: record.producerId, epoch: record.session.epoch } : replaces,
  )
}

/** Hands a session to the producer that has asked for it. The record's transaction must be complete. */
export function asStarted(record: SessionRecord, { owner, timeoutMs }: StartSessionCommand): SessionRecord {
  return { ...record, owner, timeoutMs, partitions: [], groups: [], session: { ...record.session, isUnused: true } }
}

/** Whether the record's session has directly replaced `id` at the request of its producer, or after a timeout. */
export function isSuccessorOf(record: SessionRecord, id: SessionId): boolean {
  return isSameSession(record.session.replaces, id) && validateSession(record, id)?.kind === 'transaction-fenced'
}

/** Whether the record's transaction belongs to its current session. */
export function hasBegun({ producerEpoch, session }: SessionRecord): boolean {
  return producerEpoch >= session.firstEpoch
}

export function isSameSession(a: KafkaSession['replaces'], b: KafkaSession['replaces']): boolean {
  return a !== null && a.producerId === b?.producerId && a.epoch === b.epoch
}
