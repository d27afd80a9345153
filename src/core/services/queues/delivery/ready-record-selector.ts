// Chooses which of a queue's ready records to deliver next. The state machine validates the choice.
//
// A fair queue serves the key with the fewest leased records. Other queues serve the lowest offsets first, and ready
// records before unread ones. Records that keep coming back would then starve the rest. So after such a record, an unread
// record has its turn, and the ready records are served in a pass that visits each offset once.

import { isRepeatedRetry } from '../machine/failure-reasons.ts'
import { type KeyBacklog, type KeyLane, NO_KEY_HASH } from '../machine/key-index.ts'
import type { QueuePartition } from '../machine/queue-partition.ts'
import type { QueueState } from '../machine/queue.ts'
import type { UnacknowledgedRecord } from '../machine/records.ts'
import { lowerBound } from '../machine/sorted-numbers.ts'
import type { RecordLocation } from '../requests.ts'
import { earlierSetTest } from '../machine/set-order.ts'

/** Number of consecutive redeliveries after which even first retries take turns with other records. */
const PROMPT_REDELIVERIES_MAX = 1_000

export interface SelectionOptions {
  readonly limit: number
  /** Maximum number of consecutive records of one key in a key-ordered queue. */
  readonly perKeyMax: number
  /** Fills a response from one key before the next. See also `LeaseRecordsCommand.isSqs`. */
  readonly isSqs: boolean
  readonly isSkipped?: ((partition: number, offset: number) => boolean) | undefined
  /** Returns the number of deliveries that the rate limit of a key allows now. */
  readonly tokensOf?: ((keyHash: number) => number) | undefined
}

export class ReadyRecordSelector {
  readonly queue: QueueState
  /** The offsets that the current pass has yet to visit, by partition. */
  readonly #passes = new Map<number, { from: number; readonly until: number }>()
  #firstPartition = 0
  #redeliveryStreak = 0
  /** Number of unread records that are delivered before the next ready one. */
  #unreadTurns = 0
  #isUnkeyedTurn = true

  constructor(queue: QueueState) {
    this.queue = queue
  }

  get prefersUnread(): boolean {
    return this.#unreadTurns > 0
  }

  /** Registers the delivery of unread records. Pass infinity if there are none to deliver. */
  noteUnread(count: number): void {
    this.#unreadTurns = Math.max(0, this.#unreadTurns - count)
  }

