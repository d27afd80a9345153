// Rack-aware replica placement. Leaders are assigned round-robin. The replicas of a partition are on distinct brokers
// and span as many racks as possible, and then as many hosts as possible. Brokers without a rack count as one rack. The
// result is deterministic.

import type { BrokerImage } from '../image.ts'

export interface BrokerLocation {
  readonly nodeId: number
  readonly rack: string | null
  /** The advertised URL. A broker without one counts as the only broker on its host. */
  readonly address?: string
}

/** Returns the host of the broker's advertised address. Brokers with the same host fail together. */
export function hostOfBroker({ nodeId, address }: BrokerLocation): string {
  return address === undefined ? `#${nodeId}` : address.replace(/^\w+:\/\/|(:\d+)?\/?$/g, '').toLowerCase()
}

/**
 * Returns true if new replicas may be placed on the broker. If a drain moves only leadership away from a broker, the
 * broker still accepts replicas, because partitions could otherwise end up with too few replicas.
 */
export function acceptsReplicas({ drains }: BrokerImage): boolean {
  return drains !== 'replicas'
}

/** Orders the brokers so that adjacent ones are in different racks and on different hosts, as far as possible. */
export function interleaveByRack(brokers: Iterable<BrokerLocation>): readonly BrokerLocation[] {
  const sorted = [...brokers].sort((a, b) => a.nodeId - b.nodeId)
  const racks = [...Map.groupBy(sorted, ({ rack }) => rack).values()]
  return interleave(racks.map((rack) => interleave([...Map.groupBy(rack, hostOfBroker).values()])))
}

/** Takes the first broker of each group, then the second, and so on. */
function interleave(groups: readonly (readonly BrokerLocation[])[]): BrokerLocation[] {
  const ring: BrokerLocation[] = []
  const deepest = Math.max(0, ...groups.map((group) => group.length))
  for (let depth = 0; depth < deepest; depth++) {
    for (const group of groups) if (depth < group.length) ring.push(group[depth])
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
    const next = leastUsedLocation(ring, first, replicas)
    if (next === null) break
    replicas.push(next.nodeId)
  }
  return replicas
}

/**
 * Returns a broker that has no replica of the partition yet, or null if there is none. It prefers the racks with the
 * fewest replicas, and within them the hosts with the fewest. Among equal brokers, it takes the first one in the ring
 * from index `first`.
 */
function leastUsedLocation(
  ring: readonly BrokerLocation[],
  first: number,
  taken: readonly number[],
): BrokerLocation | null {
  let best: BrokerLocation | null = null
  let bestUses = Infinity
  const used = ring.filter(({ nodeId }) => taken.includes(nodeId))
  const usedHosts = used.map(hostOfBroker)
  for (let step = 0; step < ring.length; step++) {
    const site = ring[(first + step) % ring.length]
    if (taken.includes(site.nodeId)) continue
    const host = hostOfBroker(site)
    const rackUses = used.filter(({ rack }) => rack === site.rack).length
    const uses = rackUses * ring.length + usedHosts.filter((other) => other === host).length
    if (uses < bestUses) [best, bestUses] = [site, uses]
  }
  return best
}
