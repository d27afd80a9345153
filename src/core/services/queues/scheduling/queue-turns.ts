// Holds the turns and the rate limits of one loaded queue, and asks the scheduler that its settings call for.

import { isBugInjected } from '../../../foundation/base/index.ts'
import { needsIsolation } from '../machine/failure-reasons.ts'
import type { QueueState } from '../machine/queue.ts'
import { ALL_KEYS_HASH, isLowRate } from '../machine/served-times.ts'
import { isReturning, type UnacknowledgedRecord } from '../machine/unacknowledged-record.ts'
import type { RecordLocation } from '../requests.ts'
import { FairScheduler } from './fair-scheduler.ts'
import { KeyOrderScheduler } from './key-order-scheduler.ts'
import { OffsetScheduler } from './offset-scheduler.ts'
import { RateLimiter } from './rate-limiter.ts'
import { Rotation } from './rotation.ts'
import type { Scheduler, SelectionOptions } from './scheduler.ts'

export class QueueTurns {
  readonly rate: RateLimiter
  readonly keyRates: RateLimiter
  /** Whether unread jobs go before those of the latest selection. */
  prefersUnread = false
  readonly #queue: QueueState
  readonly #rotation = new Rotation()
  readonly #byOffset: OffsetScheduler
  readonly #byKeyOrder: KeyOrderScheduler
  readonly #fair: FairScheduler
  #isUnkeyedTurn = false
  /** The isolated job that goes first if its receiver releases it. */
  #isolated: (RecordLocation & { readonly attempts: number }) | null = null
  #isOutOfTurn = false

  constructor(queue: QueueState) {
    this.#queue = queue
    this.rate = new RateLimiter(() => queue.record?.settings.ratePerS ?? null)
    this.keyRates = new RateLimiter(() => queue.record?.settings.ratePerKeyPerS ?? null)
    this.#byOffset = new OffsetScheduler(queue, this.#rotation)
    this.#byKeyOrder = new KeyOrderScheduler(queue, this.#rotation)
    this.#fair = new FairScheduler(queue, this.keyRates)
  }

  /** Accounts for the deliveries of the previous coordinator. `now` is the wall-clock time, and `nowMs` the monotonic one. */
  restoreRates(areStored: boolean, now: number, nowMs: number): void {
    const { ratePerS, ratePerKeyPerS } = this.#queue.record!.settings
    const isKnown = areStored && !(NARU_INJECT_BUGS && isBugInjected('empty-rate-buckets'))
    if (ratePerS !== null && !(isKnown && isLowRate(ratePerS))) this.rate.emptyAll(nowMs)
    if (ratePerKeyPerS !== null && !(isKnown && isLowRate(ratePerKeyPerS))) this.keyRates.emptyAll(nowMs)
    for (const [keyHash, at] of this.#queue.servedAt) {
      const [limiter, rate] = keyHash === ALL_KEYS_HASH ? [this.rate, ratePerS] : [this.keyRates, ratePerKeyPerS]
      if (isLowRate(rate)) limiter.buckets.set(keyHash, nowMs - Math.max(0, now - at))
    }
  }

  /** The monotonic time at which a throttled key may be served again. */
  get wakeAtMs(): number {
    return this.#fair.wakeAtMs
  }

  get #scheduler(): Scheduler {
    if (this.#queue.rotatesKeys) return this.#fair
    return this.#queue.record?.settings.order === 'key' ? this.#byKeyOrder : this.#byOffset
  }

  /** Returns ready jobs that may be delivered together, most deserving first. */
  select(options: SelectionOptions, nowMs: number): RecordLocation[] {
    const queue = this.#queue
    this.#fair.advanceTo(nowMs)
    this.prefersUnread = false
    if (!queue.hasReady) return []
    const released = this.#takeReleasedIsolated(options)
    this.#isOutOfTurn = released !== null
    if (released !== null) return [released]
    let selected = this.#scheduler.select(options).take(options.limit).toArray()
    const hasUnkeyed = queue.record!.settings.order === 'key' || (NARU_INJECT_BUGS && isBugInjected('skip-late-keys'))
    if (queue.rotatesKeys && hasUnkeyed) {
      // With key order, the jobs without a key are not in the key index, and alternate with the others.
      const unkeyed = this.#byOffset.select(options, 'unkeyed').take(options.limit).toArray()
      selected = (this.#isUnkeyedTurn ? [...unkeyed, ...selected] : [...selected, ...unkeyed]).slice(0, options.limit)
    }
    // Unread jobs are the last of the new ones.
    const first =
      selected.length === 0 ? undefined : queue.partitions.get(selected[0].partition)?.at(selected[0].offset)
    this.prefersUnread = this.#rotation.isFreshTurn && first !== undefined && isReturning(first)
    return selected
  }

  /**
   * A busy worker releases an isolated job, and takes no other job for as long as it is offered that one. The job is
   * therefore offered out of turn until it has been the only one in flight.
   */
  #takeReleasedIsolated({ isSkipped }: SelectionOptions): RecordLocation | null {
    if (this.#isolated === null || this.#queue.record!.settings.ratePerKeyPerS !== null) return null
    const { partition, offset, attempts } = this.#isolated
    const record = this.#queue.partitions.get(partition)?.at(offset)
    if (record?.state === 'leased') return null
    this.#isolated = null
    const isReleased = record?.state === 'ready' && record.attempts === attempts
    return isReleased && isSkipped?.(partition, offset) !== true ? { partition, offset } : null
  }

  /** Registers that unread jobs have had their turn. */
  noteUnread(): void {
    this.#rotation.isFreshTurn = false
  }

  /** Registers the delivery of a job that was ready in the state `record`. */
  noteDelivered(partition: number, offset: number, record: UnacknowledgedRecord, nowMs: number): void {
    const at = this.#queue.partitions.get(partition)
    if (at === undefined || this.#queue.record === null) return
    const { keyHash, attempts } = record
    if (needsIsolation(record, this.#queue.record.settings) && (!this.#isOutOfTurn || this.#queue.leasedCount > 1))
      this.#isolated = { partition, offset, attempts }
    if (this.#isOutOfTurn) return
    const kind = isReturning(record) || this.#scheduler === this.#byOffset ? 'returning' : 'fresh'
    this.#isUnkeyedTurn = keyHash !== undefined
    if (keyHash === undefined || !this.#queue.rotatesKeys) return this.#rotation.noteDelivered(kind, at, offset)
    this.#rotation.isFreshTurn = kind === 'returning'
    this.#fair.noteDelivered(keyHash, kind, at, offset)
    this.keyRates.consume(keyHash, 1, nowMs)
  }
}
