// Tests that invalid requests are rejected with a status, a code and the location of the error, and have no effect.

import { expect, test } from 'bun:test'
import {
  sendRequest,
  createTopic,
  expectProblem,
  uniqueTopicName,
  sendGet,
  JSON_CONTENT_TYPE,
  NDJSON_CONTENT_TYPE,
  createChunkedBody,
  sendPost,
  fetchRecords,
} from '../client.ts'
import { forEachTarget } from '../target.ts'

const MIB = 1024 * 1024

interface BadBody {
  readonly what: string
  readonly body: string | Uint8Array
  readonly type?: Record<string, string>
  readonly status: number
  readonly code: string
  readonly pointer?: string
}

const deep = `${'['.repeat(300)}${']'.repeat(300)}`

const badBodies: readonly BadBody[] = [
  { what: 'truncated JSON', body: '{"value":', status: 400, code: 'malformed' },
  { what: 'JSON with a trailing comma', body: '[{"value":1},]', status: 400, code: 'malformed' },
  { what: 'JSON with a leading zero', body: '{"value":01}', status: 400, code: 'malformed' },
  { what: 'no body', body: '', status: 400, code: 'malformed' },
  { what: 'invalid UTF-8', body: Uint8Array.of(0x7b, 0xff, 0x7d), status: 400, code: 'malformed' },
  { what: 'JSON that is nested too deeply', body: `{"value":${deep}}`, status: 400, code: 'malformed' },
  { what: 'a body that is a number', body: '5', status: 422, code: 'invalid' },
  { what: 'a record without a value', body: '{"key":"k"}', status: 422, code: 'invalid', pointer: '/value' },
  { what: 'an unknown field', body: '{"value":1,"vlaue":2}', status: 422, code: 'invalid', pointer: '/vlaue' },
  {
    what: 'a non-string key',
    body: '[{"value":1},{"value":2,"key":7}]',
    status: 422,
    code: 'invalid',
    pointer: '/1/key',
  },
  {
    what: 'a record with two value fields',
    body: '{"records":[{"value":1,"valueBase64":"AA=="}]}',
    status: 422,
    code: 'invalid',
    pointer: '/records/0/valueBase64',
  },
  { what: 'invalid base64', body: '{"valueBase64":"*"}', status: 422, code: 'invalid', pointer: '/valueBase64' },
  {
    what: 'a non-string header',
    body: '{"value":1,"headers":{"a":1}}',
    status: 422,
    code: 'invalid',
    pointer: '/headers/a',
  },
  { what: 'an empty tag', body: '{"value":1,"tags":[""]}', status: 422, code: 'invalid', pointer: '/tags/0' },
  {
    what: 'a timestamp in seconds',
    body: '{"value":1,"timestamp":1700000000}',
    status: 422,
    code: 'invalid',
    pointer: '/timestamp',
  },
  { what: 'a non-array records field', body: '{"records":{}}', status: 422, code: 'invalid', pointer: '/records' },
  { what: 'an oversized record', body: `{"value":"${'x'.repeat(MIB)}"}`, status: 413, code: 'record-too-large' },
  {
    what: 'an oversized key',
    body: `{"value":1,"key":"${'k'.repeat(40_000)}"}`,
    status: 413,
    code: 'record-too-large',
  },
  {
    what: 'a CloudEvent without attributes',
    body: '{}',
    type: { 'content-type': 'application/cloudevents+json' },
    status: 422,
    code: 'invalid',
    pointer: '/specversion',
  },
  {
    what: 'binary batches sent to the records route',
    body: 'x',
    type: { 'content-type': 'application/vnd.naru.batch' },
    status: 415,
    code: 'unsupported-media-type',
  },
  {
    what: 'an unsupported charset',
    body: '{"value":1}',
    type: { 'content-type': 'application/json; charset=latin1' },
    status: 415,
    code: 'unsupported-media-type',
  },
  {
    what: 'an unsupported content coding',
    body: 'x',
    type: { 'content-encoding': 'compress' },
    status: 415,
    code: 'unsupported-media-type',
  },
  {
    what: 'two values on one NDJSON line',
    body: '1\n2 3\n',
    type: NDJSON_CONTENT_TYPE,
    status: 400,
    code: 'malformed',
  },
]

