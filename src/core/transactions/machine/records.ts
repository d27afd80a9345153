// The records of `__transactions`: JSON under a readable key. Each holds the whole state of its key, and none depends on the order between
// keys, so compaction may keep only the latest of each. A record with a member that is not known here was written by a newer version,
// and is refused.
//
//   id/<producer id>   the latest transaction of a producer id, and how those before it ended
//   key/<key hash>     a one-shot transaction that was sent with an Idempotency-Key
//
// A record without a value removes what its key names.

import { isName, isTopicId, type TopicId, type Ending } from '../../base/index.ts'
import { type Checks, storedChecks, type StoredRecord, storedValue, UnreadableRecord } from '../../machine/index.ts'

/**
 * `committing` and `aborting`: it is decided, and partitions and groups are being told. `committed` and `aborted`: all of them know.
 */
export type TransactionState = 'open' | 'committing' | 'aborting' | 'committed' | 'aborted'

/**
 * The broker that runs a transaction which is one request, and the next epoch of the metadata then. Nobody else can end it, so it is over
 * when this broker is fenced, or starts anew, at that epoch or a later one.
 */
export interface Runner {
  readonly nodeId: number
  readonly epoch: number
  /** Random, of one request: where its begin got no answer it asks again, and is told of the transaction that it has begun. */
  readonly attempt?: number | undefined
}

export interface TopicPartitions {
  readonly topicId: TopicId
  readonly partitions: readonly number[]
}

/** The latest transaction of a producer id. */
export interface TransactionChanged {
  readonly kind: 'transaction'
  readonly producerId: number
  readonly producerEpoch: number
  /** What tokens are made of. */
  readonly secret: string
  readonly name: string | null
  /** Of one with a name: the principal that began it, where callers are told apart. */
  readonly owner?: string | undefined
  /** Absent: its holder ends it. */
  readonly runner?: Runner | undefined
  readonly state: TransactionState
  /** Null: it is open. */
  readonly by: Ending | null
  readonly partitions: readonly TopicPartitions[]
  readonly groups: readonly string[]
  readonly startedAt: number
  readonly timeoutMs: number
  /** The key hash of its request, where it is a one-shot transaction that may be sent again. */
  readonly request: string | null
  /** How the epochs before it ended: see `outcomes.ts`. */
  readonly past: string
  /** The first epoch of the present stretch, and when it began: see `EPOCHS_PER_STRETCH`. */
  readonly stretchEpoch: number
  readonly stretchAt: number
}

/** A one-shot transaction under an Idempotency-Key. */
export interface RequestChanged {
  readonly kind: 'request'
  readonly keyHash: string
  readonly digest: string
  readonly producerId: number
  readonly producerEpoch: number
  /** What a repeat is answered with. Null: it has not committed. */
  readonly result: string | null
}

export type TransactionsRecord =
  | TransactionChanged
  | RequestChanged
  | { readonly kind: 'transaction-removed'; readonly producerId: number }
  | { readonly kind: 'request-removed'; readonly keyHash: string }

const { isWhole, isText, optional, orNull, oneOf, listOf, objectOf } = storedChecks
const isNameText = (value: unknown): boolean => typeof value === 'string' && isName(value)

const VALUES = {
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
} satisfies Record<string, Checks>

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })
const KEY = /^(?:id\/(\d{1,16})|key\/([0-9a-f]{32}))$/

export const transactionRecords = {
  encode(record: TransactionsRecord): StoredRecord {
    switch (record.kind) {
      case 'transaction': {
        const { kind: _, producerId, ...value } = record
        return stored(`id/${producerId}`, value)
      }
      case 'request': {
        const { kind: _, keyHash, ...value } = record
        return stored(`key/${keyHash}`, value)
      }
      case 'transaction-removed':
        return stored(`id/${record.producerId}`, null)
      case 'request-removed':
        return stored(`key/${record.keyHash}`, null)
    }
  },

  /** Throws `UnreadableRecord`. */
  decode({ key, value }: StoredRecord): TransactionsRecord {
    const text = key === null ? '' : decoder.decode(key)
    const found = KEY.exec(text)
    if (found === null) throw new UnreadableRecord(`key ${JSON.stringify(text)} is not known to this version`)
    const [, id, keyHash] = found as unknown as [string, string | undefined, string | undefined]
    if (id !== undefined) {
      const producerId = Number(id)
      if (value === null) return { kind: 'transaction-removed', producerId }
      return {
        kind: 'transaction',
        producerId,
        ...parsed<Omit<TransactionChanged, 'kind' | 'producerId'>>('transaction', value),
      }
    }
    if (value === null) return { kind: 'request-removed', keyHash: keyHash! }
    return { kind: 'request', keyHash: keyHash!, ...parsed<Omit<RequestChanged, 'kind' | 'keyHash'>>('request', value) }
  },
}

function stored(key: string, value: object | null): StoredRecord {
  return { key: encoder.encode(key), value: value === null ? null : encoder.encode(JSON.stringify(value)) }
}

function parsed<Value>(kind: keyof typeof VALUES, bytes: Uint8Array): Value {
  return storedValue(kind, bytes, VALUES[kind]) as Value
}
