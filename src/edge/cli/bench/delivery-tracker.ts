// Tracks records from producer to consumer for `naru bench e2e` and `naru bench queue`. Each value contains the run ID,
// a sequence number and its scheduled send time, so that the consumer can measure latency and detect lost or duplicate
// records.

import type { ApiClient } from '../api-client.ts'
import { padWithRandomHex } from './filler.ts'
import { LatencyHistogram } from './latency-histogram.ts'

/** Sends one request for records and returns their values. */
export type ReceiveValuesFunction = () => Promise<unknown[]>

/** If no record arrives for this long, the acknowledged records that are still missing count as lost. */
const IDLE_TIMEOUT_MS = 5_000
const CHECK_INTERVAL_MS = 10
const LONG_POLL_WAIT = '500ms'
const ACKNOWLEDGED = 1
const ARRIVED = 2

export class DeliveryTracker {
  readonly latencies = new LatencyHistogram()
  bytes = 0
  doubled = 0
  /** Number of records that the broker has acknowledged but the consumer has not yet received. */
  missing = 0
  /** Arrival time of the most recent record. */
  arrivedMs = 0
  readonly #run = `${Math.random().toString(36).slice(2, 8)} `
  /** The `ACKNOWLEDGED` and `ARRIVED` flags of each record, indexed by sequence number. */
  #states = new Uint8Array(1024)
  #count = 0

  /**
   * Creates `count` values of at least `size` bytes as JSON. Call the returned `acknowledge` once the broker has
   * acknowledged them.
   */
  createValues(count: number, size: number, dueMs: number): { values: string[]; acknowledge: () => void } {
    const first = this.#count
    this.#count += count
    if (this.#count > this.#states.length) {
      const states = new Uint8Array(2 * this.#count)
      states.set(this.#states)
      this.#states = states
    }
    const valueOf = (number: number): string => padWithRandomHex(`${this.#run}${number} ${dueMs.toFixed(2)} `, size)
    const acknowledge = (): void => {
      for (let number = first; number < first + count; number++) {
        if (this.#states[number] === 0) this.missing++
        this.#states[number] |= ACKNOWLEDGED
      }
    }
    return { values: Array.from({ length: count }, (_, i) => valueOf(first + i)), acknowledge }
  }

  /** Records the arrival of a value. Ignores values that this run did not produce. */
  recordArrival(value: unknown): void {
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

  /**
   * Resolves when every acknowledged record has arrived, when none has arrived for `IDLE_TIMEOUT_MS`, or when
   * `isAborted` returns true.
   */
  async waitForDeliveries(isAborted: () => boolean): Promise<void> {
    const beganMs = performance.now()
    while (
      this.missing > 0 &&
      !isAborted() &&
      performance.now() - Math.max(beganMs, this.arrivedMs) < IDLE_TIMEOUT_MS
    ) {
      await Bun.sleep(CHECK_INTERVAL_MS)
    }
  }
}

interface RecordsResponse {
  readonly cursor: string
  readonly records: readonly { readonly value?: unknown; readonly receipt: string }[]
}

/** Returns a function that fetches by cursor, starting at the current end of the topic. Calls must not overlap. */
export async function createTopicReader(remote: ApiClient, topicPath: string): Promise<ReceiveValuesFunction> {
  let { cursor } = await remote.call<RecordsResponse>('GET', `${topicPath}/records?from=latest`)
  return async () => {
    const query = new URLSearchParams({ cursor, wait: LONG_POLL_WAIT, limit: '10000', maxBytes: '8MiB' })
    const response = await remote.call<RecordsResponse>('GET', `${topicPath}/records?${query}`)
    cursor = response.cursor
    return response.records.map(({ value }) => value)
  }
}

/**
 * Returns a function that receives and acknowledges queue records. A record counts as arrived once it is acknowledged.
 * Calls may run concurrently.
 */
export function createQueueReceiver(remote: ApiClient, queuePath: string): ReceiveValuesFunction {
  return async () => {
    const { records } = await remote.call<RecordsResponse>(
      'POST',
      `${queuePath}/receive?limit=100&wait=${LONG_POLL_WAIT}`,
    )
    if (records.length > 0)
      await remote.call('POST', `${queuePath}/ack`, { receipts: records.map(({ receipt }) => receipt) })
    return records.map(({ value }) => value)
  }
}