const badQueries: readonly [query: string, status: number, code: string][] = [
  ['limit=0', 400, 'malformed'],
  ['limit=1e3', 400, 'malformed'],
  ['limit=100001', 400, 'malformed'],
  ['wait=5', 400, 'malformed'],
  ['wait=5x', 400, 'malformed'],
  ['wait=61s', 400, 'malformed'],
  ['maxBytes=1024', 400, 'malformed'],
  ['maxBytes=1KB', 400, 'malformed'],
  ['maxBytes=9MiB', 400, 'malformed'],
  ['from=middle', 400, 'malformed'],
  ['from=-', 400, 'malformed'],
  ['from=earliest&cursor=0.1', 400, 'malformed'],
  ['from=earliest&from=latest', 400, 'malformed'],
  ['until=never', 400, 'malformed'],
  ['clamp=yes', 400, 'malformed'],
  ['tags=a,,b', 400, 'malformed'],
  ['cursor=%zz', 400, 'malformed'],
  ['form=latest', 400, 'unknown-parameter'],
  ['From=latest', 400, 'unknown-parameter'],
  ['isolation=read_committed', 400, 'malformed'],
]

const badProduceQueries: readonly [query: string, status: number, code: string][] = [
  ['acks=2', 400, 'malformed'],
  ['timeout=5', 400, 'malformed'],
  ['keyPointer=/a', 400, 'malformed'],
  ['split=words', 400, 'malformed'],
  ['tombstone=true', 422, 'invalid'],
  ['timestamp=yesterday', 400, 'malformed'],
  ['ky=a', 400, 'unknown-parameter'],
  ['ttl=10', 400, 'malformed'],
  ['deliverAt=@0', 400, 'unknown-parameter'],
]

/** Invalid topic names. Names that consist only of dots are removed by path normalization; see the raw HTTP tests. */
const badNames = ['...%2f', 'a%2fb', 'a%00b', 'a%20b', 'a%0ab', '%C3%A4', 'n'.repeat(300), 'a:b', 'a+b', '%ff']

