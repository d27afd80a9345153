// Tests producing: how each body format is interpreted, how records are partitioned, and the response fields.

import { expect, test } from 'bun:test'
import {
  sendRequest,
  createTopic,
  expectProblem,
  uniqueTopicName,
  sendGet,
  JSON_CONTENT_TYPE,
  NDJSON_CONTENT_TYPE,
  sendPost,
  fetchRecords,
  sendJson,
} from '../client.ts'
import { forEachTarget } from '../target.ts'

const FORM_TYPE = { 'content-type': 'application/x-www-form-urlencoded' }

forEachTarget((target) => {
  const records = (topic: string): string => `/v1/topics/${topic}/records`

  test('producing a raw value auto-creates the topic and returns the partition and offset', async () => {
    const topic = uniqueTopicName()
    const first = await sendPost(target(), records(topic), 'hello')
    expect(first.status).toBe(200)
    expect(first.json).toMatchObject({ topic, count: 1, as: 'raw', created: true })
    expect(first.json['partitions']).toEqual([
      { partition: 0, baseOffset: 0, lastOffset: 0, count: 1, appendedAt: expect.any(Number) },
    ])
    const second = await sendPost(target(), records(topic), 'world')
    expect(second.json['created']).toBeUndefined()
    const cursor = first.json['cursor'] as string
    expect((await fetchRecords(target(), `${records(topic)}?cursor=${cursor}`)).map(({ value }) => value)).toEqual([
      'world',
    ])
  })

  test('returns a binary value byte for byte as it was produced', async () => {
    const topic = uniqueTopicName()
    const bytes = Uint8Array.from({ length: 256 }, (_, i) => i)
    await sendPost(target(), records(topic), bytes, { 'content-type': 'image/png' })
    const [record] = await fetchRecords(target(), records(topic))
    expect(record).toMatchObject({ valueBase64: Buffer.from(bytes).toString('base64') })
    const value = await target().fetch(`/v1/topics/${topic}/partitions/0/records/0`)
    expect(new Uint8Array(await value.arrayBuffer())).toEqual(bytes)
    expect(value.headers.get('content-type')).toBe('image/png')
  })

  test('a raw record takes its key, tags, headers and timestamp from the request', async () => {
    const topic = uniqueTopicName()
    await sendPost(target(), `${records(topic)}?key=k%2F1&tags=a,b&timestamp=1700000000000`, 'v', {
      'naru-header-trace': 't1',
    })
    expect(await fetchRecords(target(), records(topic))).toEqual([
      {
        partition: 0,
        offset: 0,
        timestamp: 1_700_000_000_000,
        appendedAt: expect.any(Number),
        key: 'k/1',
        value: 'v',
        headers: { trace: 't1' },
        tags: ['a', 'b'],
      } as never,
    ])
  })

  test('a form-encoded produce body is stored as one raw or JSON value, but is rejected with 415 if it is a JSON object with a "records" list', async () => {
    const topic = uniqueTopicName()
    expect((await sendPost(target(), records(topic), 'a=b', FORM_TYPE)).json['as']).toBe('raw')
    expect((await sendPost(target(), records(topic), '{"a":1.50}', FORM_TYPE)).json['as']).toBe('json')
    expectProblem(await sendPost(target(), records(topic), '{"records":[]}', FORM_TYPE), 415, 'unsupported-media-type')
    expect((await sendGet(target(), records(topic))).text).toContain('"value":{"a":1.50}')
  })

  test("accepts a JSON record, array or envelope and preserves each value's exact bytes", async () => {
    const topic = uniqueTopicName()
    const bodies = [
      '{"value":{"z":1e2,"a":12345678901234567890}}',
      '[{"value":1.0},{"value":null}]',
      '{"records":[{"value":"x"}]}',
    ]
    for (const body of bodies)
      expect((await sendPost(target(), records(topic), body, JSON_CONTENT_TYPE)).json['as']).toBe('records')
    const { text } = await sendGet(target(), records(topic))
    for (const value of ['{"z":1e2,"a":12345678901234567890}', '1.0', 'null', '"x"'])
      expect(text).toContain(`"value":${value}`)
  })

  test('a tombstone requires a key and is read back without a value', async () => {
    const topic = uniqueTopicName()
    expect((await sendJson(target(), 'POST', records(topic), { key: 'k', tombstone: true })).status).toBe(200)
    expectProblem(await sendJson(target(), 'POST', records(topic), { tombstone: true }), 422, 'invalid')
    expect((await fetchRecords(target(), records(topic)))[0]).toMatchObject({ key: 'k', tombstone: true })
    expect((await sendGet(target(), `/v1/topics/${topic}/partitions/0/records/0`)).status).toBe(204)
  })

  test('the Naru-Key response header preserves a leading byte order mark', async () => {
    const topic = uniqueTopicName()
    await sendPost(target(), `/v1/topics/${topic}/records?key=%EF%BB%BFk`, 'v')
    const { headers } = await sendGet(target(), `/v1/topics/${topic}/partitions/0/records/0`)
    expect(headers.get('naru-key')).toBe('%EF%BB%BFk')
  })

  test('an NDJSON produce accepts one value or one full record per line, extracts keys and tags by JSON pointer and skips blank lines', async () => {
    const topic = uniqueTopicName()
    const lines = '{"user":{"id":7},"type":"a"}\n\r\n  \n{"user":{"id":"x"}}\n{"user":{"id":null}}'
    const path = `${records(topic)}?keyPointer=/user/id&tagPointer=/type`
    expect((await sendPost(target(), path, lines, NDJSON_CONTENT_TYPE)).json).toMatchObject({ count: 3, as: 'json' })
    const read = await fetchRecords(target(), records(topic))
    expect(read.map(({ key }) => key)).toEqual(['7', 'x', undefined])
    expect(read.map(({ tags }) => tags)).toEqual([['a'], undefined, undefined])
    const asRecords = await sendPost(
      target(),
      `${records(topic)}?format=record`,
      '{"key":"r","value":1}\n',
      NDJSON_CONTENT_TYPE,
    )
    expect(asRecords.json).toMatchObject({ count: 1, as: 'records' })
    expectProblem(await sendPost(target(), path, '{"user":{"id":[1]}}', NDJSON_CONTENT_TYPE), 422, 'invalid')
  })

  test('rejects a small NDJSON body with a malformed line, reports the line number and stores nothing', async () => {
    const topic = uniqueTopicName()
    const answer = await sendPost(target(), records(topic), '1\n\n2\n{oops\n3\n', NDJSON_CONTENT_TYPE)
    expectProblem(answer, 400, 'malformed')
    expect(answer.json['line']).toBe(4)
    expectProblem(await sendGet(target(), records(topic)), 404, 'unknown-topic')
  })

  test('routes equal keys to the same partition unless the URL names a partition', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 4)
    const keys = Array.from({ length: 20 }, (_, i) => `key-${i}`)
    for (const round of [1, 2]) {
      await sendJson(
        target(),
        'POST',
        records(topic),
        keys.map((key) => ({ key, value: round })),
      )
    }
    const read = await fetchRecords(target(), records(topic))
    const places = new Map<string, Set<number>>()
    for (const { key, partition } of read) places.set(key!, (places.get(key!) ?? new Set()).add(partition))
    expect([...places.values()].every((partitions) => partitions.size === 1)).toBe(true)
    expect(new Set([...places.values()].flatMap((partitions) => [...partitions])).size).toBeGreaterThan(1)
    const placed = await sendJson(target(), 'POST', `/v1/topics/${topic}/partitions/3/records`, {
      key: 'key-0',
      value: 3,
    })
    expect(placed.json['partitions']).toMatchObject([{ partition: 3 }])
  })

  test('producing to a specific partition does not auto-create the topic', async () => {
    expectProblem(
      await sendPost(target(), `/v1/topics/${uniqueTopicName()}/partitions/0/records`, 'x'),
      404,
      'unknown-topic',
    )
  })

  test('a produce with acks=0 returns 202 without offsets and stores the record', async () => {
    const topic = uniqueTopicName()
    const answer = await sendPost(target(), `${records(topic)}?acks=0`, 'x')
    expect([answer.status, answer.json]).toEqual([202, { topic, count: 1, as: 'raw', created: true }])
    expect(await fetchRecords(target(), `${records(topic)}?wait=5s`)).toHaveLength(1)
  })

  test('a produce with If-Match appends only if the next offset matches', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    const path = `/v1/topics/${topic}/partitions/0/records`
    expect((await sendPost(target(), path, 'a', { 'if-match': '"0"' })).status).toBe(200)
    const stale = await sendPost(target(), path, 'b', { 'if-match': '"0"' })
    expectProblem(stale, 412, 'offset-mismatch')
    expect([stale.json['nextOffset'], stale.headers.get('etag')]).toEqual([1, '"1"'])
    expectProblem(await sendPost(target(), path, 'b', { 'if-match': '0' }), 400, 'malformed')
    expectProblem(await sendPost(target(), records(topic), 'b', { 'if-match': '"1"' }), 400, 'malformed')
    expect(await fetchRecords(target(), records(topic))).toHaveLength(1)
  })

  test('does not mistake a query string ending in /v1/peer for the peer endpoint', async () => {
    const topic = uniqueTopicName()
    const answer = await sendPost(target(), `${records(topic)}?key=/v1/peer`, 'a')
    expect(answer.status).toBe(200)
    expect(await fetchRecords(target(), records(topic))).toMatchObject([{ key: '/v1/peer', value: 'a' }])
  })

  test('an idempotent producer gets the original offsets for a duplicate batch, and an error with the expected sequence number if it skips one', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    const { json } = await sendRequest(target(), 'POST', '/v1/producers')
    const path = `/v1/topics/${topic}/partitions/0/records`
    const as = (epoch: number, sequence: number): Record<string, string> => ({
      'producer-id': String(json['producerId']),
      'producer-epoch': String(epoch),
      'producer-seq': String(sequence),
    })
    const first = await sendPost(target(), path, 'a', as(0, 0))
    await sendPost(target(), path, 'b', as(0, 1))
    const repeat = await sendPost(target(), path, 'a', as(0, 0))
    expect([repeat.status, repeat.json['partitions']]).toEqual([200, first.json['partitions']])
    const gap = await sendPost(target(), path, 'z', as(0, 9))
    expectProblem(gap, 409, 'gap')
    expect(gap.json['expectedSeq']).toBe(2)
    expectProblem(await sendPost(target(), path, 'd', { 'producer-id': '1' }), 400, 'malformed')
    const streamed = { ...as(0, 2), 'content-type': 'application/x-ndjson', accept: 'application/x-ndjson' }
    expectProblem(await sendPost(target(), path, '1\n', streamed), 400, 'malformed')
    const large = `[${Array(11)
      .fill(`{"value":"${'x'.repeat(900 * 1024)}"}`)
      .join()}]`
    const tooMany = await sendPost(target(), path, large, { ...as(0, 2), 'content-type': 'application/json' })
    expectProblem(tooMany, 422, 'limit-reached')
    expect([tooMany.json['batches'], tooMany.json['batchesMax']]).toEqual([6, 5])
    expectProblem(await sendPost(target(), records(topic), 'd', as(0, 2)), 400, 'malformed')
    expect((await fetchRecords(target(), records(topic))).map(({ value }) => value)).toEqual(['a', 'b'])
  })

  test.each([1, 4_294_967_295])('a producer that raises its epoch to %d fences epoch 0', async (epoch) => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    const { json } = await sendRequest(target(), 'POST', '/v1/producers')
    const path = `/v1/topics/${topic}/partitions/0/records`
    const as = (epoch: number, seq: number): Record<string, string> => ({
      'producer-id': String(json['producerId']),
      'producer-epoch': String(epoch),
      'producer-seq': String(seq),
    })
    await sendPost(target(), path, 'a', as(0, 0))
    expect((await sendPost(target(), path, 'b', as(epoch, 0))).status).toBe(200)
    expectProblem(await sendPost(target(), path, 'stale', as(0, 1)), 409, 'fenced')
    expect((await fetchRecords(target(), records(topic))).map(({ value }) => value)).toEqual(['a', 'b'])
  })

  test('rejects a producer id that the broker never allocated', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    const { json } = await sendRequest(target(), 'POST', '/v1/producers')
    const path = `/v1/topics/${topic}/partitions/0/records`
    for (const id of [0, 7, Number(json['producerId']) + 1_000_000, Number.MAX_SAFE_INTEGER]) {
      const headers = { 'producer-id': String(id), 'producer-epoch': '0', 'producer-seq': '0' }
      expectProblem(await sendPost(target(), path, 'theirs', headers), 409, 'unknown-producer')
    }
    expect(await fetchRecords(target(), records(topic))).toEqual([])
  })
})
