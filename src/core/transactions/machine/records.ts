// The records of `__transactions`, stored as JSON under readable keys. Each record holds the full state of its key and
// is independent of the order of other keys, so the topic can be compacted. An unknown field was written by a newer
// version and makes the record unreadable.
//
//   id/<producer id>   the latest transaction of a producer id and the outcomes of earlier ones
//   key/<key hash>     a one-shot transaction that was sent with an Idempotency-Key
//
// A record without a value is a tombstone.

import { isValidResourceName, isTopicId, type TopicId, type TransactionEndCause } from '../../base/index.ts'
import {
  type StoredFieldValidators,
  storedFieldValidators,
  type StoredRecord,
  parseStoredJson,
  UnreadableRecordError,
} from '../../machine/index.ts'

/**
 * In `committing` and `aborting`, the outcome is decided and participants are being notified. In `committed` and
 * `aborted`, all have confirmed it.
 */
export type TransactionState = 'open' | 'committing' | 'aborting' | 'committed' | 'aborted'

/**
 * Identifies the broker that runs a one-shot (single-request) transaction. `epoch` is the next metadata epoch at the
 * time the transaction began. No other broker can commit the transaction, so it is aborted if this broker is fenced or
 * restarts in `epoch` or later.
 */
export interface TransactionOwnerBroker {
  readonly nodeId: number
  readonly epoch: number
  /**
   * A random id of the request. If the reply to `begin` is lost, a retry with this id receives the transaction that was
   * already started.
   */
  readonly attempt?: number | undefined
}

export interface TopicPartitions {
  readonly topicId: TopicId
  readonly partitions: readonly number[]
}

/** The stored state of a producer id's latest transaction. */
export interface TransactionStateRecord {
  readonly kind: 'transaction'
  readonly producerId: number
  readonly producerEpoch: number
  /** The secret from which the transaction tokens are derived. */
  readonly secret: string
  readonly name: string | null
  /** The principal that began a named transaction, if principals are distinguished. */
  readonly owner?: string | undefined
  /** The broker that runs a one-shot transaction. Absent if a client ends the transaction. */
  readonly runner?: TransactionOwnerBroker | undefined
  readonly state: TransactionState
  /** The actor or event that ended the transaction, or null while it is open. */
  readonly by: TransactionEndCause | null
  readonly partitions: readonly TopicPartitions[]
  readonly groups: readonly string[]
  readonly startedAt: number
  readonly timeoutMs: number
  /** The hash of the Idempotency-Key, if this is a retryable one-shot transaction. */
  readonly request: string | null
  /** The outcomes of earlier epochs, encoded as described in `outcomes.ts`. */
  readonly past: string
  /** The first epoch of the current rate-limiting window, which began at `stretchAt`. See `EPOCHS_PER_STRETCH`. */
  readonly stretchEpoch: number
  readonly stretchAt: number
}

/** The stored state of a one-shot transaction with an Idempotency-Key. */
export interface IdempotentRequestRecord {
  readonly kind: 'request'
  readonly keyHash: string
  readonly digest: string
  readonly producerId: number
  readonly producerEpoch: number
  /** The result to return for retries, or null if the transaction has not committed. */
  readonly result: string | null
}

export type TransactionsRecord =
  | TransactionStateRecord
  | IdempotentRequestRecord
  | { readonly kind: 'transaction-removed'; readonly producerId: number }
  | { readonly kind: 'request-removed'; readonly keyHash: string }

const { isWhole, isText, optional, orNull, oneOf, listOf, objectOf } = storedFieldValidators
const isNameText = (value: unknown): boolean => typeof value === 'string' && isValidResourceName(value)

const VALUE_CHECKS = {
  transaction: {
    producerEpoch: isWhole,
    secret: isText,
    name: orNull(isNameText),
    owner: optional(isText),
    runner: optional(objectOf({ nodeId: isWhole, epoch: isWhole, attempt: optional(isWhole) })),
    state: oneOf('open', 'committing', 'aborting', 'committed', 'aborted'),
    by: orNull(oneOf('holder', 'successor', 'time-out', 'operator', 'broker-gone')),
    partitions: listOf(
      objectOf({
        topicId: (value) => typeof value === 'string' && isTopicId(value),
        partitions: listOf(isWhole),
      }),
    ),
    groups: listOf(isNameText),
    startedAt: isWhole,
    timeoutMs: isWhole,
    request: orNull(isText),
    past: isText,
    stretchEpoch: isWhole,
    stretchAt: isWhole,
  },
  request: { digest: isText, producerId: isWhole, producerEpoch: isWhole, result: orNull(isText) },
} satisfies Record<string, StoredFieldValidators>

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })
const KEY = /^(?:id\/(\d{1,16})|key\/([0-9a-f]{32}))$/

export const transactionRecordCodec = {
  encode(record: TransactionsRecord): StoredRecord {
    switch (record.kind) {
      case 'transaction': {
        const { kind: _, producerId, ...value } = record
        return encodeJsonRecord(`id/${producerId}`, value)
      }
      case 'request': {
        const { kind: _, keyHash, ...value } = record
        return encodeJsonRecord(`key/${keyHash}`, value)
      }
      case 'transaction-removed':
        return encodeJsonRecord(`id/${record.producerId}`, null)
      case 'request-removed':
        return encodeJsonRecord(`key/${record.keyHash}`, null)
    }
  },

  /** Decodes a stored record. Throws `UnreadableRecordError` if its key or value is invalid. */
  decode({ key, value }: StoredRecord): TransactionsRecord {
    const text = key === null ? '' : decoder.decode(key)
    const found = KEY.exec(text)
    if (found === null) throw new UnreadableRecordError(`key ${JSON.stringify(text)} is not known to this version`)
    const [, id, keyHash] = found as unknown as [string, string | undefined, string | undefined]
    if (id !== undefined) {
      const producerId = Number(id)
      if (value === null) return { kind: 'transaction-removed', producerId }
      return {
        kind: 'transaction',
        producerId,
        ...parseValue<Omit<TransactionStateRecord, 'kind' | 'producerId'>>('transaction', value),
      }
    }
    if (value === null) return { kind: 'request-removed', keyHash: keyHash! }
    return {
      kind: 'request',
      keyHash: keyHash!,
      ...parseValue<Omit<IdempotentRequestRecord, 'kind' | 'keyHash'>>('request', value),
    }
  },
}

function encodeJsonRecord(key: string, value: object | null): StoredRecord {
  return { key: encoder.encode(key), value: value === null ? null : encoder.encode(JSON.stringify(value)) }
}

function parseValue<Value>(kind: keyof typeof VALUE_CHECKS, bytes: Uint8Array): Value {
  return parseStoredJson(kind, bytes, VALUE_CHECKS[kind]) as Value
}
