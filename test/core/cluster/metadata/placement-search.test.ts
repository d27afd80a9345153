// Compares every operation that places replicas or voters with an exhaustive search on small clusters.

import { describe, expect, test } from 'bun:test'
import { hostOfBroker, type PartitionImage } from '../../../../src/core/cluster/metadata/index.ts'
import { nextVoterChange } from '../../../../src/core/cluster/membership/voter-placement.ts'
import { topicIdFromRandomBytes } from '../../../../src/core/foundation/base/index.ts'
import { fc, FUZZ_RUNS } from '../../../fast-check.ts'
import { ClusterMachineRig } from './cluster-bench.ts'

const RUNS = { numRuns: Math.min(FUZZ_RUNS / 10, 20_000) }

interface Site {
  rack: string | null
  host: string
}

class Cluster extends ClusterMachineRig {
  constructor(sites: readonly Site[]) {
    super({}, [])
    this.add(sites)
  }

  add(sites: readonly Site[]): void {
    for (const { rack, host } of sites) {
      const nodeId = this.ids.length + 1
      const identity = { nodeId, incarnationId: 'first', directoryId: `folder-${nodeId}` }
      const address = `http://${host}:${7070 + nodeId}`
      const brokerEpoch = this.image.nextEpoch
      this.put({ kind: 'broker-registered', ...identity, rack, address, brokerEpoch, isFenced: false })
    }
  }

  /** Stops brokers. At least one keeps running. */
  stop(ids: readonly number[]): void {
    for (const nodeId of ids) {
      if (this.live.includes(nodeId) && this.live.length > 1)
        this.put({ kind: 'broker-fenced', nodeId, epoch: this.image.nextEpoch })
    }
  }

  create(partitions: number, replicationFactor: number): void {
    expect(this.submit({ kind: 'create-topic', name: 't', partitions, replicationFactor }).kind).toBe('created')
  }

  get ids(): number[] {
    return [...this.image.brokers()].map(({ nodeId }) => nodeId)
  }

  get live(): number[] {
    return [...this.image.liveBrokers()].map(({ nodeId }) => nodeId)
  }

  get partitions(): readonly PartitionImage[] {
    return this.image.topicNamed('t')!.partitions
  }

  get assignments(): number[][] {
    return this.partitions.map(({ replicas, removing }) => replicas.filter((id) => !removing.includes(id)))
  }

  get counts(): number[] {
    return this.ids.map((id) => this.assignments.filter((replicas) => replicas.includes(id)).length)
  }

  /** Rates a replica set by its stopped brokers, then by its pairs in one rack, then by its pairs on one host. */
  cost(replicas: readonly number[]): number {
    const brokers = replicas.map((id) => this.image.broker(id)!)
    const pairs = subsets(brokers, 2)
    return (
      brokers.filter(({ isFenced }) => isFenced).length * 10_000 +
      pairs.filter(([a, b]) => a.rack === b.rack).length * 100 +
      pairs.filter(([a, b]) => hostOfBroker(a) === hostOfBroker(b)).length
    )
  }

  /** Checks that each partition has one of its cheapest `options`, and that no such choice has more even counts. */
  expectOptimal(options: readonly (readonly number[][])[]): void {
    const { assignments, ids } = this
    let reachable = [ids.map(() => 0)]
    for (const [i, sets] of options.entries()) {
      const lowest = Math.min(...sets.map((set) => this.cost(set)))
      const best = sets.filter((set) => this.cost(set) === lowest)
      expect(best.map((set) => set.toSorted((a, b) => a - b).join())).toContain(
        assignments[i].toSorted((a, b) => a - b).join(),
      )
      const next = reachable.flatMap((counts) =>
        best.map((set) => counts.map((n, j) => n + Number(set.includes(ids[j])))),
      )
      reachable = [...new Map(next.map((counts) => [counts.join(), counts])).values()]
    }
    const unevenness = (counts: readonly number[]): number => counts.reduce((sum, n) => sum + n * n, 0)
    expect(unevenness(this.counts)).toBe(Math.min(...reachable.map(unevenness)))
  }
}

function subsets<T>(items: readonly T[], size: number): T[][] {
  if (size <= 0) return [[]]
  return items.flatMap((item, i) => subsets(items.slice(i + 1), size - 1).map((rest) => [item, ...rest]))
}

/** Lists the ways to extend `kept` to `size` replicas with brokers of `pool`. */
function extensions(kept: readonly number[], pool: readonly number[], size: number): number[][] {
  const free = pool.filter((id) => !kept.includes(id))
  return subsets(free, Math.min(free.length, size - kept.length)).map((added) => [...kept, ...added])
}

