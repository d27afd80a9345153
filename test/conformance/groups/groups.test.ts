// Tests consumer groups: each partition is assigned to one member, committed offsets persist, and only offsets that a
// member reports as processed are committed.

import { expect, test } from 'bun:test'
import {
  sendRequest,
  createTopic,
  expectProblem,
  uniqueTopicName,
  sendGet,
  ACCEPT_NDJSON,
  sendPost,
  sendJson,
} from '../client.ts'
import { expectOk, fillPartition, uniqueGroupName, GroupTestClient, listAssignedPartitions } from './group-client.ts'
import { forEachTarget } from '../target.ts'
import { untilWaiting } from '../waiting-requests.ts'

const HEARTBEAT_MS = 5_000

forEachTarget((target) => {
  async function grouped(partitions: number): Promise<{ topic: string; group: GroupTestClient }> {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, partitions)
    return { topic, group: new GroupTestClient(target, uniqueGroupName()) }
  }

  test('a poll returns records exactly as stored and redelivers them until they are committed', async () => {
    const { topic, group } = await grouped(2)
    await sendPost(
      target(),
      `/v1/topics/${topic}/partitions/0/records`,
      '[{"value":12.50},{"value":9007199254740993}]',
      {
        'content-type': 'application/json',
      },
    )
    const joined = await group.join('me', { topics: [topic] })
    expect(joined).toMatchObject({ state: 'stable', leader: null, heartbeatMs: HEARTBEAT_MS })
    expect(listAssignedPartitions(joined.assignment)).toEqual([`${topic}/0`, `${topic}/1`])
    const first = await group.tryPoll('me', 'wait=5s')
    expect(first.text).toContain('"value":12.50}')
    expect(first.text).toContain('"value":9007199254740993}')
    const polled = await group.poll('me')
    expect(polled).toMatchObject({ state: 'stable', generation: joined.generation, caughtUp: true })
    expect(polled.records).toMatchObject([
      { topic, partition: 0, offset: 0 },
      { topic, partition: 0, offset: 1 },
    ])
    expect(await group.poll('me', 'commit=')).toEqual(polled)
    expect(await group.committed()).toEqual({})
    const behind = await group.poll('me', `commit=${polled.cursor}`)
    expect(behind.records).toEqual([])
    expect((await group.committed())[`${topic}/0`]).toBe(2)
  })

  test('accepts a repeated or stale commit without moving the committed offset back', async () => {
    const { topic, group } = await grouped(1)
    await fillPartition(target(), topic, 0, 6)
    await group.join('me', { topics: [topic] })
    const first = await group.poll('me', 'limit=2')
    const second = await group.poll('me', `limit=2&commit=${first.cursor}`)
    expect(second.records.map(({ offset }) => offset)).toEqual([2, 3])
    const repeated = await group.poll('me', `limit=2&commit=${first.cursor}`)
    expect(repeated.records).toEqual(second.records)
    const third = await group.poll('me', `commit=${second.cursor}`)
    expect(third.records.map(({ offset }) => offset)).toEqual([4, 5])
    expect((await group.poll('me', `commit=${first.cursor}`)).records).toEqual(third.records)
    expect(await group.committed()).toEqual({ [`${topic}/0`]: 4 })
  })

  test('group cursors and plain fetch cursors are interchangeable', async () => {
    const { topic, group } = await grouped(2)
    for (const partition of [0, 1]) await fillPartition(target(), topic, partition, 3)
    await group.join('me', { topics: [topic] })
    const { cursor } = await group.poll('me', 'limit=4')
    const onward = await sendGet(target(), `/v1/topics/${topic}/records?cursor=${cursor}&limit=1`)
    expect((onward.json['records'] as unknown[]).length).toBe(1)
    await group.poll('me', `commit=${onward.json['cursor'] as string}`)
    const committed = Object.values(await group.committed())
    expect(committed.reduce((sum, offset) => sum + offset, 0)).toBe(5)
    expect((await group.poll('me')).records.length).toBe(1)
  })

  test('a long poll waits for records and returns immediately when a partition is revoked', async () => {
    const { topic, group } = await grouped(2)
    const { generation } = await group.join('a', { topics: [topic] })
    const waiting = group.poll('a', 'wait=20s')
    await fillPartition(target(), topic, 1, 1)
    expect((await waiting).records).toMatchObject([{ partition: 1, offset: 0 }])

    await group.poll('a', `commit=${(await group.poll('a')).cursor}`)
    const parked = group.poll('a', 'wait=20s')
    await untilWaiting(target(), 'some')
    const started = performance.now()
    const other = await group.join('b', { topics: [topic] })
    expect(other).toMatchObject({ state: 'waiting', assignment: [] })
    const woken = await parked
    expect(performance.now() - started).toBeLessThan(10_000)
    expect(woken).toMatchObject({ records: [], cursor: '', state: 'revoking' })
    // The member's next poll confirms the revocation.
    const settled = await group.poll('a')
    expect(settled.state).toBe('stable')
    expect(settled.generation).toBeGreaterThan(generation)
    expect(settled.partitions.length).toBe(1)
    const { state, assignment } = await group.heartbeat('b')
    expect(state).toBe('stable')
    expect(listAssignedPartitions(assignment).length).toBe(1)
    expect(listAssignedPartitions(assignment)).not.toContain(`${topic}/${settled.partitions[0].partition}`)
  })

  test('a waiting heartbeat returns revoked partitions, which are reassigned once the member releases them', async () => {
    const { topic, group } = await grouped(2)
    const { generation } = await group.join('a', { topics: [topic] })
    const held = group.heartbeat('a', { generation }, 'wait=20s')
    await untilWaiting(target(), 'some')
    await group.join('b', { topics: [topic] })
    const told = await held
    expect(told).toMatchObject({ state: 'revoking', generation })
    expect(told.revoke?.length).toBe(1)
    const waiting = group.heartbeat('b', {}, 'wait=20s')
    await untilWaiting(target(), 'some')
    const dropped = await group.heartbeat('a', { generation, owned: told.assignment })
    expect(dropped).toMatchObject({ state: 'stable', assignment: told.assignment })
    expect(dropped.generation).toBeGreaterThan(generation)
    const assigned = await waiting
    expect(listAssignedPartitions(assigned.assignment)).toEqual(listAssignedPartitions(told.revoke))
    // A member that claims a reassigned partition has missed the rebalance and is fenced.
    const late = await sendJson(target(), 'POST', `${group.member('a')}/heartbeat`, { owned: told.revoke })
    expectProblem(late, 409, 'fenced')
    expect(late.json['detail']).toContain('not assigned to it')
  })

  test('when a member leaves, another takes over its partition immediately at the committed offset', async () => {
    const { topic, group } = await grouped(1)
    await fillPartition(target(), topic, 0, 4)
    await group.join('a', { topics: [topic] })
    await group.join('b', { topics: [topic] })
    const { cursor } = await group.poll('a', 'limit=3')
    await group.poll('a', `limit=1&commit=${cursor}`)
    const waiting = group.poll('b', 'wait=20s')
    await group.leave('a')
    const woken = await waiting
    const next = woken.records.length > 0 ? woken : await group.poll('b')
    expect(next.records.map(({ offset }) => offset)).toEqual([3])
    expectProblem(await group.tryPoll('a'), 409, 'fenced')
  })

  test('a leave request with the old generation of a replaced group member is fenced and does not remove the replacement', async () => {
    const { topic, group } = await grouped(1)
    const earlier = await group.join('a', { topics: [topic], takeOver: true })
    const later = await group.join('a', { topics: [topic], takeOver: true })
    const leave = `${group.member('a')}?generation=`
    const late = await sendRequest(target(), 'DELETE', leave + earlier.generation)
    expectProblem(late, 409, 'fenced')
    expect(late.json).toMatchObject({ replaced: true })
    expectOk(await sendRequest(target(), 'DELETE', leave + later.generation))
    expectProblem(await group.tryPoll('a'), 409, 'fenced')
  })

  test('a member that joins with the same static id inherits the assignment and fences the old member', async () => {
    const { topic, group } = await grouped(3)
    const ask = { topics: [topic], static: 'rack-1' }
    const first = await group.join('before', ask)
    await group.join('other', { topics: [topic] })
    await group.poll('before')
    const { assignment } = await group.heartbeat('before')
    const later = await group.join('after', ask)
    expect(later.assignment).toEqual(assignment)
    expect(later.generation).toBeGreaterThan(first.generation)
    expectProblem(await group.tryPoll('before'), 409, 'fenced')
    await group.leave('after')
    const away = (await group.describe())['members'] as { member: string; state: string }[]
    expect(away).toContainEqual(expect.objectContaining({ member: 'after', static: 'rack-1', state: 'away' }))
    expect((await group.join('again', ask)).assignment).toEqual(assignment)
  })

  test('the range assignor gives each member consecutive partitions', async () => {
    const { topic, group } = await grouped(4)
    await group.join('a', { topics: [topic], assignor: 'range' })
    await group.join('b', { topics: [topic] })
    await group.poll('a')
    expect(listAssignedPartitions((await group.heartbeat('a')).assignment)).toEqual([`${topic}/0`, `${topic}/1`])
    expect(listAssignedPartitions((await group.heartbeat('b')).assignment)).toEqual([`${topic}/2`, `${topic}/3`])
  })

  test('assigns the partitions of a subscribed topic once the topic is created', async () => {
    const group = new GroupTestClient(target, uniqueGroupName())
    const topic = uniqueTopicName()
    expect((await group.join('me', { topics: [topic] })).assignment).toEqual([])
    const waiting = group.poll('me', 'wait=20s')
    await createTopic(target(), topic, 2)
    expect((await waiting).records).toEqual([])
    await fillPartition(target(), topic, 1, 1)
    const polled = await group.poll('me', 'wait=10s')
    expect(polled.records).toMatchObject([{ topic, partition: 1, offset: 0 }])
  })

  test('a group member with from=latest starts at the end offset as of its first assignment, and rereads from that offset until it commits', async () => {
    const { topic, group } = await grouped(1)
    await fillPartition(target(), topic, 0, 3)
    await group.join('me', { topics: [topic], from: 'latest' })
    expect((await group.poll('me')).records).toEqual([])
    await fillPartition(target(), topic, 0, 1)
    expect((await group.poll('me')).records).toMatchObject([{ offset: 3 }])
    expect((await group.poll('me')).records).toMatchObject([{ offset: 3 }])
  })

  test('from=latest on an empty topic returns an empty first poll and then the first record', async () => {
    const { topic, group } = await grouped(1)
    await group.join('me', { topics: [topic], from: 'latest' })
    const first = await group.poll('me')
    expect(first).toMatchObject({ records: [], caughtUp: true })
    await fillPartition(target(), topic, 0, 1)
    expect((await group.poll('me', `wait=10s&commit=${first.cursor}`)).records).toMatchObject([{ offset: 0 }])
  })

  test('from=latest skips no records in partitions and topics created after the join', async () => {
    const { topic, group } = await grouped(1)
    const later = uniqueTopicName()
    await fillPartition(target(), topic, 0, 3)
    await group.join('me', { topics: [topic, later], from: 'latest' })
    await createTopic(target(), later, 1)
    await fillPartition(target(), later, 0, 1)
    expectOk(await sendJson(target(), 'POST', `/v1/topics/${topic}/partitions`, { count: 4 }))
    for (const partition of [0, 1, 2, 3]) await fillPartition(target(), topic, partition, 1)
    const got = new Set<string>()
    for (let cursor = ''; got.size < 5;) {
      const polled = await group.poll('me', `wait=2s&commit=${cursor}`)
      cursor = polled.cursor
      for (const one of polled.records) got.add(`${one.topic} ${one.partition} ${one.offset}`)
      if (polled.records.length === 0 && polled.state === 'stable') break
    }
    const grown = [1, 2, 3].map((partition) => `${topic} ${partition} 0`)
    expect([...got].sort()).toEqual([`${topic} 0 3`, ...grown, `${later} 0 0`].sort())
  })

  test('from=none fails a poll with no-position until the partition has a committed offset', async () => {
    const { topic, group } = await grouped(1)
    await fillPartition(target(), topic, 0, 3)
    const { generation } = await group.join('me', { topics: [topic], from: 'none' })
    const refused = await group.tryPoll('me')
    expectProblem(refused, 409, 'no-position')
    expect(refused.json).toMatchObject({ topic, partition: 0 })
    expectOk(await group.putOffsets({ member: 'me', generation, offsets: [{ topic, partition: 0, nextOffset: 2 }] }))
    expect((await group.poll('me')).records).toMatchObject([{ offset: 2 }])
  })

  test('at-most-once delivery commits records before returning them', async () => {
    const { topic, group } = await grouped(1)
    await fillPartition(target(), topic, 0, 5)
    await group.join('me', { topics: [topic], delivery: 'at-most-once' })
    expect((await group.poll('me', 'limit=3')).records.length).toBe(3)
    expect(await group.committed()).toEqual({ [`${topic}/0`]: 3 })
    expect((await group.poll('me')).records.map(({ offset }) => offset)).toEqual([3, 4])
  })

  test('a poll filters by tag and returns NDJSON with the member status in headers', async () => {
    const { topic, group } = await grouped(1)
    await sendJson(target(), 'POST', `/v1/topics/${topic}/records`, [{ value: 1 }, { value: 2.5, tags: ['vip'] }])
    const { generation } = await group.join('me', { topics: [topic], tags: ['vip'] })
    const lines = await sendRequest(target(), 'POST', `${group.member('me')}/poll`, { headers: ACCEPT_NDJSON })
    expect(lines.text).toBe('2.5\n')
    expect(lines.headers.get('naru-generation')).toBe(String(generation))
    expect(lines.headers.get('naru-member-state')).toBe('stable')
    const cursor = lines.headers.get('naru-cursor')!
    expect((await group.poll('me', `commit=${cursor}`)).records).toEqual([])
    const records = await sendRequest(target(), 'POST', `${group.member('me')}/poll?format=record`, {
      headers: ACCEPT_NDJSON,
    })
    expect(records.text).toBe('')
    expect(records.headers.get('naru-caught-up')).toBe('true')
  })

  test('describing a group returns members, assignments and lag, including partitions without a commit', async () => {
    const { topic, group } = await grouped(2)
    await fillPartition(target(), topic, 0, 5)
    await group.join('me', { topics: [topic], sessionMs: 20_000 })
    await group.poll('me', `commit=${(await group.poll('me', 'limit=2')).cursor}`)
    expect(await group.describe()).toMatchObject({
      group: group.group,
      state: 'stable',
      delivery: 'at-least-once',
      assignor: 'sticky',
      from: 'earliest',
      members: [{ member: 'me', state: 'stable', topics: [topic], sessionMs: 20_000, static: null, revoke: [] }],
      partitions: [
        { topic, partition: 0, member: 'me', nextOffset: 2, lag: 3, highWatermark: 5, metadata: null },
        { topic, partition: 1, member: 'me', nextOffset: null, lag: 0, highWatermark: 0 },
      ],
    })
    await group.leave('me')
    expect(await group.describe()).toMatchObject({
      state: 'empty',
      members: [],
      partitions: [
        { member: null, lag: 3 },
        { member: null, lag: 0 },
      ],
    })
  })

  test('lists groups in name order with pagination and a prefix filter', async () => {
    const { topic } = await grouped(1)
    const prefix = `page-${uniqueGroupName()}-`
    for (const letter of ['c', 'a', 'd', 'b', 'e'])
      await new GroupTestClient(target, prefix + letter).join('me', { topics: [topic] })
    const seen: string[] = []
    for (let after = ''; ;) {
      const query = `prefix=${prefix}&limit=2${after === '' ? '' : `&after=${after}`}`
      const { json } = await sendGet(target(), `/v1/groups?${query}`)
      const page = json['groups'] as { group: string; members: number; state: string }[]
      for (const { members, state } of page) expect([members, state]).toEqual([1, 'stable'])
      seen.push(...page.map(({ group }) => group))
      if (json['after'] === null) break
      after = json['after'] as string
    }
    expect(seen).toEqual(['a', 'b', 'c', 'd', 'e'].map((letter) => prefix + letter))
  })

  test('the topic filter lists the groups that subscribe to the topic or have a committed offset in it', async () => {
    const [{ topic }, other] = [await grouped(1), await grouped(1)]
    const prefix = `topic-${uniqueGroupName()}-`
    await new GroupTestClient(target, `${prefix}a`).join('me', { topics: [topic] })
    expectOk(
      await new GroupTestClient(target, `${prefix}b`).putOffsets({ offsets: [{ topic, partition: 0, nextOffset: 0 }] }),
    )
    await new GroupTestClient(target, `${prefix}c`).join('me', { topics: [other.topic] })
    const list = async (name: string): Promise<string[]> => {
      const { json } = await sendGet(target(), `/v1/groups?topic=${name}`)
      return (json['groups'] as { group: string }[]).map(({ group }) => group)
    }
    expect(await list(topic)).toEqual([`${prefix}a`, `${prefix}b`])
    expect(await list(`${topic}-missing`)).toEqual([])
  })

  test('the committed offsets of a group can be moved forward or backward with explicit offsets or a cursor, and can carry metadata', async () => {
    const { topic, group } = await grouped(2)
    await fillPartition(target(), topic, 0, 5)
    const offsets = [{ topic, partition: 0, nextOffset: 4, metadata: 'up to noon' }]
    expect(expectOk(await group.putOffsets({ offsets }))).toEqual({ group: group.group, count: 1 })
    const set = expectOk(await sendGet(target(), `${group.path}/offsets`))
    expect(set['offsets']).toMatchObject([{ topic, partition: 0, nextOffset: 4, lag: 1, metadata: 'up to noon' }])
    const cursor = set['cursor'] as string
    expectOk(await group.putOffsets({ offsets: [{ topic, partition: 0, nextOffset: 1 }] }))
    expect(await group.committed()).toEqual({ [`${topic}/0`]: 1 })
    expectOk(await group.putOffsets({ cursor }))
    expect(await group.committed()).toEqual({ [`${topic}/0`]: 4 })
    await group.join('me', { topics: [topic] })
    expect((await group.poll('me')).records).toMatchObject([{ offset: 4 }])
  })

  test('an offset reset moves to the requested position, and a dry run only reports it', async () => {
    const { topic, group } = await grouped(2)
    await fillPartition(target(), topic, 0, 5)
    await fillPartition(target(), topic, 1, 3)
    await group.join('me', { topics: [topic] })
    await group.poll('me', `commit=${(await group.poll('me')).cursor}`)
    await group.leave('me')
    const before = { [`${topic}/0`]: 5, [`${topic}/1`]: 3 }
    const dry = expectOk(await group.reset({ to: 'earliest', dryRun: true }))
    expect(dry).toMatchObject({ group: group.group, dryRun: true })
    expect(dry['offsets']).toEqual([
      { topic, partition: 0, before: 5, nextOffset: 0 },
      { topic, partition: 1, before: 3, nextOffset: 0 },
    ])
    expect(await group.committed()).toEqual(before)
    const steps: [Record<string, unknown>, number, number][] = [
      [{ to: 'earliest' }, 0, 0],
      [{ to: 'latest' }, 5, 3],
      [{ to: '-2' }, 3, 1],
      [{ to: '@-1h', topic }, 0, 0],
      [{ to: 4, topic, partition: 0 }, 4, 0],
      [{ to: '1', topic, partition: 1 }, 4, 1],
    ]
    for (const [body, first, second] of steps) {
      expectOk(await group.reset(body))
      expect(await group.committed()).toEqual({ [`${topic}/0`]: first, [`${topic}/1`]: second })
    }
  })

  test('deletes a group and its offsets only if it has no members', async () => {
    const { topic, group } = await grouped(1)
    await fillPartition(target(), topic, 0, 1)
    await group.join('me', { topics: [topic] })
    await group.poll('me', `commit=${(await group.poll('me')).cursor}`)
    expectProblem(await sendRequest(target(), 'DELETE', group.path), 409, 'group-not-empty')
    await group.leave('me')
    expectOk(await sendRequest(target(), 'DELETE', group.path))
    expectProblem(await sendGet(target(), group.path), 404, 'unknown-group')
    await group.join('me', { topics: [topic] })
    expect((await group.poll('me')).records.length).toBe(1)
  })

  test('with the "leader" assignor, the broker applies the assignment plan that the group leader submits', async () => {
    const { topic, group } = await grouped(3)
    const joined = await group.join('a', { topics: [topic], assignor: 'leader' })
    expect(joined.leader).toBe('a')
    expect(joined.plan).toMatchObject({ partitions: [{ topic, partitions: [0, 1, 2] }], members: [{ member: 'a' }] })
    expect((await group.join('b', { topics: [topic] })).plan).toBeUndefined()
    const { plan } = await group.heartbeat('a')
    expect(plan?.members.map(({ member }) => member)).toEqual(['a', 'b'])
    const divided = [
      { member: 'a', partitions: [{ topic, partitions: [1] }] },
      { member: 'b', partitions: [{ topic, partitions: [0, 2] }] },
    ]
    const put = expectOk(await group.putPlan({ member: 'a', epoch: plan!.epoch, plan: divided }))
    expect(put).toEqual({ group: group.group, epoch: plan!.epoch })
    expect(listAssignedPartitions((await group.heartbeat('a')).assignment)).toEqual([`${topic}/1`])
    expect(listAssignedPartitions((await group.heartbeat('b')).assignment)).toEqual([`${topic}/0`, `${topic}/2`])
  })

  test('a retiring partition rejects produces, stays readable and is unassigned once retired', async () => {
    const { topic, group } = await grouped(2)
    await fillPartition(target(), topic, 1, 2)
    await group.join('me', { topics: [topic] })
    const retire = `/v1/topics/${topic}/partitions/1/retire`
    const retiring = expectOk(await sendJson(target(), 'POST', retire, { afterMs: 60_000 }))
    expect(retiring['partitions']).toMatchObject([{ state: 'active' }, { partition: 1, state: 'retiring' }])
    expectProblem(
      await sendPost(target(), `/v1/topics/${topic}/partitions/1/records`, 'more'),
      409,
      'partition-retiring',
    )
    const polled = await group.poll('me')
    expect(polled.records.length).toBe(2)
    expectProblem(await sendJson(target(), 'POST', retire.replace('/1/', '/0/'), { afterMs: 0 }), 409, 'last-partition')
    expectProblem(
      await sendJson(target(), 'POST', retire.replace('/1/', '/7/'), { afterMs: 0 }),
      404,
      'unknown-partition',
    )

    const parked = group.poll('me', `wait=10s&commit=${polled.cursor}`)
    expectOk(await sendJson(target(), 'POST', retire, { afterMs: 0 }))
    expect((await parked).records).toEqual([])
    const after = await group.poll('me', `commit=${polled.cursor}`)
    expect(after.partitions.map(({ partition }) => partition)).toEqual([0])
  })

  test('deleting a topic removes its committed offsets, so a recreated topic is consumed from the start', async () => {
    const { topic, group } = await grouped(1)
    await fillPartition(target(), topic, 0, 3)
    await group.join('me', { topics: [topic] })
    const { cursor } = await group.poll('me')
    await group.poll('me', `commit=${cursor}`)
    expectOk(await sendRequest(target(), 'DELETE', `/v1/topics/${topic}`))
    // A cursor for the deleted topic is ignored and does not fail the poll.
    expect((await group.poll('me', `commit=${cursor}`)).records).toEqual([])
    await createTopic(target(), topic, 1)
    await fillPartition(target(), topic, 0, 1)
    const polled = await group.poll('me', `wait=5s&commit=${cursor}`)
    const last = polled.records.length > 0 ? polled : await group.poll('me', 'wait=5s')
    expect(last.records).toMatchObject([{ topic, offset: 0 }])
  })

  test('group routes reject unsupported methods with 405 and writes from a foreign origin with 403', async () => {
    const group = new GroupTestClient(target, uniqueGroupName())
    for (const [method, path, allowed] of [
      ['POST', group.path, 'GET, HEAD, DELETE, OPTIONS'],
      ['GET', `${group.member('m')}/poll`, 'POST, OPTIONS'],
      ['HEAD', `${group.member('m')}/poll`, 'POST, OPTIONS'],
      ['GET', `${group.member('m')}/heartbeat`, 'POST, OPTIONS'],
      ['GET', group.member('m'), 'PUT, DELETE, OPTIONS'],
      ['PATCH', `${group.path}/offsets`, 'GET, HEAD, PUT, DELETE, OPTIONS'],
    ] as const) {
      const answer = await sendRequest(target(), method, path)
      expect([method, path, answer.status]).toEqual([method, path, 405])
      expect(answer.headers.get('allow')).toBe(allowed)
    }
    const foreign = { headers: { origin: 'https://elsewhere.example' } }
    expectProblem(await sendRequest(target(), 'POST', `${group.member('m')}/poll`, foreign), 403, 'forbidden-origin')
    expectProblem(await sendRequest(target(), 'DELETE', group.path, foreign), 403, 'forbidden-origin')
    const own = { headers: { origin: 'https://pages.example' } }
    const refused = await sendRequest(target(), 'POST', `${group.member('m')}/poll`, own)
    expectProblem(refused, 409, 'fenced')
    expect(refused.headers.get('access-control-allow-origin')).toBe('https://pages.example')
  })
})
