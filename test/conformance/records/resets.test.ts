// Records that a reader was to get and that are gone: a plain read is refused, and everything that reads on by itself goes on at the
// nearest record there is and says so, in the same words over every transport. A group with `from: none` is refused over every one.

import { expect, test } from 'bun:test'
import { call, createTopic, expectProblem, freshTopic, get, NDJSON, sendJson } from '../client.ts'
import { expectOk, fill, freshGroup, GroupCaller } from '../groups/group-client.ts'
import { SocketClient } from '../socket-client.ts'
import { forEachTarget, type Target } from '../target.ts'

const RECORDS = 10
const TRIMMED = 5

async function trim(target: Target, topic: string, partition: number): Promise<void> {
  expectOk(await sendJson(target, 'POST', `/v1/topics/${topic}/trim`, { partition, beforeOffset: TRIMMED }))
}

/** Ten records in each partition, of which the first five are gone by now. */
async function trimmedTopic(target: Target, partitions: readonly number[]): Promise<string> {
  const topic = freshTopic()
  await createTopic(target, topic, 2)
  for (const partition of [0, 1]) await fill(target, topic, partition, RECORDS)
  for (const partition of partitions) await trim(target, topic, partition)
  return topic
}

const below = (topic: string, partition: number, from: number): object => {
  return { topic, partition, from, to: TRIMMED, reason: 'below-log-start' }
}

forEachTarget((target) => {
  async function groupAt(topic: string, nextOffset: number): Promise<GroupCaller> {
    const group = new GroupCaller(target, freshGroup())
    const offsets = [0, 1].map((partition) => ({ topic, partition, nextOffset }))
    expectOk(await group.putOffsets({ offsets }))
    return group
  }

  test('a read with clamp says of every partition where it was to begin, and where it does', async () => {
    const topic = freshTopic()
    await createTopic(target(), topic, 2)
    for (const partition of [0, 1]) await fill(target(), topic, partition, RECORDS)
    for (const partition of [0, 1]) await trim(target(), topic, partition)
    const path = `/v1/topics/${topic}/records?cursor=0.2_1.3`
    expectProblem(await get(target(), path), 410, 'below-log-start')
    const clamped = expectOk(await get(target(), `${path}&clamp=true`))
    expect(clamped['resets']).toEqual([below(topic, 0, 2), below(topic, 1, 3)])
    const lines = await get(target(), `${path}&clamp=true`, NDJSON)
    expect(JSON.parse(lines.headers.get('naru-resets') ?? '')).toEqual(clamped['resets'])
    // Told once: the cursor behind it is at records that are there.
    const onward = expectOk(
      await get(target(), `/v1/topics/${topic}/records?cursor=${String(clamped['cursor'])}&clamp=true`),
    )
    expect(onward['resets']).toBeUndefined()
  })

  test('a read with clamp says that its cursor is of an earlier topic', async () => {
    const topic = freshTopic()
    await createTopic(target(), topic, 1)
    await fill(target(), topic, 0, 1)
    const { cursor } = expectOk(await get(target(), `/v1/topics/${topic}/records`)) as { cursor: string }
    await target().fetch(`/v1/topics/${topic}`, { method: 'DELETE' })
    await createTopic(target(), topic, 1)
    await fill(target(), topic, 0, 2)
    const clamped = expectOk(await get(target(), `/v1/topics/${topic}/records?cursor=${cursor}&clamp=true`))
    expect(clamped['resets']).toEqual([{ topic, partition: null, from: null, to: null, reason: 'topic-recreated' }])
    expect((clamped['records'] as unknown[]).length).toBe(2)
  })

  test('a poll of a group goes on at what there is, and says so', async () => {
    const topic = await trimmedTopic(target(), [0, 1])
    const group = await groupAt(topic, 2)
    await group.join('m', { topics: [topic] })
    const polled = await group.poll('m')
    expect(polled.resets).toEqual([below(topic, 0, 2), below(topic, 1, 2)])
    expect(polled.records.length).toBe(2 * (RECORDS - TRIMMED))
    const lines = await call(target(), 'POST', `${group.member('m')}/poll`, { headers: NDJSON })
    expect(lines.headers.get('naru-resets')).toBe(JSON.stringify(polled.resets))
    expect((await group.poll('m', `commit=${polled.cursor}`)).resets).toBeUndefined()
  })

  test('a group with from: none is refused as soon as any place of it is gone', async () => {
    const topic = await trimmedTopic(target(), [1])
    const group = await groupAt(topic, 2)
    await group.join('m', { topics: [topic], from: 'none' })
    const refused = await group.tryPoll('m')
    expectProblem(refused, 410, 'below-log-start')
    expect(refused.json).toMatchObject({ topic, partition: 1, offset: 2, logStartOffset: TRIMMED })
  })
})

forEachTarget(
  (target) => {
    test('a member over a WebSocket is told as one that polls, each reset once', async () => {
      const topic = await trimmedTopic(target(), [0, 1])
      const group = new GroupCaller(target, freshGroup())
      const offsets = [0, 1].map((partition) => ({ topic, partition, nextOffset: 2 }))
      expectOk(await group.putOffsets({ offsets }))
      const socket = await SocketClient.openFor(target(), group.group)
      const join = { op: 'subscribe', id: 's', topics: [topic], group: group.group, member: 'm' }
      socket.say(join)
      const resets = [await socket.next('reset'), await socket.next('reset')]
      expect(resets).toMatchObject([below(topic, 0, 2), below(topic, 1, 2)])
      await socket.next('records')
      // Another member takes one partition: what is left is polled anew, and is no news.
      const second = await SocketClient.openFor(target(), group.group)
      second.say({ ...join, member: 'n' })
      const revoked = await socket.next('revoked')
      socket.say({ op: 'release', id: 'r', sub: 's' })
      await socket.next('ok')
      expect((await second.next('reset')).partition).toBe(
        (revoked['partitions'] as { partition: number }[])[0].partition,
      )
      await second.next('records')
      expect(socket.heard.filter(({ op }) => op === 'reset')).toEqual([])
      socket.end()
      second.end()
    })

    test('with from: none a member over a WebSocket is refused as one that polls', async () => {
      const topic = await trimmedTopic(target(), [1])
      const group = new GroupCaller(target, freshGroup())
      const offsets = [0, 1].map((partition) => ({ topic, partition, nextOffset: 2 }))
      expectOk(await group.putOffsets({ offsets }))
      const socket = await SocketClient.openFor(target(), group.group)
      socket.say({ op: 'subscribe', id: 's', topics: [topic], group: group.group, member: 'm', from: 'none' })
      const { problem } = await socket.next('error')
      expect(problem).toMatchObject({ status: 410, code: 'below-log-start', topic, partition: 1, offset: 2 })
      socket.end()
    })
  },
  { needsPort: true },
)
