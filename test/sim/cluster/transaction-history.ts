// All that clients did in transactions, held against what the logs say when all is over:
//
//   T2   no record is committed twice, however often its request was sent
//   T3   a transaction has one outcome, and every partition that has something of it has that marker, behind all its records
//   T6   it is the outcome that its client was told; without a commit that somebody asked for there is none
//   T7   whoever read a stretch of a partition saw all records of it that are committed, and no other. So nothing open or aborted was read,
//        and no transaction in part
//
// Who reads a record before its commit was asked for fails at once. So of two transactions that read each other's records one would have to
// be asked to commit before itself: there are no cycles of reads either (G1c).

import type { TopicId } from '../../../src/core/base/index.ts'
import {
  baseOffsetOf,
  batchBytesOf,
  isCommitMarker,
  isMarker,
  isTransactional,
  producerEpochOf,
  producerIdOf,
} from '../../../src/core/record/index.ts'
import { type Read, recordsIn } from '../../support/broker-rig.ts'
import { demand } from '../broker/ledger.ts'

/** One try to do a job in a transaction. */
export interface Attempt {
  readonly name: string
  /** Done by one attempt at most. */
  readonly job: string
  /** Records that were answered to be there. */
  readonly kept: string[]
  isCommitAsked: boolean
  /** As its client was told; null: it was not. */
  isCommitted: boolean | null
}

interface Stretch {
  readonly place: string
  readonly from: number
  readonly upTo: number
  readonly seen: string
}

interface Stored {
  readonly offset: number
  readonly id: string
  readonly transaction: string
}

/** `attempt.number` of a record. */
const idOf = (value: string): string => value.slice(0, value.indexOf('|'))
const attemptOf = (id: string): string => id.slice(0, id.lastIndexOf('.'))

export class TransactionHistory {
  readonly #attempts = new Map<string, Attempt>()
  readonly #stretches: Stretch[] = []
  /** By partition. */
  readonly #stored = new Map<string, readonly Stored[]>()
  /** By producer id and epoch, whether a marker says that it was committed. */
  readonly #outcomes = new Map<string, boolean>()

  attempt(job: string): Attempt {
    const name = `${job}.${this.#attempts.size}`
    const attempt: Attempt = { name, job, kept: [], isCommitAsked: false, isCommitted: null }
    this.#attempts.set(name, attempt)
    return attempt
  }

  told(attempt: Attempt, isCommitted: boolean): void {
    const { name, isCommitAsked, isCommitted: before } = attempt
    demand(!isCommitted || isCommitAsked, `T6: ${name} is committed, and nobody asked`)
    demand((before ?? isCommitted) === isCommitted, `T3: ${name} is told to be committed, and aborted`)
    attempt.isCommitted = isCommitted
  }

  /** A reader of committed records went over this stretch. */
  saw(topicId: TopicId, partition: number, from: number, upTo: number, records: readonly Read[]): void {
    const place = `${topicId}/${partition}`
    const ids = records.map(({ value }) => idOf(value))
    for (const id of ids) {
      const isAsked = this.#attempts.get(attemptOf(id))?.isCommitAsked === true
      demand(isAsked, `G1a: ${id} is read in ${place}, and nobody has asked for its commit`)
    }
    this.#stretches.push({ place, from, upTo, seen: ids.join(' ') })
  }

  // --- what the logs say -----------------------------------------------------------------------------------------------

  /** The whole log of one partition. */
  store(topicId: TopicId, partition: number, content: readonly Uint8Array[]): void {
    const place = `${topicId}/${partition}`
    const stored: Stored[] = []
    const ended = new Set<string>()
    const open = new Set<string>()
    for (const bytes of content) {
      for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
        if (!isTransactional(bytes, at)) continue
        const transaction = `${producerIdOf(bytes, at)}@${producerEpochOf(bytes, at)}`
        const where = `${transaction} in ${place} at ${baseOffsetOf(bytes, at)}`
        demand(!ended.has(transaction), `T3: there is something behind the marker of ${where}`)
        if (isMarker(bytes, at)) {
          const isCommitted = isCommitMarker(bytes, at)
          const before = this.#outcomes.get(transaction) ?? isCommitted
          demand(before === isCommitted, `T3: markers differ: ${where} is ${isCommitted ? 'committed' : 'aborted'}`)
          this.#outcomes.set(transaction, isCommitted)
          ended.add(transaction)
          open.delete(transaction)
          continue
        }
        open.add(transaction)
        for (const { offset, value } of recordsIn(bytes.subarray(at, at + batchBytesOf(bytes, at)))) {
          stored.push({ offset, id: idOf(value), transaction })
        }
      }
    }
    demand(open.size === 0, `T3: ${place} has no marker of ${[...open].join(' ')}`)
    this.#stored.set(place, stored)
  }

  /** Returns the jobs that are done. */
  check(): Set<string> {
    const found = new Map<string, string>()
    for (const [place, stored] of this.#stored) {
      for (const { id, offset, transaction } of stored) {
        if (this.#outcomes.get(transaction) !== true) continue
        const where = `at ${offset} of ${place} by ${transaction}`
        demand(!found.has(id), `T2: ${id} is committed ${found.get(id)}, and ${where}`)
        found.set(id, where)
      }
    }
    for (const stretch of this.#stretches) this.#checkStretch(stretch)
    return this.#checkAttempts(found)
  }

  #checkStretch({ place, from, upTo, seen }: Stretch): void {
    const expected = (this.#stored.get(place) ?? [])
      .filter(({ offset, transaction }) => offset >= from && offset < upTo && this.#outcomes.get(transaction) === true)
      .map(({ id }) => id)
      .join(' ')
    demand(seen === expected, `T7: ${place} from ${from} to ${upTo} was read as "${seen}", and is "${expected}"`)
  }

  #checkAttempts(found: ReadonlyMap<string, string>): Set<string> {
    const committed = new Set(Array.from(found.keys(), attemptOf))
    const done = new Set<string>()
    for (const { name, job, kept, isCommitAsked, isCommitted } of this.#attempts.values()) {
      if (!committed.has(name)) {
        demand(isCommitted !== true, `T6: ${name} was told to be committed, and is not`)
        continue
      }
      demand(isCommitAsked && isCommitted !== false, `T6: ${name} is committed, and was not to be`)
      for (const id of kept) demand(found.has(id), `T6: ${name} is committed without ${id}`)
      demand(!done.has(job), `exactly once: ${job} was done twice, the second time as ${name}`)
      done.add(job)
    }
    return done
  }
}
