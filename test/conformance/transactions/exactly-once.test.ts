// Tests exactly-once processing: consumed offsets are committed atomically with the output records, and a repeated or
// stale request is rejected entirely.

import { expect, test } from 'bun:test'
import { type TestResponse, createTopic, expectProblem, uniqueTopicName, fetchRecords, sendJson } from '../client.ts'
import { expectOk, fillPartition, uniqueGroupName, GroupTestClient } from '../groups/group-client.ts'
import { forEachTarget } from '../target.ts'

forEachTarget((target) => {
  async function reader(records: number): Promise<{ input: string; output: string; group: GroupTestClient }> {
    const [input, output] = [uniqueTopicName(), uniqueTopicName()]
    for (const topic of [input, output]) await createTopic(target(), topic, 1)
    await fillPartition(target(), input, 0, records)
    const group = new GroupTestClient(target, uniqueGroupName())
    await group.join('m', { topics: [input] })
    return { input, output, group }
  }

  const send = (output: string, value: string, { group }: GroupTestClient, places: object): Promise<TestResponse> => {
    const offsets = { group, member: 'm', ...places }
    return sendJson(target(), 'POST', '/v1/records', { records: [{ topic: output, value }], offsets })
  }

  test('after a transaction commits the offsets of a poll, another transaction is fenced if it commits the same or an overlapping range', async () => {
    const { input, output, group } = await reader(5)
    const [first, more] = [await group.poll('m', 'limit=2'), await group.poll('m', 'limit=4')]
    expectOk(await send(output, 'first', group, { cursor: first.cursor }))
    for (const { cursor } of [first, more]) {
      expectProblem(await send(output, 'again', group, { cursor }), 409, 'fenced')
    }
    const next = await group.poll('m')
    expect(next.records.map(({ value }) => value)).toEqual([2, 3, 4])
    expectOk(await send(output, 'next', group, { cursor: next.cursor }))
    expect((await fetchRecords(target(), `/v1/topics/${output}/records`)).map(({ value }) => value)).toEqual([
      'first',
      'next',
    ])
    expect(await group.committed()).toEqual({ [`${input}/0`]: 5 })
  })

  test('the cursor from a group poll can also be used for a plain fetch and for a non-transactional commit', async () => {
    const { input, group } = await reader(3)
    const { cursor } = await group.poll('m', 'limit=2')
    const path = `/v1/topics/${input}/records?cursor=${cursor}`
    expect((await fetchRecords(target(), path)).map(({ value }) => value)).toEqual([2])
    expect((await group.poll('m', `commit=${cursor}`)).records.map(({ value }) => value)).toEqual([2])
  })

  test('a transactional offset commit is rejected if it rewinds the committed offset, lists a partition twice or has nextOffset below its "from" field', async () => {
    const { input: topic, output, group } = await reader(5)
    const at = (nextOffset: number, from?: number) => ({ topic, partition: 0, nextOffset, from })
    expectOk(await send(output, 'kept', group, { offsets: [at(3, 0)] }))
    expectProblem(await send(output, 'back', group, { offsets: [at(1)] }), 409, 'fenced')
    expectProblem(await send(output, 'back', group, { offsets: [at(2, 3)] }), 422, 'invalid')
    expectProblem(await send(output, 'twice', group, { offsets: [at(4, 3), at(5, 4)] }), 422, 'invalid')
    expect((await fetchRecords(target(), `/v1/topics/${output}/records`)).length).toBe(1)
    expect(await group.committed()).toEqual({ [`${topic}/0`]: 3 })
  })
})
