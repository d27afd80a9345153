// All standing reads at other brokers. Each is granted credit out of one budget, so that what leaders may send here is bounded however
// many sessions there are.

import { Budget, limits } from '../base/index.ts'
import type { TopicImage } from '../cluster/index.ts'
import type { ReadMode, FetchRefusal } from '../contracts/index.ts'
import { type Placed, type ReadAsk, ThereRead, type ThereReadContext } from './there-read.ts'

/** A leader that does not answer within this is reported to a request that waits for it. */
const OPEN_MS = 2_000
const FROM_START = { start: { kind: 'earliest' }, until: null, clamp: false } as const

export class ThereReads {
  readonly #context: ThereReadContext
  readonly #budget = new Budget('reads at other brokers', limits.PLACE_READ_BYTES_MAX)

  constructor(context: Omit<ThereReadContext, 'fork' | 'onEnd'>) {
    this.#context = {
      ...context,
      fork: (topic, partition, mode) => this.#forked(topic, partition, mode),
      onEnd: () => this.#budget.release(limits.PLACE_CREDIT_BYTES_MAX),
    }
  }

  /** Credit that is granted at present. */
  get usedBytes(): number {
    return this.#budget.used
  }

  get limitBytes(): number {
    return this.#budget.limit
  }

  /**
   * Opens a read and waits for its leader, within bounds. A leader that is away is `not-leader`; the read is open nevertheless and goes
   * on looking, for a session that lasts.
   */
  async open(
    topic: TopicImage,
    partition: number,
    ask: ReadAsk,
  ): Promise<{ read: ThereRead; placed: Placed | FetchRefusal } | FetchRefusal> {
    if (!this.#budget.tryTake(limits.PLACE_CREDIT_BYTES_MAX)) return { kind: 'busy', topic: topic.name }
    const read = new ThereRead(this.#context, topic, partition, ask)
    const { timers } = this.#context
    const timer = timers.at(timers.nowMs() + OPEN_MS, { expire: () => read.settleLate() })
    const placed = await read.open()
    timers.cancel(timer)
    return { read, placed }
  }

  /** A read of a partition that is new, from its first record. */
  begin(topic: TopicImage, partition: number, mode: ReadMode): ThereRead {
    const read = this.#forked(topic, partition, mode)
    void read.open()
    return read
  }

  /** A read that goes on where another place of the partition has ended. */
  openAt(
    topic: TopicImage,
    partition: number,
    { offset, epoch }: { offset: number; epoch: number | null },
    mode: ReadMode,
  ): ThereRead {
    const read = this.#forked(topic, partition, mode)
    read.openAt(offset, epoch)
    return read
  }

  /** What exists already is counted, also above the budget. */
  #forked(topic: TopicImage, partition: number, mode: ReadMode): ThereRead {
    this.#budget.take(limits.PLACE_CREDIT_BYTES_MAX)
    return new ThereRead(this.#context, topic, partition, { ...FROM_START, ...mode })
  }
}
