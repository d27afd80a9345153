// Tests reading from offsets that no longer exist. A plain fetch fails. A consumer that resumes automatically continues
// at the nearest existing record and receives the same reset notice on every transport. A group with `from: none` fails
// on every transport.

import { expect, test } from 'bun:test'
import {
  sendRequest,
  createTopic,
  expectProblem,
  uniqueTopicName,
  sendGet,
  ACCEPT_NDJSON,
  sendJson,
} from '../client.ts'
import { expectOk, fillPartition, uniqueGroupName, GroupTestClient } from '../groups/group-client.ts'
import { ValidatingSocketClient } from '../socket-client.ts'
import { forEachTarget, type ConformanceTarget } from '../target.ts'

const RECORDS = 10
const TRIM_OFFSET = 5

async function trim(target: ConformanceTarget, topic: string, partition: number): Promise<void> {
  expectOk(await sendJson(target, 'POST', `/v1/topics/${topic}/trim`, { partition, beforeOffset: TRIM_OFFSET }))
}

/** Creates a topic with ten records per partition and trims the first five from the given partitions. */
async function trimmedTopic(target: ConformanceTarget, partitions: readonly number[]): Promise<string> {
  const topic = uniqueTopicName()
  await createTopic(target, topic, 2)
  for (const partition of [0, 1]) await fillPartition(target, topic, partition, RECORDS)
  for (const partition of partitions) await trim(target, topic, partition)
  return topic
}

const expectedReset = (topic: string, partition: number, from: number): object => {
  return { topic, partition, from, to: TRIM_OFFSET, reason: 'below-log-start' }
}

forEachTarget((target) => {
  async function groupAt(topic: string, nextOffset: number): Promise<GroupTestClient> {
    const group = new GroupTestClient(target, uniqueGroupName())
    const offsets = [0, 1].map((partition) => ({ topic, partition, nextOffset }))
    expectOk(await group.putOffsets({ offsets }))
    return group
  }

  test('if the requested records of a partition were deleted, a fetch with clamp=true reports the requested and the actual start offset', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 2)
    for (const partition of [0, 1]) await fillPartition(target(), topic, partition, RECORDS)
    for (const partition of [0, 1]) await trim(target(), topic, partition)
    const path = `/v1/topics/${topic}/records?cursor=0.2_1.3`
    expectProblem(await sendGet(target(), path), 410, 'below-log-start')
    const clamped = expectOk(await sendGet(target(), `${path}&clamp=true`))
    expect(clamped['resets']).toEqual([expectedReset(topic, 0, 2), expectedReset(topic, 1, 3)])
    const lines = await sendGet(target(), `${path}&clamp=true`, ACCEPT_NDJSON)
    expect(JSON.parse(lines.headers.get('naru-resets') ?? '')).toEqual(clamped['resets'])
    // The reset is reported only once, because the returned cursor is within the log.
    const onward = expectOk(
      await sendGet(target(), `/v1/topics/${topic}/records?cursor=${String(clamped['cursor'])}&clamp=true`),
    )
    expect(onward['resets']).toBeUndefined()
  })

  test('a fetch with clamp=true reports an offset reset if its cursor predates the deletion and recreation of the topic', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    await fillPartition(target(), topic, 0, 1)
    const { cursor } = expectOk(await sendGet(target(), `/v1/topics/${topic}/records`)) as { cursor: string }
    await target().fetch(`/v1/topics/${topic}`, { method: 'DELETE' })
    await createTopic(target(), topic, 1)
    await fillPartition(target(), topic, 0, 2)
    const clamped = expectOk(await sendGet(target(), `/v1/topics/${topic}/records?cursor=${cursor}&clamp=true`))
    expect(clamped['resets']).toEqual([{ topic, partition: null, from: null, to: null, reason: 'topic-recreated' }])
    expect((clamped['records'] as unknown[]).length).toBe(2)
  })

  test('a group poll skips trimmed records and reports the resets', async () => {
    const topic = await trimmedTopic(target(), [0, 1])
    const group = await groupAt(topic, 2)
    await group.join('m', { topics: [topic] })
    const polled = await group.poll('m')
    expect(polled.resets).toEqual([expectedReset(topic, 0, 2), expectedReset(topic, 1, 2)])
    expect(polled.records.length).toBe(2 * (RECORDS - TRIM_OFFSET))
    const lines = await sendRequest(target(), 'POST', `${group.member('m')}/poll`, { headers: ACCEPT_NDJSON })
    expect(lines.headers.get('naru-resets')).toBe(JSON.stringify(polled.resets))
    expect((await group.poll('m', `commit=${polled.cursor}`)).resets).toBeUndefined()
  })

  test('a poll with from=none fails with 410 if any committed offset is below the log start', async () => {
    const topic = await trimmedTopic(target(), [1])
    const group = await groupAt(topic, 2)
    await group.join('m', { topics: [topic], from: 'none' })
    const refused = await group.tryPoll('m')
    expectProblem(refused, 410, 'below-log-start')
    expect(refused.json).toMatchObject({ topic, partition: 1, offset: 2, logStartOffset: TRIM_OFFSET })
  })
})

forEachTarget(
  (target) => {
    test('a WebSocket group member receives each offset reset exactly once', async () => {
      const topic = await trimmedTopic(target(), [0, 1])
      const group = new GroupTestClient(target, uniqueGroupName())
      const offsets = [0, 1].map((partition) => ({ topic, partition, nextOffset: 2 }))
      expectOk(await group.putOffsets({ offsets }))
      const socket = await ValidatingSocketClient.open(target())
      const join = { op: 'subscribe', id: 's', topics: [topic], group: group.group, member: 'm' }
      socket.send(join)
      const resets = [await socket.next('reset'), await socket.next('reset')]
      expect(resets).toMatchObject([expectedReset(topic, 0, 2), expectedReset(topic, 1, 2)])
      await socket.next('records')
      // A second member takes one partition. The first member fetches its remaining partition again but gets no second
      // reset.
      const second = await ValidatingSocketClient.open(target())
      second.send({ ...join, member: 'n' })
      const revoked = await socket.next('revoked')
      socket.send({ op: 'release', id: 'r', sub: 's' })
      await socket.next('ok')
      expect((await second.next('reset')).partition).toBe(
        (revoked['partitions'] as { partition: number }[])[0].partition,
      )
      await second.next('records')
      expect(socket.heard.filter(({ op }) => op === 'reset')).toEqual([])
      socket.end()
      second.end()
    })

    test('a WebSocket group member with from=none gets below-log-start for a trimmed offset', async () => {
      const topic = await trimmedTopic(target(), [1])
      const group = new GroupTestClient(target, uniqueGroupName())
      const offsets = [0, 1].map((partition) => ({ topic, partition, nextOffset: 2 }))
      expectOk(await group.putOffsets({ offsets }))
      const socket = await ValidatingSocketClient.open(target())
      socket.send({ op: 'subscribe', id: 's', topics: [topic], group: group.group, member: 'm', from: 'none' })
      const { problem } = await socket.next('error')
      expect(problem).toMatchObject({ status: 410, code: 'below-log-start', topic, partition: 1, offset: 2 })
      socket.end()
    })
  },
  { needsPort: true },
)
