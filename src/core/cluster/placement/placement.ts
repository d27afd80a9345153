// Replica placement. `placeReplicas` makes every automatic choice of the brokers that store a partition. Its goals are,
// in order of priority:
//
// 1. As few replicas as possible are on fallback brokers, such as brokers that are down.
// 2. As few pairs of a partition's replicas as possible share a rack. Brokers without a rack count as one rack.
// 3. As few pairs as possible share a host.
// 4. The numbers of replicas per broker are as even as possible.
//
// The result is deterministic and optimal. Goals 1 to 3 are a convex cost on a tree of racks and hosts, so the replica
// sets that meet them are the bases of a matroid. A set that no single exchange improves is therefore the best one, and
// the counts are even once no chain of exchanges leads from a broker to one that has at least two replicas fewer.

import type { BrokerImage, ClusterImage, PartitionImage } from '../image.ts'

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

/** Describes the replicas that one partition needs. */
export interface PlacementRequest {
  /** The number of replicas. The result has fewer if there are too few brokers. */
  readonly count: number
  /** The existing replicas. They keep their positions in the list, and a replica that moves passes its position on. */
  readonly replicas: readonly number[]
  /** The existing replicas that may move to another broker. */
  readonly movable?: readonly number[]
  /** The brokers that may receive a replica. */
  readonly candidates: ReadonlySet<number>
  /** The brokers that receive a replica only if there are too few candidates. */
  readonly fallbacks?: ReadonlySet<number>
  /** Breaks ties. Incrementing it for each partition gives a round-robin assignment. */
  readonly rotation: number
}

export function nodeIdsOf(brokers: Iterable<BrokerLocation>): Set<number> {
  return new Set([...brokers].map(({ nodeId }) => nodeId))
}

/** Returns the replicas that the partition will have when its reassignment, if any, has finished. */
export function targetReplicas({ replicas, removing }: PartitionImage): readonly number[] {
  return removing.length === 0 ? replicas : replicas.filter((nodeId) => !removing.includes(nodeId))
}

/** Yields the target replicas of every partition in the cluster, except the given ones. */
export function* otherAssignments(image: ClusterImage, except: Iterable<PartitionImage>): Iterable<readonly number[]> {
  const excluded = new Set(except)
  for (const { partitions } of image.topics()) {
    for (const partition of partitions) if (!excluded.has(partition)) yield targetReplicas(partition)
  }
}

/**
 * Returns the replica list for each request. `brokers` must include the brokers of the existing replicas. `others` are
 * the replica lists of further partitions, which count towards each broker's number of replicas.
 */
export function placeReplicas(
  brokers: Iterable<BrokerLocation>,
  requests: readonly PlacementRequest[],
  others: Iterable<readonly number[]> = [],
): number[][] {
  const plan = new PlacementPlan([...brokers], requests)
  for (const replicas of others) plan.countExisting(replicas)
  return plan.solve()
}

/** Returns the brokers that can be one of the new partition's replicas without making its placement worse. */
export function possibleLeaders(
  brokers: readonly BrokerLocation[],
  request: Omit<PlacementRequest, 'replicas'>,
): BrokerLocation[] {
  const { candidates, fallbacks } = request
  const usable = brokers.filter(({ nodeId }) => candidates.has(nodeId) || fallbacks?.has(nodeId) === true)
  if (fallbacks === undefined) return usable
  const plan = new PlacementPlan(brokers, [{ ...request, replicas: [] }])
  const costs = usable.map(({ nodeId }) => plan.lowestCost({ ...request, replicas: [nodeId] }))
  const lowest = Math.min(...costs)
  return usable.filter((_, i) => costs[i] === lowest)
}

/** Each cost exceeds the largest possible sum of the lower ones. A partition has at most 7 replicas, or 21 pairs. */
const SHARED_HOST_COST = 1
const SHARED_RACK_COST = 32
const FALLBACK_COST = 1_024

/** A broker, with the number of replicas and preferred leaders that the plan gives it. */
interface Site {
  readonly nodeId: number
  readonly rack: string | null
  readonly host: string
  replicas: number
  leaders: number
}

