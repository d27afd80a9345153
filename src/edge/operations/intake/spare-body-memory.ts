// The memory that request bodies use while others fill their budget. Each topic may take only a small part of it, so a
// crowd of slow uploads leaves room for the writers of other topics.

const TOPIC_SHARE = 1 / 8

export class SpareBodyMemory {
  readonly limitBytes: number
  /** Invariant: it is the sum of `#bytesByTopic`, and at most `limitBytes`. */
  #usedBytes = 0
  readonly #bytesByTopic = new Map<string, number>()
  /** Called in order whenever memory is released. */
  readonly retries = new Set<() => void>()

  constructor(limitBytes: number) {
    this.limitBytes = limitBytes
  }

  get usedBytes(): number {
    return this.#usedBytes
  }

  tryTake(topic: string, bytes: number): boolean {
    const topicBytes = (this.#bytesByTopic.get(topic) ?? 0) + bytes
    if (topicBytes > this.limitBytes * TOPIC_SHARE || this.#usedBytes + bytes > this.limitBytes) return false
    this.#bytesByTopic.set(topic, topicBytes)
    this.#usedBytes += bytes
    return true
  }

  release(topic: string, bytes: number): void {
    const topicBytes = this.#bytesByTopic.get(topic)! - bytes
    if (topicBytes === 0) this.#bytesByTopic.delete(topic)
    else this.#bytesByTopic.set(topic, topicBytes)
    this.#usedBytes -= bytes
    for (const retry of this.retries) retry()
  }
}
