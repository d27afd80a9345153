// Tests `POST /v1/records`, which runs a complete transaction in one request.

import { describe, expect, test } from 'bun:test'
import {
  type TestResponse,
  sendRequest,
  createTopic,
  expectProblem,
  uniqueTopicName,
  sendGet,
  JSON_CONTENT_TYPE,
  sendPost,
  fetchRecords,
  sendJson,
} from '../client.ts'
import { expectOk, fillPartition, uniqueGroupName, GroupTestClient } from '../groups/group-client.ts'
import { forEachTarget } from '../target.ts'

let names = 0

forEachTarget((target) => {
  const valuesIn = async (topic: string): Promise<unknown[]> =>
    (await fetchRecords(target(), `/v1/topics/${topic}/records?limit=1000`)).map(({ value }) => value)

  describe('single-request transactions (POST /v1/records)', () => {
    const records = (topics: readonly string[], value: unknown): unknown[] =>
      topics.flatMap((topic) => [0, 1, 2].map((i) => ({ topic, key: `k${i}`, value })))

    test('commits records to several topics in one request', async () => {
      const topics = [uniqueTopicName(), uniqueTopicName()]
      for (const topic of topics) await createTopic(target(), topic, 4)
      const kept = expectOk(await sendJson(target(), 'POST', '/v1/records', { records: records(topics, 1) }))
      expect(kept).toMatchObject({ count: 6, topics: topics.map((topic) => ({ topic, count: 3 })) })
      for (const topic of topics) expect(await valuesIn(topic)).toEqual([1, 1, 1])
    })

    test('stores no records if one record of the request is invalid', async () => {
      const topic = uniqueTopicName()
      await createTopic(target(), topic, 2)
      const some = records([topic], 1)
      for (const [bad, status, code] of [
        [{ topic: '__groups', value: 1 }, 403, 'internal-topic'],
        [{ topic, partition: 7, value: 1 }, 404, 'unknown-partition'],
        [{ topic, value: 'x'.repeat(1_100_000) }, 413, 'record-too-large'],
        [{ value: 1 }, 422, 'invalid'],
        [{ topic, valu: 1 }, 422, 'invalid'],
      ] as const) {
        expectProblem(await sendJson(target(), 'POST', '/v1/records', { records: [...some, bad] }), status, code)
      }
      expect(await valuesIn(topic)).toEqual([])
    })

    test("rejects a request over the transaction's partition limit before creating any topic", async () => {
      const prefix = uniqueTopicName()
      const many = Array.from({ length: 1_001 }, (_, i) => ({ topic: `${prefix}-${i}`, value: 1 }))
      const there = uniqueTopicName()
      await createTopic(target(), there, 2)
      const both = [0, 1].map((partition) => ({ topic: there, partition, value: 1 }))
      for (const records of [many, [...both, ...many.slice(2)]]) {
        expectProblem(await sendJson(target(), 'POST', '/v1/records', { records }), 422, 'limit-reached')
      }
      expect((await sendGet(target(), `/v1/topics?prefix=${prefix}`)).json['topics']).toEqual([])
    })

    test('stores the records once for concurrent requests with the same Idempotency-Key', async () => {
      const topic = uniqueTopicName()
      const body = { records: records([topic], 1) }
      const headers = { ...JSON_CONTENT_TYPE, 'idempotency-key': `one-shot-${names++}` }
      const send = (value: unknown): Promise<TestResponse> =>
        sendPost(target(), '/v1/records', JSON.stringify(value), headers)
      const answers = await Promise.all([send(body), send(body), send(body)])
      const [first, ...others] = answers.map((answer) => expectOk(answer))
      for (const other of others) expect(other).toEqual(first)
      expectProblem(await send({ records: records([topic], 2) }), 422, 'key-conflict')
      expect(await valuesIn(topic)).toEqual([1, 1, 1])
    })

    test('a single-request transaction that is retried with the same Idempotency-Key gets the first response, even if one of its topics or partitions was removed', async () => {
      const [kept, deleted, retired] = [uniqueTopicName(), uniqueTopicName(), uniqueTopicName()]
      for (const topic of [kept, deleted, retired]) await createTopic(target(), topic, 2)
      const headers = { ...JSON_CONTENT_TYPE, 'idempotency-key': `one-shot-${names++}` }
      const body = { records: [kept, deleted, retired].map((topic) => ({ topic, partition: 1, value: 1 })) }
      const send = (): Promise<TestResponse> => sendPost(target(), '/v1/records', JSON.stringify(body), headers)
      const first = expectOk(await send())
      expectOk(await sendJson(target(), 'POST', `/v1/topics/${retired}/partitions/1/retire`, { afterMs: 0 }))
      expect(expectOk(await send())).toEqual(first)
      expect((await sendRequest(target(), 'DELETE', `/v1/topics/${deleted}`)).status).toBeLessThan(300)
      expect(expectOk(await send())).toEqual(first)
      expect(await valuesIn(kept)).toEqual([1])
    })

    test('creates no topic if the request is rejected', async () => {
      const [topic, made] = [uniqueTopicName(), uniqueTopicName()]
      await createTopic(target(), topic, 1)
      const send = (body: unknown): Promise<TestResponse> => sendJson(target(), 'POST', '/v1/records', body)
      const some = { topic: made, value: 1 }
      expectProblem(await send({ records: [some, { topic, partition: 9, value: 1 }] }), 404, 'unknown-partition')
      const large = await send({ records: [some, { topic: uniqueTopicName(), value: 'x'.repeat(1_100_000) }] })
      expectProblem(large, 413, 'record-too-large')
      expect(large.json['record']).toBe(1)
      const deleted = uniqueTopicName()
      await createTopic(target(), deleted, 1)
      expectOk(await sendRequest(target(), 'DELETE', `/v1/topics/${deleted}`))
      expectProblem(await send({ records: [some, { topic: deleted, value: 1 }] }), 404, 'unknown-topic')
      const offsets = [{ topic, partition: 0, nextOffset: 0 }]
      const of = { group: uniqueGroupName(), member: 'm', generation: 1, offsets }
      expect((await send({ records: [some], offsets: of })).json['outcome']).toBe('none')
      expectProblem(await sendGet(target(), `/v1/topics/${made}`), 404, 'unknown-topic')
      expect(expectOk(await send({ records: [some, { topic, value: 1 }] })).count).toBe(2)
    })

    test('aborts a single-request transaction that times out and stores none of its records', async () => {
      const topic = uniqueTopicName()
      await createTopic(target(), topic, 1)
      const kept: number[] = []
      for (let n = 0; n < 20; n++) {
        const body = { records: [{ topic, value: n }] }
        const answer = await sendJson(target(), 'POST', `/v1/records?timeout=${n}ms`, body)
        if (answer.status === 200) kept.push(n)
        else expectProblem(answer, 503, 'not-in-time')
      }
      expectOk(await sendJson(target(), 'POST', '/v1/records', { records: [{ topic, value: 'last' }] }))
      const values = await fetchRecords(target(), `/v1/topics/${topic}/records`)
      expect(values.map(({ value }) => value)).toEqual([...kept, 'last'])
    })

    test('commits group offsets atomically with the records', async () => {
      const [input, output] = [uniqueTopicName(), uniqueTopicName()]
      await createTopic(target(), input, 1)
      await fillPartition(target(), input, 0, 2)
      const group = uniqueGroupName()
      const offsets = [{ topic: input, partition: 0, nextOffset: 2 }]
      expectOk(
        await sendJson(target(), 'POST', '/v1/records', { records: records([output], 1), offsets: { group, offsets } }),
      )
      expect(await new GroupTestClient(target, group).committed()).toEqual({ [`${input}/0`]: 2 })
      const nowhere = { group, offsets: [{ topic: input, partition: 7, nextOffset: 0 }] }
      const refused = await sendJson(target(), 'POST', '/v1/records', {
        records: records([output], 2),
        offsets: nowhere,
      })
      expectProblem(refused, 404, 'unknown-partition')
      expect(await valuesIn(output)).toEqual([1, 1, 1])
    })

    test('a transaction commits the offsets for the remaining input topics if one input topic was deleted after the poll', async () => {
      const [gone, input, output] = [uniqueTopicName(), uniqueTopicName(), uniqueTopicName()]
      for (const topic of [gone, input]) {
        await createTopic(target(), topic, 1)
        await fillPartition(target(), topic, 0, 2)
      }
      const caller = new GroupTestClient(target, uniqueGroupName())
      const { generation } = await caller.join('m', { topics: [gone, input] })
      const { cursor } = await caller.poll('m')
      expectOk(await sendRequest(target(), 'DELETE', `/v1/topics/${gone}`))
      const offsets = { group: caller.group, member: 'm', generation, cursor }
      expectOk(await sendJson(target(), 'POST', '/v1/records', { records: records([output], 1), offsets }))
      expect(await caller.committed()).toEqual({ [`${input}/0`]: 2 })
    })
  })
})
