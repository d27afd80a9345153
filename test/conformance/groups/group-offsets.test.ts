// Tests deleting a group's committed offsets for a single topic, and that a reset which would set no offsets is
// rejected.

import { expect, test } from 'bun:test'
import { type TestResponse, sendRequest, createTopic, expectProblem, uniqueTopicName, sendGet } from '../client.ts'
import { expectOk, fillPartition, uniqueGroupName, GroupTestClient } from './group-client.ts'
import { forEachTarget } from '../target.ts'

forEachTarget((target) => {
  const remove = (group: GroupTestClient, query: string): Promise<TestResponse> =>
    sendRequest(target(), 'DELETE', `${group.path}/offsets${query}`)

  async function topicOf(partitions: number, records: number): Promise<string> {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, partitions)
    for (let partition = 0; partition < partitions; partition++)
      await fillPartition(target(), topic, partition, records)
    return topic
  }

  /** Creates a group without members that has committed offset 2 in two partitions of each topic. */
  async function groupOver(...topics: string[]): Promise<GroupTestClient> {
    const group = new GroupTestClient(target, uniqueGroupName())
    const offsets = topics.flatMap((topic) => [0, 1].map((partition) => ({ topic, partition, nextOffset: 2 })))
    expectOk(await group.putOffsets({ offsets }))
    return group
  }

  test("deletes a group's offsets for one topic and keeps those for other topics", async () => {
    const [a, b] = [await topicOf(2, 3), await topicOf(2, 3)]
    const group = await groupOver(a, b)
    expect(expectOk(await remove(group, `?topic=${a}`))).toEqual({ group: group.group, topic: a, count: 2 })
    expect(await group.committed()).toEqual({ [`${b}/0`]: 2, [`${b}/1`]: 2 })
    expect(expectOk(await remove(group, `?topic=${a}`))).toMatchObject({ count: 0 })
    // A partition without a committed offset is read from the group's start position.
    await group.join('m', { topics: [a] })
    expect((await group.poll('m')).records.length).toBe(6)
  })

  test("deletes a group's offset for a single partition", async () => {
    const topic = await topicOf(2, 3)
    const group = await groupOver(topic)
    expect(expectOk(await remove(group, `?topic=${topic}&partition=1`))).toMatchObject({
      topic,
      partition: 1,
      count: 1,
    })
    expect(await group.committed()).toEqual({ [`${topic}/0`]: 2 })
  })

  test("deletes a topic's offsets only if no member is subscribed to that topic", async () => {
    const [a, b] = [await topicOf(2, 3), await topicOf(2, 3)]
    const group = await groupOver(a, b)
    await group.join('m', { topics: [b] })
    const refused = await remove(group, `?topic=${b}`)
    expectProblem(refused, 409, 'group-not-empty')
    expect(refused.json).toMatchObject({ group: group.group, topic: b, members: 1 })
    expectOk(await remove(group, `?topic=${a}`))
    expect(await group.committed()).toEqual({ [`${b}/0`]: 2, [`${b}/1`]: 2 })
  })

  test('deletes the committed offsets of 1,024 partitions in one request', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1_024)
    const group = new GroupTestClient(target, uniqueGroupName())
    for (let from = 0; from < 1_024; from += 512) {
      const offsets = Array.from({ length: 512 }, (_, i) => ({ topic, partition: from + i, nextOffset: 0 }))
      expectOk(await group.putOffsets({ offsets }))
    }
    expect(expectOk(await remove(group, `?topic=${topic}`))).toMatchObject({ count: 1_024 })
    expect(await group.committed()).toEqual({})
  })

  test('rejects an offset deletion with missing or unknown parameters and changes no offsets', async () => {
    const topic = await topicOf(2, 3)
    const group = await groupOver(topic)
    expectProblem(await remove(group, ''), 400, 'malformed')
    expectProblem(await remove(group, '?topic=nowhere'), 404, 'unknown-topic')
    expectProblem(await remove(group, `?topic=${topic}&partition=2`), 404, 'unknown-partition')
    expectProblem(await remove(group, `?topic=${topic}&partition=x`), 400, 'malformed')
    expectProblem(await remove(group, `?topic=${topic}&all=true`), 400, 'unknown-parameter')
    expectProblem(await remove(new GroupTestClient(target, uniqueGroupName()), `?topic=${topic}`), 404, 'unknown-group')
    expect(await group.committed()).toEqual({ [`${topic}/0`]: 2, [`${topic}/1`]: 2 })
  })

  test('resetting a group without committed offsets requires an explicit topic', async () => {
    const topic = await topicOf(2, 3)
    const group = new GroupTestClient(target, uniqueGroupName())
    await group.join('m', { topics: [topic] })
    await group.leave('m')
    const refused = await group.reset({ to: 'latest' })
    expectProblem(refused, 422, 'invalid')
    expect(refused.json['errors']).toMatchObject([{ pointer: '/topic' }])
    expectProblem(await group.reset({ to: 'latest', dryRun: true }), 422, 'invalid')
    const { offsets } = expectOk(await group.reset({ to: 'latest', topic }))
    expect(offsets).toEqual([0, 1].map((partition) => ({ topic, partition, before: null, nextOffset: 3 })))
    expect(await group.committed()).toEqual({ [`${topic}/0`]: 3, [`${topic}/1`]: 3 })
    expectOk(await group.reset({ to: 'earliest' }))
    expect(await group.committed()).toEqual({ [`${topic}/0`]: 0, [`${topic}/1`]: 0 })
  })

  test('committing an empty offset list creates a group, and an offset reset of that group is rejected unless it names a topic', async () => {
    const group = new GroupTestClient(target, uniqueGroupName())
    expectOk(await group.putOffsets({ offsets: [] }))
    expectProblem(await group.reset({ to: 'earliest' }), 422, 'invalid')
    expectOk(await sendGet(target(), group.path))
  })
})
