// Tests that brokers on one host count as one failure domain for replicas and voters.

import { expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import { hostOfBroker, nodeIdsOf, placeReplicas } from '../../../../src/core/cluster/metadata/placement/placement.ts'
import { nextVoterChange, targetVoterCount } from '../../../../src/core/cluster/membership/voter-placement.ts'

const brokersOn = (hosts: readonly number[], rackOf: (host: number) => string | null = () => null) =>
  hosts.map((host, i) => ({
    nodeId: i + 1,
    rack: rackOf(host),
    address: `http://h${host}:${7070 + i}`,
    isFenced: false,
  }))
const hostLayouts = fc.array(fc.integer({ min: 0, max: 4 }), { minLength: 1, maxLength: 12 })

/** Applies voter changes until there are none, and fails if they do not end. */
function settleVoters(brokers: ReturnType<typeof brokersOn>, initial: readonly number[]): number[] {
  let voters = [...initial]
  for (let step = 0; step < 30; step++) {
    const change = nextVoterChange(voters, brokers, new Set())
    if (change === null) return voters
    voters = change.kind === 'add-voter' ? [...voters, change.nodeId] : voters.filter((id) => id !== change.nodeId)
  }
  throw new Error('the voters keep changing')
}

test('the host that replica placement derives from a broker address ignores the scheme, port and letter case', () => {
  const addresses = ['http://A.example:7070', 'https://a.example', 'http://[::1]:7071', 'http://[::1]']
  const hosts = addresses.map((address) => hostOfBroker({ nodeId: 1, rack: null, address }))
  expect(hosts).toEqual(['a.example', 'a.example', '[::1]', '[::1]'])
})

test('the replicas of a partition span as many hosts as possible', async () => {
  const property = fc.property(hostLayouts, fc.nat(100), (hosts, rotation) => {
    const brokers = brokersOn(hosts)
    const [replicas] = placeReplicas(brokers, [{ count: 3, replicas: [], candidates: nodeIdsOf(brokers), rotation }])
    expect(new Set(replicas.map((id) => hosts[id - 1])).size).toBe(Math.min(3, new Set(hosts).size))
  })
  await fc.assert(property, { seed: 1, numRuns: 500 })
})

test('with three or more hosts, the final voter set keeps a majority if any one host fails, regardless of the order in which brokers join', async () => {
  const property = fc.property(hostLayouts, (hosts) => {
    const brokers = brokersOn(hosts)
    let voters = [1]
    for (let count = 1; count <= brokers.length; count++) voters = settleVoters(brokers.slice(0, count), voters)
    expect(voters).toHaveLength(targetVoterCount(brokers))
    if (new Set(hosts).size < 3) return
    for (const lost of hosts)
      expect(voters.filter((id) => hosts[id - 1] !== lost).length).toBeGreaterThan(voters.length / 2)
  })
  await fc.assert(property, { seed: 1, numRuns: 500 })
})

test('automatic voter placement reaches a stable voter set if racks contain several hosts', async () => {
  const property = fc.property(hostLayouts, (hosts) => {
    const brokers = brokersOn(hosts, (host) => `rack-${host % 3}`)
    expect(
      settleVoters(
        brokers,
        brokers.slice(0, 5).map(({ nodeId }) => nodeId),
      ),
    ).toHaveLength(targetVoterCount(brokers))
  })
  await fc.assert(property, { seed: 1, numRuns: 500 })
})
