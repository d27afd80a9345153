// Schedules a fair queue: the key with the fewest leased jobs goes next, and equal keys take turns. A key that has used up
// its rate leaves the turns until its timer is due, so waiting keys cost nothing.

import { DueTimeMinHeap } from '../../schedules/index.ts'
import { type KeyBacklog, NO_KEY_HASH, type KeyLane } from '../machine/state/key-index.ts'
import type { QueuePartition } from '../machine/state/queue-partition.ts'
import type { QueueState } from '../machine/state/queue.ts'
import { earlierSetTest } from '../machine/state/set-order.ts'
import { lowerBound } from '../machine/stored/sorted-numbers.ts'
import type { RecordLocation } from '../requests.ts'
import { nextInOrder } from './key-order-scheduler.ts'
import type { RateLimiter } from './rate-limiter.ts'
import { type JobKind, Rotation } from './rotation.ts'
import { isSelectable, type Scheduler, type SelectionOptions } from './scheduler.ts'
import { OFFSETS_PER_QUEUE_BLOCK } from '../machine/stored/records.ts'

type Jobs = Generator<RecordLocation & { readonly hasNeighbour?: boolean }, undefined>

export class FairScheduler implements Scheduler {
  readonly #queue: QueueState
  readonly #rates: RateLimiter
  /** Has an entry for each key with `isThrottled`. */
  readonly #throttled = new DueTimeMinHeap()
  /** A key gets its own rotation once it has a returning job or a second partition. */
  readonly #rotations = new WeakMap<KeyBacklog, Rotation>()
  readonly #initialRotation = new Rotation()
  #ratePerKeyPerS: number | null = null
  #nowMs = 0

  constructor(queue: QueueState, rates: RateLimiter) {
    this.#queue = queue
    this.#rates = rates
  }

  /** The monotonic time at which the next throttled key gets its turns back. */
  get wakeAtMs(): number {
    return this.#throttled.firstMs
  }

  /** Sets the time for the next selection. Ends the waits that are over, or all of them if the rate has changed. */
  advanceTo(nowMs: number): void {
    const { keys, record } = this.#queue
    const untilMs = record!.settings.ratePerKeyPerS === this.#ratePerKeyPerS ? nowMs : Number.MAX_VALUE
    this.#ratePerKeyPerS = record!.settings.ratePerKeyPerS
    this.#nowMs = nowMs
    while (this.wakeAtMs <= untilMs) {
      const key = keys.all.get(this.#throttled.pop())
      if (key !== undefined) keys.setThrottled(key, false)
    }
  }

  noteDelivered(keyHash: number, kind: JobKind, at: QueuePartition, offset: number): void {
    const key = this.#queue.keys.all.get(keyHash)
    if (key !== undefined && (kind === 'returning' || key.lanes.length > 1 || this.#rotations.has(key)))
      this.#rotations.getOrInsertComputed(key, () => new Rotation()).noteDelivered(kind, at, offset)
  }

  *#selectUnblocked(options: SelectionOptions): Jobs {
    const tests = new Map<QueuePartition, (keyHash: number) => boolean>()
    const isInEarlierSet = (keyHash: number, at: QueuePartition): boolean =>
      tests.getOrInsertComputed(at, () => earlierSetTest(this.#queue, at.partition))(keyHash)
    for (const key of this.#queue.keys.turns.get(0) ?? []) {
      const lane = lanesOf(key, options).find(
        ({ head, partition }) => head !== null && !isInEarlierSet(key.keyHash, partition),
      )
      if (lane === undefined) continue
      for (const offset of nextInOrder(key, lane, Math.min(options.perKeyMax, this.#admit(key)), options))
        yield { partition: lane.partition.partition, offset }
    }
  }

  /** Each selected job counts as leased, which moves its key to the end of a higher level. */
  *select(options: SelectionOptions): Jobs {
    if (this.#queue.record!.settings.order === 'key') return yield* this.#selectUnblocked(options)
    const levels = [...this.#queue.keys.turns.keys()].sort((a, b) => b - a)
    const promoted = new Map<number, Jobs[]>()
    for (let level = 0; promoted.size + levels.length > 0; level++) {
      if (promoted.size === 0) level = levels.at(-1)!
      const keys = levels.at(-1) === level ? this.#keysAt(levels.pop()!) : []
      for (const line of [Iterator.from(keys).map((key) => this.#jobsOf(key, options)), promoted.get(level) ?? []]) {
        for (const jobs of line) {
          for (let count = 1, job = jobs.next().value; job !== undefined; count++, job = jobs.next().value) {
            yield job
            if (count < options.turnLength && job.hasNeighbour === true) continue
            promoted.getOrInsertComputed(level + count, () => []).push(jobs)
            break
          }
        }
      }
      promoted.delete(level)
    }
  }

  /** Returns the keys with this many leased jobs. From the in-flight limit on, only the jobs without a key have turns. */
  #keysAt(level: number): Iterable<KeyBacklog> {
    const { keys, record } = this.#queue
    if (level < (record!.settings.inFlightPerKeyMax ?? Infinity)) return keys.turns.get(level) ?? []
    const unlimited = keys.all.get(NO_KEY_HASH)
    return unlimited?.level === level ? [unlimited] : []
  }

  /** Returns the number of further leases that the limits of a key allow, and throttles a key without tokens. */
  #admit(key: KeyBacklog): number {
    const { keyHash, leased } = key
    if (keyHash === NO_KEY_HASH) return Infinity
    const tokens = this.#rates.available(keyHash, this.#nowMs)
    if (tokens === 0) {
      this.#throttled.push(this.#rates.nextTokenAtMs(keyHash, this.#nowMs), keyHash)
      this.#queue.keys.setThrottled(key, true)
    }
    return Math.min(tokens, (this.#queue.record!.settings.inFlightPerKeyMax ?? Infinity) - leased)
  }

  *#jobsOf(key: KeyBacklog, options: SelectionOptions): Jobs {
    const { isSkipped } = options
    const rotation = this.#rotations.get(key) ?? this.#initialRotation
    let left = this.#admit(key)
    for (const [lane, kind, from, until] of rotation.stretchesOf(
      lanesOf(key, options),
      ({ partition }) => partition.partition,
    )) {
      const { partition } = lane.partition
      const offsets = lane[kind]
      for (let i = lowerBound(offsets, from); i < offsets.length && offsets[i] < until; i++) {
        const offset = offsets[i]
        if (isSkipped?.(partition, offset) === true) continue
        if (left-- <= 0) return
        // Jobs in the same block share a stored record, so a neighbour costs little more.
        const blockEnd = offset - (offset % OFFSETS_PER_QUEUE_BLOCK) + OFFSETS_PER_QUEUE_BLOCK
        yield { partition, offset, hasNeighbour: i + 1 < offsets.length && offsets[i + 1] < blockEnd }
      }
    }
  }
}

function lanesOf({ lanes }: KeyBacklog, options: SelectionOptions): readonly KeyLane[] {
  return lanes.filter((lane) => isSelectable(lane.partition.partition, options))
}
