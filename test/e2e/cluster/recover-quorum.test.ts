// Tests `naru cluster recover-quorum` on the only surviving data directory of a three-broker cluster.

import { expect, test } from 'bun:test'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { waitUntil, runCliCombined } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

function recover(cluster: ClusterProcesses, id: number, ...flags: readonly string[]) {
  return runCliCombined('cluster', 'recover-quorum', '--data', join(cluster.folder, String(id)), ...flags)
}

test('after recover-quorum, the surviving broker keeps its records, groups and queues, and empty brokers can join', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const call = <Answer>(method: string, path: string, body?: object): Promise<Answer> =>
      cluster.broker(1).call<Answer>(method, path, body)
    const receive = async (limit: number): Promise<{ value: number; receipt: string }[]> => {
      const path = `/v1/topics/t/queues/q/receive?limit=${limit}&wait=10s`
      return (await call<{ records: { value: number; receipt: string }[] }>('POST', path)).records
    }
    await call('PUT', '/v1/topics/t', { partitions: 1 })
    await call('PUT', '/v1/topics/single', { partitions: 3, replicationFactor: 1 })
    await call('PUT', '/v1/topics/t/queues/q', {})
    for (const value of [0, 1, 2]) await call('POST', '/v1/topics/t/records', { value })
    await call('PUT', '/v1/groups/g/offsets', { offsets: [{ topic: 't', partition: 0, nextOffset: 2 }] })
    const [{ receipt }] = await receive(1)
    await call('POST', '/v1/topics/t/queues/q/ack', { receipts: [receipt] })

    const inUse = await recover(cluster, 1, '--accept-data-loss')
    expect(inUse).toEqual({ code: 1, output: expect.stringContaining('is in use by a broker') })
    await Promise.all([1, 2, 3].map((id) => cluster.kill(id)))
    for (const id of [2, 3]) rmSync(join(cluster.folder, String(id)), { recursive: true })
    expect((await recover(cluster, 2)).output).toContain('is not the data directory of a broker')

    const dryRun = await recover(cluster, 1)
    expect(dryRun.output).toMatch(/^single +1 +0 +2$/m)
    expect(dryRun.output).toMatch(/^t +1 +0 +0$/m)
    expect(dryRun.output).toMatch(/They start empty\.\n(  .*\n)*  single: \d, \d\n/)
    expect(dryRun.output).toContain('Brokers to remove: 2, 3')
    expect(await recover(cluster, 1)).toEqual({ code: 0, output: dryRun.output })
    expect((await recover(cluster, 1, '--accept-data-loss')).output).toContain('Broker 1 is now the only member')

    await cluster.startBroker(1)
    expect(await cluster.status(1)).toMatchObject({ controller: 1, voters: [1], brokers: [{ id: 1 }] })
    expect(await cluster.broker(1).readValues('t')).toEqual([0, 1, 2])
    expect(await call('GET', '/v1/groups/g')).toMatchObject({ partitions: [{ nextOffset: 2 }] })
    expect((await receive(10)).map(({ value }) => value)).toEqual([1, 2])
    await call('POST', '/v1/topics/t/records', { value: 3 })
    for (const partition of [0, 1, 2])
      await call('POST', `/v1/topics/single/partitions/${partition}/records`, { value: 0 })

    await Promise.all([2, 3].map((id) => cluster.startBroker(id)))
    await cluster.settled(3)
    await waitUntil(async () => {
      const { partitions } = await call<{ partitions: { isr: number[] }[] }>('GET', '/v1/topics/t')
      return partitions[0].isr.length === 3
    })
    await cluster.stop(1)
    expect(await cluster.broker(2).readValues('t')).toEqual([0, 1, 2, 3])
  }))

test('after recover-quorum, former members are rejected even if they form a majority of the old quorum', () =>
  ClusterProcesses.run(3, async (cluster) => {
    await cluster.broker(1).call('POST', '/v1/topics/t/records', { value: 'before' })
    await cluster.stop(3)
    expect((await recover(cluster, 3, '--accept-data-loss')).code).toBe(0)
    // Brokers 1 and 2 keep running, and broker 3 still names broker 1 in --join.
    await cluster.broker(1).setUp('PUT', '/v1/topics/old-cluster', {})
    await cluster.startBroker(3)
    const rejection = 'broker 1 was removed by naru cluster recover-quorum'
    await waitUntil(async () => cluster.broker(1).output.includes(rejection))
    await cluster.broker(3).call('POST', '/v1/topics/t/records', { value: 'after' })
    expect(await cluster.broker(3).readValues('t')).toEqual(['before', 'after'])
    expect(await cluster.status(3)).toMatchObject({ voters: [3], brokers: [{ id: 3 }], topics: 1 })

    await cluster.kill(2)
    const returning = cluster.spawn(2, ['--join', new URL(cluster.urlOf(3)).host])
    try {
      expect(await Promise.race([returning.exited, Bun.sleep(15_000)])).toBe(1)
      expect(returning.output).toContain('broker 2 was removed by naru cluster recover-quorum')
    } finally {
      await returning.kill()
    }
  }))
