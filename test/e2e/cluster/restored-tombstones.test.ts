// Tests that the replicas of a compacted topic have the same keys after one of them is restored from an old copy.

import { test } from 'bun:test'
import { cpSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { waitUntil } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

test('a broker that is restored to before a removed tombstone does not bring the deleted key back', async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    const [first, data, copy] = [cluster.broker(1), join(cluster.folder, '3'), join(cluster.folder, 'copy')]
    const config = { cleanup: 'compact', deleteRetentionMs: 0, segmentMs: 1_000, compactionLagMsMax: 1_000 }
    await first.setUp('PUT', '/v1/topics/t', { partitions: 1, replicationFactor: 3, config })
    const write = (record: object) => first.setUp('POST', '/v1/topics/t/records', { records: [record] })
    await write({ key: 'the-deleted-key', value: 'secret' })
    // The copy must end at a batch that survives, or the leader resets it for another reason.
    await write({ key: 'other', value: 1 })
    await cluster.stop(3)
    cpSync(data, copy, { recursive: true })
    await cluster.startBroker(3)
    await write({ key: 'the-deleted-key', tombstone: true })
    const lacksKey = (id: number): boolean =>
      [...new Bun.Glob('topics/*/*/*.log').scanSync({ cwd: join(cluster.folder, String(id)), absolute: true })].every(
        (path) => !readFileSync(path).includes('the-deleted-key'),
      )
    await waitUntil(() => [1, 2].every(lacksKey))
    await cluster.stop(3)
    rmSync(data, { recursive: true })
    cpSync(copy, data, { recursive: true })
    await write({ key: 'kept', value: 1 })
    await cluster.startBroker(3)
    await waitUntil(async () => cluster.broker(3).output.includes('replica-renewed') && lacksKey(3))
  })
})
