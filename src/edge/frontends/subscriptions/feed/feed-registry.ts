// The registry of shared feeds, keyed by the partitions and the filter that each feed reads.

import { SharedFeed, type SharedFeedSubscriber } from './feed.ts'
import type { ChunkReader } from './chunk-reader.ts'

export class SharedFeedRegistry {
  readonly #feeds = new Map<string, SharedFeed>()
  readonly #yieldToEventLoop: () => Promise<void>

  constructor(yieldToEventLoop: () => Promise<void>) {
    this.#yieldToEventLoop = yieldToEventLoop
  }

  /** Number of active feeds. */
  get count(): number {
    return this.#feeds.size
  }

  /**
   * Adds `member` to the feed at the position of `reader`, creating the feed if necessary. `reader` must be caught up,
   * and the feed takes ownership of it. If the existing feed is at another position, returns a promise instead; the
   * caller can retry when it resolves.
   */
  join(member: SharedFeedSubscriber, reader: ChunkReader): SharedFeed | Promise<void> {
    const { key } = reader
    const known = this.#feeds.get(key)
    if (known !== undefined) {
      if (known.isAt(reader)) {
        known.add(member)
        reader.close()
        return known
      }
      if (reader.isAheadOfDispatcher) return reader.wait().then(this.#yieldToEventLoop)
      // The existing shared feed and `reader` are at different positions. If the feed is still reading, wait for it. If
      // both are at the end of the log, the only possible cause is that `reader` includes a newly added partition. In
      // that case, replace the feed.
      if (!known.isAtEnd) return known.whenIdle()
    }
    const feed = new SharedFeed(reader, this.#yieldToEventLoop, (ended) => {
      if (this.#feeds.get(key) === ended) this.#feeds.delete(key)
    })
    this.#feeds.set(key, feed)
    feed.add(member)
    void feed.run()
    return feed
  }
}
