// Tests that the voter set adapts to the racks and the size of the cluster, and that health warns until it does.

import { expect, test } from 'bun:test'
import { pollUntilTrue, waitUntil } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

async function findings(cluster: ClusterProcesses, id: number): Promise<{ code: string; what: string }[]> {
  const report = await cluster.broker(id).call<{ findings: { code: string; what: string }[] }>('GET', '/v1/health')
  return report.findings
}

function waitForVoters(cluster: ClusterProcesses, id: number, voters: string): Promise<void> {
  return waitUntil(async () => (await cluster.status(id)).voters.join() === voters)
}

/** Retries while leaders fail over. */
function retryUntilSuccess(run: () => Promise<unknown>): Promise<void> {
  const attempt = (): Promise<boolean> =>
    run().then(
      () => true,
      () => false,
    )
  return pollUntilTrue(Date.now() + 20_000, attempt, 100)
}

test('a cluster of four brokers in three racks accepts writes after it loses the rack that has two brokers', async () => {
  const cluster = new ClusterProcesses()
  try {
    for (const [i, rack] of ['a', 'a', 'b'].entries()) await cluster.startBroker(i + 1, ['--rack', rack])
    await cluster.settled(3)
    await cluster.broker(1).setUp('PUT', '/v1/topics/early', { partitions: 1 })
    const ofTopic = 'Losing rack a would stop writes with acks=all to partition 0 of topic early'
    const warnings = async (): Promise<string[]> => (await findings(cluster, 1)).map(({ what }) => what).sort()
    expect(await warnings()).toEqual(['Losing rack a would stop all writes, because it has 2 of 3 voters', ofTopic])

    await cluster.startBroker(4, ['--rack', 'c'])
    await waitForVoters(cluster, 4, '1,3,4')
    await cluster.settled(3)
    await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: 4 })
    expect(await warnings()).toEqual([ofTopic])

    await Promise.all([cluster.kill(1), cluster.kill(2)])
    for (const partition of [0, 1, 2, 3])
      await retryUntilSuccess(() =>
        cluster.broker(3).call('POST', `/v1/topics/t/partitions/${partition}/records`, { value: 1 }),
      )
  } finally {
    await cluster.end()
  }
})

test('a cluster that shrinks from three brokers to two keeps one voter', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const broker = cluster.broker(1)
    await broker.call('PUT', '/v1/topics/t', { partitions: 1 })
    await cluster.stop(3)
    await retryUntilSuccess(() => broker.call('DELETE', '/v1/cluster/voters/3'))
    expect(await findings(cluster, 1)).toContainEqual(
      expect.objectContaining({ what: 'The metadata quorum has 2 voters, but a cluster of 3 brokers should have 3' }),
    )
    await broker.call('DELETE', '/v1/brokers/3?lost=true')
    await waitForVoters(cluster, 1, '1')
    await waitUntil(async () => (await findings(cluster, 1)).length === 0)
    await cluster.stop(2)
    await retryUntilSuccess(() => broker.call('POST', '/v1/topics/t/records?acks=1', { value: 1 }))
    await broker.call('PUT', '/v1/topics/later', {})
  }))
