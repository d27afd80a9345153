// Remembers the end offsets of partitions that other brokers lead, so that a coordinator can tell whether a member that
// only sends heartbeats has uncommitted records. A heartbeat never waits for a leader: it starts the lookups, and the
// next heartbeat uses their results.

import type { TopicId } from '../../foundation/base/index.ts'
import type { FetchRefusal } from '../../data/contracts/index.ts'
import type { Assignment } from './machine/view.ts'

/** Minimum time between two lookups of one partition. */
const LOOKUP_INTERVAL_MS = 1_000
const CONCURRENT_LOOKUPS_MAX = 64
/** Maximum number of partitions in the cache. The one that was looked up least recently is forgotten first. */
const PARTITIONS_MAX = 20_000

interface RemoteEndSource {
  isRemote(topicId: TopicId, partition: number): boolean
  endOf(topicId: TopicId, partition: number): Promise<{ readonly visibleEnd: number } | FetchRefusal>
  nowMs(): number
}

interface CachedEnd {
  readonly requestedAtMs: number
  /** Null until the leader has responded, and after a failed lookup. */
  visibleEnd: number | null
}

export class RemoteEndCache {
  readonly #source: RemoteEndSource
  readonly #ends = new Map<string, CachedEnd>()
  #lookupsInFlight = 0

  constructor(source: RemoteEndSource) {
    this.#source = source
  }

  /** Returns the last known end offset of a partition, or null if there is none. */
  readonly endOf = (topicId: TopicId, partition: number): number | null =>
    this.#ends.get(`${topicId}/${partition}`)?.visibleEnd ?? null

  /** Starts to look up the remote partitions of an assignment, beginning with those that have waited longest. */
  refresh(assignment: Assignment): void {
    const nowMs = this.#source.nowMs()
    const due: { topicId: TopicId; partition: number; ageMs: number }[] = []
    for (const { topicId, partitions } of assignment) {
      for (const partition of partitions) {
        if (!this.#source.isRemote(topicId, partition)) continue
        const cached = this.#ends.get(`${topicId}/${partition}`)
        const ageMs = cached === undefined ? Number.MAX_VALUE : nowMs - cached.requestedAtMs
        if (ageMs >= LOOKUP_INTERVAL_MS) due.push({ topicId, partition, ageMs })
      }
    }
    due.sort((a, b) => b.ageMs - a.ageMs)
    for (const { topicId, partition } of due.slice(0, CONCURRENT_LOOKUPS_MAX - this.#lookupsInFlight))
      void this.#lookUp(topicId, partition, nowMs)
  }

  async #lookUp(topicId: TopicId, partition: number, requestedAtMs: number): Promise<void> {
    const key = `${topicId}/${partition}`
    const cached: CachedEnd = { requestedAtMs, visibleEnd: this.endOf(topicId, partition) }
    this.#ends.delete(key)
    this.#ends.set(key, cached)
    if (this.#ends.size > PARTITIONS_MAX) this.#ends.delete(this.#ends.keys().next().value!)
    this.#lookupsInFlight++
    const end = await this.#source.endOf(topicId, partition)
    this.#lookupsInFlight--
    cached.visibleEnd = 'kind' in end ? null : end.visibleEnd
  }
}
