// Runs random histories of a queue on a standalone broker, which writes leases lazily. Receivers settle, stall or
// abandon records, and the broker is killed or loses power. The test checks these invariants:
// - An acknowledged record is never redelivered, and no record is lost.
// - The attempt number never exceeds the number of deliveries.
// - Each dead record has exactly one copy in the dead-letter topic.
// - With per-key ordering, at most one record per key is leased at a time.

import { expect, test } from 'bun:test'
import { type InjectedBug, injectBug } from '../../../../src/core/foundation/base/index.ts'
import type { QueueSettlement } from '../../../../src/core/services/queues/index.ts'
import { loseAllUnsynced } from '../../../sim/disk-outcome.ts'
import { SimRandom } from '../../../sim/random.ts'
import { JOBS_QUEUE, QueueRig, type ReceivedQueueRecord, decodeDelivery } from './queue-rig.ts'
import { TEST_TIMEOUT_MS } from '../../../support/test-timeout.ts'

const SEED_COUNT = 4
const BUG_SEARCH_SEED_COUNT = 40
const STEPS_PER_HISTORY = 120
const ATTEMPTS_MAX = 4
const LEASE_MS = 5_000
const KEY_COUNT = 4
const keyOf = (offset: number): string => `k${(offset * offset) % KEY_COUNT}`
const SETTLEMENTS: readonly QueueSettlement[] = [
  { kind: 'ack' },
  { kind: 'ack' },
  { kind: 'nack', delayMs: null, isDead: false, reason: null },
  { kind: 'nack', delayMs: null, isDead: true, reason: null },
  { kind: 'release' },
  { kind: 'extend', leaseMs: LEASE_MS },
]

/** The deliveries and the acknowledgement that receivers have observed for one record. */
interface ObservedRecord {
  deliveries: number
  isDone: boolean
  /** The attempt number of the latest delivery. */
  attempt: number
}

class RandomQueueHistory {
  readonly #random: SimRandom
  readonly #rig: QueueRig
  readonly #told = new Map<number, ObservedRecord>()
  readonly #isOrdered: boolean
  /** The offsets whose latest delivery was followed by a crash. */
  readonly #deliveredBeforeCrash = new Set<number>()
  #inHand: ReceivedQueueRecord[] = []
  /** Records that a receiver still holds although their lease may have expired. */
  readonly #mayBeOthers: ReceivedQueueRecord[] = []
  #count = 0

  constructor(seed: number) {
    this.#isOrdered = seed % 2 === 0
    this.#random = new SimRandom(seed, 'history')
    this.#rig = new QueueRig({ seed }).start().create('jobs')
    const order = this.#isOrdered ? 'key' : 'none'
    this.#rig.put({ attemptsMax: ATTEMPTS_MAX, leaseMs: LEASE_MS, backoffMs: [0, 100], order })
  }

  run(): void {
    for (let step = 0; step < STEPS_PER_HISTORY; step++) this.#step()
    this.#inHand = []
    this.#rig.pass(2 * LEASE_MS)
    for (let got = this.#receive(100); got.length > 0; got = this.#receive(100)) this.#settle(got, { kind: 'ack' })
    const seen = this.#rig.run(
      this.#rig.broker.queues.jobs.peek({ ...JOBS_QUEUE, state: 'dead', recordsMax: 1_000, bytesMax: 1 << 20 }),
    )
    const dead = 'parts' in seen ? seen.parts.flatMap(({ held }) => [...held.keys()]) : []
    for (let offset = 0; offset < this.#count; offset++) {
      const isDone = this.#told.get(offset)?.isDone === true
      if (isDone === dead.includes(offset)) throw new Error(`${offset} is ${isDone ? 'done and dead' : 'lost'}`)
    }
    this.#rig.pass(10_000)
    const copies = dead.length === 0 ? [] : this.#rig.records('jobs.q.dead').flat()
    const copied = copies.map(({ value }) => Number(value)).toSorted((a, b) => a - b)
    if (copied.join() !== dead.toSorted((a, b) => a - b).join()) throw new Error(`dead are ${dead}, copied ${copied}`)
  }

