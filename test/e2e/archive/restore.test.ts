// Tests disaster recovery: three brokers are lost with their disks, and a new cluster restores their archive.

import { expect, test } from 'bun:test'
import { mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { waitUntilArchived, produceNumberedRecords, readRecordNumbers } from './archived-topic.ts'

/** Each produce request of 250 records fills a segment, and the last segment stays on disk. */
const LAST_SEGMENT_OFFSET = 1_750
const BACKUP_TIMEOUT_MS = 120_000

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
    await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: 1, config: { segmentBytes: 64 * 1024 } })
    const count = await produceNumberedRecords(cluster.broker(1), 't', 0, 2_000)
    for (const [group, nextOffset] of Object.entries({ behind: 400, ahead: count })) {
      const offsets = [{ topic: 't', partition: 0, nextOffset }]
      await cluster.broker(2).call('PUT', `/v1/groups/${group}/offsets`, { offsets })
    }
    // The first metadata backup follows as soon as archiving is enabled, whereas later ones are a minute apart.
    await cluster.broker(1).call('PATCH', '/v1/topics/t', { config: { archive: 'copy', retentionBytes: 0 } })
    await waitUntilArchived(cluster.broker(1), 't', LAST_SEGMENT_OFFSET)
    await pollUntilTrue(Date.now() + BACKUP_TIMEOUT_MS, async () => {
      const objects = [...new Bun.Glob('**/groups/*').scanSync({ cwd: archive, absolute: true })]
      const text = objects.map((path) => readFileSync(path, 'utf8')).join('')
      return (
        text.includes('"behind"') &&
        text.includes('"ahead"') &&
        [...new Bun.Glob('**/cluster').scanSync(archive)].length > 0
      )
    })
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
    await produceNumberedRecords(cluster.broker(3), 't', end, 1_000)
    await waitUntilArchived(cluster.broker(1), 't', end + 500)
    expect((await readRecordNumbers(cluster.broker(1), 't')).length).toBe(end + 1_000)
  } finally {
    await cluster.end()
    scratch.remove()
  }
})
