// Tests content negotiation in all spellings that HTTP allows: media types, quality values and charsets. Also covers
// the query parameters that EventSource polyfills add.

import { expect, test } from 'bun:test'
import { sendRequest, createTopic, expectProblem, uniqueTopicName, sendGet, sendPost, fetchRecords } from '../client.ts'
import { forEachTarget, type ConformanceTarget } from '../target.ts'

const NDJSON_MEDIA_TYPE = 'application/x-ndjson'

/** Accept headers for a fetch and the expected content type. Null means a 406 response. */
const ACCEPT_HEADER_CASES: readonly [accept: string, type: string | null][] = [
  ['*/*', 'application/json'],
  ['application/*', 'application/json'],
  ['application/json, text/event-stream;q=0', 'application/json'],
  ['application/json, application/x-ndjson;q=0', 'application/json'],
  ['application/x-ndjson;q=0.4, application/json;q=0.5', 'application/json'],
  ['application/x-ndjson, application/json;q=0.5', NDJSON_MEDIA_TYPE],
  ['Application/X-NDJSON', NDJSON_MEDIA_TYPE],
  ['application/jsonl', NDJSON_MEDIA_TYPE],
  ['application/json; charset=utf-8', 'application/json'],
  ['application/json;odata=verbose;q=0.9, */*;q=0.1', 'application/json'],
  ['text/html, application/xhtml+xml, */*;q=0.8', 'application/json'],
  ['TEXT/event-stream', 'text/event-stream'],
  ['text/event-stream, */*;q=0.1', 'text/event-stream'],
  ['text/html', null],
  ['application/json;q=0, application/x-ndjson;q=0', null],
  ['*/*;q=0', null],
]

async function negotiateContentType(target: ConformanceTarget, path: string, accept: string): Promise<string | null> {
  const response = await target.fetch(path, { headers: { accept } })
  await response.body?.cancel()
  expect([accept, response.status]).toEqual([accept, response.status === 406 ? 406 : 200])
  return response.status === 406 ? null : response.headers.get('content-type')
}

forEachTarget((target) => {
  const records = (topic: string): string => `/v1/topics/${topic}/records`

  test('a fetch responds with the media type that has the highest Accept quality', async () => {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    for (const [accept, type] of ACCEPT_HEADER_CASES) {
      expect([accept, await negotiateContentType(target(), records(topic), accept)]).toEqual([accept, type])
    }
  })

  test('a produce responds with NDJSON only if the client prefers it to JSON', async () => {
    const topic = uniqueTopicName()
    const produce = async (accept: string): Promise<string | null> => {
      const headers = { 'content-type': NDJSON_MEDIA_TYPE, accept }
      const answer = await sendPost(target(), records(topic), '1\n', headers)
      return answer.headers.get('content-type')
    }
    expect(await produce('application/x-ndjson')).toBe(NDJSON_MEDIA_TYPE)
    expect(await produce('application/json, application/x-ndjson;q=0.1')).toBe('application/json')
    expect(await produce('application/json, application/x-ndjson;q=0')).toBe('application/json')
    expect(await produce('text/html')).toBe('application/json')
  })

  test('accepts UTF-8 aliases and ASCII as the charset and rejects other charsets with 415', async () => {
    const topic = uniqueTopicName()
    for (const type of ['application/json', NDJSON_MEDIA_TYPE]) {
      for (const charset of [
        'utf-8',
        'UTF-8',
        'utf8',
        'UTF8',
        '"utf-8"',
        '"UTF8"',
        'us-ascii',
        'US-ASCII',
        '"ascii"',
      ]) {
        const body = type === NDJSON_MEDIA_TYPE ? '1\n' : '{"value":1}'
        const answer = await sendPost(target(), records(topic), body, { 'content-type': `${type}; charset=${charset}` })
        expect([type, charset, answer.status]).toEqual([type, charset, 200])
      }
      for (const charset of ['latin1', 'iso-8859-1', 'utf-16', 'no-such']) {
        const answer = await sendPost(target(), records(topic), '1\n', {
          'content-type': `${type}; charset=${charset}`,
        })
        expectProblem(answer, 415, 'unsupported-media-type')
      }
    }
    const headers = { 'content-type': 'application/json; charset=latin1' }
    const control = await sendRequest(target(), 'PUT', `/v1/topics/${uniqueTopicName()}`, {
      body: '{"partitions":1}',
      headers,
    })
    expectProblem(control, 415, 'unsupported-media-type')
  })

  test('treats the JSON Lines media types as NDJSON', async () => {
    for (const type of [
      'application/ndjson',
      'application/jsonl',
      'application/x-jsonlines',
      'Application/JSONL; charset=utf8',
    ]) {
      const topic = uniqueTopicName()
      const answer = await sendPost(target(), records(topic), '{"a":1}\n{"a":2}\n', { 'content-type': type })
      expect([type, answer.status, answer.json['count']]).toEqual([type, 200, 2])
      const values = (await fetchRecords(target(), records(topic))).map(({ value }) => value)
      expect(values).toEqual([{ a: 1 }, { a: 2 }])
    }
  })

  test('rejects Kafka REST, multipart and JSON sequence bodies with 415 and suggests an alternative', async () => {
    const topic = uniqueTopicName()
    const envelopes: readonly [type: string, hint: string][] = [
      ['application/vnd.kafka.json.v2+json', 'application/json'],
      ['application/vnd.kafka.binary.v2+json; charset=utf-8', 'application/json'],
      ['multipart/form-data; boundary=x', '--data-binary'],
      ['Multipart/Mixed; boundary=x', '--data-binary'],
      ['application/json-seq', 'application/x-ndjson'],
    ]
    for (const [type, hint] of envelopes) {
      const answer = await sendPost(target(), records(topic), '{"records":[{"value":1}]}', { 'content-type': type })
      expectProblem(answer, 415, 'unsupported-media-type')
      expect(answer.json['detail']).toContain(hint)
    }
    expectProblem(await sendGet(target(), `/v1/topics/${topic}`), 404, 'unknown-topic')
    const raw = await sendPost(target(), records(topic), 'as it is', { 'content-type': 'application/x-protobuf' })
    expect([raw.status, raw.json['as']]).toEqual([200, 'raw'])
  })

  test('resumes an event stream from the lastEventId parameter of an EventSource polyfill', async () => {
    const topic = uniqueTopicName()
    const firstCursor = (await sendPost(target(), records(topic), 'one')).json['cursor']
    expect(firstCursor).toBeString()
    await sendPost(target(), records(topic), 'two')
    const eventsFrom = async (query: string, headers: Record<string, string> = {}): Promise<string> => {
      const response = await target().fetch(`${records(topic)}/stream?${query}`, { headers })
      expect([query, response.status]).toEqual([query, 200])
      let text = ''
      const reader = response.body!.getReader()
      while (!text.includes('"two"')) text += new TextDecoder().decode((await reader.read()).value)
      await reader.cancel()
      return text
    }
    expect(await eventsFrom('lastEventId=&_=1690000000000')).toContain('"one"')
    expect(await eventsFrom(`lastEventId=${String(firstCursor)}&_=1690`)).not.toContain('"one"')
    // The Last-Event-ID header is more recent than the URL parameter, so it takes precedence.
    expect(await eventsFrom('lastEventId=0.0&from=earliest', { 'last-event-id': String(firstCursor) })).not.toContain(
      '"one"',
    )
  })
})
