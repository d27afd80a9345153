// Tests how a broker detects a rolled-back data directory from its `starts` file.

import { expect, test } from 'bun:test'
import { BrokerStartHistory } from '../../../src/core/replicas/start-history.ts'
import { hostCodec } from '../../../src/edge/host/index.ts'
import { PartitionRig } from '../partition/partition-bench.ts'

/** Returns a data directory on which process `a` stopped cleanly, and a function that starts another process on it. */
function folderAfterCleanStop(): { bench: PartitionRig; start: (incarnationId: string) => BrokerStartHistory } {
  const bench = new PartitionRig().open()
  const start = (incarnationId: string): BrokerStartHistory => {
    const history = new BrokerStartHistory(
      { disk: bench.disk, commits: bench.commits, codec: hostCodec },
      incarnationId,
    )
    bench.run(history.recordStart())
    return history
  }
  bench.run(start('a').recordCleanStop())
  return { bench, start }
}

test('a cleanly stopped data directory is current only if no other process has registered since', () => {
  const history = folderAfterCleanStop().start('b')
  expect(['a', 'elsewhere', undefined].map((previous) => history.classifyFolder(previous))).toEqual([
    'current',
    'rolled-back',
    'unproven',
  ])
})

test('a crash makes the data directory unproven if that process had registered, and leaves it current otherwise', () => {
  const { start } = folderAfterCleanStop()
  start('b')
  const history = start('c')
  expect([history.classifyFolder('b'), history.classifyFolder('a')]).toEqual(['unproven', 'current'])
})

test('a corrupt starts file makes the data directory unproven instead of rolled back', () => {
  const { bench, start } = folderAfterCleanStop()
  bench.disk.flip('starts', 20, 0)
  const history = start('b')
  expect([history.classifyFolder('a'), history.classifyFolder('elsewhere')]).toEqual(['unproven', 'unproven'])
})
