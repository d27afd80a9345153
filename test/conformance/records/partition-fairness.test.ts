// Tests that a partition with a large backlog does not starve the other partitions of a paging consumer.

import { expect, test } from 'bun:test'
import { createTopic, uniqueTopicName, sendGet, sendPost, sendJson } from '../client.ts'
import { expectOk, fillPartition, uniqueGroupName, GroupTestClient } from '../groups/group-client.ts'
import { forEachTarget } from '../target.ts'

forEachTarget((target) => {
  test('paging with cursors reaches every partition even if one has a large backlog', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 3)
    const path = `/v1/topics/${topic}`
    await sendPost(target(), `${path}/partitions/0/records?split=lines`, '0\n'.repeat(200))
    for (const partition of [1, 2]) await sendPost(target(), `${path}/partitions/${partition}/records`, 'x')
    const seen = new Set<unknown>()
    for (let reads = 0, from = ''; seen.size < 3 && reads < 40; reads++) {
      const { json } = await sendGet(target(), `${path}/records?limit=2${from}`)
      for (const { partition } of json['records'] as { partition: number }[]) seen.add(partition)
      from = `&cursor=${String(json['cursor'])}`
    }
    expect(seen.size).toBe(3)
  })

  test('group polls reach every partition even if one has a large backlog', async () => {
    const topic = uniqueTopicName()
    const group = new GroupTestClient(target, uniqueGroupName())
    await createTopic(target(), topic, 3)
    await fillPartition(target(), topic, 0, 200)
    for (const partition of [1, 2]) await fillPartition(target(), topic, partition, 3)
    await group.join('m', { topics: [topic] })
    const seen = new Set<number>()
    for (let polls = 0, commit = ''; seen.size < 3 && polls < 40; polls++) {
      const { records, cursor } = await group.poll('m', `limit=2&commit=${commit}`)
      for (const { partition } of records) seen.add(partition)
      commit = cursor
    }
    expect(seen.size).toBe(3)
  })

  test('a group member consumes and commits all its partitions even if there are too many to list in one cursor', async () => {
    const topic = uniqueTopicName()
    const group = new GroupTestClient(target, uniqueGroupName())
    await createTopic(target(), topic, 900)
    const records = Array.from({ length: 900 }, (_, partition) => ({ topic, partition, value: partition }))
    expectOk(await sendJson(target(), 'POST', '/v1/records?timeout=60s', { records }))
    await group.join('m', { topics: [topic] })
    const seen: unknown[] = []
    for (let commit = ''; seen.length < 900;) {
      const page = await group.poll('m', `commit=${commit}`)
      expect(page.records.length).toBeGreaterThan(0)
      seen.push(...page.records.map(({ value }) => value))
      commit = page.cursor
      if (seen.length === 900) expect((await group.poll('m', `commit=${commit}`)).records).toEqual([])
    }
    expect(new Set(seen).size).toBe(900)
  })
})
