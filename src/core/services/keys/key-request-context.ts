// The state of one key request on a partition leader, and the waits that all kinds of request share.

import { isBugInjected } from '../../foundation/base/index.ts'
import { findPartition } from '../../cluster/metadata/index.ts'
import {
  FetchWaitList,
  type FetchWaitManager,
  type ProduceRefusal,
  type WakeReason,
} from '../../data/contracts/index.ts'
import type { CommitOutcome, CommitWaiter, KeyIndex } from '../../storage/partition/index.ts'
import type { Replica, TopicRouter, TopicRoutingTable } from '../../data/replicas/index.ts'
import type { Timers } from '../../foundation/timers/index.ts'
import type { MetadataBarrier } from '../../cluster/membership/index.ts'
import type { RecordExtractor } from './record-extractor.ts'

const NO_KEY = new Uint8Array(0)
/** How often a long poll checks that this broker is still the leader, in case it has been cut off. */
const WATCH_MS_MAX = 5_000

export interface KeyLeaderDependencies {
  readonly routes: TopicRouter
  readonly timers: Timers
  readonly waiting: FetchWaitManager
  readonly extractor: RecordExtractor
  /** Null on a standalone broker. */
  readonly barrier: MetadataBarrier | null
  yieldToEventLoop(): Promise<void>
}

/** Lets the sender of a request end its waits. */
export class Cancellation {
  isCancelled = false
  /** Ends the current wait. */
  onCancel: (() => void) | null = null

  cancel(): void {
    this.isCancelled = true
    this.onCancel?.()
  }
}

export class KeyRequestContext {
  constructor(
    readonly deps: KeyLeaderDependencies,
    readonly route: TopicRoutingTable,
    readonly replica: Replica,
    /** The monotonic time at which waits for the index or for a commit end. */
    readonly deadlineMs: number,
    readonly cancellation: Cancellation,
  ) {}

  get notLeader(): ProduceRefusal {
    return { kind: 'not-leader', topic: this.route.topic.name, leader: null }
  }

  /** Returns the index if it can be used now, and null if it is loading. */
  index(): KeyIndex | ProduceRefusal | null {
    const { replica } = this
    if (replica.hasEnded) return this.notLeader
    const index = replica.keyIndex
    if (index === null || replica.isRestoring) return { kind: 'loading' }
    if (index.state === 'overflowed')
      return { kind: 'key-index-too-large', topic: this.route.topic.name, partition: replica.partition }
    if (index.state === 'loading') return null
    return index.skipped === null ? index : this.damaged(index.skipped)
  }

  /** Waits until the index may have finished loading. Returns an error if the request has timed out. */
  async waitForIndex(): Promise<ProduceRefusal | null> {
    const wake = await this.watch(this.replica.keyIndex!, NO_KEY, this.deadlineMs)
    return wake === 'closing' || this.isOver(this.deadlineMs) ? { kind: 'loading' } : null
  }

  isOver(untilMs: number): boolean {
    return this.cancellation.isCancelled || this.deps.timers.nowMs() >= untilMs
  }

  /** Waits until the key may have changed, but not beyond `untilMs`. */
  async watch(index: KeyIndex, key: Uint8Array, untilMs: number): Promise<WakeReason> {
    const { waiting, timers } = this.deps
    const { cancellation } = this
    if (cancellation.isCancelled) return 'cancelled'
    const list = new FetchWaitList()
    const unwatch = index.watch(key, () => waiting.wake(list))
    const byMs = Math.min(untilMs, timers.nowMs() + WATCH_MS_MAX)
    const wake = await waiting.wait([list], byMs, (cancel) => (cancellation.onCancel = cancel))
    cancellation.onCancel = null
    unwatch()
    return wake
  }

  damaged({ offset, nextReadableOffset }: { offset: number; nextReadableOffset: number }): ProduceRefusal {
    const { replica } = this
    if (replica.hasEnded) return this.notLeader
    if (replica.repairing !== null || !replica.isLastCopy) return { kind: 'loading' }
    return { kind: 'damaged', topic: this.route.topic.name, partition: replica.partition, offset, nextReadableOffset }
  }

  /** Waits for the record at `lastOffset` to commit. */
  committed(lastOffset: number): 'committed' | Promise<CommitOutcome | 'late'> {
    const { replica } = this
    if (lastOffset < replica.highWatermark) return 'committed'
    if (replica.hasEnded) return Promise.resolve('lead-ended')
    // A failed write has been rolled back.
    if (lastOffset >= replica.endOffset) return Promise.resolve('disk-full')
    return this.#wait(
      lastOffset,
      (waiter) => replica.notifyWhenAcknowledged(waiter, 'all'),
      (waiter) => replica.forget(waiter, 'all'),
    )
  }

  /**
   * Waits until a result that was decided at the log end is safe to return. It depends on the records below `end`, and,
   * if `startOffset` is above 0, on the deletion of the records below that offset. Returns an error if it is not safe.
   */
  async confirm(end: number, startOffset: number): Promise<ProduceRefusal | null> {
    const { replica } = this
    const { barrier, routes, timers } = this.deps
    const isChecked = barrier !== null && !(NARU_INJECT_BUGS && isBugInjected('read-key-unconfirmed'))
    const { leaderEpoch } = replica
    const passing = isChecked
      ? timers.within(
          this.deadlineMs - timers.nowMs(),
          barrier.pass().then((refusal) => refusal === null),
        )
      : null
    const isAwaited = !(NARU_INJECT_BUGS && isBugInjected('read-key-uncommitted'))
    const committing = isAwaited ? this.committed(end - 1) : 'committed'
    let outcome = committing === 'committed' ? committing : await committing
    if (outcome === 'committed' && startOffset > replica.confirmedStartOffset) {
      await replica.startOffsetSynced()
      if (replica.hasEnded) return this.notLeader
      outcome = await this.#wait(
        startOffset - 1,
        (waiter) => replica.notifyWhenTrimmed(waiter),
        (waiter) => replica.forgetTrimmed(waiter),
      )
    }
    if (outcome === 'lead-ended') return this.notLeader
    if (outcome !== 'committed') return this.route.acksRefusal('all', replica.partition) ?? { kind: 'loading' }
    if (passing === null) return null
    if ((await passing) !== true) return { kind: 'loading' }
    const current = findPartition(routes.image.topicById(replica.topicId), replica.partition)
    return current?.leaderEpoch === leaderEpoch && current.leader === replica.servedBy ? null : this.notLeader
  }

  #wait(
    lastOffset: number,
    add: (waiter: CommitWaiter) => void,
    forget: (waiter: CommitWaiter) => void,
  ): Promise<CommitOutcome | 'late'> {
    const { timers } = this.deps
    return new Promise((resolve) => {
      const expire = (): void => {
        forget(waiter)
        resolve('late')
      }
      const timer = timers.at(this.deadlineMs, { expire })
      const waiter: CommitWaiter = {
        lastOffset,
        settle: (outcome) => {
          timers.cancel(timer)
          resolve(outcome)
        },
      }
      add(waiter)
    })
  }
}
