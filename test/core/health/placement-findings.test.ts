// Tests the findings about racks and hosts whose loss would stop writes.

import { expect, test } from 'bun:test'
import { collectQuorumFindings } from '../../../src/core/health/quorum-findings.ts'
import { ClusterMachineRig } from '../cluster/metadata/cluster-bench.ts'

const broker = { inSlices: async (items, visit) => [...items].forEach(visit) }

/** Each character of `hosts` and `racks` describes one broker. The first three brokers hold topic `t` and vote. */
async function findRisks(hosts: string, racks = ''): Promise<string[]> {
  const bench = new ClusterMachineRig({}, [])
  for (const [i, host] of hosts.split('').entries()) {
    const identity = { nodeId: i + 1, incarnationId: 'first', directoryId: `folder-${i}`, brokerEpoch: i + 1 }
    const location = { rack: racks[i] ?? null, address: `http://${host}:${7070 + i}` }
    bench.put({ kind: 'broker-registered', ...identity, ...location, isFenced: false })
    if (i === Math.min(3, hosts.length) - 1) bench.submit({ kind: 'create-topic', name: 't' })
  }
  const findings = await collectQuorumFindings(broker, bench.image, hosts.length < 3 ? [1] : [1, 2, 3])
  return findings.map(({ code, what }) => `${code}: ${what}`)
}

test('a host with most voters and most replicas of a partition is reported', async () => {
  expect(await findRisks('xxyy')).toEqual([
    'host-loss-stops-writes: Losing host x would stop all writes, because it has 2 of 3 voters',
    'host-loss-stops-writes: Losing host x would stop writes with acks=all to partition 0 of topic t',
  ])
})

test.each(['xxx', 'xy', 'xyz', 'xyzx'])('no host is reported for brokers on the hosts %s', async (hosts) => {
  expect(await findRisks(hosts)).toEqual([])
})

test('a host is not reported in addition to its rack', async () => {
  expect(await findRisks('xxy', 'aab')).toEqual([
    'rack-loss-stops-writes: Losing rack a would stop all writes, because it has 2 of 3 voters',
    'rack-loss-stops-writes: Losing rack a would stop writes with acks=all to partition 0 of topic t',
  ])
})
