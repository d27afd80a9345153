// The dispatchers of a broker. Readers share one if they read the same partition in the same mode. Readers without a
// filter have their own, which builds no index.

import { InvariantViolationError, type TopicId } from '../../../foundation/base/index.ts'
import type { TopicImage } from '../../../cluster/metadata/index.ts'
import type { SkipHint } from '../../../storage/log/index.ts'
import type { FetchPosition, PartitionReader, ReadMode } from '../../contracts/index.ts'
import type { Timers } from '../../../foundation/timers/index.ts'
import { type DispatcherHost, type DispatcherPool, PartitionDispatcher } from './partition-dispatcher.ts'
import { SpanCache } from './span-cache.ts'

const SWEEP_INTERVAL_MS = 1_000

interface RegistryHost extends DispatcherHost {
  /** Opens a reader at the position, wherever the partition is led now. Returns null on a standalone broker. */
  reopenReader(position: FetchPosition, skipHint: SkipHint | null): PartitionReader | null
  /** The number of open fetches from other brokers. */
  readonly remoteFetchCount: number
}

export function dispatcherKey(topicId: TopicId, partition: number, mode: ReadMode, isIndexed: boolean): string {
  return `${topicId}/${partition}/${Number(mode.isNearest)}${Number(mode.isUncommitted)}${Number(isIndexed)}`
}

export class DispatcherRegistry implements DispatcherPool {
  readonly host: RegistryHost
  readonly cache: SpanCache
  readAheadBytes = 0
  readonly #timers: Timers
  readonly #dispatchers = new Map<string, PartitionDispatcher>()
  readonly #starting = new Map<string, Promise<void>>()
  /** For each key, the only session that has read behind the dispatcher since the last sweep, or null for several. */
  readonly #catchingUp = new Map<string, object | null>()
  #isSweepScheduled = false
  #isClosing = false

  constructor(host: RegistryHost, timers: Timers) {
    this.host = host
    this.cache = new SpanCache(host.codec)
    this.#timers = timers
  }

  find(key: string): PartitionDispatcher | null {
    const dispatcher = this.#dispatchers.get(key)
    dispatcher?.checkTopic()
    return dispatcher?.hasEnded === false ? dispatcher : null
  }

  /** Starts a dispatcher that takes over the position's reader. Returns null if the broker is closing. */
  start(key: string, position: FetchPosition, isIndexed: boolean): PartitionDispatcher | null {
    if (this.#isClosing) return null
    const dispatcher = new PartitionDispatcher(this, position, isIndexed)
    this.#dispatchers.set(key, dispatcher)
    this.#scheduleSweep()
    dispatcher.run().then((isClosing) => (this.#isClosing ||= isClosing), raiseIfFatal)
    return dispatcher
  }

  /**
   * Offers the batches that a filtered session has read from the log. Indexing costs more than scanning, so they are
   * kept only while several sessions are catching up.
   */
  share(key: string, session: object, position: FetchPosition, batches: Uint8Array): void {
    const other = this.#catchingUp.get(key)
    if (other === session) return
    this.#catchingUp.set(key, other === undefined ? session : null)
    if (other === undefined) return this.#scheduleSweep()
    const dispatcher = this.find(key)
    if (dispatcher !== null) dispatcher.share(position.offset, batches)
    else if (other !== null) void this.startAtEnd(position.topic, position.reader.partition, position, true)
  }

  /** Tries to start a dispatcher at the end of a partition. Concurrent callers share one attempt. */
  startAtEnd(topic: TopicImage, partition: number, mode: ReadMode, isIndexed: boolean): Promise<void> {
    const key = dispatcherKey(topic.id, partition, mode, isIndexed)
    const attempt = async (): Promise<void> => {
      const position = await this.host.openAtEnd(topic, partition, mode).catch(raiseIfFatal)
      this.#starting.delete(key)
      if (position !== null && (this.find(key) !== null || this.start(key, position, isIndexed) === null))
        position.reader.leave()
    }
    const starting = this.#starting.get(key) ?? attempt()
    this.#starting.set(key, starting)
    return starting
  }

  #scheduleSweep(): void {
    if (this.#isSweepScheduled) return
    this.#isSweepScheduled = true
    this.#timers.at(this.#timers.nowMs() + SWEEP_INTERVAL_MS, { expire: () => this.#sweepAll() })
  }

  #sweepAll(): void {
    this.#isSweepScheduled = false
    this.#catchingUp.clear()
    this.cache.evict(this.#timers.nowMs())
    for (const [key, dispatcher] of this.#dispatchers) {
      if (dispatcher.hasEnded) this.#dispatchers.delete(key)
      else dispatcher.sweep()
    }
    if (this.#dispatchers.size > 0) this.#scheduleSweep()
  }
}

/** After an I/O error, the readers read the log themselves and report the error. A broken invariant stops the broker. */
function raiseIfFatal(error: unknown): null {
  if (error instanceof InvariantViolationError) throw error
  return null
}