const site = fc
  .tuple(fc.constantFrom(null, 'a', 'b', 'c'), fc.nat(1))
  .map(([rack, host]): Site => ({ rack, host: `${rack}-${host}` }))
const scenario = fc.record({
  first: fc.array(site, { minLength: 1, maxLength: 4 }),
  later: fc.array(site, { maxLength: 2 }),
  stopped: fc.array(fc.integer({ min: 1, max: 6 }), { maxLength: 2 }),
  partitions: fc.integer({ min: 1, max: 6 }),
  factor: fc.integer({ min: 1, max: 4 }),
})

describe('placement is as good as an exhaustive search', () => {
  test.each(['creating', 'restoring'])('when %s a topic', async (operation) => {
    const property = fc.property(
      scenario,
      fc.nat(5),
      ({ first, later, stopped, partitions, factor }, earlierTopics) => {
        const cluster = new Cluster([...first, ...later])
        for (let i = 0; i < earlierTopics; i++) cluster.submit({ kind: 'create-topic', name: `earlier-${i}` })
        cluster.stop(stopped)
        if (operation === 'creating') cluster.create(partitions, factor)
        else {
          const id = topicIdFromRandomBytes(new Uint8Array(20).fill(7))
          const topic = {
            id,
            name: 't',
            partitionCount: partitions,
            replicationFactor: factor,
            config: {},
            createdAt: 1,
          }
          cluster.submit({ kind: 'restore-topic', ...topic, removed: [], retiring: [], begins: [], epochAtLeast: 1 })
        }
        cluster.expectOptimal(cluster.partitions.map(() => extensions([], cluster.ids, factor)))
      },
    )
    await fc.assert(property, RUNS)
  })

  test('when adding partitions, whose leaders are assigned round-robin', async () => {
    const property = fc.property(scenario, ({ first, later, stopped, partitions, factor }) => {
      const cluster = new Cluster(first)
      cluster.create(2, factor)
      const before = cluster.assignments
      cluster.add(later)
      cluster.stop(stopped)
      cluster.submit({ kind: 'add-partitions', name: 't', count: 2 + partitions })
      const lowest = Math.min(...extensions([], cluster.ids, factor).map((set) => cluster.cost(set)))
      const added = cluster.assignments.slice(2)
      expect(added.map((replicas) => cluster.cost(replicas))).toEqual(added.map(() => lowest))
      cluster.expectOptimal([
        ...before.map((set) => [set]),
        ...added.map(([leader]) => extensions([leader], cluster.ids, factor)),
      ])
    })
    await fc.assert(property, RUNS)
  })

  test('when adding replicas', async () => {
    const property = fc.property(scenario, ({ first, later, stopped, partitions, factor }) => {
      const cluster = new Cluster(first)
      cluster.create(partitions, factor)
      const before = cluster.assignments
      cluster.add(later)
      cluster.stop(stopped)
      cluster.submit({ kind: 'alter-topic', name: 't', config: {}, replicationFactor: factor + 1 })
      cluster.fire('grow-replicas')
      const size = Math.min(factor + 1, cluster.live.length)
      cluster.expectOptimal(before.map((kept) => extensions(kept, cluster.live, size)))
    })
    await fc.assert(property, RUNS)
  })

  test('when lowering the replication factor, which keeps the leader', async () => {
    const property = fc.property(scenario, ({ first, later, stopped, partitions, factor }) => {
      const cluster = new Cluster([...first, ...later])
      cluster.create(partitions, factor + 2)
      cluster.stop(stopped.slice(0, 1))
      const before = cluster.partitions
      cluster.submit({ kind: 'alter-topic', name: 't', config: {}, replicationFactor: factor })
      cluster.expectOptimal(before.map(({ leader, replicas }) => extensions([leader!], replicas, factor)))
    })
    await fc.assert(property, RUNS)
  })

  test('when balancing, after which a second run moves nothing', async () => {
    const property = fc.property(scenario, ({ first, later, stopped, partitions, factor }) => {
      const cluster = new Cluster(first)
      cluster.create(partitions, factor)
      const before = cluster.assignments
      cluster.add(later)
      cluster.stop(stopped)
      const { live } = cluster
      cluster.submit({ kind: 'balance-replicas', isDryRun: false })
      cluster.expectOptimal(
        before.map((set) =>
          extensions(
            set.filter((id) => !live.includes(id)),
            live,
            set.length,
          ),
        ),
      )
      expect(cluster.submit({ kind: 'balance-replicas', isDryRun: true })).toMatchObject({ moves: [] })
    })
    await fc.assert(property, RUNS)
  })

  test('when draining', async () => {
    const property = fc.property(scenario, ({ first, later, stopped, partitions, factor }) => {
      const cluster = new Cluster(first)
      cluster.create(partitions, factor)
      const before = cluster.assignments
      cluster.add(later)
      cluster.stop(stopped.filter((id) => id !== 1))
      const others = cluster.live.filter((id) => id !== 1)
      const options = before.map((set) =>
        extensions(
          set.filter((id) => id !== 1),
          others,
          set.length,
        ),
      )
      const isPossible = others.length > 0 && options.every(([set], i) => set.length === before[i].length)
      const reply = cluster.submit({ kind: 'drain-broker', nodeId: 1, drains: 'replicas' })
      expect(reply.kind).toBe(isPossible ? 'draining' : 'operation-refused')
      if (!isPossible) return
      cluster.fire('drain/1')
      cluster.expectOptimal(options)
    })
    await fc.assert(property, RUNS)
  })

  test.each([true, false])('when the only replica is lost and its broker is replaced: %p', async (isReplaced) => {
    const property = fc.property(scenario, site, ({ first, later, partitions }, spare) => {
      const cluster = new Cluster(first)
      cluster.create(partitions, 1)
      const before = cluster.assignments
      cluster.add([...later, spare])
      cluster.stop([1])
      cluster.submit({ kind: 'forget-broker', nodeId: 1, isLost: true, acceptDataLoss: true, isReplaced })
      cluster.expectOptimal(
        before.map((set) =>
          extensions(
            set.filter((id) => id !== 1),
            cluster.live,
            1,
          ),
        ),
      )
    })
    await fc.assert(property, RUNS)
  })

  test('when choosing voters, which survive the loss of a rack or a host if any three or five brokers would', async () => {
    const located = fc.tuple(fc.constantFrom('a', 'b', 'c', 'd'), fc.nat(2))
    const property = fc.property(fc.array(located, { minLength: 3, maxLength: 8 }), fc.boolean(), (sites, hasRacks) => {
      const brokers = sites.map(([rack, host], i) => ({
        nodeId: i + 1,
        rack: hasRacks ? rack : null,
        address: `http://${rack}-${host}`,
        isFenced: false,
      }))
      let voters = [1]
      for (let joined = 1; joined <= brokers.length; joined++) {
        for (let step = 0; ; step++) {
          const change = nextVoterChange(voters, brokers.slice(0, joined), new Set())
          if (change === null) break
          expect(step).toBeLessThan(30)
          voters =
            change.kind === 'add-voter' ? [...voters, change.nodeId] : voters.filter((id) => id !== change.nodeId)
        }
      }
      for (const domain of hasRacks ? (['rack', 'address'] as const) : (['address'] as const)) {
        const survives = (set: typeof brokers): boolean =>
          set.every((lost) => set.filter((other) => other[domain] !== lost[domain]).length > set.length / 2)
        const isPossible = [...subsets(brokers, 3), ...subsets(brokers, 5)].some(survives)
        expect([domain, survives(voters.map((id) => brokers[id - 1]))]).toEqual([domain, isPossible])
      }
    })
    await fc.assert(property, { numRuns: RUNS.numRuns * 3 })
  })
})