interface Assignment {
  readonly request: PlacementRequest
  readonly sites: Site[]
  /** The positions in `sites` that may change. */
  readonly open: readonly number[]
}

interface Exchange {
  readonly assignment: Assignment
  readonly position: number
  readonly to: Site
}

class PlacementPlan {
  readonly #sites = new Map<number, Site>()
  /** The brokers that at least one request may use, interleaved by rack. */
  readonly #ring: readonly Site[]
  readonly #requests: readonly PlacementRequest[]

  constructor(brokers: readonly BrokerLocation[], requests: readonly PlacementRequest[]) {
    const sets = [...new Set(requests.flatMap(({ candidates, fallbacks }) => [candidates, fallbacks]))]
    const usable = brokers.filter(({ nodeId }) => sets.some((set) => set?.has(nodeId)))
    for (const broker of brokers) {
      const { nodeId, rack } = broker
      this.#sites.set(nodeId, { nodeId, rack, host: hostOfBroker(broker), replicas: 0, leaders: 0 })
    }
    this.#ring = interleaveByRack(usable).map(({ nodeId }) => this.#site(nodeId))
    this.#requests = requests
  }

  countExisting(replicas: readonly number[]): void {
    for (let position = 0; position < replicas.length; position++) count(this.#site(replicas[position]), position, 1)
  }

  solve(): number[][] {
    const assignments = this.#requests.map((request) => this.#fill(request))
    for (const { sites } of assignments) for (const [position, site] of sites.entries()) count(site, position, 1)
    for (const assignment of assignments) if (assignment.request.movable !== undefined) this.#spread(assignment)
    // Moves that cross the mean come first, because they never have to be undone by copying another replica.
    const mean = this.#ring.reduce((sum, { replicas }) => sum + replicas, 0) / this.#ring.length
    this.#evenOut(assignments, (from, to) => from.replicas - 1 >= Math.floor(mean) && to.replicas < mean)
    while (this.#evenOut(assignments, () => true) || this.#ring.some((site) => this.#shiftChain(assignments, site)));
    return assignments.map(({ sites }) => sites.map(({ nodeId }) => nodeId))
  }

  lowestCost(request: PlacementRequest): number {
    const { sites } = this.#fill(request)
    return sites.reduce((sum, site, i) => sum + costOf(request, sites.slice(0, i), site), 0)
  }

  /** A replica on an unregistered broker counts as being alone on its host. */
  #site(nodeId: number): Site {
    let site = this.#sites.get(nodeId)
    if (site === undefined) {
      site = { nodeId, rack: null, host: hostOfBroker({ nodeId, rack: null }), replicas: 0, leaders: 0 }
      this.#sites.set(nodeId, site)
    }
    return site
  }

  /**
   * Adds the cheapest broker until the partition has enough replicas. The search starts after the position `rotation`
   * in the ring, and one position later after each full rotation, so that a leader does not always have the same
   * followers.
   */
  #fill(request: PlacementRequest): Assignment {
    const { replicas, movable, rotation } = request
    const { length } = this.#ring
    const sites = replicas.map((nodeId) => this.#site(nodeId))
    const open = replicas.flatMap((nodeId, position) => (movable?.includes(nodeId) === true ? [position] : []))
    const first = rotation + 1 + (length > 1 ? Math.floor(rotation / length) % (length - 1) : 0)
    while (sites.length < request.count) {
      let best: Site | null = null
      let bestCost = Infinity
      for (let step = 0; step < length; step++) {
        const site = this.#ring[(first + step) % length]
        const cost = sites.includes(site) ? Infinity : costOf(request, sites, site)
        if (cost < bestCost) [best, bestCost] = [site, cost]
      }
      if (best === null) break
      open.push(sites.push(best) - 1)
    }
    return { request, sites, open }
  }

  /** Moves existing replicas for as long as that lowers the partition's cost. */
  #spread(assignment: Assignment): void {
    for (;;) {
      const best = this.#bestExchange(assignment, (saving, from, to) =>
        // The fraction is below 1, so the replica counts only decide between equal savings.
        saving > 0 ? saving + from.replicas / (from.replicas + to.replicas + 1) : 0,
      )
      if (best === null) return
      exchange(best)
    }
  }

  /**
   * Moves at most one replica of each partition to an equally good broker that has at least two replicas fewer. Prefers
   * to move the first replica if, and only if, that also evens out the preferred leaders. Returns true if any moved.
   */
  #evenOut(assignments: readonly Assignment[], isAllowed: (from: Site, to: Site) => boolean): boolean {
    const score: ExchangeScore = (saving, from, to, position) => {
      const difference = from.replicas - to.replicas
      if (saving < 0 || difference < 2 || !isAllowed(from, to)) return 0
      return difference * (position > 0 ? 1 : from.leaders > to.leaders + 1 ? 2 : 0.5)
    }
    let hasMoved = false
    for (const assignment of assignments) {
      const best = this.#bestExchange(assignment, score)
      if (best === null) continue
      exchange(best)
      hasMoved = true
    }
    return hasMoved
  }

  #bestExchange(assignment: Assignment, score: ExchangeScore): Exchange | null {
    const { request, sites, open } = assignment
    let best: Exchange | null = null
    let bestScore = 0
    for (const position of open) {
      const from = sites[position]
      const cost = costOf(request, sites, from, position)
      for (const to of this.#ring) {
        if (sites.includes(to)) continue
        const value = score(cost - costOf(request, sites, to, position), from, to, position)
        if (value > bestScore) [best, bestScore] = [{ assignment, position, to }, value]
      }
    }
    return best
  }

  /**
   * Searches breadth-first for a chain of exchanges that takes a replica from `source` and gives one to a broker with
   * at least two replicas fewer. Applies it and returns true if there is one. The chain must be a shortest one, because
   * two exchanges in the same partition could otherwise raise its cost.
   */
  #shiftChain(assignments: readonly Assignment[], source: Site): boolean {
    const isTarget = ({ replicas }: Site): boolean => replicas <= source.replicas - 2
    if (!this.#ring.some(isTarget)) return false
    const reachedBy = new Map<Site, Exchange | null>([[source, null]])
    for (const from of reachedBy.keys()) {
      for (const assignment of assignments) {
        const { request, sites, open } = assignment
        const position = sites.indexOf(from)
        if (!open.includes(position)) continue
        const cost = costOf(request, sites, from, position)
        for (const to of this.#ring) {
          if (reachedBy.has(to) || sites.includes(to) || costOf(request, sites, to, position) > cost) continue
          reachedBy.set(to, { assignment, position, to })
          if (!isTarget(to)) continue
          for (let step = reachedBy.get(to); step;) step = reachedBy.get(exchange(step))
          return true
        }
      }
    }
    return false
  }
}

/** Rates an exchange that lowers the partition's cost by `saving`. Only an exchange with a positive score is made. */
type ExchangeScore = (saving: number, from: Site, to: Site, position: number) => number

/** Returns the cost of a replica on `site` beside the replicas in `sites`, ignoring the one at position `except`. */
function costOf({ candidates, fallbacks }: PlacementRequest, sites: readonly Site[], site: Site, except = -1): number {
  let cost = candidates.has(site.nodeId) ? 0 : fallbacks?.has(site.nodeId) === true ? FALLBACK_COST : Infinity
  for (let position = 0; position < sites.length; position++) {
    const other = sites[position]
    if (position === except || other.rack !== site.rack) continue
    cost += SHARED_RACK_COST + (other.host === site.host ? SHARED_HOST_COST : 0)
  }
  return cost
}

/** Applies the exchange, and returns the broker that lost the replica. */
function exchange({ assignment: { sites }, position, to }: Exchange): Site {
  const from = sites[position]
  count(from, position, -1)
  count(to, position, 1)
  sites[position] = to
  return from
}

function count(site: Site, position: number, change: number): void {
  site.replicas += change
  if (position === 0) site.leaders += change
}
