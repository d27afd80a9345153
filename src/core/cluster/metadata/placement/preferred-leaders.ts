// Makes a broker the preferred leader for a fair share of the partitions in which it receives a new replica. The
// preferred leader is the first entry in a partition's replica list. If new replicas were always appended to that list,
// a new or replacement broker would never lead a partition.

import type { ClusterImage } from '../image.ts'

export class PreferredLeaders {
  /** The brokers that may lead. */
  readonly #candidates: ReadonlySet<number>
  /** For each broker, the number of partitions for which it is the preferred leader. */
  readonly #totals = new Map<number, number>()
  /**
   * Like `#totals`, but counts only the partitions visited so far. Balancing this count also spreads the leaders within
   * each topic.
   */
  readonly #visited = new Map<number, number>()
  readonly #fairShare: number

  constructor(image: ClusterImage) {
    const undrained = [...image.liveBrokers()].filter(({ drains }) => drains === undefined)
    this.#candidates = new Set(undrained.map(({ nodeId }) => nodeId))
    let partitions = 0
    for (const [nodeId, { leaders }] of image.replicaIndex.loads()) {
      partitions += leaders
      this.#totals.set(nodeId, leaders)
    }
    this.#fairShare = partitions / Math.max(1, undrained.length)
  }

  /**
   * Counts the preferred leader of a partition that gets no new replicas. The caller must visit every partition of a
   * growing topic in order, and call either this method or `order` for each.
   */
  recordLeader(replicas: readonly number[]): void {
    add(this.#visited, replicas[0], 1)
  }

  /**
   * Returns the replica list in its new order. One of the `added` brokers moves to the front if that distributes the
   * preferred leaders more evenly.
   */
  order(replicas: readonly number[], added: readonly number[]): readonly number[] {
    const [current] = replicas
    const total = count(this.#totals, current)
    let first = current
    for (const nodeId of total > this.#fairShare ? added : []) {
      if (!this.#candidates.has(nodeId) || total - count(this.#totals, nodeId) < 2) continue
      if (count(this.#visited, nodeId) < count(this.#visited, first)) first = nodeId
    }
    add(this.#totals, current, -1)
    add(this.#totals, first, 1)
    add(this.#visited, first, 1)
    return [first, ...replicas.filter((nodeId) => nodeId !== first)]
  }
}

function count(counts: ReadonlyMap<number, number>, nodeId: number): number {
  return counts.get(nodeId) ?? 0
}

function add(counts: Map<number, number>, nodeId: number, amount: number): void {
  counts.set(nodeId, count(counts, nodeId) + amount)
}
