// The way of records from a producer to whoever takes them, for `naru bench e2e` and `naru bench queue`. Each value says of which run
// it is, its number and when it was due, so that the taker can tell how long it took, and which records never came or came twice.

import type { Remote } from '../remote.ts'
import { filled } from './filler.ts'
import { Latencies } from './latencies.ts'

/** One request for records. Returns their values. */
export type Take = () => Promise<unknown[]>

/** What has been acknowledged and does not come within this, while nothing else comes either, is lost. */
const QUIET_MS = 5_000
const LOOK_MS = 10
const WAIT = '500ms'
const ACKNOWLEDGED = 1
const ARRIVED = 2

export class Journeys {
  readonly latencies = new Latencies()
  bytes = 0
  doubled = 0
  /** Acknowledged, and not there yet. */
  missing = 0
  /** When the latest came. */
  arrivedMs = 0
  readonly #run = `${Math.random().toString(36).slice(2, 8)} `
  /** By number. */
  #states = new Uint8Array(1024)
  #count = 0

  /** Values of `size` bytes as JSON, or of as many as it takes, and what is to be called when the broker has acknowledged them. */
  begin(count: number, size: number, dueMs: number): { values: string[]; acknowledge: () => void } {
    const first = this.#count
    this.#count += count
    if (this.#count > this.#states.length) {
      const states = new Uint8Array(2 * this.#count)
      states.set(this.#states)
      this.#states = states
    }
    const valueOf = (number: number): string => filled(`${this.#run}${number} ${dueMs.toFixed(2)} `, size)
    const acknowledge = (): void => {
      for (let number = first; number < first + count; number++) {
        if (this.#states[number] === 0) this.missing++
        this.#states[number] |= ACKNOWLEDGED
      }
    }
    return { values: Array.from({ length: count }, (_, i) => valueOf(first + i)), acknowledge }
  }

  /** Values of others are passed over. */
  arrive(value: unknown): void {
    if (typeof value !== 'string' || !value.startsWith(this.#run)) return
    const [, number, dueMs] = value.split(' ', 3).map(Number)
    const state = this.#states[number]
    this.#states[number] |= ARRIVED
    if ((state & ARRIVED) !== 0) {
      this.doubled++
      return
    }
    if (state === ACKNOWLEDGED) this.missing--
    this.arrivedMs = performance.now()
    this.latencies.add(this.arrivedMs - dueMs)
    this.bytes += value.length + 2
  }

  /** Resolves when all that was acknowledged has come, nothing comes any more, or it is given up. */
  async ended(isGivenUp: () => boolean): Promise<void> {
    const beganMs = performance.now()
    while (this.missing > 0 && !isGivenUp() && performance.now() - Math.max(beganMs, this.arrivedMs) < QUIET_MS) {
      await Bun.sleep(LOOK_MS)
    }
  }
}

interface Answer {
  readonly cursor: string
  readonly records: readonly { readonly value?: unknown; readonly receipt: string }[]
}

/** Reads on by cursor, from what is the end of the topic now. One request at a time. */
export async function readerOf(remote: Remote, topicPath: string): Promise<Take> {
  let { cursor } = await remote.call<Answer>('GET', `${topicPath}/records?from=latest`)
  return async () => {
    const query = new URLSearchParams({ cursor, wait: WAIT, limit: '10000', maxBytes: '8MiB' })
    const answer = await remote.call<Answer>('GET', `${topicPath}/records?${query}`)
    cursor = answer.cursor
    return answer.records.map(({ value }) => value)
  }
}

/** Receives and acknowledges; a record has arrived when that is done. Any number of requests at a time. */
export function receiverOf(remote: Remote, queuePath: string): Take {
  return async () => {
    const { records } = await remote.call<Answer>('POST', `${queuePath}/receive?limit=100&wait=${WAIT}`)
    if (records.length > 0)
      await remote.call('POST', `${queuePath}/ack`, { receipts: records.map(({ receipt }) => receipt) })
    return records.map(({ value }) => value)
  }
}
