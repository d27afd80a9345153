// Records the transactional operations of all clients and checks them against the final logs:
//
//   T2  No record is committed twice, however often its request was retried.
//   T3  A transaction has one outcome. Each of its partitions has that marker, after all of its records.
//   T6  The outcome matches the response to the client, and a transaction commits only if a commit was requested.
//   T7  A read of an offset range returns exactly its committed records: no open, aborted or partial transactions.
//
// Reading a record before its commit was requested fails immediately. This also rules out read cycles (G1c): if two
// transactions read each other's records, the commit of one would have to be requested before itself.

import type { TopicId } from '../../../src/core/foundation/base/index.ts'
import {
  baseOffsetOf,
  batchBytesOf,
  isCommitMarker,
  isTransactionMarker,
  isTransactional,
  producerEpochOf,
  producerIdOf,
} from '../../../src/core/storage/record/index.ts'
import { type DecodedTestRecord, decodeBatchRecords } from '../../support/broker-rig.ts'
import { assertGuarantee } from '../broker/ledger.ts'

/** One attempt to perform a job in a transaction. */
export interface TransactionAttempt {
  readonly name: string
  /** The job id. At most one attempt of a job may commit. */
  readonly job: string
  /** Ids of the records that the broker acknowledged. */
  readonly kept: string[]
  isCommitAsked: boolean
  /** The outcome that the client received, or null if it received none. */
  isCommitted: boolean | null
}

interface ObservedRange {
  readonly place: string
  readonly from: number
  readonly upTo: number
  readonly seen: string
}

interface StoredRecord {
  readonly offset: number
  readonly id: string
  readonly transaction: string
}

/** Extracts the record id, `attempt.number`, from a record value. */
const idOf = (value: string): string => value.slice(0, value.indexOf('|'))
const attemptOf = (id: string): string => id.slice(0, id.lastIndexOf('.'))

export class TransactionHistory {
  readonly #attempts = new Map<string, TransactionAttempt>()
  readonly #stretches: ObservedRange[] = []
  /** The transactional records in each partition. */
  readonly #stored = new Map<string, readonly StoredRecord[]>()
  /** The outcome in the markers of each transaction (true for a commit), keyed by producer id and epoch. */
  readonly #outcomes = new Map<string, boolean>()

  attempt(job: string): TransactionAttempt {
    const name = `${job}.${this.#attempts.size}`
    const attempt: TransactionAttempt = { name, job, kept: [], isCommitAsked: false, isCommitted: null }
    this.#attempts.set(name, attempt)
    return attempt
  }

  told(attempt: TransactionAttempt, isCommitted: boolean): void {
    const { name, isCommitAsked, isCommitted: before } = attempt
    assertGuarantee(!isCommitted || isCommitAsked, `T6: ${name} is committed, but no commit was requested`)
    assertGuarantee((before ?? isCommitted) === isCommitted, `T3: ${name} was reported as both committed and aborted`)
    attempt.isCommitted = isCommitted
  }

  /** Records that a read-committed consumer read `records` from the offset range [`from`, `upTo`). */
  saw(topicId: TopicId, partition: number, from: number, upTo: number, records: readonly DecodedTestRecord[]): void {
    const place = `${topicId}/${partition}`
    const ids = records.map(({ value }) => idOf(value))
    for (const id of ids) {
      const isAsked = this.#attempts.get(attemptOf(id))?.isCommitAsked === true
      assertGuarantee(isAsked, `G1a: ${id} was read from ${place} before its commit was requested`)
    }
    this.#stretches.push({ place, from, upTo, seen: ids.join(' ') })
  }

  // --- checks against the final logs ---

  /** Loads the complete log of one partition and checks its transaction markers. */
  store(topicId: TopicId, partition: number, content: readonly Uint8Array[]): void {
    const place = `${topicId}/${partition}`
    const stored: StoredRecord[] = []
    const ended = new Set<string>()
    const open = new Set<string>()
    for (const bytes of content) {
      for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
        if (!isTransactional(bytes, at)) continue
        const transaction = `${producerIdOf(bytes, at)}@${producerEpochOf(bytes, at)}`
        const where = `${transaction} in ${place} at ${baseOffsetOf(bytes, at)}`
        assertGuarantee(!ended.has(transaction), `T3: a batch follows the marker of ${where}`)
        if (isTransactionMarker(bytes, at)) {
          const isCommitted = isCommitMarker(bytes, at)
          const before = this.#outcomes.get(transaction) ?? isCommitted
          assertGuarantee(
            before === isCommitted,
            `T3: markers differ: ${where} is ${isCommitted ? 'committed' : 'aborted'}`,
          )
          this.#outcomes.set(transaction, isCommitted)
          ended.add(transaction)
          open.delete(transaction)
          continue
        }
        open.add(transaction)
        for (const { offset, value } of decodeBatchRecords(bytes.subarray(at, at + batchBytesOf(bytes, at)))) {
          stored.push({ offset, id: idOf(value), transaction })
        }
      }
    }
    assertGuarantee(open.size === 0, `T3: ${place} has no marker for ${[...open].join(' ')}`)
    this.#stored.set(place, stored)
  }

  /** Checks the history against the loaded logs and returns the committed jobs. */
  check(): Set<string> {
    const found = new Map<string, string>()
    for (const [place, stored] of this.#stored) {
      for (const { id, offset, transaction } of stored) {
        if (this.#outcomes.get(transaction) !== true) continue
        const where = `at ${offset} of ${place} by ${transaction}`
        assertGuarantee(!found.has(id), `T2: ${id} was committed twice: ${found.get(id)} and ${where}`)
        found.set(id, where)
      }
    }
    for (const stretch of this.#stretches) this.#checkStretch(stretch)
    return this.#checkAttempts(found)
  }

  #checkStretch({ place, from, upTo, seen }: ObservedRange): void {
    const expected = (this.#stored.get(place) ?? [])
      .filter(({ offset, transaction }) => offset >= from && offset < upTo && this.#outcomes.get(transaction) === true)
      .map(({ id }) => id)
      .join(' ')
    assertGuarantee(
      seen === expected,
      `T7: ${place} from offset ${from} to ${upTo} was read as "${seen}", but contains "${expected}"`,
    )
  }

  #checkAttempts(found: ReadonlyMap<string, string>): Set<string> {
    const committed = new Set(Array.from(found.keys(), attemptOf))
    const done = new Set<string>()
    for (const { name, job, kept, isCommitAsked, isCommitted } of this.#attempts.values()) {
      if (!committed.has(name)) {
        assertGuarantee(isCommitted !== true, `T6: ${name} was reported as committed, but is not committed`)
        continue
      }
      assertGuarantee(
        isCommitAsked && isCommitted !== false,
        `T6: ${name} is committed, but was reported as aborted or had no commit request`,
      )
      for (const id of kept) assertGuarantee(found.has(id), `T6: committed transaction ${name} lacks record ${id}`)
      assertGuarantee(!done.has(job), `exactly once: job ${job} was processed twice, the second time in ${name}`)
      done.add(job)
    }
    return done
  }
}
