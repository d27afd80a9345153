// Tests that no response reveals a topic that the caller's key is not allowed to describe.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import type { Grant } from '../../../src/core/foundation/access/index.ts'
import { type TestResponse, expectProblem } from '../client.ts'
import { ADMIN_API_KEY, AuthenticatedTarget } from '../keyed-target.ts'

const VALUE = { value: 'x' }
let keyed: AuthenticatedTarget

beforeAll(async () => {
  keyed = await AuthenticatedTarget.start()
  for (const topic of ['mine', 'there']) await as(ADMIN_API_KEY, 'PUT', `/v1/topics/${topic}`, {})
})
afterAll(() => keyed.target.stop())

const as: AuthenticatedTarget['as'] = (...asked) => keyed.as(...asked)
const keyFor: AuthenticatedTarget['keyFor'] = (grants) => keyed.keyFor(grants)

test('group offset and schedule endpoints do not reveal topics that the key cannot describe', async () => {
  const grants: Grant[] = [{ actions: ['read', 'write'], topics: ['mine'] }]
  const key = await keyFor([...grants, { actions: ['consume', 'alter'], groups: ['g'] }])
  await as(ADMIN_API_KEY, 'PUT', '/v1/groups/g/offsets', {
    offsets: ['mine', 'there'].map((topic) => ({ topic, partition: 0, nextOffset: 0 })),
  })
  const seen = JSON.stringify([
    (await as(key, 'GET', '/v1/groups/g')).json,
    (await as(key, 'GET', '/v1/groups/g/offsets')).json,
  ])
  expect([seen.includes('"mine"'), seen.includes('"there"')]).toEqual([true, false])
  const schedule = (topic: string): object => ({ cron: '0 9 * * *', topic, record: VALUE })
  expect((await as(ADMIN_API_KEY, 'PUT', '/v1/schedules/there', schedule('there'))).status).toBe(201)
  const { json } = await as(key, 'POST', '/v1/transactions', {})
  const told = async (name: string): Promise<string[]> => {
    const offsets = [{ topic: name, partition: 0, nextOffset: 0 }]
    const asks: [method: string, path: string, body?: object][] = [
      ['PUT', '/v1/groups/g/offsets', { offsets }],
      ['DELETE', `/v1/groups/g/offsets?topic=${name}`],
      ['POST', '/v1/groups/g/offsets/reset', { topic: name, to: 'latest', dryRun: true }],
      ['POST', `/v1/transactions/${String(json['transaction'])}/offsets`, { group: 'g', offsets }],
      ['POST', '/v1/records', { records: [{ topic: 'mine', value: 1 }], offsets: { group: 'g', offsets } }],
      ['GET', `/v1/schedules/${name}`],
      ['DELETE', `/v1/schedules/${name}`],
      ['POST', `/v1/schedules/${name}/run`],
    ]
    const answers: string[] = []
    for (const [method, path, body] of asks)
      answers.push((await as(key, method, path, body)).text.replaceAll(name, '?'))
    return answers
  }
  const answers = await told('there')
  expect(answers).toEqual(await told('nowhere'))
  expect(answers.map((text) => (JSON.parse(text) as { status: number }).status)).toEqual([
    ...Array<number>(5).fill(403),
    ...Array<number>(3).fill(404),
  ])
  const taken = await as(key, 'PUT', '/v1/schedules/there', schedule('mine'))
  expectProblem(taken, 403, 'not-allowed')
  expect(taken.json['resource']).toEqual({ schedule: 'there' })
})

test('group and queue responses omit topics that the API key may not describe, and a group offset reset skips those topics', async () => {
  const theirs = await keyFor([{ actions: ['read', 'consume'], topics: ['mine', 'there'], groups: ['*'] }])
  const key = await keyFor([
    { actions: ['read', 'write'], topics: ['mine'] },
    { actions: ['consume', 'alter'], groups: ['*'] },
  ])
  const told: string[] = []
  const ask = async (method: string, path: string, body?: unknown): Promise<TestResponse> => {
    const answer = await as(key, method, path, body)
    if (answer.text.includes('there')) told.push(`${method} ${path}: ${answer.text}`)
    return answer
  }
  // The group has offsets for both topics, but only the visible topic is reset.
  const offsets = ['mine', 'there'].map((topic) => ({ topic, partition: 0, nextOffset: 0 }))
  await as(ADMIN_API_KEY, 'POST', '/v1/topics/there/records', VALUE)
  await as(ADMIN_API_KEY, 'PUT', '/v1/groups/both/offsets', { offsets })
  const reset = await ask('POST', '/v1/groups/both/offsets/reset', { to: 'latest' })
  expect(reset.json['offsets']).toMatchObject([{ topic: 'mine' }])
  const after = (await as(ADMIN_API_KEY, 'GET', '/v1/groups/both/offsets')).json['offsets']
  expect(after).toMatchObject([{ topic: 'mine' }, { topic: 'there', nextOffset: 0 }])
  // A cursor refers to topics by id, so a response could leak their names and end offsets.
  const { topicId } = (await as(ADMIN_API_KEY, 'GET', '/v1/topics/there')).json as { topicId: string }
  const cursor = `${topicId}_0.999.1`
  const { transaction } = (await as(key, 'POST', '/v1/transactions')).json as { transaction: string }
  const member = '/v1/groups/led/members/leader'
  expect((await ask('PUT', member, { topics: ['mine'], assignor: 'leader' })).status).toBe(200)
  const places: [method: string, path: string, body?: object][] = [
    ['PUT', '/v1/groups/both/offsets', { cursor }],
    ['POST', '/v1/records', { records: [], offsets: { group: 'both', cursor } }],
    ['POST', `/v1/transactions/${transaction}/offsets`, { group: 'both', cursor }],
    ['POST', `${member}/poll?commit=${cursor}`],
  ]
  for (const [method, path, body] of places) expectProblem(await ask(method, path, body), 403, 'not-allowed')
  // The group leader sees each member's subscriptions, limited to the topics that it may describe.
  await as(theirs, 'PUT', '/v1/groups/led/members/other', { topics: ['mine', 'there'], assignor: 'leader' })
  const { plan } = (await ask('POST', `${member}/heartbeat`)).json as { plan: { epoch: number; members: unknown } }
  expect(plan.members).toEqual([
    { member: 'leader', topics: ['mine'] },
    { member: 'other', topics: ['mine'] },
  ])
  await ask('POST', `${member}/poll`)
  const divided = [{ member: 'leader', partitions: [{ topic: 'mine', partitions: [0] }] }]
  const given = { member: 'leader', epoch: plan.epoch, plan: divided }
  expectProblem(await ask('PUT', '/v1/groups/led/plan', given), 422, 'invalid-plan')
  expect((await as(ADMIN_API_KEY, 'PUT', '/v1/topics/mine/queues/q', { deadLetter: 'there' })).status).toBe(201)
  for (const path of ['/v1/topics/mine/queues', '/v1/topics/mine/queues/q']) await ask('GET', path)
  await ask('PUT', '/v1/topics/mine/queues/q', {})
  expect(told).toEqual([])
})