  #step(): void {
    const random = this.#random
    const rig = this.#rig
    const act = random.between(0, 1)
    if (act < 0.3) {
      const records = Array.from({ length: random.int(1, 6) }, () => {
        const offset = this.#count++
        return { key: keyOf(offset), value: `${offset}` }
      })
      rig.produce('jobs', records)
    } else if (act < 0.6) {
      this.#inHand.push(...this.#receive(random.int(1, 5)))
    } else if (act < 0.9) {
      const some = this.#inHand.filter(() => random.chance(0.6))
      const settlement = random.pick(SETTLEMENTS)
      if (settlement.kind !== 'extend') this.#inHand = this.#inHand.filter((one) => !some.includes(one))
      if (some.length > 0) this.#settle(some, settlement)
    } else if (act < 0.95) {
      const ms = random.pick([5, 50, LEASE_MS + 1_000])
      rig.pass(ms)
      if (ms > LEASE_MS) this.#lapsed()
    } else {
      rig.crash(random.chance(0.5) ? loseAllUnsynced : null)
      for (const offset of this.#told.keys()) this.#deliveredBeforeCrash.add(offset)
      this.#lapsed()
    }
  }

  /**
   * Notes that the current leases may have expired or been lost in a crash. The receivers still try to settle those
   * records.
   */
  #lapsed(): void {
    this.#mayBeOthers.push(...this.#inHand)
  }

  #receive(recordsMax: number): ReceivedQueueRecord[] {
    const received = decodeDelivery(this.#rig.run(this.#rig.receiving(recordsMax, { waitMs: 300 })))
    for (const { offset, attempt } of received) {
      const told = this.#told.get(offset) ?? { deliveries: 0, isDone: false, attempt: 0 }
      if (told.isDone) throw new Error(`${offset} came after it was done`)
      const others = this.#inHand.filter(
        (one) => !this.#mayBeOthers.includes(one) && keyOf(one.offset) === keyOf(offset),
      )
      if (this.#isOrdered && others.length > 0)
        throw new Error(`${offset} came while ${others[0].offset} of its key was in hand`)
      this.#deliveredBeforeCrash.delete(offset)
      told.deliveries++
      told.attempt = attempt
      if (attempt > told.deliveries || attempt > ATTEMPTS_MAX) {
        throw new Error(`${offset} came as attempt ${attempt} after ${told.deliveries - 1} deliveries`)
      }
      this.#told.set(offset, told)
    }
    return received
  }

  #settle(records: readonly ReceivedQueueRecord[], settlement: QueueSettlement): void {
    const lost = this.#rig.settle(records, settlement)
    for (const [i, { offset, attempt }] of records.entries()) {
      const told = this.#told.get(offset)!
      if (lost.includes(i)) continue
      // A crash can undo the latest delivery, after which a late acknowledgement of the previous one is valid.
      const mayBeLateAck = settlement.kind === 'ack' && this.#deliveredBeforeCrash.has(offset)
      if (told.attempt > attempt && !told.isDone && !mayBeLateAck)
        throw new Error(`${settlement.kind} by a lapsed receipt of ${offset}`)
      told.isDone ||= settlement.kind === 'ack'
    }
  }
}

test(
  'every queue record ends up either acknowledged or dead under random receiver failures and broker crashes',
  () => {
    for (let seed = 1; seed <= SEED_COUNT; seed++) new RandomQueueHistory(seed).run()
  },
  TEST_TIMEOUT_MS,
)

test.each<[InjectedBug, string]>([
  ['ack-lapsed-lease', 'lapsed receipt'],
  ['count-failure-twice', 'came as attempt'],
  ['pass-leased', 'is lost'],
  ['copy-without-key', 'copied'],
  ['ignore-key-order', 'of its key was in hand'],
])(
  'the queue history check detects the injected bug %s',
  (mistake, how) => {
    injectBug(mistake)
    try {
      expect(() => {
        for (let seed = 1; seed <= BUG_SEARCH_SEED_COUNT; seed++) new RandomQueueHistory(seed).run()
      }).toThrow(how)
    } finally {
      injectBug(null)
    }
  },
  TEST_TIMEOUT_MS,
)
