// Tests the directories of corrupt replicas, which are kept beside their rebuilt successors.

import { expect, test } from 'bun:test'
import { topicIdFromRandomBytes } from '../../../../src/core/foundation/base/ids.ts'
import { PartitionFolders } from '../../../../src/core/data/replicas/partition-folders.ts'
import type { ClusterImage } from '../../../../src/core/cluster/metadata/index.ts'
import type { LogContext } from '../../../../src/core/storage/log/index.ts'
import { loseAllUnsynced } from '../../../sim/disk.ts'
import { PartitionRig } from '../../storage/partition/partition-bench.ts'

const topic = { id: topicIdFromRandomBytes(new Uint8Array(20).fill(7)), partitions: [], nextPartition: 0 }
const image = { topicById: () => topic } as unknown as ClusterImage

function openPartitionFolders({ disk, clock, commits }: PartitionRig): PartitionFolders {
  const folders = new PartitionFolders({ disk, clock, commits, events: { warn: () => {} } } as unknown as LogContext)
  folders.setStraysAside(image)
  return folders
}

test('if a corrupt replica is replaced twice, its original folder is kept across a restart until removeCorrupt deletes it', () => {
  const bench = new PartitionRig().open()
  const folders = openPartitionFolders(bench)
  const first = folders.inUse(topic.id, 0)
  for (let time = 0; time < 2; time++) {
    bench.disk.createFolder(folders.inUse(topic.id, 0))
    folders.replaceCorrupt(topic.id, 0)
  }
  const latest = folders.inUse(topic.id, 0)
  bench.disk.createFolder(latest)
  bench.settle()
  const next = openPartitionFolders(bench)
  expect([next.isReplacement(topic.id, 0), next.inUse(topic.id, 0)]).toEqual([true, latest])
  expect(bench.disk.exists(first)).toBe(true)
  next.removeCorrupt(topic.id, 0)
  bench.settle()
  expect(bench.disk.list(`topics/${topic.id}`).map((name) => `topics/${topic.id}/${name}`)).toEqual([latest])
})

test('a removed corrupt replica does not reappear after a power loss', () => {
  const bench = new PartitionRig().open()
  const start = (): PartitionFolders => openPartitionFolders(bench)
  const first = start()
  bench.disk.createFolder(first.inUse(topic.id, 0))
  first.replaceCorrupt(topic.id, 0)
  bench.disk.createFolder(first.inUse(topic.id, 0))
  for (const folder of ['', 'topics', `topics/${topic.id}`]) bench.run(bench.disk.syncFolder(folder))
  expect(start().isReplacement(topic.id, 0)).toBe(true)
  expect(first.removeCorrupt(topic.id, 0)).toBe(true)
  bench.settle()
  bench.crash(loseAllUnsynced)
  const next = start()
  expect([next.isReplacement(topic.id, 0), next.inUse(topic.id, 0)]).toEqual([false, first.inUse(topic.id, 0)])
})
