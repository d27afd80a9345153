// What has gone through this broker since it started, counted where it happens and read when somebody looks. Plain numbers: the paths
// that count are the hot ones.

import { inSlices } from '../base/index.ts'
import type { Clock } from '../ports/index.ts'

/**
 * How records reach a reader: a poll, an answer that is followed, an event stream, a WebSocket, the poll of a group's member, or a queue.
 */
export type FetchWay = 'poll' | 'follow' | 'sse' | 'ws' | 'group' | 'queue'

export const FETCH_WAYS: readonly FetchWay[] = ['poll', 'follow', 'sse', 'ws', 'group', 'queue']

/** Why a partition has another leader: the one before was lost; it was moved from one that could go on; by hand, perhaps with a loss. */
export type ElectionKind = 'clean' | 'moved' | 'unclean'

export const ELECTION_KINDS: readonly ElectionKind[] = ['clean', 'moved', 'unclean']

/** Of one topic: appended here as leader, handed to readers here. Brokers are added up for the whole of it. */
export interface TopicCounts {
  readonly producedRecords: number
  readonly producedBytes: number
  readonly fetchedRecords: number
  readonly fetchedBytes: number
}

const NOTHING: TopicCounts = { producedRecords: 0, producedBytes: 0, fetchedRecords: 0, fetchedBytes: 0 }

const RECENT_S = 600

export class TopicTraffic implements TopicCounts {
  producedRecords = 0
  producedBytes = 0
  fetchedRecords = 0
  fetchedBytes = 0
  /** Each a second, over the time between the last two calls of `sample`. */
  rates: TopicCounts = NOTHING
  /** In and out, of about the last ten minutes: the longer ago, the less it counts. */
  recentBytes = 0
  #before: TopicCounts = NOTHING

  sample(seconds: number): void {
    const { producedRecords, producedBytes, fetchedRecords, fetchedBytes } = this
    const before = this.#before
    const isIdle = producedRecords === before.producedRecords && fetchedRecords === before.fetchedRecords
    const bytes = producedBytes + fetchedBytes - before.producedBytes - before.fetchedBytes
    this.recentBytes = this.recentBytes * Math.exp(-seconds / RECENT_S) + bytes
    if (isIdle) return void (this.rates = NOTHING)
    this.rates = {
      producedRecords: (producedRecords - before.producedRecords) / seconds,
      producedBytes: (producedBytes - before.producedBytes) / seconds,
      fetchedRecords: (fetchedRecords - before.fetchedRecords) / seconds,
      fetchedBytes: (fetchedBytes - before.fetchedBytes) / seconds,
    }
    this.#before = { producedRecords, producedBytes, fetchedRecords, fetchedBytes }
  }
}

export class Traffic {
  /** Handed to readers; stored batches that are passed on as they are count as the offsets they span. */
  fetchedRecords = 0
  /** By way, as they were written for the reader. */
  readonly fetchedBytes: Record<FetchWay, number> = { poll: 0, follow: 0, sse: 0, ws: 0, group: 0, queue: 0 }
  /** Appended as leader, without internal topics. */
  producedRecords = 0
  producedBytes = 0
  producedBatches = 0
  /** Batches of numbered producers that were there already. */
  replayedBySequence = 0
  /** Partitions that this broker came to lead. */
  readonly elections: Record<ElectionKind, number> = { clean: 0, moved: 0, unclean: 0 }
  /** Changes of the in-sync sets of partitions that it leads. */
  isrShrinks = 0
  isrExpands = 0
  /** By name, those that were used. */
  readonly #topics = new Map<string, TopicTraffic>()
  /** There is no rate before the second sample. */
  #sampledAtMs = Number.NEGATIVE_INFINITY

  fetched(way: FetchWay, topic: string, records: number, bytes: number): void {
    this.fetchedRecords += records
    this.fetchedBytes[way] += bytes
    const ofTopic = this.topic(topic)
    ofTopic.fetchedRecords += records
    ofTopic.fetchedBytes += bytes
  }

  topic(name: string): TopicTraffic {
    return this.#topics.getOrInsertComputed(name, () => new TopicTraffic())
  }

  /** Those that were used or asked for, internal ones too. */
  topics(): Iterable<readonly [topic: string, traffic: TopicTraffic]> {
    return this.#topics
  }

  /** Brings the rates up to date, and forgets topics that are gone. Called every few seconds. */
  async sample(clock: Clock, isThere: (topic: string) => boolean): Promise<void> {
    const nowMs = clock.monotonic()
    const seconds = (nowMs - this.#sampledAtMs) / 1_000
    this.#sampledAtMs = nowMs
    if (seconds <= 0) return
    await inSlices(clock, this.#topics, ([name, traffic]) => {
      if (isThere(name)) traffic.sample(seconds)
      else this.#topics.delete(name)
    })
  }
}
