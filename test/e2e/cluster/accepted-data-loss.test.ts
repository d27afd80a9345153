// Tests the recovery commands with `--accept-data-loss` together with the features that store offsets.

import { expect, test } from 'bun:test'
import { chownSync, lstatSync, mkdirSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import {
  BrokerProcess,
  createScratchFolder,
  pollUntilTrue,
  waitUntil,
  runCliCombined,
} from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { produceNumberedRecords, readRecordNumbers, waitUntilArchived } from '../archive/archived-topic.ts'
import { SKIPS_REPETITIONS } from '../../support/repetitions.ts'

const NOBODY = 65_534

// test/sim/smoke.test.ts simulates this disaster.
test.skipIf(SKIPS_REPETITIONS)(
  'after the only replica is replaced, an archived topic resumes at its archive and a queue gets every new record',
  async () => {
    const archive = createScratchFolder('accepted-loss')
    const use = async (cluster: ClusterProcesses): Promise<void> => {
      const broker = cluster.broker(1)
      const naru = (command: string) => runCliCombined(...command.split(' '), '--server', broker.url)
      const receive = async (count: number): Promise<{ value: { n: number }; receipt: string }[]> => {
        const received: { value: { n: number }; receipt: string }[] = []
        await pollUntilTrue(Date.now() + 40_000, async () => {
          const response = await fetch(`${broker.url}/v1/topics/t/queues/q/receive?limit=1000&wait=1s`, {
            method: 'POST',
          })
          if (response.ok) received.push(...((await response.json()) as { records: typeof received }).records)
          return received.length >= count
        })
        return received
      }
      const config = { archive: 'copy', segmentBytes: 64 * 1024, retentionBytes: 0 }
      await broker.call('PUT', '/v1/topics/t', { partitions: 1, replicationFactor: 1, config })
      expect((await naru('cluster reassign t 0 3 --wait 1m')).code).toBe(0)
      await broker.call('PUT', '/v1/topics/t/queues/q', { leaseMs: 600_000 })
      await produceNumberedRecords(broker, 't', 0, 500)
      await waitUntilArchived(broker, 't', 250)
      // These records are too few to close a segment, so they are not archived.
      await broker.call('POST', '/v1/topics/t/records', { records: [{ value: { n: -1 } }, { value: { n: -2 } }] })
      await receive(502)

      await cluster.kill(3)
      rmSync(join(cluster.folder, '3'), { recursive: true })
      // The other brokers need a moment to detect the failure.
      await pollUntilTrue(Date.now() + 30_000, async () => /Broker 3/.test((await naru('cluster health')).output))
      const waited = await naru('cluster health --cluster-only --wait 8s')
      expect(waited.output).toMatch(/waiting: .*Broker 3/)
      expect((await naru('cluster replace 3 --accept-data-loss')).code).toBe(0)
      await produceNumberedRecords(broker, 't', 1_000, 500)
      const fresh = Array.from({ length: 500 }, (_, i) => 1_000 + i)
      expect((await receive(500)).map(({ value }) => value.n)).toEqual(fresh)

      const resumed = /partition-resumed\b.*?offset\W+(\d+)/.exec(
        cluster.up.map((id) => cluster.broker(id).output).join('\n'),
      )
      const end = Number(resumed![1])
      await waitUntilArchived(broker, 't', end + 250)
      expect(await readRecordNumbers(broker, 't')).toEqual([...Array.from({ length: end }, (_, i) => i), ...fresh])
      expect(JSON.stringify(await broker.call('GET', '/v1/topics/t/queues/q'))).toContain(`"lost":${502 - end}`)
    }
    await ClusterProcesses.run(3, use, ['--archive', `file://${archive.folder}`]).finally(archive.remove)
  },
)

test('after recover-quorum loses the coordinator of an open transaction, the transaction is aborted and readers continue', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const call = <Answer>(method: string, path: string, body?: object): Promise<Answer> =>
      cluster.broker(1).call<Answer>(method, path, body)
    const naru = (command: string) => runCliCombined(...command.split(' '), '--server', cluster.urlOf(1))
    await call('PUT', '/v1/topics/t', { partitions: 1, replicationFactor: 1 })
    expect((await naru('cluster reassign t 0 3 --wait 1m')).code).toBe(0)
    // The first transaction creates the coordinators' topic, which then moves off the broker that will survive.
    await call('POST', '/v1/transactions', {})
    const { partitions } = await call<{ partitions: { partition: number }[] }>('GET', '/v1/topics/__transactions')
    for (const { partition } of partitions)
      await call('PUT', `/v1/topics/__transactions/partitions/${partition}/replicas`, { replicas: [1, 2] })
    await pollUntilTrue(Date.now() + 60_000, async () => {
      const topic = await cluster
        .broker(3)
        .call<{ partitions: { replicas: number[] }[] }>('GET', '/v1/topics/__transactions')
      return topic.partitions.every(({ replicas }) => !replicas.includes(3))
    })
    const { transaction } = await call<{ transaction: string }>('POST', '/v1/transactions', { timeoutMs: 600_000 })
    await call('POST', `/v1/topics/t/records?transaction=${transaction}`, { value: 'open' })
    await call('POST', '/v1/topics/t/records', { value: 'blocked' })
    expect(await cluster.broker(1).readValues('t')).toEqual([])

    await Promise.all([1, 2, 3].map((id) => cluster.kill(id)))
    const data = join(cluster.folder, '3')
    expect((await runCliCombined('cluster', 'recover-quorum', '--accept-data-loss', '--data', data)).code).toBe(0)
    await cluster.startBroker(3)
    const survivor = cluster.broker(3)
    // Without the checks that follow a loss, the abort would take two intervals of one minute.
    await pollUntilTrue(Date.now() + 30_000, async () => (await survivor.readValues('t')).length > 0)
    expect(await survivor.readValues('t')).toEqual(['blocked'])
    await waitUntil(async () => /transaction-end-lost\b.*aborted/.test(survivor.output))
    const commit = await fetch(`${survivor.url}/v1/transactions/${transaction}/commit`, { method: 'POST' })
    expect(commit.status).toBe(404)
  }))

test.skipIf(process.geteuid?.() !== 0)(
  'recover-quorum and rejoin keep the owner of the data directory if root runs them',
  async () => {
    const { folder, remove } = createScratchFolder('folder-owner')
    try {
      const data = join(folder, 'data')
      mkdirSync(data)
      await (await BrokerProcess.start({ data })).stop()
      const paths = (): string[] => [
        data,
        ...readdirSync(data, { recursive: true }).map((name) => join(data, String(name))),
      ]
      for (const path of paths()) chownSync(path, NOBODY, NOBODY)
      for (const command of ['cluster recover-quorum --accept-data-loss', 'rejoin --as-new']) {
        expect((await runCliCombined(...command.split(' '), '--data', data)).code).toBe(0)
        expect(paths().filter((path) => lstatSync(path).uid !== NOBODY || lstatSync(path).gid !== NOBODY)).toEqual([])
      }
    } finally {
      remove()
    }
  },
)
