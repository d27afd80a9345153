// Tests the partition limit of a broker. Each partition counts exactly once, from the command that requests it until it
// is closed.

import { beforeEach, expect, test } from 'bun:test'
import { PartitionLimitEnforcer } from '../../../../src/core/data/replicas/partition-limit-enforcer.ts'
import type { ClusterImage, TopicDefaults } from '../../../../src/core/cluster/metadata/index.ts'

const noTopics = { topicNamed: () => null } as unknown as ClusterImage
const defaults = { partitions: 1 } as TopicDefaults
const done = Promise.resolve()
let quota: PartitionLimitEnforcer
let open: Record<string, number>

beforeEach(() => {
  quota = new PartitionLimitEnforcer(10, defaults)
  open = {}
})

const held = {
  get count() {
    return Object.values(open).reduce((sum, count) => sum + count, 0)
  },
  countOf: (topic: string) => open[topic] ?? 0,
}

function create(name: string, partitions: number, followed: Promise<void>): Promise<unknown> {
  const command = { kind: 'create-topic', name, partitions, config: {} } as const
  return quota.submit(
    command,
    noTopics,
    held,
    async () => 'made',
    () => followed,
  )
}

test('the quota counts partitions that are created but not yet open', async () => {
  const opened = Promise.withResolvers<void>()
  expect(await create('a', 8, opened.promise)).toBe('made')
  const refusal = { kind: 'too-many-partitions', partitions: 8, asked: 3, partitionsMax: 10 }
  expect(await create('b', 3, done)).toEqual(refusal)
  open['a'] = 8
  opened.resolve()
  await opened.promise
  expect(await create('b', 3, done)).toEqual(refusal)
  expect(await create('b', 2, done)).toBe('made')
})

test('the partition quota does not count a partition twice while the partition is being opened', async () => {
  const opened = Promise.withResolvers<void>()
  expect(await create('a', 5, opened.promise)).toBe('made')
  for (open['a'] = 0; open['a'] <= 5; open['a']++) {
    expect(await create('b', 6, done)).toEqual(expect.objectContaining({ partitions: 5 }))
  }
  open['a'] = 5
  expect(await create('b', 5, done)).toBe('made')
})

test('the quota counts all partitions of a topic that grows while it is being opened', async () => {
  const opened = Promise.withResolvers<void>()
  expect(await create('a', 5, opened.promise)).toBe('made')
  open['a'] = 2
  const partitions = Array.from({ length: 5 }, () => ({ state: 'active' }))
  const image = { topicNamed: (name: string) => (name === 'a' ? { partitions } : null) } as unknown as ClusterImage
  const grow = { kind: 'add-partitions', name: 'a', count: 9 } as const
  const run = async (): Promise<string> => 'grown'
  expect(await quota.submit(grow, image, held, run, () => opened.promise)).toBe('grown')
  for (; open['a'] <= 9; open['a']++) {
    expect(await create('b', 2, done)).toEqual(expect.objectContaining({ partitions: 9 }))
  }
})
