// Tests record expiry. The `ttl` parameter applies to all records of a request, and the `ttlMs` field to a single
// record.

import { expect, test } from 'bun:test'
import { pollUntilTrue } from '../../support/broker-process.ts'
import {
  type TestResponse,
  sendRequest,
  expectProblem,
  uniqueTopicName,
  sendGet,
  sendPost,
  fetchRecords,
  sendJson,
} from '../client.ts'
import { forEachTarget } from '../target.ts'

const TTL_MS = 1_500
const LONG_TTL_MS = 3_600_000
const DEADLINE_MS = 20_000

forEachTarget((target) => {
  test('every read path skips expired records and still returns their neighbours', async () => {
    const topic = uniqueTopicName()
    const path = `/v1/topics/${topic}`
    const produce = async (topicPath: string, ttlMs: number): Promise<void> => {
      const records = [{ value: 'a' }, { value: 'b', ttlMs, tags: ['t'] }, { value: 'c' }]
      const { json } = await sendJson(target(), 'POST', `${topicPath}/records`, { records })
      expect(json).toMatchObject({ count: 3, partitions: [{ baseOffset: 0, lastOffset: 2 }] })
      expect((await sendPost(target(), `${topicPath}/records?ttl=${ttlMs}ms`, 'd')).status).toBe(200)
    }
    await produce(path, TTL_MS)
    // On a busy host the short TTL can elapse before a fetch, so read unexpired records from a second topic.
    const unexpiredPath = `/v1/topics/${uniqueTopicName()}`
    await produce(unexpiredPath, LONG_TTL_MS)
    expect(await fetchRecords(target(), `${unexpiredPath}/records`)).toMatchObject([
      { value: 'a' },
      { value: 'b', tags: ['t'], ttlMs: LONG_TTL_MS },
      { value: 'c' },
      { value: 'd', ttlMs: LONG_TTL_MS },
    ])
    const group = `/v1/groups/${topic}/members/m`
    await sendJson(target(), 'PUT', group, { topics: [topic] })
    await sendJson(target(), 'PUT', `${path}/queues/q`, {})
    await pollUntilTrue(
      Date.now() + DEADLINE_MS,
      async () => (await fetchRecords(target(), `${path}/records`)).length === 2,
    )

    const valuesIn = ({ json: answer }: TestResponse): unknown[] =>
      (answer['records'] as { value: unknown }[]).map((one) => one.value)
    expect(valuesIn(await sendGet(target(), `${path}/partitions/0/records?from=0`))).toEqual(['a', 'c'])
    expect(valuesIn(await sendGet(target(), `${path}/records?tags=t`))).toEqual([])
    expectProblem(await sendGet(target(), `${path}/partitions/0/records/1`), 404, 'not-found')
    expect((await sendGet(target(), `${path}/partitions/0/records/2`)).text).toBe('"c"')
    const stored = await target().fetch(`${path}/partitions/0/batches`)
    expect(Buffer.from(await stored.bytes()).toString('latin1')).not.toContain('"b"')
    const events = await target().fetch(`${path}/records/stream`)
    const reader = events.body!.getReader()
    let told = ''
    while (!told.includes('"c"')) told += Buffer.from((await reader.read()).value!).toString()
    await reader.cancel()
    expect(told).not.toContain('"b"')
    expect(valuesIn(await sendRequest(target(), 'POST', `${group}/poll?wait=10s`))).toEqual(['a', 'c'])
    expect(valuesIn(await sendRequest(target(), 'POST', `${path}/queues/q/receive?limit=10`))).toEqual(['a', 'c'])
  })

  test('rejects an invalid TTL, or a TTL on a compacted topic, and stores nothing', async () => {
    const topic = uniqueTopicName()
    const path = `/v1/topics/${topic}`
    await sendJson(target(), 'PUT', path, {})
    for (const ttl of ['0s', '5', '-1s', '3651d', '']) {
      expectProblem(await sendPost(target(), `${path}/records?ttl=${ttl}`, 'x'), 400, 'malformed')
    }
    for (const ttlMs of [0, -1, 1.5, '1s', true, 315_360_000_001]) {
      const refused = await sendJson(target(), 'POST', `${path}/records`, [{ value: 1 }, { value: 2, ttlMs }])
      expectProblem(refused, 422, 'invalid')
      expect(refused.json).toMatchObject({ errors: [{ pointer: '/1/ttlMs' }] })
    }
    expect(await fetchRecords(target(), `${path}/records`)).toEqual([])
    const compacted = uniqueTopicName()
    await sendJson(target(), 'PUT', `/v1/topics/${compacted}`, { config: { cleanup: 'compact' } })
    const keyed = await sendPost(target(), `/v1/topics/${compacted}/records?key=k&ttl=1h`, 'x')
    expectProblem(keyed, 422, 'unsupported')
    expect(await fetchRecords(target(), `/v1/topics/${compacted}/records`)).toEqual([])
  })
})