  /** Registers the delivery of a ready record. */
  noteReady(partition: number, offset: number, { attempts, keyHash }: UnacknowledgedRecord): void {
    const isRedelivery = attempts > 0 || keyHash === undefined
    const yields = isRepeatedRetry(attempts) || (isRedelivery && ++this.#redeliveryStreak > PROMPT_REDELIVERIES_MAX)
    const pass = this.#passes.get(partition)
    if (pass !== undefined && offset < pass.until) pass.from = Math.max(pass.from, offset + 1)
    if (!yields) return
    this.#unreadTurns++
    this.#firstPartition = partition + 1
    if (pass === undefined)
      this.#passes.set(partition, { from: offset + 1, until: this.queue.partitions.get(partition)?.nextOffset ?? 0 })
  }

  /** Returns ready records that may be delivered together, most deserving first. */
  select(options: SelectionOptions): RecordLocation[] {
    const { hasReady, record, keys } = this.queue
    if (!hasReady) {
      this.#redeliveryStreak = 0
      return []
    }
    const { fair, order } = record!.settings
    if (!fair || keys.all.size === 0) return this.#selectByOffset(order === 'key' ? 'ordered' : 'ready', options)
    const keyed = order === 'key' ? this.#selectUnblockedKeys(options) : this.#selectLeastServedKeys(options)
    const unkeyed = this.#selectByOffset('unkeyed', options)
    if (unkeyed.length === 0) return keyed
    this.#isUnkeyedTurn = !this.#isUnkeyedTurn
    return (this.#isUnkeyedTurn ? [...unkeyed, ...keyed] : [...keyed, ...unkeyed]).slice(0, options.limit)
  }

  #selectByOffset(kind: 'ready' | 'unkeyed' | 'ordered', options: SelectionOptions): RecordLocation[] {
    const selected: RecordLocation[] = []
    const rank = ({ partition }: QueuePartition): number => (partition - this.#firstPartition) >>> 0
    const partitions = [...this.queue.partitions.values()].filter(
      ({ unacknowledgedCounts }) => unacknowledgedCounts.ready > 0,
    )
    for (const at of partitions.sort((a, b) => rank(a) - rank(b))) {
      if (selected.length >= options.limit) break
      const { partition } = at
      const isWanted = (offset: number): boolean => options.isSkipped?.(partition, offset) !== true
      const add = (from: number, until: number): number => {
        const limit = options.limit - selected.length
        const offsets = at.offsetsIn(kind === 'ready' ? kind : 'unkeyed', limit, { from, until, isWanted })
        const all = kind === 'ordered' ? this.#mergeWithHeads(at, offsets, from, until, { ...options, limit }) : offsets
        for (const offset of all) selected.push({ partition, offset })
        return all.length
      }
      const pass = this.#passes.get(partition)
      if (pass !== undefined && add(pass.from, pass.until) > 0) {
        add(0, pass.from)
        add(pass.until, Infinity)
      } else {
        this.#passes.delete(partition)
        add(0, Infinity)
      }
    }
    return selected
  }

  /** Merges `unkeyed` with the next records of the keys whose first record is between `from` and `until`. */
  #mergeWithHeads(
    at: QueuePartition,
    unkeyed: readonly number[],
    from: number,
    until: number,
    options: SelectionOptions,
  ): number[] {
    const { keys } = this.queue
    const heads = keys.headsIn(at.partition)
    const isInEarlierSet = earlierSetTest(this.queue, at.partition)
    const groups = unkeyed.map((offset) => [offset])
    for (
      let i = lowerBound(heads, from);
      i < heads.length && heads[i] < until && groups.length - unkeyed.length < options.limit;
      i++
    ) {
      const keyHash = at.at(heads[i])!.keyHash!
      if (isInEarlierSet(keyHash)) continue
      const group = nextInOrder(keys.all.get(keyHash)!, keys.laneOf(keyHash, at.partition)!, options.perKeyMax, options)
      if (group.length > 0) groups.push(group)
    }
    const offsets = options.isSqs ? groups.sort((a, b) => a[0] - b[0]).flat() : groups.flat().sort((a, b) => a - b)
    return offsets.slice(0, options.limit)
  }

  #selectUnblockedKeys(options: SelectionOptions): RecordLocation[] {
    const selected: RecordLocation[] = []
    const tests = new Map<number, (keyHash: number) => boolean>()
    const isInEarlierSet = (keyHash: number, { partition }: QueuePartition): boolean => {
      if (!tests.has(partition)) tests.set(partition, earlierSetTest(this.queue, partition))
      return tests.get(partition)!(keyHash)
    }
    for (const key of this.queue.keys.unblocked) {
      if (selected.length >= options.limit) break
      const lane = key.lanes.find(({ head, partition }) => head !== null && !isInEarlierSet(key.keyHash, partition))
      if (lane === undefined) continue
      const countMax = Math.min(options.perKeyMax, options.limit - selected.length, this.#allowanceOf(key, options))
      for (const offset of nextInOrder(key, lane, countMax, options))
        selected.push({ partition: lane.partition.partition, offset })
    }
    return selected
  }

  /** Each selected record counts as leased, which moves its key to the end of the next level. */
  #selectLeastServedKeys(options: SelectionOptions): RecordLocation[] {
    const { turns } = this.queue.keys
    const levels = [...turns.keys()].sort((a, b) => b - a)
    const selected: RecordLocation[] = []
    let served: Iterator<RecordLocation, undefined>[] = []
    const serve = (records: Iterator<RecordLocation, undefined>): boolean => {
      const { value } = records.next()
      if (value === undefined) return false
      served.push(records)
      return selected.push(value) >= options.limit
    }
    for (let level = 0; served.length + levels.length > 0; level++) {
      const promoted = served
      served = []
      if (promoted.length === 0) level = levels.at(-1)!
      for (const key of levels.at(-1) === level ? turns.get(levels.pop()!)! : []) {
        const allowance = this.#allowanceOf(key, options)
        if (allowance > 0 && serve(readyRecordsOf(key, allowance, options))) return selected
      }
      for (const records of promoted) if (serve(records)) return selected
    }
    return selected
  }

  /** Returns the number of further leases that the limits per key allow. */
  #allowanceOf({ keyHash, leased }: KeyBacklog, { tokensOf }: SelectionOptions): number {
    if (keyHash === NO_KEY_HASH) return Infinity
    const free = (this.queue.record!.settings.inFlightPerKeyMax ?? Infinity) - leased
    return free <= 0 ? 0 : Math.min(free, tokensOf?.(keyHash) ?? Infinity)
  }
}

/** Returns the offsets of a key that key order allows in one lease. */
function nextInOrder(
  key: KeyBacklog,
  { partition, offsets }: KeyLane,
  countMax: number,
  { isSqs, isSkipped }: SelectionOptions,
): number[] {
  if (key.leased > 0 && !isSqs) return []
  const first = offsets.slice(0, countMax)
  const end = first.findIndex(
    (offset) => partition.at(offset)!.state !== 'ready' || isSkipped?.(partition.partition, offset) === true,
  )
  return end < 0 ? first : first.slice(0, end)
}

/** Yields the ready records of a key. Those that have failed repeatedly alternate with the others. */
function* readyRecordsOf(
  { lanes, firstPartition }: KeyBacklog,
  countMax: number,
  { isSkipped }: SelectionOptions,
): Generator<RecordLocation, undefined> {
  const rank = ({ partition }: KeyLane): number => (partition.partition - firstPartition) >>> 0
  let left = countMax
  for (const {
    partition: { partition },
    ready,
    repeats,
    hasJustRepeated,
  } of lanes.length > 1 ? lanes.toSorted((a, b) => rank(a) - rank(b)) : lanes) {
    const repeated = repeats?.values()
    let at = 0
    for (let isRepeat = !hasJustRepeated; left > 0; isRepeat = !isRepeat) {
      const offset = (isRepeat || at >= ready.length ? repeated?.next().value : undefined) ?? ready.at(at++)
      if (offset === undefined) break
      if (isSkipped?.(partition, offset) === true) continue
      left--
      yield { partition, offset }
    }
  }
}
