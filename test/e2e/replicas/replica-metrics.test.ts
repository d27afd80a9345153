// Tests the replication metrics of all brokers and the health summary of `naru cluster status` while a broker fails and
// recovers.

import { expect, test } from 'bun:test'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

const WAIT_TIMEOUT_MS = 90_000

interface Partition {
  leader: number
  isr: number[]
  replicas: number[]
  health: string
}

/** Sums the metric series that start with `series` over all running brokers. */
async function sumMetric(cluster: ClusterProcesses, series: string): Promise<number> {
  const pages = await Promise.all(cluster.up.map(async (id) => (await fetch(`${cluster.urlOf(id)}/metrics`)).text()))
  const lines = pages.flatMap((page) => page.split('\n').filter((line) => line.startsWith(series)))
  return lines.reduce((sum, line) => sum + Number(line.slice(line.lastIndexOf(' ') + 1)), 0)
}

const waitForMetricSum = (cluster: ClusterProcesses, series: string, isSo: (sum: number) => boolean): Promise<void> =>
  pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => isSo(await sumMetric(cluster, series)), 100)

test('metrics and cluster status report leader elections, ISR changes and lag when a broker fails and recovers', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const first = cluster.broker(1)
    await first.call('POST', '/v1/cluster/upgrade', {})
    await first.call('PUT', '/v1/topics/t', { partitions: 6 })
    const partitions = async (): Promise<Partition[]> =>
      (await cluster.broker(cluster.up[0]).call<{ partitions: Partition[] }>('GET', '/v1/topics/t')).partitions
    const produce = (): Promise<unknown> =>
      cluster.broker(cluster.up[0]).call('POST', '/v1/topics/t/records', {
        records: Array.from({ length: 60 }, (_, i) => ({ key: `k${i}`, value: 'x'.repeat(100) })),
      })
    await produce()
    expect(await sumMetric(cluster, 'naru_partitions_under_replicated')).toBe(0)
    expect(await sumMetric(cluster, 'naru_leader_elections_total')).toBe(0)
    await waitForMetricSum(cluster, 'naru_replica_lag_bytes', (bytes) => bytes === 0)
    const sentBytes = await sumMetric(cluster, 'naru_replica_sent_bytes_total')
    expect(sentBytes).toBeGreaterThan(2 * 60 * 100)
    // If a follower repeats a fetch, the data is sent twice but appended once.
    const takenBytes = await sumMetric(cluster, 'naru_replica_fetch_bytes_total')
    expect(takenBytes).toBeGreaterThan(2 * 60 * 100)
    expect(takenBytes).toBeLessThanOrEqual(sentBytes)

    // Transfer leadership away from a healthy broker.
    const controller = await cluster.controller()
    const gone = [1, 2, 3].find((id) => id !== controller)!
    const [{ leader, replicas }] = await partitions()
    await first.call('POST', '/v1/topics/t/partitions/0/leader', { broker: replicas.find((id) => id !== leader)! })
    await waitForMetricSum(cluster, 'naru_leader_elections_total{kind="moved"}', (count) => count === 1)

    const led = (await partitions()).filter((one) => one.leader === gone).length
    const shrinksBefore = await sumMetric(cluster, 'naru_isr_shrinks_total')
    await cluster.kill(gone)
    await waitForMetricSum(cluster, 'naru_partitions_under_replicated', (count) => count >= 6)
    // Each broker caches its metrics page for a second, so the pages can reflect different moments.
    await waitForMetricSum(cluster, 'naru_leader_elections_total{kind="clean"}', (count) => count >= led)
    expect(await sumMetric(cluster, 'naru_leader_elections_total{kind="unclean"}')).toBe(0)
    await waitForMetricSum(cluster, 'naru_isr_shrinks_total', (count) => count - shrinksBefore >= 6)
    await produce()
    await waitForMetricSum(cluster, `naru_replica_lag_bytes{follower="${gone}"}`, (bytes) => bytes > 0)
    const { code, out: status } = await cluster.broker(cluster.up[0]).cli('cluster', 'status')
    expect(code).toBe(0)
    expect(status).toMatch(/^degraded: 1 finding \(naru cluster health\)\n/)
    expect(new Set((await partitions()).map(({ health }) => health))).toEqual(new Set(['under-replicated']))

    await cluster.startBroker(gone)
    await waitForMetricSum(cluster, 'naru_partitions_under_replicated', (count) => count === 0)
    await waitForMetricSum(cluster, 'naru_replica_lag_bytes', (bytes) => bytes === 0)
    await waitForMetricSum(cluster, 'naru_isr_expands_total', (count) => count >= 6)
    expect(await sumMetric(cluster, 'naru_partitions_offline')).toBe(0)
  }))