const inRacks = (...racks: (string | null)[]): Site[] => racks.map((rack, i) => ({ rack, host: `${rack}-${i}` }))

test('a topic that is created while two of five brokers are stopped has three in-sync replicas in every partition', () => {
  const cluster = new Cluster(inRacks(null, null, null, null, null))
  cluster.stop([4, 5])
  cluster.create(10, 3)
  expect(cluster.partitions.map(({ isr }) => isr.toSorted((a, b) => a - b))).toEqual(Array(10).fill([1, 2, 3]))
})

test('balancing gives every partition a replica in a new rack', () => {
  const cluster = new Cluster(inRacks('a', 'a', 'b'))
  cluster.create(6, 3)
  cluster.add(inRacks('c'))
  cluster.submit({ kind: 'balance-replicas', isDryRun: false })
  expect(cluster.counts).toEqual([3, 3, 6, 6])
})

test('four brokers on two hosts receive equal numbers of replicas', () => {
  const cluster = new Cluster(['x', 'x', 'y', 'y'].map((host) => ({ rack: null, host })))
  cluster.submit({ kind: 'create-topic', name: 'earlier' })
  cluster.create(4, 2)
  expect(cluster.counts).toEqual([2, 2, 2, 2])
})

test('balancing onto two new brokers copies only the replicas that they receive', () => {
  const cluster = new Cluster(inRacks(...Array(6).fill(null)))
  cluster.create(80, 3)
  cluster.add(inRacks(null, null).map(({ rack }, i) => ({ rack, host: `new-${i}` })))
  const reply = cluster.submit({ kind: 'balance-replicas', isDryRun: false })
  expect(cluster.counts).toEqual(Array(8).fill(30))
  expect(reply).toHaveProperty('moves.length', 60)
})
