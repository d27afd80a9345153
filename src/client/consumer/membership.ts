// A consumer as a member of a group: which partitions it holds, which offsets are processed and not committed, and the callbacks when
// partitions are assigned and revoked. Callbacks run between two records, never during one.
//
// Each assignment of a partition is a hold of its own, told apart by a stamp. Records of an earlier hold are dropped, because the group
// gives them to another member.

import type { NaruError } from '../naru-error.ts'
import type { ConsumedOffsets } from '../producer/transaction.ts'
import { randomName } from '../random-name.ts'
import type { Inbox, RecordBatch } from './inbox.ts'

/** A topic partition, as passed to `onAssigned`, `onRevoked` and `onLost`. */
export interface GroupPartition {
  readonly topic: string
  readonly partition: number
}

/** How far a partition was processed. */
export interface DoneOffset extends GroupPartition {
  /** The offset of the next record to process. */
  readonly nextOffset: number
}

/** What was processed and is to be committed. */
export interface Done {
  /** The cursor of the last batch, when everything up to it was processed. */
  readonly cursor: string | null
  /** Single offsets, where only a part of a batch was processed. */
  readonly offsets: readonly DoneOffset[]
}

/** Consumer options for consumer groups. */
export interface GroupOptions {
  /** The consumer group to join. Its members share the partitions, and the broker stores their committed offsets. */
  group?: string
  /**
   * The name of this member in the group. If another consumer joins with the same name, this one fails with `fenced`.
   * Default: a random name.
   */
  member?: string
  /**
   * The delivery guarantee. `at-least-once` commits a record after it is processed. `at-most-once` commits it before
   * the broker sends it. All members must use the same value. Default: `at-least-once`.
   */
  delivery?: 'at-least-once' | 'at-most-once'
  /**
   * The partition assignment strategy. `sticky` moves as few partitions as possible in a rebalance. `range` gives each
   * member a contiguous range of each topic. All members must use the same value. Default: `sticky`.
   */
  assignor?: 'sticky' | 'range'
  /** Session timeout. The broker removes a member that sends no heartbeat for this long. Default: 45 seconds. */
  sessionMs?: number
  /** Maximum time to process one record or batch before the broker removes the member. Default: 5 minutes. */
  pollMs?: number
  /**
   * Maximum time to release revoked partitions in a rebalance before the broker removes the member. Default: 1 minute.
   */
  rebalanceMs?: number
  /**
   * Static membership ID. A consumer that rejoins with the same ID within `sessionMs` gets the same partitions without
   * a rebalance.
   */
  static?: string
  /** Called when partitions are assigned, before their first record is delivered. */
  onAssigned?: (partitions: readonly GroupPartition[]) => void | Promise<void>
  /**
   * Called between records when partitions are revoked. After it returns, the consumer commits the processed offsets
   * and releases the partitions.
   */
  onRevoked?: (partitions: readonly GroupPartition[]) => void | Promise<void>
  /**
   * Called when partitions are lost without an orderly revocation, for example after a session timeout. Another member
   * may already own them and will receive the uncommitted records again.
   */
  onLost?: (partitions: readonly GroupPartition[]) => void | Promise<void>
}

/** A partition for as long as this member holds it without a break. */
interface Hold {
  readonly place: GroupPartition
  /** Batches with a smaller stamp belong to an earlier hold, or were dropped. */
  since: number
  isRevoked: boolean
  /** The offset behind what was processed and not committed; -1 when there is nothing. */
  doneOffset: number
}

