// Tests the key routes of topics that have a key index.

import { expect, test } from 'bun:test'
import {
  createChunkedBody,
  expectProblem,
  JSON_CONTENT_TYPE,
  NDJSON_CONTENT_TYPE,
  sendGet,
  sendJson,
  sendPost,
  sendRequest,
  type TestResponse,
  uniqueTopicName,
} from '../client.ts'
import { forEachTarget } from '../target.ts'

forEachTarget((target) => {
  async function createIndexedTopic(partitions = 3): Promise<string> {
    const path = `/v1/topics/${uniqueTopicName()}`
    expect((await sendJson(target(), 'PUT', path, { partitions, config: { keyIndex: 'on' } })).status).toBe(201)
    return path
  }
  const get = (path: string, headers: Record<string, string> = {}) => sendGet(target(), path, headers)
  const put = (path: string, body: string, headers: Record<string, string> = {}) =>
    sendRequest(target(), 'PUT', path, { body, headers })
  const remove = (path: string, headers: Record<string, string> = {}) =>
    sendRequest(target(), 'DELETE', path, { headers })
  const etagOf = (response: TestResponse): string => {
    expect([response.status, response.text]).toEqual([200, response.text])
    return response.headers.get('etag')!
  }

  test('returns the newest value of a key with its media type and ETag, and 404 after a tombstone', async () => {
    const topic = await createIndexedTopic()
    const key = `${topic}/keys/a`
    expectProblem(await get(key), 404, 'key-not-found')
    const first = etagOf(await put(key, '{"records": 1}', JSON_CONTENT_TYPE))
    const read = await get(key)
    expect([etagOf(read), read.json, read.headers.get('naru-offset')]).toEqual([first, { records: 1 }, '0'])
    expect((await get(key, { 'if-none-match': first })).status).toBe(304)
    for (const type of ['text/html', 'application/x-ndjson']) {
      etagOf(await put(key, '1\n2\n', { 'content-type': type }))
      const typed = await get(key)
      expect([typed.text, typed.headers.get('content-type')]).toEqual(['1\n2\n', type])
      expect(typed.headers.get('content-security-policy')).toContain('sandbox')
    }
    await sendPost(target(), `${topic}/records?key=a`, 'produced')
    expect((await get(key)).text).toBe('produced')
    etagOf(await remove(key))
    expectProblem(await get(key), 404, 'key-not-found')
  })

  test('writes only if the condition is met, and reports the current ETag otherwise', async () => {
    const key = `${await createIndexedTopic()}/keys/a`
    const absent = await put(key, '0', { 'if-match': '*' })
    expectProblem(absent, 412, 'precondition-failed')
    expect(absent.json['etag']).toBeNull()
    const first = etagOf(await put(key, '1', { 'if-none-match': '*' }))
    const exists = await put(key, '2', { 'if-none-match': '*' })
    expectProblem(exists, 412, 'precondition-failed')
    expect([exists.json['etag'], exists.headers.get('etag')]).toEqual([first, first])
    const second = etagOf(await put(key, '2', { 'if-match': `"a,b", W/${first}` }))
    expectProblem(await put(key, '3', { 'if-match': first }), 412, 'precondition-failed')
    expectProblem(await remove(key, { 'if-match': first }), 412, 'precondition-failed')
    for (const header of [second.slice(1, -1), `${second} x`, '', `*, ${second}`])
      expectProblem(await put(key, '3', { 'if-match': header }), 400, 'malformed')
    const tombstone = etagOf(await remove(key, { 'if-match': second }))
    expectProblem(await put(key, '3', { 'if-match': tombstone }), 412, 'precondition-failed')
    etagOf(await put(key, '3', { 'if-none-match': '*' }))
  })

  test('accepts exactly one of several concurrent writes with the same condition', async () => {
    const key = `${await createIndexedTopic()}/keys/a`
    const etag = etagOf(await put(key, 'first'))
    const responses = await Promise.all(Array.from({ length: 12 }, (_, i) => put(key, `${i}`, { 'if-match': etag })))
    expect(responses.map(({ status }) => status).sort((a, b) => a - b)).toEqual([200, ...Array(11).fill(412)])
    expect((await get(key)).text).toBe(String(responses.findIndex(({ status }) => status === 200)))
  })

  test('returns the original result for a retry whose condition its own write has made false', async () => {
    const topic = await createIndexedTopic()
    const headers = { 'if-none-match': '*', 'idempotency-key': 'once' }
    const first = etagOf(await put(`${topic}/keys/a`, '1', headers))
    etagOf(await put(`${topic}/keys/a`, '2'))
    const retry = await put(`${topic}/keys/a`, '1', headers)
    expect([etagOf(retry), retry.headers.get('idempotency-replayed')]).toEqual([first, 'true'])
    expectProblem(await put(`${topic}/keys/a`, 'other', headers), 422, 'key-conflict')
    expect((await get(`${topic}/keys/a`)).text).toBe('2')
    expect((await put(`${topic}/keys/b`, '1', headers)).headers.get('idempotency-replayed')).toBeNull()
  })

  test('appends several records under one condition, or none of them', async () => {
    const topic = await createIndexedTopic()
    const append = (records: object[], headers = {}) =>
      sendPost(target(), `${topic}/keys/a/records`, JSON.stringify({ records }), { ...JSON_CONTENT_TYPE, ...headers })
    const appended = await append([{ value: 1 }, { key: 'a', value: 2 }], { 'if-none-match': '*' })
    expect(appended.json).toMatchObject({ count: 2, partitions: [{ baseOffset: 0, lastOffset: 1 }] })
    expectProblem(await append([{ value: 3 }], { 'if-none-match': '*' }), 412, 'precondition-failed')
    expectProblem(await append([{ value: 3 }, { key: 'b', value: 4 }]), 422, 'invalid')
    expectProblem(await append([{ value: 3 }, { value: 4, ttlMs: 60_000 }]), 422, 'invalid')
    expect((await append([{ value: 3, delayMs: 60_000 }])).json['code']).toBe('unsupported')
    expect((await append([])).json['outcome']).toBe('none')
    const read = await get(`${topic}/keys/a`)
    expect([etagOf(read), read.text]).toEqual([etagOf(appended), '2'])
  })

  test('long-polls until a key exists, changes or is deleted, and times out with 304 or 404', async () => {
    const key = `${await createIndexedTopic()}/keys/a`
    expectProblem(await get(`${key}?wait=20ms`), 404, 'key-not-found')
    const created = get(`${key}?wait=60s`)
    const first = etagOf(await put(key, '1'))
    expect(etagOf(await created)).toBe(first)
    expect((await get(`${key}?wait=20ms`, { 'if-none-match': first })).status).toBe(304)
    const changed = get(`${key}?wait=60s`, { 'if-none-match': first })
    const second = etagOf(await put(key, '2'))
    expect((await changed).text).toBe('2')
    const deleted = get(`${key}?wait=60s`, { 'if-none-match': second })
    etagOf(await remove(key))
    expectProblem(await deleted, 404, 'key-not-found')
    const expiring = etagOf(await put(`${key}?ttl=100ms`, '3'))
    expectProblem(await get(`${key}?wait=60s`, { 'if-none-match': expiring }), 404, 'key-not-found')
  })

  test('addresses keys with any bytes, and lists them in pages', async () => {
    const topic = await createIndexedTopic()
    const texts = ['a/b', 'a%2Fb', '100%', 'a b+c?#', 'é', 'records', 'a.b', 'k'.repeat(2_000)]
    for (const text of texts) etagOf(await put(`${topic}/keys/${encodeURIComponent(text)}`, text))
    for (const text of texts) expect((await get(`${topic}/keys/${encodeURIComponent(text)}`)).text).toBe(text)
    etagOf(await put(`${topic}/keys/Li4?keyEncoding=base64url`, 'dots'))
    const binary = etagOf(await put(`${topic}/keys/%FF%00`, 'binary'))
    expect((await get(`${topic}/keys/_wA?keyEncoding=base64url`)).text).toBe('binary')
    expectProblem(await get(`${topic}/keys/a%2`), 400, 'malformed')
    expectProblem(await get(`${topic}/keys/*?keyEncoding=base64url`), 400, 'malformed')
    await put(`${topic}/keys/gone`, '1')
    await remove(`${topic}/keys/gone`)
    await sendPost(target(), `${topic}/records`, 'without a key')
    const listed: { key: string }[] = []
    for (let query = ''; ;) {
      const { json } = await get(`${topic}/keys?limit=3${query}`)
      expect((json['keys'] as []).length).toBeLessThanOrEqual(3)
      listed.push(...(json['keys'] as []))
      if (json['cursor'] === null) break
      query = `&cursor=${json['cursor'] as string}`
    }
    expect(listed.map(({ key }) => key).sort()).toEqual([...texts, '..', '_wA'].sort())
    expect(listed.find(({ key }) => key === '_wA')).toMatchObject({ keyEncoding: 'base64url', etag: binary })
    expectProblem(await get(`${topic}/keys?cursor=x`), 400, 'malformed')
  })

  test('indexes existing records when the setting is enabled, and rejects key requests while it is off', async () => {
    const topic = `/v1/topics/${uniqueTopicName()}`
    expectProblem(await put(`${topic}/keys/a`, '1'), 404, 'unknown-topic')
    await sendPost(target(), `${topic}/records?key=a`, 'old')
    expectProblem(await get(`${topic}/keys/a`), 409, 'key-index-off')
    expectProblem(await put(`${topic}/keys/a`, '1'), 409, 'key-index-off')
    expect((await sendJson(target(), 'PATCH', topic, { config: { keyIndex: 'on' } })).status).toBe(200)
    expect((await get(`${topic}/keys/a`)).text).toBe('old')
  })

  test('indexes only committed transactions when the setting is enabled, also if one is still open', async () => {
    const topic = `/v1/topics/${uniqueTopicName()}`
    await sendPost(target(), `${topic}/records?key=aborted`, 'plain')
    const ends: string[] = []
    for (const [key, end] of [
      ['committed', 'commit'],
      ['aborted', 'abort'],
      ['open', 'commit'],
    ]) {
      const { transaction } = (await sendJson(target(), 'POST', '/v1/transactions', {})).json as { transaction: string }
      expect((await sendPost(target(), `${topic}/records?key=${key}&transaction=${transaction}`, key)).status).toBe(200)
      ends.push(`/v1/transactions/${transaction}/${end}`)
    }
    await sendRequest(target(), 'POST', ends[0])
    await sendJson(target(), 'PATCH', topic, { config: { keyIndex: 'on' } })
    for (const end of ends.slice(1)) expect((await sendRequest(target(), 'POST', end)).status).toBe(200)
    const values = await Promise.all(
      ['committed', 'aborted', 'open'].map((key) => get(`${topic}/keys/${key}?wait=60s`)),
    )
    expect(values.map(({ text }) => text)).toEqual(['committed', 'plain', 'open'])
  })

  test('indexes records that are streamed, sent with relaxed acks or delivered to a webhook', async () => {
    const topic = await createIndexedTopic()
    const lines = createChunkedBody(['{"id":"streamed"}\n'])
    await sendPost(target(), `${topic}/records?keyPointer=/id`, lines, NDJSON_CONTENT_TYPE)
    for (const acks of ['0', '1']) await sendPost(target(), `${topic}/records?key=acks${acks}&acks=${acks}`, 'x')
    const { json } = await sendJson(target(), 'PUT', `${topic}/webhooks/hook`, { keyPointer: '/id' })
    await sendJson(target(), 'POST', /\/hooks\/.*/.exec(json['url'] as string)![0], { id: 'hooked' })
    for (const key of ['streamed', 'acks0', 'acks1', 'hooked']) etagOf(await get(`${topic}/keys/${key}?wait=20s`))
  })

  test('does not match an ETag of a deleted topic that had the same name', async () => {
    const topic = await createIndexedTopic(1)
    const old = etagOf(await put(`${topic}/keys/a`, '1'))
    await remove(topic)
    await sendJson(target(), 'PUT', topic, { partitions: 1, config: { keyIndex: 'on' } })
    etagOf(await put(`${topic}/keys/a`, '1'))
    expectProblem(await put(`${topic}/keys/a`, '2', { 'if-match': old }), 412, 'precondition-failed')
  })

  test('rejects transactions, keys in other partitions and changes to the partitions', async () => {
    const topic = await createIndexedTopic()
    const records = [{ topic: topic.split('/').at(-1), key: 'a', value: 1 }]
    expect((await sendJson(target(), 'POST', '/v1/records', { records })).json['code']).toBe('unsupported')
    const codes = []
    for (const partition of [0, 1, 2])
      codes.push((await sendPost(target(), `${topic}/partitions/${partition}/records?key=a`, 'x')).json['code'])
    expect(codes.filter((code) => code !== undefined)).toEqual(['invalid', 'invalid'])
    const delayed = []
    for (const partition of [0, 1, 2])
      delayed.push(
        (await sendPost(target(), `${topic}/partitions/${partition}/records?key=b&delay=1ms`, 'late')).status,
      )
    expect([delayed.sort((a, b) => a - b), (await get(`${topic}/keys/b?wait=60s`)).text]).toEqual([
      [202, 422, 422],
      'late',
    ])
    expectProblem(await sendJson(target(), 'POST', `${topic}/partitions`, { count: 4 }), 422, 'invalid')
    expectProblem(await sendJson(target(), 'POST', `${topic}/partitions/1/retire`, { afterMs: 0 }), 422, 'invalid')
  })
})