forEachTarget((target) => {
  for (const { what, body, type = JSON_CONTENT_TYPE, status, code, pointer } of badBodies) {
    test(`rejects an invalid produce body and creates no topic: ${what}`, async () => {
      const topic = uniqueTopicName()
      const answer = await sendPost(target(), `/v1/topics/${topic}/records`, body, type)
      expectProblem(answer, status, code)
      if (pointer !== undefined) expect(answer.json['errors']).toMatchObject([{ pointer }])
      expectProblem(await sendGet(target(), `/v1/topics/${topic}`), 404, 'unknown-topic')
    })
  }

  test('rejects invalid fetch query parameters and suggests the nearest valid name', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    for (const [query, status, code] of badQueries) {
      const answer = await sendGet(target(), `/v1/topics/${topic}/records?${query}`)
      expect([query, answer.status, answer.json['code']]).toEqual([query, status, code])
      expectProblem(answer, status, code)
    }
    expect((await sendGet(target(), `/v1/topics/${topic}/records?form=latest`)).json['nearest']).toBe('from')
  })

  test('rejects invalid produce query parameters and stores no records', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    for (const [query, status, code] of badProduceQueries) {
      const answer = await sendPost(target(), `/v1/topics/${topic}/records?${query}`, 'x')
      expect([query, answer.status, answer.json['code']]).toEqual([query, status, code])
    }
    expect(await fetchRecords(target(), `/v1/topics/${topic}/records`)).toEqual([])
  })

  test('rejects invalid and internal topic names without creating a topic', async () => {
    for (const name of badNames) {
      for (const answer of [
        await sendPost(target(), `/v1/topics/${name}/records`, 'x'),
        await sendGet(target(), `/v1/topics/${name}/records`),
        await sendRequest(target(), 'PUT', `/v1/topics/${name}`),
      ]) {
        expect([name, [400, 422].includes(answer.status)]).toEqual([name, true])
        expect([name, answer.json['code']]).toEqual([name, expect.stringMatching(/^(malformed|invalid)$/)])
      }
    }
    const internal = [
      await sendPost(target(), '/v1/topics/__naru-internal/records', 'x'),
      await sendRequest(target(), 'PUT', '/v1/topics/__naru-internal'),
    ]
    for (const answer of internal) expectProblem(answer, 403, 'internal-topic')
    const listed = await sendGet(target(), '/v1/topics?prefix=__naru-internal')
    expect(listed.json['topics']).toEqual([])
  })

  test('rejects an oversized body with 413, whether it has a Content-Length or is chunked', async () => {
    const topic = uniqueTopicName()
    const big = new Uint8Array(17 * MIB)
    expectProblem(await sendPost(target(), `/v1/topics/${topic}/records`, big), 413, 'body-too-large')
    const chunks = Array.from({ length: 17 }, () => new Uint8Array(MIB))
    expectProblem(
      await sendPost(target(), `/v1/topics/${topic}/records`, createChunkedBody(chunks)),
      413,
      'body-too-large',
    )
    expectProblem(
      await sendRequest(target(), 'PUT', `/v1/topics/${topic}`, {
        body: new Uint8Array(2 * MIB),
        headers: JSON_CONTENT_TYPE,
      }),
      413,
      'body-too-large',
    )
    expectProblem(await sendGet(target(), `/v1/topics/${topic}`), 404, 'unknown-topic')
  })

  test('rejects a JSON body with a __proto__ field at any level or with excessive nesting', async () => {
    const topic = uniqueTopicName()
    const bodies = [
      '{"__proto__":{"partitions":4}}',
      '{"config":{"__proto__":{"retentionMs":1}}}',
      '{"config":{"__proto__":5}}',
    ]
    for (const body of [...bodies, '{"config":{"\\u005f_proto__":5}}']) {
      const answer = await sendRequest(target(), 'PUT', `/v1/topics/${topic}`, { body, headers: JSON_CONTENT_TYPE })
      expectProblem(answer, 422, 'invalid')
      expect(answer.text).toContain('__proto__')
    }
    const deep = await sendRequest(target(), 'PUT', `/v1/topics/${topic}`, {
      body: '['.repeat(30_000),
      headers: JSON_CONTENT_TYPE,
    })
    expectProblem(deep, 400, 'malformed')
    const nested = `${'['.repeat(20_000)}${']'.repeat(20_000)}`
    expectProblem(
      await sendRequest(target(), 'PUT', `/v1/topics/${topic}`, { body: nested, headers: JSON_CONTENT_TYPE }),
      422,
      'invalid',
    )
    expectProblem(await sendGet(target(), `/v1/topics/${topic}`), 404, 'unknown-topic')
  })

  test('returns 404 for unknown paths and 405 with an Allow header for unsupported methods', async () => {
    for (const path of [
      '/nothing',
      '/v1',
      '/v2/topics',
      '/v1/topics/a/record',
      '/v1/topics/a/records/',
      '/etc/passwd',
      '/v1/topics/',
      '/v1/brokers/1/nope',
      '/v1/reassignments/nope',
    ]) {
      expectProblem(await sendGet(target(), path), 404, 'not-found')
    }
    const wrong: [method: string, path: string, allow: string][] = [
      ['POST', '/v1/topics', 'GET, HEAD, OPTIONS'],
      ['DELETE', '/v1/topics/a/records', 'GET, POST, OPTIONS'],
      ['HEAD', '/v1/topics/a/records', 'GET, POST, OPTIONS'],
      ['PUT', '/healthz', 'GET, HEAD, OPTIONS'],
      ['PATCH', '/v1/topics/a/partitions/0/batches', 'GET, POST, OPTIONS'],
    ]
    for (const [method, path, allow] of wrong) {
      const answer = await sendRequest(target(), method, path)
      expect([method, path, answer.status, answer.headers.get('allow')]).toEqual([method, path, 405, allow])
    }
    const options = await sendRequest(target(), 'OPTIONS', '/v1/topics')
    expect([options.status, options.headers.get('allow')]).toEqual([204, 'GET, HEAD, OPTIONS'])
  })

  test('HEAD returns the same status and content type as GET for health checks, metrics, the console and API resources', async () => {
    for (const path of ['/readyz', '/healthz', '/metrics', '/', '/v1/topics', '/v1/groups', '/v1/topics/absent']) {
      const [head, get] = [await sendRequest(target(), 'HEAD', path), await sendGet(target(), path)]
      expect([path, head.status, head.headers.get('content-type')]).toEqual([
        path,
        get.status,
        get.headers.get('content-type'),
      ])
    }
  })

  test('rejects a non-JSON body on a JSON route, and any body on a route that accepts no body', async () => {
    const topic = uniqueTopicName()
    const form = { 'content-type': 'application/x-www-form-urlencoded' }
    expectProblem(
      await sendRequest(target(), 'PUT', `/v1/topics/${topic}`, { body: '{}', headers: form }),
      415,
      'unsupported-media-type',
    )
    expectProblem(
      await sendRequest(target(), 'PUT', `/v1/topics/${topic}`, { body: '{', headers: JSON_CONTENT_TYPE }),
      400,
      'malformed',
    )
    expectProblem(
      await sendRequest(target(), 'DELETE', `/v1/topics/${topic}`, { body: '{}', headers: JSON_CONTENT_TYPE }),
      400,
      'malformed',
    )
  })
})