/** Shared by the feed, which is told of assignments and commits, and the reader, which reports what it has processed. */
export class Membership {
  readonly group: string
  readonly member: string
  readonly isAtMostOnce: boolean
  /** Whether transactions commit what was processed, and the member itself does not. */
  isTransactional = false
  readonly #options: GroupOptions
  readonly #inbox: Inbox
  readonly #holds = new Map<string, Hold>()
  /** The hold that was looked up last. Records of a partition come together, so the next lookup is often the same. */
  #latest: Hold | null = null
  #doneCursor: string | null = null
  /** The holds with processed and uncommitted records. */
  #doneHolds: Hold[] = []
  #stamp = 0
  /** Set by the feed: whether the broker knows this member. */
  isJoined = false
  /** The latest generation that an answer over HTTP gave to this consumer. Null: it has joined in another way since, or not at all. */
  generation: number | null = null
  /** The latest generation over any transport. Null: it has never joined, or a join has got no answer. */
  latestGeneration: number | null = null
  /** Called when a record was processed. */
  onDone: (() => void) | null = null

  constructor(group: string, options: GroupOptions, inbox: Inbox) {
    this.group = group
    this.member = options.member ?? `consumer-${randomName()}`
    this.isAtMostOnce = options.delivery === 'at-most-once'
    this.#options = options
    this.#inbox = inbox
  }

  /** The settings of a join, over any transport. The broker chooses those that are absent. */
  get settings(): Pick<GroupOptions, 'delivery' | 'assignor' | 'sessionMs' | 'pollMs' | 'rebalanceMs' | 'static'> {
    const { delivery, assignor, sessionMs, pollMs, rebalanceMs, static: place } = this.#options
    return {
      ...(delivery === undefined ? null : { delivery }),
      ...(assignor === undefined ? null : { assignor }),
      ...(sessionMs === undefined ? null : { sessionMs }),
      ...(pollMs === undefined ? null : { pollMs }),
      ...(rebalanceMs === undefined ? null : { rebalanceMs }),
      ...(place === undefined ? null : { static: place }),
    }
  }

  /** Whether another process may have the name of this consumer: one that is made up is its own. */
  get isNamed(): boolean {
    return this.#options.member !== undefined
  }

  /** The stamp of records that are received now. */
  get stamp(): number {
    return this.#stamp
  }

