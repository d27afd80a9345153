// Property tests of the replica placement guarantees for arbitrary brokers and racks.

import { describe, expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import {
  nodeIdsOf,
  placeReplicas,
  type BrokerLocation,
} from '../../../../src/core/cluster/metadata/placement/placement.ts'
import { ClusterMachineRig } from './cluster-bench.ts'

const rack = fc.constantFrom(null, 'a', 'b', 'c')
const brokersArbitrary = fc
  .array(rack, { minLength: 1, maxLength: 9 })
  .map((racks) => racks.map((name, i): BrokerLocation => ({ nodeId: i * 3 + 1, rack: name })))
const replicationFactorArbitrary = fc.integer({ min: 1, max: 7 })

const place = (all: readonly BrokerLocation[], count: number, rotation: number, replicas: number[] = []): number[] =>
  placeReplicas(all, [{ count, replicas, candidates: nodeIdsOf(all), rotation }])[0]
const rackOf = (all: readonly BrokerLocation[], nodeId: number): string | null =>
  all.find((s) => s.nodeId === nodeId)!.rack
function countSpread(counts: Map<unknown, number>): number {
  return Math.max(...counts.values()) - Math.min(...counts.values())
}

function tally<Key>(keys: Iterable<Key>, from: Iterable<Key>): Map<Key, number> {
  const counts = new Map([...from].map((key) => [key, 0]))
  for (const key of keys) counts.set(key, counts.get(key)! + 1)
  return counts
}

function createCluster(racks: readonly (string | null)[]): ClusterMachineRig {
  const bench = new ClusterMachineRig({}, racks)
  return bench
}

describe('replica placement', () => {
  test('places replicas on distinct live brokers, up to the replication factor or the broker count', async () => {
    await fc.assert(
      fc.property(brokersArbitrary, replicationFactorArbitrary, fc.nat(5_000), (all, wanted, turn) => {
        const replicas = place(all, wanted, turn)
        expect(replicas).toHaveLength(Math.min(wanted, all.length))
        expect(new Set(replicas).size).toBe(replicas.length)
        expect(all.map(({ nodeId }) => nodeId)).toEqual(expect.arrayContaining(replicas))
      }),
    )
  })

  test('spreads replicas over as many racks as possible, and evenly across the racks that still have a broker without a replica', async () => {
    await fc.assert(
      fc.property(brokersArbitrary, replicationFactorArbitrary, fc.nat(5_000), (all, wanted, turn) => {
        const replicas = place(all, wanted, turn)
        const racks = new Set(all.map((site) => site.rack))
        const held = tally(
          replicas.map((nodeId) => rackOf(all, nodeId)),
          racks,
        )
        expect([...held.values()].filter((count) => count > 0)).toHaveLength(Math.min(racks.size, replicas.length))
        for (const [name, count] of held) {
          const isFull = all.filter((site) => site.rack === name).length === count
          if (!isFull) expect(Math.max(...held.values()) - count).toBeLessThanOrEqual(1)
        }
      }),
    )
  })

  test('spreads the leaders of a topic evenly over all brokers', async () => {
    await fc.assert(
      fc.property(
        brokersArbitrary,
        replicationFactorArbitrary,
        fc.integer({ min: 1, max: 30 }),
        (all, wanted, partitions) => {
          const bench = createCluster(all.map((broker) => broker.rack))
          bench.submit({ kind: 'create-topic', name: 't', partitions, replicationFactor: wanted })
          const leaders = bench.image.topicNamed('t')!.partitions.map(({ leader }) => leader!)
          expect(countSpread(tally(leaders, nodeIdsOf(bench.image.brokers())))).toBeLessThanOrEqual(1)
        },
      ),
    )
  })

  test.each([2, 3, 4, 5])(
    'gives each of %p brokers the same number of replicas over a full cycle of single-partition topics',
    (count) => {
      for (let wanted = 1; wanted <= count; wanted++) {
        const bench = createCluster(Array(count).fill(null))
        for (let turn = 0; turn < count * (count - 1); turn++)
          bench.submit({ kind: 'create-topic', name: `t${turn}`, replicationFactor: wanted })
        const held = [...bench.image.topics()].flatMap(({ partitions }) => partitions[0].replicas)
        expect(countSpread(tally(held, nodeIdsOf(bench.image.brokers())))).toBe(0)
      }
    },
  )

  test('keeps the existing replicas and their order when adding replicas', async () => {
    await fc.assert(
      fc.property(
        brokersArbitrary,
        replicationFactorArbitrary,
        fc.nat(500),
        fc.nat(500),
        (all, wanted, turn, later) => {
          const before = place(all.slice(0, Math.ceil(all.length / 2)), wanted, turn)
          const after = place(all, wanted, later, before)
          expect(after.slice(0, before.length)).toEqual(before)
          expect(after).toHaveLength(Math.max(before.length, Math.min(wanted, all.length)))
          expect(new Set(after).size).toBe(after.length)
        },
      ),
    )
  })

  test('returns no replicas if there are no brokers', () => {
    expect(place([], 3, 7)).toEqual([])
  })
})
