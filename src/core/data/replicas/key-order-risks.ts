// Remembers the recent uses of topics that can put the records of one key out of order. Only topics that Kafka clients
// use have an entry.

/** A keyed write to a topic with several partitions, or a Kafka client's read of a partition that a resize has sealed. */
export type KeyUse = 'http-write' | 'kafka-write' | 'kafka-sealed-read'

const RECENT_MS = 60 * 60_000

export class KeyOrderRisks {
  /** The time of the latest use of each kind, by topic name. */
  readonly #uses = new Map<string, Map<KeyUse, number>>()

  note(topic: string, use: KeyUse, nowMs: number): void {
    this.#uses.getOrInsertComputed(topic, () => new Map()).set(use, nowMs)
  }

  /** Returns the topics at risk, and forgets old uses and deleted topics. */
  list(nowMs: number, exists: (topic: string) => boolean): { topic: string; cause: 'partitioners' | 'resize' }[] {
    return [...this.#uses].flatMap(([topic, uses]) => {
      for (const [use, atMs] of uses) if (nowMs - atMs > RECENT_MS || !exists(topic)) uses.delete(use)
      if (uses.size === 0) this.#uses.delete(topic)
      const isMixed = uses.has('http-write') && uses.has('kafka-write')
      return isMixed || uses.has('kafka-sealed-read') ? [{ topic, cause: isMixed ? 'partitioners' : 'resize' }] : []
    })
  }
}
