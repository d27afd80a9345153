// Throughput counters since the broker started. They are plain numbers, because they are incremented on hot paths and
// read only on demand.

import { forEachTimeSliced } from '../../foundation/base/index.ts'
import type { Clock } from '../../foundation/ports/index.ts'
import { KeyOrderRisks } from './key-order-risks.ts'

/**
 * The way in which records are delivered: a poll, a streamed response, server-sent events, a WebSocket, a consumer
 * group poll, a queue or a Kafka fetch.
 */
export type DeliveryMode = 'poll' | 'follow' | 'sse' | 'ws' | 'group' | 'queue' | 'kafka'

export const DELIVERY_MODES: readonly DeliveryMode[] = ['poll', 'follow', 'sse', 'ws', 'group', 'queue', 'kafka']

/**
 * The cause of a leader change. `clean`: failover after the leader was lost. `moved`: transfer from a healthy leader.
 * `unclean`: forced by an operator, possibly with data loss.
 */
export type ElectionKind = 'clean' | 'moved' | 'unclean'

export const ELECTION_KINDS: readonly ElectionKind[] = ['clean', 'moved', 'unclean']

/**
 * Throughput counters of one topic. They count the records and bytes that this broker has appended as leader or
 * delivered to readers.
 */
export interface TopicThroughputCounters {
  readonly producedRecords: number
  readonly producedBytes: number
  readonly fetchedRecords: number
  readonly fetchedBytes: number
}

const ZERO_COUNTS: TopicThroughputCounters = {
  producedRecords: 0,
  producedBytes: 0,
  fetchedRecords: 0,
  fetchedBytes: 0,
}

const DECAY_TIME_S = 600

export class TopicThroughputMetrics implements TopicThroughputCounters {
  producedRecords = 0
  producedBytes = 0
  fetchedRecords = 0
  fetchedBytes = 0
  /** The rates per second between the last two calls of `sample`. */
  rates: TopicThroughputCounters = ZERO_COUNTS
  /**
   * The number of bytes produced and fetched recently. Older bytes count less: their weight decays exponentially, with
   * a time constant of ten minutes.
   */
  recentBytes = 0
  #before: TopicThroughputCounters = ZERO_COUNTS

  sample(seconds: number): void {
    const { producedRecords, producedBytes, fetchedRecords, fetchedBytes } = this
    const before = this.#before
    const isIdle = producedRecords === before.producedRecords && fetchedRecords === before.fetchedRecords
    const bytes = producedBytes + fetchedBytes - before.producedBytes - before.fetchedBytes
    this.recentBytes = this.recentBytes * Math.exp(-seconds / DECAY_TIME_S) + bytes
    if (isIdle) return void (this.rates = ZERO_COUNTS)
    this.rates = {
      producedRecords: (producedRecords - before.producedRecords) / seconds,
      producedBytes: (producedBytes - before.producedBytes) / seconds,
      fetchedRecords: (fetchedRecords - before.fetchedRecords) / seconds,
      fetchedBytes: (fetchedBytes - before.fetchedBytes) / seconds,
    }
    this.#before = { producedRecords, producedBytes, fetchedRecords, fetchedBytes }
  }
}

export class BrokerThroughputMetrics {
  /** Number of records delivered to readers. A raw batch counts as the number of offsets that it spans. */
  fetchedRecords = 0
  /** Encoded bytes delivered to readers, by delivery mode. */
  readonly fetchedBytes: Record<DeliveryMode, number> = {
    poll: 0,
    follow: 0,
    sse: 0,
    ws: 0,
    group: 0,
    queue: 0,
    kafka: 0,
  }
  /** Number of records appended as leader, excluding internal topics. */
  producedRecords = 0
  producedBytes = 0
  producedBatches = 0
  /** Number of duplicate batches received from idempotent producers. */
  replayedBySequence = 0
  /** Number of elections that this broker won, by kind. */
  readonly elections: Record<ElectionKind, number> = { clean: 0, moved: 0, unclean: 0 }
  /** Number of ISR shrinks in the partitions that this broker leads. */
  isrShrinks = 0
  isrExpands = 0
  readonly keyOrder = new KeyOrderRisks()
  /** The counters of each topic that has been used, by topic name. */
  readonly #topics = new Map<string, TopicThroughputMetrics>()
  /** The time of the last sample. Rates are available from the second sample on. */
  #sampledAtMs = Number.NEGATIVE_INFINITY

  recordFetch(mode: DeliveryMode, topic: string, records: number, bytes: number): void {
    this.fetchedRecords += records
    this.fetchedBytes[mode] += bytes
    const ofTopic = this.topic(topic)
    ofTopic.fetchedRecords += records
    ofTopic.fetchedBytes += bytes
  }

  topic(name: string): TopicThroughputMetrics {
    return this.#topics.getOrInsertComputed(name, () => new TopicThroughputMetrics())
  }

  /** Returns the counters of all topics that were used or queried, including internal ones. */
  topics(): Iterable<readonly [topic: string, traffic: TopicThroughputMetrics]> {
    return this.#topics
  }

  /** Updates the rates and removes deleted topics. Called every few seconds. */
  async sample(clock: Clock, topicExists: (topic: string) => boolean): Promise<void> {
    const nowMs = clock.monotonic()
    const seconds = (nowMs - this.#sampledAtMs) / 1_000
    this.#sampledAtMs = nowMs
    if (seconds <= 0) return
    await forEachTimeSliced(clock, this.#topics, ([name, throughput]) => {
      if (topicExists(name)) throughput.sample(seconds)
      else this.#topics.delete(name)
    })
  }
}
