// A broker takes on so many partitions, counted from the moment a command asks for them until they are closed, and each once.

import { beforeEach, expect, test } from 'bun:test'
import { PartitionQuota } from '../../../src/core/replicas/partition-quota.ts'
import type { ClusterImage, TopicDefaults } from '../../../src/core/cluster/index.ts'

const noTopics = { topicNamed: () => null } as unknown as ClusterImage
const defaults = { partitions: 1 } as TopicDefaults
const done = Promise.resolve()
let quota: PartitionQuota
let open: Record<string, number>

beforeEach(() => {
  quota = new PartitionQuota(10, defaults)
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

test('partitions that are answered for and not open yet are counted', async () => {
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

test('while they are being opened none of them is counted twice', async () => {
  const opened = Promise.withResolvers<void>()
  expect(await create('a', 5, opened.promise)).toBe('made')
  for (open['a'] = 0; open['a'] <= 5; open['a']++) {
    expect(await create('b', 6, done)).toEqual(expect.objectContaining({ partitions: 5 }))
  }
  open['a'] = 5
  expect(await create('b', 5, done)).toBe('made')
})

test('a topic that grows while its first partitions are being opened is counted whole', async () => {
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
