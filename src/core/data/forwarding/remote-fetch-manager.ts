// Creates the streaming fetches that read from other brokers. They share one budget for their unread batches.

import { GROWING_TIMEOUTS, GrowingTimeout, isTimerLate, type MemoryBudgets } from '../../foundation/base/index.ts'
import type { TopicImage } from '../../cluster/metadata/index.ts'
import type { ReadMode, FetchRefusal } from '../contracts/index.ts'
import { LargeBatchLoader } from './large-batch-loader.ts'
import { PausedFetches } from './paused-fetches.ts'
import {
  type ResolvedFetchRange,
  type RemoteFetchOptions,
  RemoteFetch,
  type RemoteReadMode,
  type RemoteFetchContext,
} from './remote-fetch.ts'
import { RemoteReadMemory } from './remote-read-memory.ts'

/** How long `open` waits for a partition to have a reachable leader. */
const OPEN_TIMEOUT_MS = GROWING_TIMEOUTS.remoteFetch.minMs
const FROM_START = { start: { kind: 'earliest' }, until: null, clamp: false } as const

export class RemoteFetchManager {
  readonly #context: RemoteFetchContext
  /** How long `open` waits for the response of each leader. */
  readonly #timeout = new GrowingTimeout<number>(GROWING_TIMEOUTS.remoteFetch, () => this.#context.timers.nowMs())

  constructor(
    context: Omit<RemoteFetchContext, 'fork' | 'largeBatches' | 'memory' | 'paused'>,
    budgets: MemoryBudgets,
  ) {
    const { peers, timers } = context
    const memory = new RemoteReadMemory(budgets.placeReadBytesMax, () => timers.nowMs())
    this.#context = {
      ...context,
      largeBatches: new LargeBatchLoader(peers, timers, budgets.placeCacheBytesMax),
      memory,
      paused: new PausedFetches({ peers, timers, memory }),
      fork: (topic, partition, mode) => this.#createFetch(topic, partition, mode),
    }
  }

  /** The size of the batches that have been received but not read. */
  get usedBytes(): number {
    return this.#context.memory.usedBytes
  }

  get fetchCount(): number {
    return this.#context.memory.fetchCount
  }

  get limitBytes(): number {
    return this.#context.memory.limitBytes
  }

  /**
   * Opens a fetch and waits a limited time for the leader. If the leader is unavailable, the result is `not-leader`,
   * and if it has a backlog, `busy`. The fetch then stays open and keeps retrying for long-lived sessions.
   */
  async open(
    topic: TopicImage,
    partition: number,
    options: RemoteFetchOptions,
  ): Promise<{ read: RemoteFetch; placed: ResolvedFetchRange | FetchRefusal }> {
    const read = new RemoteFetch(this.#context, topic, partition, options)
    const { timers } = this.#context
    let waitedMs = 0
    let dueAtMs = timers.nowMs() + OPEN_TIMEOUT_MS
    const expire = (): void => {
      const leader = read.awaitedLeader
      const isDelayed = read.isDelayed || isTimerLate(dueAtMs, timers.nowMs())
      waitedMs += OPEN_TIMEOUT_MS
      if (leader !== null && waitedMs < (isDelayed ? GROWING_TIMEOUTS.remoteFetch.maxMs : allowedMs)) {
        dueAtMs = timers.nowMs() + OPEN_TIMEOUT_MS
        timer = timers.at(dueAtMs, { expire })
        return
      }
      if (leader !== null) this.#timeout.miss(leader, waitedMs)
      read.timeOutOpen()
    }
    const opening = read.open()
    const allowedMs = read.awaitedLeader === null ? OPEN_TIMEOUT_MS : this.#timeout.ms(read.awaitedLeader)
    let timer = timers.at(dueAtMs, { expire })
    const placed = await opening
    timers.cancel(timer)
    return { read, placed }
  }

  /** Opens a fetch of a new partition from its first record. */
  openAtStart(topic: TopicImage, partition: number, mode: ReadMode): RemoteFetch {
    const read = this.#createFetch(topic, partition, mode)
    void read.open()
    return read
  }

  /** Opens a fetch that continues from the position of a previous reader. */
  openAt(
    topic: TopicImage,
    partition: number,
    { offset, epoch }: { offset: number; epoch: number | null },
    mode: RemoteReadMode,
  ): RemoteFetch {
    const read = this.#createFetch(topic, partition, mode)
    read.openAt(offset, epoch)
    return read
  }

  #createFetch(topic: TopicImage, partition: number, mode: RemoteReadMode): RemoteFetch {
    return new RemoteFetch(this.#context, topic, partition, { ...FROM_START, ...mode })
  }
}
