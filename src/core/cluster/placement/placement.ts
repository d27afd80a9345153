// Rack-aware replica placement. Leaders are assigned round-robin. The replicas of a partition are on distinct brokers
// and span as many racks as possible. Brokers without a rack count as one rack. The result is deterministic.

import type { BrokerImage } from '../image.ts'

export interface BrokerLocation {
  readonly nodeId: number
  readonly rack: string | null
}

/**
 * Whether new replicas may be placed on the broker. A broker that is drained only of its leaderships still accepts
 * replicas, because partitions could otherwise end up with too few.
 */
export function acceptsReplicas({ drains }: BrokerImage): boolean {
  return drains !== 'replicas'
}

/** Orders the brokers so that adjacent ones are in different racks, as far as the rack sizes allow. */
export function interleaveByRack(brokers: Iterable<BrokerLocation>): readonly BrokerLocation[] {
  const racks = new Map<string | null, BrokerLocation[]>()
  for (const site of [...brokers].sort((a, b) => a.nodeId - b.nodeId)) {
    const rack = racks.get(site.rack)
    if (rack === undefined) racks.set(site.rack, [site])
    else rack.push(site)
  }
  const ring: BrokerLocation[] = []
  const deepest = Math.max(0, ...[...racks.values()].map((rack) => rack.length))
  for (let depth = 0; depth < deepest; depth++) {
    for (const rack of racks.values()) if (depth < rack.length) ring.push(rack[depth])
  }
  return ring
}

/**
 * Chooses the replicas of one partition, leader first. Starts with the brokers in `retained` and adds brokers from
 * `ring` until there are `factor` replicas or no broker is left.
 *
 * The caller increments `rotation` for each partition. This rotates the leader through `ring`. After each full
 * rotation, the followers shift by one more position.
 */
export function placeReplicas(
  ring: readonly BrokerLocation[],
  factor: number,
  rotation: number,
  retained: readonly number[] = [],
): number[] {
  const replicas = [...retained]
  const count = ring.length
  if (count === 0) return replicas
  if (replicas.length === 0) replicas.push(ring[rotation % count].nodeId)
  const first = rotation + 1 + (count > 1 ? Math.floor(rotation / count) % (count - 1) : 0)
  while (replicas.length < factor) {
    const next = leastUsedRack(ring, first, replicas)
    if (next === null) break
    replicas.push(next.nodeId)
  }
  return replicas
}

/**
 * Returns the first unused broker in a least-used rack, searching the ring from index `first`. Returns null if all
 * brokers are used.
 */
function leastUsedRack(
  ring: readonly BrokerLocation[],
  first: number,
  taken: readonly number[],
): BrokerLocation | null {
  let best: BrokerLocation | null = null
  let bestUses = Infinity
  for (let step = 0; step < ring.length; step++) {
    const site = ring[(first + step) % ring.length]
    if (taken.includes(site.nodeId)) continue
    const uses = ring.filter(({ nodeId, rack }) => rack === site.rack && taken.includes(nodeId)).length
    if (uses < bestUses) [best, bestUses] = [site, uses]
  }
  return best
}