  /** The partitions that are held now, revoked ones included. */
  get held(): readonly GroupPartition[] {
    return [...this.#holds.values()].map(({ place }) => place)
  }

  // --- called by the feed ----------------------------------------------------------------------------------------------

  /** Partitions that are held from now on, with a stamp that tells their records from those of an earlier hold. */
  assigned(partitions: readonly GroupPartition[]): void {
    if (partitions.length === 0) return
    const since = ++this.#stamp
    for (const { topic, partition } of partitions) {
      const place = { topic, partition }
      this.#holds.set(keyOf(topic, partition), { place, since, isRevoked: false, doneOffset: -1 })
    }
    this.#latest = null
    this.#tell(this.#options.onAssigned, partitions)
  }

  /** Resolves when the reader no longer works on the partitions. What it has processed must be committed then. */
  revoked(partitions: readonly GroupPartition[]): Promise<void> {
    this.#stamp++
    for (const { topic, partition } of partitions) {
      const hold = this.#holdOf(topic, partition)
      if (hold !== null) hold.isRevoked = true
    }
    return new Promise((resolve) => {
      const letGo = async (): Promise<void> => {
        await this.#options.onRevoked?.(partitions)
        for (const { topic, partition } of partitions) {
          if (this.#holdOf(topic, partition)?.isRevoked === true) this.#holds.delete(keyOf(topic, partition))
        }
        this.#latest = null
        resolve()
      }
      // At most once, what was sent is committed and will not come again, so it is handed out first.
      if (this.isAtMostOnce) this.#inbox.push({ kind: 'interlude', run: letGo })
      else this.#inbox.interrupt(letGo)
    })
  }

  /** Called when all partitions are lost without a revocation. */
  lost(): void {
    const partitions = this.held
    if (partitions.length === 0) return
    this.#stamp++
    this.#holds.clear()
    this.#latest = null
    this.takeDone()
    this.#tell(this.#options.onLost, partitions)
  }

  /** Returns what was processed since the last call. */
  takeDone(): Done | null {
    if (this.#doneCursor === null && this.#doneHolds.length === 0) return null
    const offsets = this.#doneHolds.map(({ place, doneOffset }) => ({ ...place, nextOffset: doneOffset }))
    const done = { cursor: this.#doneCursor, offsets }
    this.#doneCursor = null
    this.#forgetDoneHolds()
    return done
  }

  /** Whether the member should join again after this error. After `replaced` it must not: two consumers of one name would take turns. */
  mayRejoin({ code, problem }: NaruError): boolean {
    return code === 'fenced' && problem?.['replaced'] !== true && this.#options.static === undefined
  }

  // --- called by the reader --------------------------------------------------------------------------------------------

  /** Whether the record should be processed here. If not, its batch is committed offset by offset instead of by its cursor. */
  mayHand({ topic, partition }: GroupPartition, stamp: number): boolean {
    if (this.isAtMostOnce) return true
    const hold = this.#holdOf(topic, partition)
    if (hold !== null && !hold.isRevoked && hold.since <= stamp) return true
    if (stamp === this.#stamp) this.#stamp++
    return false
  }

  /** Called when the next record is asked for, which means that this one is processed. */
  dealtWith(record: GroupPartition & { readonly offset: number }, stamp: number): void {
    if (!this.isAtMostOnce) this.#note(record, stamp)
    this.onDone?.()
  }

  /**
   * What the group has consumed with this batch, for the transaction that commits it. It says where each partition was read from, so that
   * it is refused where somebody else has committed the same records.
   */
  consumed({ records }: RecordBatch): ConsumedOffsets {
    const offsets = new Map<string, DoneOffset & { readonly from: number }>()
    for (const { topic, partition, offset } of records) {
      const key = keyOf(topic, partition)
      offsets.set(key, { topic, partition, from: offsets.get(key)?.from ?? offset, nextOffset: offset + 1 })
    }
    const { group, member, generation } = this
    return { group, member, ...(generation === null ? null : { generation }), offsets: [...offsets.values()] }
  }

  /** Drops everything received. The next poll begins where the group stands. */
  startOver(): void {
    const since = ++this.#stamp
    for (const hold of this.#holds.values()) hold.since = since
  }

  /** Called when all batches so far were processed. Skipped records, which another member has now, have an earlier stamp. */
  dealtWithAll({ cursor, records }: RecordBatch, stamp: number): void {
    if (this.isTransactional) return
    if (stamp !== this.#stamp) {
      if (!this.isAtMostOnce) for (const record of records) this.#note(record, stamp)
    } else if (cursor !== '' && !this.isAtMostOnce) {
      this.#forgetDoneHolds()
      this.#doneCursor = cursor
    }
    this.onDone?.()
  }

  /** Called when everything received is processed, and nothing else was to come before the cursor. */
  passed(cursor: string): void {
    if (this.isAtMostOnce || cursor === '') return
    this.#doneCursor = cursor
    this.onDone?.()
  }

  #note({ topic, partition, offset }: GroupPartition & { readonly offset: number }, stamp: number): void {
    const hold = this.#holdOf(topic, partition)
    if (hold === null || hold.since > stamp) return
    if (hold.doneOffset < 0) this.#doneHolds.push(hold)
    hold.doneOffset = offset + 1
  }

  #forgetDoneHolds(): void {
    for (const hold of this.#doneHolds) hold.doneOffset = -1
    this.#doneHolds = []
  }

  #holdOf(topic: string, partition: number): Hold | null {
    const latest = this.#latest
    if (latest !== null && latest.place.partition === partition && latest.place.topic === topic) return latest
    return (this.#latest = this.#holds.get(keyOf(topic, partition)) ?? null)
  }

  #tell(callback: GroupOptions['onLost'], partitions: readonly GroupPartition[]): void {
    if (callback !== undefined) this.#inbox.interrupt(() => callback(partitions))
  }
}

function keyOf(topic: string, partition: number): string {
  return `${topic}/${partition}`
}
