// Tests that invalid group requests are rejected with a status, a code and the relevant values, and leave the group
// unchanged.

import { beforeAll, describe, expect, test } from 'bun:test'
import {
  type TestResponse,
  sendRequest,
  createTopic,
  expectProblem,
  uniqueTopicName,
  sendGet,
  JSON_CONTENT_TYPE,
  sendJson,
} from '../client.ts'
import { expectOk, fillPartition, uniqueGroupName, GroupTestClient } from './group-client.ts'
import { forEachTarget, isClusterOnly, type ConformanceTarget } from '../target.ts'
import { TEST_TIMEOUT_MS } from '../../support/test-timeout.ts'
import { SKIPS_REPETITIONS } from '../../support/repetitions.ts'

const MEMBERS_MAX = 1_000
const GROUPS_MAX = 15_000
const METADATA_BYTES_MAX = 4_096

interface InvalidRequestCase {
  readonly what: string
  readonly status: number
  readonly code: string
  readonly numbers?: Record<string, unknown>
  readonly ask: () => Promise<TestResponse>
}

interface OpenApiDocument {
  readonly paths: Record<string, Record<string, { responses: Record<string, { description: string }> }>>
}

forEachTarget((target) => {
  let document: OpenApiDocument
  /** The method and path of the most recent request. */
  let asked = { method: '', path: '' }
  const watched = (): ConformanceTarget => ({
    ...target(),
    fetch: (path, init = {}) => {
      asked = { method: init.method ?? 'GET', path: path.replace(/\?.*/, '') }
      return target().fetch(path, init)
    },
  })
  let topic: string
  let other: string
  let group: GroupTestClient
  let stranger: GroupTestClient
  let generation: number
  /** A cursor for the group's topic, and one for a topic that the group does not subscribe to. */
  let cursor: string
  let foreignCursor: string
  let topicId: string

  beforeAll(async () => {
    document = (await sendGet(target(), '/openapi.json')).json as unknown as OpenApiDocument
    topic = uniqueTopicName()
    other = uniqueTopicName()
    await createTopic(target(), topic, 2)
    await createTopic(target(), other, 1)
    for (const partition of [0, 1]) await fillPartition(target(), topic, partition, 5)
    await fillPartition(target(), other, 0, 5)
    topicId = (await sendGet(target(), `/v1/topics/${topic}`)).json['topicId'] as string
    group = new GroupTestClient(watched, uniqueGroupName())
    stranger = new GroupTestClient(target, uniqueGroupName())
    // The members send no regular heartbeats, so their sessions must outlast all the tests that share this group.
    const sessionMs = TEST_TIMEOUT_MS
    await group.join('first', { topics: [topic], delivery: 'at-least-once', tags: [], sessionMs })
    await group.join('second', { topics: [topic], sessionMs })
    await group.poll('first')
    const polled = await group.poll('first', 'limit=2')
    expect(polled.partitions.length).toBe(1)
    await group.poll('first', `commit=${polled.cursor}`)
    generation = polled.generation
    cursor = polled.cursor
    await stranger.join('me', { topics: [other] })
    foreignCursor = (await stranger.poll('me')).cursor
    await stranger.leave('me')
  })

  /** Returns the partition that is assigned to the first member. */
  async function held(): Promise<number> {
    const { assignment } = await group.heartbeat('first')
    return assignment[0].partitions[0]
  }

  const poll = (member: string, query: string): Promise<TestResponse> => group.tryPoll(member, query)
  const join = (body: unknown, member = 'third'): Promise<TestResponse> =>
    sendJson(watched(), 'PUT', group.member(member), body)
  /**
   * These cases apply only to a standalone broker. If another broker leads the partition, the coordinator does not know
   * its end offset, so it accepts the commit and the next poll resets to the end.
   */
  const beyondEnd: readonly InvalidRequestCase[] = [
    {
      what: 'a commit beyond the end',
      status: 416,
      code: 'beyond-end',
      numbers: { offset: 6, highWatermark: 5 },
      ask: async () =>
        group.putOffsets({ member: 'first', offsets: [{ topic, partition: await held(), nextOffset: 6 }] }),
    },
    {
      what: 'a poll that commits beyond the end',
      status: 416,
      code: 'beyond-end',
      ask: async () => poll('first', `commit=${topicId}_${await held()}.600`),
    },
  ]
  const refusals: readonly InvalidRequestCase[] = [
    {
      what: 'a poll of a member that never joined',
      status: 409,
      code: 'fenced',
      numbers: { member: 'nobody', currentGeneration: null },
      ask: () => poll('nobody', ''),
    },
    {
      what: 'a poll in an unknown group',
      status: 409,
      code: 'fenced',
      ask: () => new GroupTestClient(watched, 'never').tryPoll('me'),
    },
    {
      what: 'a heartbeat of a member that never joined',
      status: 409,
      code: 'fenced',
      ask: () => sendJson(watched(), 'POST', `${group.member('nobody')}/heartbeat`, {}),
    },
    {
      what: 'a leave request of a member that never joined',
      status: 409,
      code: 'fenced',
      ask: () => sendRequest(watched(), 'DELETE', group.member('nobody')),
    },
    {
      what: 'a commit of a member that never joined',
      status: 409,
      code: 'fenced',
      ask: () => group.putOffsets({ member: 'nobody', cursor }),
    },
    {
      what: 'a poll with an earlier generation',
      status: 409,
      code: 'fenced',
      numbers: { generation: 0 },
      ask: () => poll('first', 'generation=0'),
    },
    {
      what: 'a heartbeat with a future generation',
      status: 409,
      code: 'fenced',
      ask: () => sendJson(watched(), 'POST', `${group.member('first')}/heartbeat`, { generation: 1_000 }),
    },
    {
      what: 'a commit with an earlier generation',
      status: 409,
      code: 'fenced',
      ask: () => group.putOffsets({ member: 'first', generation: 0, cursor }),
    },
    {
      what: 'a commit of another member’s partition',
      status: 409,
      code: 'not-held',
      ask: async () => {
        const partition = 1 - (await held())
        return group.putOffsets({ member: 'first', generation, offsets: [{ topic, partition, nextOffset: 1 }] })
      },
    },
    {
      what: 'a poll that commits another member’s partition',
      status: 409,
      code: 'not-held',
      ask: async () => poll('first', `commit=${topicId}_${1 - (await held())}.3`),
    },
    ...(isClusterOnly ? [] : beyondEnd),
    {
      what: 'a cursor for a topic that the group does not subscribe to',
      status: 422,
      code: 'foreign-topic',
      ask: () => poll('first', `commit=${foreignCursor}`),
    },
    {
      what: 'offsets for a topic that the group does not subscribe to',
      status: 422,
      code: 'foreign-topic',
      ask: () => group.putOffsets({ member: 'first', offsets: [{ topic: other, partition: 0, nextOffset: 1 }] }),
    },
    {
      what: 'a cursor without a topic id',
      status: 400,
      code: 'malformed',
      ask: () => poll('first', 'commit=0.3'),
    },
    { what: 'a malformed cursor', status: 400, code: 'malformed', ask: () => poll('first', 'commit=what') },
    {
      what: 'offsets of an unknown topic',
      status: 404,
      code: 'unknown-topic',
      ask: () => group.putOffsets({ member: 'first', offsets: [{ topic: 'nowhere', partition: 0, nextOffset: 1 }] }),
    },
    {
      what: 'a commit without a member in a non-empty group',
      status: 409,
      code: 'group-not-empty',
      numbers: { members: 2 },
      ask: () => group.putOffsets({ cursor }),
    },
    {
      what: 'an offset reset while the group has members',
      status: 409,
      code: 'group-not-empty',
      ask: () => group.reset({ to: 'earliest' }),
    },
    {
      what: 'deleting a group that has members',
      status: 409,
      code: 'group-not-empty',
      ask: () => sendRequest(watched(), 'DELETE', group.path),
    },
    {
      what: 'oversized commit metadata',
      status: 422,
      code: 'limit-reached',
      numbers: { bytesMax: METADATA_BYTES_MAX },
      ask: async () => {
        const metadata = 'é'.repeat(METADATA_BYTES_MAX / 2 + 1)
        return group.putOffsets({
          member: 'first',
          offsets: [{ topic, partition: await held(), nextOffset: 1, metadata }],
        })
      },
    },
    {
      what: 'a commit without a cursor or offsets',
      status: 422,
      code: 'invalid',
      ask: () => group.putOffsets({ member: 'first' }),
    },
    {
      what: 'a negative offset',
      status: 422,
      code: 'invalid',
      ask: () => group.putOffsets({ member: 'first', offsets: [{ topic, partition: 0, nextOffset: -1 }] }),
    },
    {
      what: 'a join with a different delivery mode',
      status: 409,
      code: 'group-differs',
      numbers: { differences: [{ pointer: '/delivery', given: 'at-most-once', existing: 'at-least-once' }] },
      ask: () => join({ topics: [topic], delivery: 'at-most-once' }),
    },
    {
      what: 'a join with different tags and assignor',
      status: 409,
      code: 'group-differs',
      ask: () => join({ topics: [topic], tags: ['vip'], assignor: 'range' }),
    },
    ...(
      [
        ['a session timeout below the minimum', { sessionMs: 1_000 }, '/sessionMs'],
        ['a session timeout above the maximum', { sessionMs: 300_001 }, '/sessionMs'],
        ['a poll timeout below the minimum', { pollMs: 0 }, '/pollMs'],
        ['a rebalance timeout above the maximum', { rebalanceMs: 3_600_001 }, '/rebalanceMs'],
        ['a non-numeric session timeout', { sessionMs: '45s' }, '/sessionMs'],
        ['a fractional poll timeout', { pollMs: 10_000.5 }, '/pollMs'],
        ['a join without topics', { topics: [] }, '/topics'],
        ['a join with too many topics', { topics: Array.from({ length: 65 }, (_, i) => `t${i}`) }, '/topics'],
        ['an invalid topic name', { topics: ['a/b'] }, '/topics'],
        ['an unknown assignor', { assignor: 'random' }, '/assignor'],
        ['an unknown field', { topic: 'orders' }, '/topic'],
        ['an invalid static id', { static: '..' }, '/static'],
        ['an empty tag', { tags: [''] }, '/tags/0'],
      ] as const
    ).map(([what, ask, pointer]): InvalidRequestCase => ({
      what,
      status: 422,
      code: 'invalid',
      numbers: { errors: [{ pointer }] },
      ask: () => join({ topics: [topic], ...ask }),
    })),
    { what: 'an invalid member name', status: 422, code: 'invalid', ask: () => join({ topics: [topic] }, 'a%20b') },
    {
      what: 'a join without a body',
      status: 400,
      code: 'malformed',
      ask: () => sendRequest(watched(), 'PUT', group.member('x')),
    },
    {
      what: 'a poll with a body',
      status: 400,
      code: 'malformed',
      ask: () => sendJson(watched(), 'POST', `${group.member('first')}/poll`, { commit: cursor }),
    },
    { what: 'a wait duration without a unit', status: 400, code: 'malformed', ask: () => poll('first', 'wait=5') },
    { what: 'a wait above the maximum', status: 400, code: 'malformed', ask: () => poll('first', 'wait=61s') },
    { what: 'a limit of 0', status: 400, code: 'malformed', ask: () => poll('first', 'limit=0') },
    {
      what: 'a misspelt parameter',
      status: 400,
      code: 'unknown-parameter',
      numbers: { nearest: 'commit' },
      ask: () => poll('first', `comit=${cursor}`),
    },
    {
      what: 'a poll with a tags parameter',
      status: 400,
      code: 'unknown-parameter',
      ask: () => poll('first', 'tags=a'),
    },
    {
      what: 'an unsupported Accept type',
      status: 406,
      code: 'not-acceptable',
      ask: () => sendRequest(watched(), 'POST', `${group.member('first')}/poll`, { headers: { accept: 'text/html' } }),
    },
    {
      what: 'a plan for a group with a broker-side assignor',
      status: 409,
      code: 'not-leader-member',
      numbers: { leader: null },
      ask: () => group.putPlan({ member: 'first', epoch: 1, plan: [] }),
    },
    {
      what: 'a request for an unknown group',
      status: 404,
      code: 'unknown-group',
      ask: () => sendGet(watched(), '/v1/groups/never'),
    },
    {
      what: 'a reset of an unknown group',
      status: 404,
      code: 'unknown-group',
      ask: () => sendJson(watched(), 'POST', '/v1/groups/never/offsets/reset', { to: 'earliest' }),
    },
    { what: 'a reset to a malformed position', status: 400, code: 'malformed', ask: () => group.reset({ to: 'noon' }) },
    {
      what: 'a reset to an offset without a partition',
      status: 422,
      code: 'invalid',
      ask: () => group.reset({ to: 3 }),
    },
    {
      what: 'a reset to a timestamp in seconds',
      status: 422,
      code: 'invalid',
      ask: () => group.reset({ to: '@1700000000' }),
    },
    {
      what: 'a reset of a partition without a topic',
      status: 422,
      code: 'invalid',
      ask: () => group.reset({ to: 3, partition: 0 }),
    },
    {
      what: 'a list request with a limit above the maximum',
      status: 400,
      code: 'malformed',
      ask: () => sendGet(watched(), '/v1/groups?limit=1001'),
    },
  ]

  for (const { what, status, code, numbers, ask } of refusals) {
    test(`rejects ${what} with ${status} ${code} and leaves the group unchanged`, async () => {
      const [before, offsets] = [await group.describe(), await group.committed()]
      const answer = await ask()
      expectProblem(answer, status, code)
      expect(findResponseDescription(document, asked, status)).toContain(`\`${code}\``)
      if (numbers !== undefined) expect(answer.json).toMatchObject(numbers)
      expect(await group.describe()).toEqual(before)
      expect(await group.committed()).toEqual(offsets)
    })
  }

  describe('assignment plan validation', () => {
    let led: GroupTestClient
    let epoch: number

    beforeAll(async () => {
      led = new GroupTestClient(target, uniqueGroupName())
      await led.join('leader', { topics: [topic], assignor: 'leader' })
      await led.join('led', { topics: [topic] })
      epoch = (await led.heartbeat('leader')).plan!.epoch
    })

    const all = (member: string): unknown[] => [{ member, partitions: [{ topic, partitions: [0, 1] }] }]

    test('an assignment plan is rejected if its sender is not the group leader or its epoch is stale, and the group keeps waiting for a plan', async () => {
      const before = await led.describe()
      const others = await led.putPlan({ member: 'led', epoch, plan: all('led') })
      expectProblem(others, 409, 'not-leader-member')
      expect(others.json).toMatchObject({ member: 'led', leader: 'leader' })
      expectProblem(await led.putPlan({ member: 'nobody', epoch, plan: all('led') }), 409, 'fenced')
      const late = await led.putPlan({ member: 'leader', epoch: epoch - 1, plan: all('led') })
      expectProblem(late, 409, 'stale-plan')
      expect(late.json).toMatchObject({ currentEpoch: epoch })
      expectProblem(await led.putPlan({ member: 'leader', epoch, plan: 'all' }), 422, 'invalid')
      expect(await led.describe()).toEqual(before)
      expect(before['state']).toBe('assigning')
    })

    test('if the assignment plan from the group leader has missing, duplicate or unknown entries, the broker rejects it and assigns the partitions itself', async () => {
      const faults: [unknown[], string][] = [
        [[{ member: 'led', partitions: [{ topic, partitions: [0] }] }], 'missing'],
        [[...all('led'), { member: 'leader', partitions: [{ topic, partitions: [1] }] }], 'doubled'],
        [[{ member: 'led', partitions: [{ topic, partitions: [0, 1, 2] }] }], 'unknown-partition'],
        [[...all('led'), { member: 'leader', partitions: [{ topic: other, partitions: [0] }] }], 'not-subscribed'],
        [all('nobody'), 'unknown-member'],
      ]
      for (const [plan, fault] of faults) {
        const fresh = new GroupTestClient(target, uniqueGroupName())
        const joined = await fresh.join('leader', { topics: [topic], assignor: 'leader' })
        await fresh.join('led', { topics: [topic] })
        const wanted = (await fresh.heartbeat('leader')).plan!.epoch
        expect(joined.leader).toBe('leader')
        const answer = await fresh.putPlan({ member: 'leader', epoch: wanted, plan })
        expectProblem(answer, 422, 'invalid-plan')
        expect(answer.json['fault']).toMatchObject({ kind: fault })
        for (const member of ['leader', 'led']) {
          const { assignment } = await fresh.heartbeat(member)
          expect(assignment).toMatchObject([{ topic, partitions: [expect.any(Number)] }])
        }
      }
    })
  })

  test('rejects a new member if the group has reached its member limit', async () => {
    const crowd = new GroupTestClient(target, uniqueGroupName())
    // The members send no heartbeats, so their sessions must outlast the test.
    const ask = { topics: ['nowhere'], sessionMs: 300_000 }
    for (let at = 0; at < MEMBERS_MAX; at += 100) {
      await Promise.all(Array.from({ length: 100 }, (_, i) => crowd.join(`m${at + i}`, ask)))
    }
    const one = await sendJson(target(), 'PUT', crowd.member('more'), ask)
    expectProblem(one, 422, 'limit-reached')
    expect(one.json).toMatchObject({ membersMax: MEMBERS_MAX })
    expect(((await crowd.describe())['members'] as unknown[]).length).toBe(MEMBERS_MAX)
    expectOk(
      await sendRequest(target(), 'PUT', crowd.member('m7'), {
        body: JSON.stringify(ask),
        headers: JSON_CONTENT_TYPE,
      }),
    )
  })

  // Skipped in a cluster, where groups are spread over several brokers.
  // rejected-commands.test.ts reaches this limit in the state machine.
  test.skipIf(SKIPS_REPETITIONS || isClusterOnly)(
    'rejects a new group if the broker has reached its group limit',
    async () => {
      const { groups } = (await sendGet(target(), '/v1/groups?limit=1000')).json as { groups: unknown[] }
      const left = GROUPS_MAX - groups.length
      const make = (i: number): Promise<TestResponse> =>
        sendJson(target(), 'PUT', `/v1/groups/many-${i}/offsets`, { offsets: [] })
      for (let at = 0; at < left; at += 100) {
        const made = await Promise.all(Array.from({ length: Math.min(100, left - at) }, (_, i) => make(at + i)))
        expect(made.map(({ status }) => status).filter((status) => status !== 200)).toEqual([])
      }
      const refused = await make(left)
      expectProblem(refused, 422, 'limit-reached')
      expect(refused.json).toMatchObject({ groupsMax: GROUPS_MAX })
      expectProblem(
        await sendJson(target(), 'PUT', '/v1/groups/more/members/m', { topics: ['t'] }),
        422,
        'limit-reached',
      )
      // Deleting a group frees capacity for another.
      expectOk(await sendRequest(target(), 'DELETE', '/v1/groups/many-0'))
      expectOk(await make(left))
    },
  )
})

/** Returns the OpenAPI description of a response status for the given request. */
function findResponseDescription(
  { paths }: OpenApiDocument,
  asked: { method: string; path: string },
  status: number,
): string {
  const found = Object.entries(paths).filter(([path]) =>
    new RegExp(`^${path.replaceAll(/\{\w+\}/g, '[^/]+')}$`).test(asked.path),
  )
  const operation = found
    .map(([, operations]) => operations[asked.method.toLowerCase()])
    .find((one) => one !== undefined)
  return operation?.responses[status]?.description ?? `nothing of ${asked.method} ${asked.path}: ${status}`
}
