// Tests plausible but ambiguous inputs. Each must have one defined meaning or be rejected.

import { expect, test } from 'bun:test'
import {
  createTopic,
  expectProblem,
  uniqueTopicName,
  sendGet,
  NDJSON_CONTENT_TYPE,
  sendPost,
  fetchRecords,
  sendJson,
} from '../client.ts'
import { forEachTarget } from '../target.ts'

const FORM_TYPE = { 'content-type': 'application/x-www-form-urlencoded' }
/** Encodes text as one character per UTF-8 byte, so that `fetch` sends those bytes in a header. */
const asBytes = (text: string): string => Buffer.from(text, 'utf8').toString('latin1')

forEachTarget((target) => {
  test('decodes a record header as UTF-8 if it is valid, and otherwise as Latin-1', async () => {
    const topic = uniqueTopicName()
    const records = `/v1/topics/${topic}/records`
    const sent = ['Zürich', '東京', 'plain', '👋 🌍']
    for (const value of sent)
      expect((await sendPost(target(), records, 'x', { 'naru-header-city': asBytes(value) })).status).toBe(200)
    // Neither a lone 0xfc nor a truncated sequence is valid UTF-8.
    const latin = 'Z\u00fcrich \u00c3'
    expect((await sendPost(target(), records, 'x', { 'naru-header-city': latin })).status).toBe(200)
    const stored = (await fetchRecords(target(), records)).map(({ headers }) => headers?.['city'])
    expect(stored).toEqual([...sent, latin])
  })

  test.each([
    ['2026-02-30T00:00:00Z'],
    ['2026-04-31T00:00:00%2B02:00'],
    ['2025-02-29T12:00:00Z'],
    ['2026-01-01T24:00:00Z'],
    ['2026-01-01T00:00:00%2B24:00'],
    ['1796075256870000'],
    ['1796075256'],
    ['9007199254740991'],
  ])('rejects the invalid timestamp @%s in fetches and offset resets', async (time) => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    const records = `/v1/topics/${topic}/records`
    expectProblem(await sendGet(target(), `${records}?from=@${time}`), 422, 'invalid')
    expectProblem(await sendGet(target(), `${records}?until=@${time}`), 422, 'invalid')
    expectProblem(await sendGet(target(), `${records}/stream?from=@${time}`), 422, 'invalid')
    expectProblem(await sendGet(target(), `/v1/topics/${topic}/partitions/0/batches?from=@${time}`), 422, 'invalid')
    const group = `/v1/groups/g-${topic}`
    const offsets = [{ topic, partition: 0, nextOffset: 0 }]
    expect((await sendJson(target(), 'PUT', `${group}/offsets`, { offsets })).status).toBe(200)
    const to = `@${decodeURIComponent(time)}`
    expectProblem(await sendJson(target(), 'POST', `${group}/offsets/reset`, { to }), 422, 'invalid')
  })

  test.each([['2024-02-29T00:00:00Z'], ['2026-01-01T00:00:00.123456789-12:00'], ['9999-12-31T23:59:59.999Z'], ['0']])(
    'accepts the timestamp @%s as a fetch position',
    async (time) => {
      const topic = uniqueTopicName()
      await createTopic(target(), topic, 1)
      expect((await sendGet(target(), `/v1/topics/${topic}/records?from=@${time}`)).status).toBe(200)
    },
  )

  test('treats each tag parameter as one literal tag and the tags parameter as a comma-separated list', async () => {
    const topic = uniqueTopicName()
    const records = `/v1/topics/${topic}/records`
    await sendPost(target(), `${records}?tag=a,b`, 'one')
    await sendPost(target(), `${records}?tags=a,b`, 'two')
    await sendPost(target(), `${records}?tags=c&tag=a&tag=x,y`, 'three')
    await sendJson(target(), 'POST', records, { value: 4, tags: ['a,b'] })
    const tags = (await fetchRecords(target(), records)).map((record) => record.tags)
    expect(tags).toEqual([['a,b'], ['a', 'b'], ['c', 'a', 'x,y'], ['a,b']])
    const read = async (query: string): Promise<number[]> =>
      (await fetchRecords(target(), `${records}?${query}`)).map(({ offset }) => offset)
    expect(await read('tag=a,b')).toEqual([0, 3])
    expect(await read('tag=a%2Cb&tag=c')).toEqual([0, 2, 3])
    expect(await read('tags=a,b')).toEqual([1, 2])
    expect(await read('tags=b&tag=x,y')).toEqual([1, 2])
    expectProblem(await sendGet(target(), `${records}?tag=`), 400, 'malformed')
  })

  test('rejects an empty produce body unless it is a tombstone or has an explicit binary content type', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    const records = `/v1/topics/${topic}/records`
    for (const address of [records, `/v1/topics/${topic}/partitions/0/records`, `${records}?key=k`]) {
      expectProblem(await sendPost(target(), address, '', {}), 422, 'invalid')
      expectProblem(await sendPost(target(), address, '', FORM_TYPE), 422, 'invalid')
    }
    expect((await sendPost(target(), `${records}?key=k&tombstone=true`, '')).status).toBe(200)
    const empty = await sendPost(target(), records, '', { 'content-type': 'application/octet-stream' })
    expect(empty.status).toBe(200)
    expect((await fetchRecords(target(), records)).map(({ offset, tombstone }) => [offset, tombstone])).toEqual([
      [0, true],
      [1, undefined],
    ])
  })

  test('an NDJSON body with only blank lines stores nothing and returns a usable cursor', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 2)
    const records = `/v1/topics/${topic}/records`
    for (const body of ['', '\n', '  \r\n\n']) {
      const answer = await sendPost(target(), records, body, NDJSON_CONTENT_TYPE)
      expect([answer.status, answer.json['count']]).toEqual([200, 0])
      const cursor = answer.json['cursor'] as string
      expect(await fetchRecords(target(), `${records}?cursor=${cursor}`)).toEqual([])
    }
    const { json } = await sendPost(target(), records, '', NDJSON_CONTENT_TYPE)
    await sendPost(target(), records, '1\n2\n', NDJSON_CONTENT_TYPE)
    expect(await fetchRecords(target(), `${records}?cursor=${json['cursor'] as string}`)).toHaveLength(2)
  })

  test('rejects an undocumented method with 405 and lists the allowed methods', async () => {
    for (const [method, path, allow] of [
      ['PUT', '/v1/records', 'GET, POST, OPTIONS'],
      ['DELETE', '/v1/brokers', 'GET, HEAD, OPTIONS'],
      ['POST', '/v1/brokers', 'GET, HEAD, OPTIONS'],
    ] as const) {
      const answer = await sendJson(target(), method, path, [])
      expectProblem(answer, 405, 'method-not-allowed')
      expect([path, answer.headers.get('allow')]).toEqual([path, allow])
    }
  })
})
