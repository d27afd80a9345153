// Creates the streaming fetches that read from other brokers. All fetches take their flow-control credit from one
// budget, which bounds the buffered bytes regardless of the number of sessions.

import { WeightedSemaphore, limits, GROWING_TIMEOUTS, GrowingTimeout } from '../../foundation/base/index.ts'
import type { TopicImage } from '../../cluster/metadata/index.ts'
import type { ReadMode, FetchRefusal } from '../contracts/index.ts'
import { LargeBatchLoader } from './large-batch-loader.ts'
import {
  type ResolvedFetchRange,
  type RemoteFetchOptions,
  RemoteFetch,
  type RemoteReadMode,
  type RemoteFetchContext,
} from './remote-fetch.ts'

/** How long `open` waits for credit, or for a partition to have a reachable leader. */
const OPEN_TIMEOUT_MS = GROWING_TIMEOUTS.remoteFetch.minMs
const FROM_START = { start: { kind: 'earliest' }, until: null, clamp: false } as const

export class RemoteFetchManager {
  readonly #context: RemoteFetchContext
  readonly #budget = new WeightedSemaphore('reads at other brokers', limits.PLACE_READ_BYTES_MAX)
  /** How long `open` waits for the response of each leader. */
  readonly #timeout = new GrowingTimeout<number>(GROWING_TIMEOUTS.remoteFetch, () => this.#context.timers.nowMs())

  constructor(context: Omit<RemoteFetchContext, 'fork' | 'largeBatches' | 'tryTakeCredit' | 'returnCredit'>) {
    this.#context = {
      ...context,
      largeBatches: new LargeBatchLoader(context.peers, context.timers),
      fork: (topic, partition, mode) => this.#createFetch(topic, partition, mode),
      tryTakeCredit: () => this.#budget.tryTake(limits.PLACE_CREDIT_BYTES_MAX),
      returnCredit: () => this.#budget.release(limits.PLACE_CREDIT_BYTES_MAX),
    }
  }

  /** The total credit that is currently granted. */
  get usedBytes(): number {
    return this.#budget.used
  }

  get limitBytes(): number {
    return this.#budget.limit
  }

  /**
   * Opens a fetch and waits a limited time for the leader. If the leader is unavailable, the result is `not-leader`,
   * but the fetch stays open and keeps retrying for long-lived sessions.
   */
  async open(
    topic: TopicImage,
    partition: number,
    options: RemoteFetchOptions,
  ): Promise<{ read: RemoteFetch; placed: ResolvedFetchRange | FetchRefusal } | FetchRefusal> {
    if (!this.#budget.tryTake(limits.PLACE_CREDIT_BYTES_MAX) && !(await this.#waitForCredit()))
      return { kind: 'busy', topic: topic.name }
    const read = new RemoteFetch(this.#context, topic, partition, options)
    const { timers } = this.#context
    let waitedMs = 0
    const expire = (): void => {
      const leader = read.awaitedLeader
      waitedMs += OPEN_TIMEOUT_MS
      if (leader !== null && waitedMs < (read.isDelayed ? GROWING_TIMEOUTS.remoteFetch.maxMs : allowedMs)) {
        timer = timers.at(timers.nowMs() + OPEN_TIMEOUT_MS, { expire })
        return
      }
      if (leader !== null) this.#timeout.miss(leader, waitedMs)
      read.timeOutOpen()
    }
    const opening = read.open()
    const allowedMs = read.awaitedLeader === null ? OPEN_TIMEOUT_MS : this.#timeout.ms(read.awaitedLeader)
    let timer = timers.at(timers.nowMs() + OPEN_TIMEOUT_MS, { expire })
    const placed = await opening
    timers.cancel(timer)
    return { read, placed }
  }

  /** Waits for room in the budget. Most fetches hold their credit only briefly, so a burst of them can take turns. */
  async #waitForCredit(): Promise<boolean> {
    const { timers } = this.#context
    const waiter = this.#budget.wait(limits.PLACE_CREDIT_BYTES_MAX)
    const timer = timers.at(timers.nowMs() + OPEN_TIMEOUT_MS, { expire: () => waiter.end() })
    const isTaken = await waiter.taken
    timers.cancel(timer)
    return isTaken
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

  /**
   * Creates a remote fetch for an existing session. Its buffer counts against the shared memory budget, but it is
   * created even if the budget is exhausted.
   */
  #createFetch(topic: TopicImage, partition: number, mode: RemoteReadMode): RemoteFetch {
    this.#budget.take(limits.PLACE_CREDIT_BYTES_MAX)
    return new RemoteFetch(this.#context, topic, partition, { ...FROM_START, ...mode })
  }
}
