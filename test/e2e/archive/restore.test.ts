// Tests disaster recovery: three brokers are lost with their disks, and a new cluster restores their archive.

import { expect, test } from 'bun:test'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { createScratchFolder } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { waitUntilArchived, fillArchivedTopic, readRecordNumbers } from './archived-topic.ts'

interface ApiResponses {
  topic: { topicId: string; partitions: { localStartOffset: number }[] }
  offsets: { offsets: { nextOffset: number }[] }
}

test('a new cluster restores topics, topic ids, records and group offsets from the archive after all brokers are lost', async () => {
  const scratch = createScratchFolder('restore')
  const archive = join(scratch.folder, 'archive')
  mkdirSync(archive)
  let cluster = await ClusterProcesses.start(3, ['--archive', `file://${archive}`])
  try {
    const count = await fillArchivedTopic(cluster.broker(1), 't', 0, 2_000)
    await waitUntilArchived(cluster.broker(1), 't', 1_000)
    for (const [group, nextOffset] of Object.entries({ behind: 400, ahead: count })) {
      const offsets = [{ topic: 't', partition: 0, nextOffset }]
      await cluster.broker(2).call('PUT', `/v1/groups/${group}/offsets`, { offsets })
    }
    // Cluster metadata is written to the archive once a minute.
    await Bun.sleep(65_000)
    const before = await cluster.broker(1).call<ApiResponses['topic']>('GET', '/v1/topics/t')
    const end = before.partitions[0].localStartOffset
    await cluster.end()

    cluster = await ClusterProcesses.start(3, ['--archive', `file://${archive}`])
    const broker = cluster.broker(2)
    for (;;) {
      const restored = await broker.call<{ state: string }>('POST', '/v1/archive/restore', { takeOver: true })
      if (restored.state === 'running') continue
      expect(restored).toMatchObject({ state: 'done', topics: 1, groups: 2, unknownObjects: 0 })
      break
    }
    expect((await broker.call<ApiResponses['topic']>('GET', '/v1/topics/t')).topicId).toBe(before.topicId)
    const kept = Array.from({ length: end }, (_, n) => n)
    for (const id of cluster.up) expect(await readRecordNumbers(cluster.broker(id), 't')).toEqual(kept)
    for (const [group, nextOffset] of Object.entries({ behind: 400, ahead: end })) {
      const { offsets } = await broker.call<ApiResponses['offsets']>('GET', `/v1/groups/${group}/offsets`)
      expect(offsets).toMatchObject([{ nextOffset }])
    }
    await fillArchivedTopic(cluster.broker(3), 't', end, 1_000)
    await waitUntilArchived(cluster.broker(1), 't', end + 500)
    expect((await readRecordNumbers(cluster.broker(1), 't')).length).toBe(end + 1_000)
  } finally {
    await cluster.end()
    scratch.remove()
  }
}, 240_000)
