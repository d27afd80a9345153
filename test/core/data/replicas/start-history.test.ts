// Tests how a broker detects a rolled-back data directory from its `starts` file.

import { expect, test } from 'bun:test'
import { BrokerStartHistory } from '../../../../src/core/data/replicas/start-history.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { PartitionRig } from '../../storage/partition/partition-bench.ts'

/** Returns a data directory on which process `a` stopped cleanly, and a function that starts another process on it. */
function folderAfterCleanStop(): { bench: PartitionRig; start: (incarnationId: string) => BrokerStartHistory } {
  const bench = new PartitionRig().open()
  const start = (incarnationId: string): BrokerStartHistory => {
    const history = new BrokerStartHistory({ disk: bench.disk, commits: bench.commits, codec: bunCodec }, incarnationId)
    bench.run(history.recordStart())
    return history
  }
  bench.run(start('a').recordCleanStop())
  return { bench, start }
}

test('after a clean stop, a data directory counts as up to date only if the cluster last registered the process that last used it', () => {
  const history = folderAfterCleanStop().start('b')
  expect(['a', 'elsewhere', undefined].map((previous) => history.classifyFolder(previous))).toEqual([
    'current',
    'rolled-back',
    'unproven',
  ])
})

test('after a crash, a rollback of the data directory is ruled out only if the crashed process never registered with the cluster', () => {
  const { start } = folderAfterCleanStop()
  start('b')
  const history = start('c')
  expect([history.classifyFolder('b'), history.classifyFolder('a')]).toEqual(['unproven', 'current'])
})

test('if the file that lists earlier broker starts is corrupt, the data directory is classified as unverified instead of rolled back', () => {
  const { bench, start } = folderAfterCleanStop()
  bench.disk.flip('starts', 20, 0)
  const history = start('b')
  expect([history.classifyFolder('a'), history.classifyFolder('elsewhere')]).toEqual(['unproven', 'unproven'])
})
