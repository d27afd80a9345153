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
import type { BrokerLoad } from '../replica-index.ts'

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

/** A computation that yields after each small step, so that its caller can pause it. */
export type Steps<Result> = Generator<void, Result, void>

export function runAllSteps<Result>(steps: Steps<Result>): Result {
  for (;;) {
    const step = steps.next()
    if (step.done === true) return step.value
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
  return runAllSteps(placeReplicasInSteps(brokers, requests, others))
}

/** Like `placeReplicas`, for more requests than can be placed within one turn of the event loop. */
export function placeReplicasInSteps(
  brokers: Iterable<BrokerLocation>,
  requests: readonly PlacementRequest[],
  others: Iterable<readonly number[]>,
): Steps<number[][]> {
  const plan = new PlacementPlan([...brokers], requests)
  for (const replicas of others) plan.countExisting(replicas, 1)
  return plan.solve()
}

/** Like `placeReplicas`, for partitions whose replicas are being replaced. All other partitions in the image count. */
export function placeReplicasInCluster(
  image: ClusterImage,
  requests: readonly PlacementRequest[],
  replaced: Iterable<PartitionImage>,
): number[][] {
  const plan = new PlacementPlan([...image.brokers()], requests, image.replicaIndex.loads())
  for (const partition of replaced) plan.countExisting(targetReplicas(partition), -1)
  return runAllSteps(plan.solve())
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
/** The number of partitions that one step of a plan handles. */
const PARTITIONS_PER_STEP = 64

/** A broker, with the number of replicas and preferred leaders that the plan gives it. */
interface Site extends BrokerLoad {
  readonly nodeId: number
  /** Racks and hosts are numbered, because comparing their names would take most of the time. */
  readonly rack: number
  readonly host: number
}

interface Assignment {
  readonly request: PlacementRequest
  readonly sites: Site[]
  /** The positions in `sites` that may change. */
  readonly open: readonly number[]
  /** The brokers that the request may use, if they are only a few of those in the ring. Otherwise null. */
  readonly choices: Site[] | null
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
  /** The racks of the brokers in `#ring`. */
  readonly #racks: readonly number[]
  readonly #numbers = new Map<string | null, number>()
  readonly #requests: readonly PlacementRequest[]

  constructor(
    brokers: readonly BrokerLocation[],
    requests: readonly PlacementRequest[],
    loads?: ReadonlyMap<number, BrokerLoad>,
  ) {
    const usableIds = new Set<number>()
    requests.forEach(({ candidates, fallbacks }, i) => {
      if (i > 0 && candidates === requests[i - 1].candidates && fallbacks === requests[i - 1].fallbacks) return
      for (const nodeId of candidates) usableIds.add(nodeId)
      for (const nodeId of fallbacks ?? []) usableIds.add(nodeId)
    })
    const usable = brokers.filter(({ nodeId }) => usableIds.has(nodeId))
    for (const broker of brokers) this.#addSite(broker)
    for (const [nodeId, load] of loads ?? []) Object.assign(this.#site(nodeId), load)
    this.#ring = interleaveByRack(usable).map(({ nodeId }) => this.#site(nodeId))
    this.#racks = [...new Set(this.#ring.map(({ rack }) => rack))]
    this.#requests = requests
  }

  countExisting(replicas: readonly number[], change: number): void {
    replicas.forEach((nodeId, position) => count(this.#site(nodeId), position, change))
  }

  *solve(): Steps<number[][]> {
    const assignments: Assignment[] = []
    yield* forEachInSteps(this.#requests, (request) => {
      const assignment = this.#fill(request)
      assignment.sites.forEach((site, position) => count(site, position, 1))
      assignments.push(assignment)
    })
    yield* forEachInSteps(assignments, (assignment) => {
      if (assignment.request.movable !== undefined) this.#spread(assignment)
    })
    // Moves that cross the mean come first, because they never have to be undone by copying another replica.
    const mean = this.#ring.reduce((sum, { replicas }) => sum + replicas, 0) / this.#ring.length
    yield* this.#evenOut(assignments, (from, to) => from.replicas - 1 >= Math.floor(mean) && to.replicas < mean)
    while ((yield* this.#evenOut(assignments, () => true)) || (yield* this.#shiftAnyChain(assignments)));
    const placed: number[][] = []
    yield* forEachInSteps(assignments, ({ sites }) => placed.push(sites.map(({ nodeId }) => nodeId)))
    return placed
  }

  lowestCost(request: PlacementRequest): number {
    const { sites } = this.#fill(request)
    return sites.reduce((sum, site, i) => sum + costOf(request, sites.slice(0, i), site), 0)
  }

  /** A replica on an unregistered broker counts as being alone on its host. */
  #site(nodeId: number): Site {
    return this.#sites.get(nodeId) ?? this.#addSite({ nodeId, rack: null })
  }

  #addSite(broker: BrokerLocation): Site {
    const numberOf = (name: string | null): number => this.#numbers.getOrInsert(name, this.#numbers.size)
    const { nodeId } = broker
    const site = { nodeId, rack: numberOf(broker.rack), host: numberOf(hostOfBroker(broker)), replicas: 0, leaders: 0 }
    this.#sites.set(nodeId, site)
    return site
  }

  /** Returns a lower bound for the cost of any broker beside `sites`, ignoring the one at position `except`. */
  #costMin(sites: readonly Site[], except = -1): number {
    let lowest = Infinity
    for (let i = 0; i < this.#racks.length && lowest > 0; i++)
      lowest = Math.min(lowest, rackCostOf(sites, this.#racks[i], except))
    return lowest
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
    const open: number[] = []
    for (let at = 0; at < replicas.length; at++) if (movable?.includes(replicas[at]) === true) open.push(at)
    const first = rotation + 1 + (length > 1 ? Math.floor(rotation / length) % (length - 1) : 0)
    while (sites.length < request.count) {
      let best: Site | null = null
      let bestCost = Infinity
      const costMin = this.#costMin(sites)
      for (let step = 0; step < length && bestCost > costMin; step++) {
        const site = this.#ring[(first + step) % length]
        const cost = sites.includes(site) ? Infinity : costOf(request, sites, site)
        if (cost >= bestCost) continue
        best = site
        bestCost = cost
      }
      if (best === null) break
      open.push(sites.push(best) - 1)
    }
    return { request, sites, open, choices: this.#fewChoicesOf(request) }
  }

  #fewChoicesOf({ candidates, fallbacks }: PlacementRequest): Site[] | null {
    if (fallbacks === undefined || candidates.size + fallbacks.size >= this.#ring.length) return null
    return Array.from(fallbacks.union(candidates), (nodeId) => this.#site(nodeId))
  }

  /** Moves existing replicas for as long as that lowers the partition's cost. */
  #spread(assignment: Assignment): void {
    const { request, sites, open } = assignment
    const mayImprove = (at: number): boolean => costOf(request, sites, sites[at], at) > this.#costMin(sites, at)
    while (open.some(mayImprove)) {
      let best: Exchange | null = null
      let bestScore = 0
      for (const position of open) {
        const from = sites[position]
        const cost = costOf(request, sites, from, position)
        for (const to of assignment.choices ?? this.#ring) {
          const saving = sites.includes(to) ? 0 : cost - costOf(request, sites, to, position)
          // The fraction is below 1, so the replica counts only decide between equal savings.
          const score = saving > 0 ? saving + from.replicas / (from.replicas + to.replicas + 1) : 0
          if (score > bestScore) [best, bestScore] = [{ assignment, position, to }, score]
        }
      }
      if (best === null) return
      exchange(best)
    }
  }

  /**
   * Moves at most one replica of each partition to an equally good broker that has at least two replicas fewer. Prefers
   * to move the first replica if, and only if, that also evens out the preferred leaders. Returns true if any moved.
   */
  *#evenOut(assignments: readonly Assignment[], isAllowed: (from: Site, to: Site) => boolean): Steps<boolean> {
    // The brokers with the fewest replicas come first, so that the search can stop early.
    const byLoad = this.#ring.toSorted((a, b) => a.replicas - b.replicas)
    let hasMoved = false
    yield* forEachInSteps(assignments, (assignment) => {
      const { request, sites, open, choices } = assignment
      const targets = choices === null ? byLoad : restoreLoadOrder(choices)
      let best: Exchange | null = null
      let bestScore = 0
      for (const position of open) {
        const from = sites[position]
        const cost = costOf(request, sites, from, position)
        for (let i = 0; i < targets.length; i++) {
          const to = targets[i]
          const difference = from.replicas - to.replicas
          if (difference < 2 || difference * (position > 0 ? 1 : 2) <= bestScore) break
          const score = difference * (position > 0 ? 1 : from.leaders > to.leaders + 1 ? 2 : 0.5)
          if (score <= bestScore || !isAllowed(from, to) || sites.includes(to)) continue
          if (costOf(request, sites, to, position) > cost) continue
          best = { assignment, position, to }
          bestScore = score
        }
      }
      if (best === null) return
      exchange(best)
      restoreLoadOrder(byLoad)
      hasMoved = true
    })
    return hasMoved
  }

  /**
   * Searches for a chain of exchanges that takes a replica from one broker and gives one to a broker with at least two
   * replicas fewer. Applies it and returns true if there is one.
   */
  *#shiftAnyChain(assignments: readonly Assignment[]): Steps<boolean> {
    const fewest = Math.min(...this.#ring.map(({ replicas }) => replicas))
    const sources = new Set(this.#ring.filter(({ replicas }) => replicas >= fewest + 2))
    if (sources.size === 0) return false
    const movable = new Map(this.#ring.map((site): [Site, Assignment[]] => [site, []]))
    yield* forEachInSteps(assignments, (assignment) => {
      for (const position of assignment.open) movable.get(assignment.sites[position])?.push(assignment)
    })
    const ways = new Map<Site, readonly Exchange[]>()
    for (const source of sources) {
      // The search is breadth-first. The chain must be a shortest one, because two exchanges in the same partition could
      // otherwise raise its cost.
      const reachedBy = new Map<Site, Exchange | null>([[source, null]])
      for (const from of reachedBy.keys()) {
        if (!ways.has(from)) ways.set(from, yield* this.#exchangesFrom(from, movable.get(from)!))
        for (const way of ways.get(from)!) {
          if (reachedBy.has(way.to)) continue
          reachedBy.set(way.to, way)
          if (way.to.replicas > source.replicas - 2) continue
          for (let step: Exchange | null | undefined = way; step;) step = reachedBy.get(exchange(step))
          return true
        }
      }
      // The brokers that were reached cannot reach any others.
      for (const site of reachedBy.keys()) if (site.replicas <= source.replicas) sources.delete(site)
    }
    return false
  }

  /** Returns, for each broker that can take one of the replicas on `from` at no cost, the first such exchange. */
  *#exchangesFrom(from: Site, assignments: readonly Assignment[]): Steps<Exchange[]> {
    const found: Exchange[] = []
    // For each rack, the brokers for which no exchange has been found yet.
    const racks = [...Map.groupBy(this.#ring, ({ rack }) => rack)].map(([rack, left]) => ({
      rack,
      left: new Set(left),
    }))
    for (const { left } of racks) left.delete(from)
    yield* forEachInSteps(assignments, (assignment) => {
      const { request, sites } = assignment
      const position = sites.indexOf(from)
      const cost = costOf(request, sites, from, position)
      for (const { rack, left } of racks) {
        if (left.size === 0 || rackCostOf(sites, rack, position) > cost) continue
        for (const to of assignment.choices ?? left) {
          if (!left.has(to) || sites.includes(to) || costOf(request, sites, to, position) > cost) continue
          found.push({ assignment, position, to })
          left.delete(to)
        }
      }
    })
    return found
  }
}

export function* forEachInSteps<Item>(items: readonly Item[], visit: (item: Item, index: number) => void): Steps<void> {
  for (let i = 0; i < items.length; i++) {
    visit(items[i], i)
    if (i % PARTITIONS_PER_STEP === PARTITIONS_PER_STEP - 1) yield
  }
}

/** Sorts the brokers by their number of replicas. Insertion is fast, because few of them are out of place. */
function restoreLoadOrder(sites: Site[]): Site[] {
  for (let i = 1; i < sites.length; i++) {
    const site = sites[i]
    let at = i
    for (; at > 0 && site.replicas < sites[at - 1].replicas; at--) sites[at] = sites[at - 1]
    sites[at] = site
  }
  return sites
}

/** Returns the cost of sharing `rack` with the replicas in `sites`, ignoring the one at position `except`. */
function rackCostOf(sites: readonly Site[], rack: number, except: number): number {
  let cost = 0
  for (let at = 0; at < sites.length; at++) if (at !== except && sites[at].rack === rack) cost += SHARED_RACK_COST
  return cost
}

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
