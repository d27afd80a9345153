// The arguments and results of the operations on a topic's key index.

import type { StateBasis } from './fetch-request.ts'
import type { PartitionProduceResult } from './refusal.ts'

/** Entity tags without quotes. `*` matches any key that exists. */
export type EtagSet = '*' | readonly string[]

/** The condition of a write, with the meaning of the HTTP headers. A field that is null imposes nothing. */
export interface KeyCondition {
  readonly ifMatch: EtagSet | null
  readonly ifNoneMatch: EtagSet | null
}

/** A long poll ends when the key matches none of these tags. If the field is null, it ends when the key exists. */
export type KeyWaitCondition = Pick<KeyCondition, 'ifNoneMatch'>

export type KeyReadResult =
  /** `batch` is a stored batch that holds only the key's newest record. */
  | { readonly kind: 'found'; readonly partition: number; readonly etag: string; readonly batch: Uint8Array }
  | { readonly kind: 'absent'; readonly partition: number }

export interface KeyWriteResult extends PartitionProduceResult {
  readonly kind: 'written'
  /** The tag of the last record. */
  readonly etag: string
  /** True if an earlier request with the same Idempotency-Key stored the records. */
  readonly isReplayed: boolean
}

/** Selects a page of a partition's state. */
export interface KeyStateRange {
  /** 0 for the first page, and then the `nextOffset` of the previous page. */
  readonly from: number
  /** Null for the first page, and then the `since` of the previous page. */
  readonly since: StateBasis | null
  /** The keys to return, or null for all keys. */
  readonly keys: readonly string[] | null
  /** If set, the page may omit records that have none of these tags. */
  readonly tags?: readonly string[] | undefined
  readonly recordsMax: number
  /** The page ends with the record that reaches this size. */
  readonly bytesMax: number
  /** If false, the records have no value, headers or tags. */
  readonly withValues: boolean
}

export interface KeyStatePage {
  readonly kind: 'state'
  /** Committed records in offset order, each in a stored batch of its own. A page can be empty but not complete. */
  readonly batches: Uint8Array
  readonly nextOffset: number
  readonly since: StateBasis
  /**
   * True if the log has lost records on which the earlier pages depend, or if compaction may have removed a tombstone
   * for one of their keys. This page is then a new first page.
   */
  readonly isRestarted: boolean
  /** The leader epoch of the record before `nextOffset`, or null if there is none. */
  readonly epoch: number | null
  /** True if the pages so far give the state at `nextOffset`, from which a fetch can continue. */
  readonly isComplete: boolean
  /** The number of records that the index omits because their key belongs to another partition. */
  readonly misplacedRecords: number
}

/** Replaces a result that is much larger than the memory that its reader has reserved. The reader then asks again. */
export interface UnreservedKeyResult {
  readonly kind: 'unreserved'
  readonly bytes: number
}

export type KeyOperationResult = KeyReadResult | KeyWriteResult | KeyStatePage | UnreservedKeyResult
