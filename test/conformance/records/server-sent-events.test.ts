// Tests server-sent events: which requests open a stream, its start position, and the status codes for invalid
// requests.

import { expect, test } from 'bun:test'
import { ServerSentEventSchema } from '../../../src/edge/frontends/subscriptions/index.ts'
import { uniqueTopicName, sendGet, sendPost } from '../client.ts'
import { forEachTarget, type ConformanceTarget } from '../target.ts'

interface StreamEvent {
  type: string
  cursor?: string
  records?: { value: unknown }[]
  [member: string]: unknown
}

/** Asserts that an event's data matches the documented schema and returns it. */
function expectDocumentedEvent(data: unknown): StreamEvent {
  const { error } = ServerSentEventSchema.safeParse(data)
  expect(error?.issues ?? []).toEqual([])
  return data as StreamEvent
}

/** Reads `count` events from a stream and then cancels it. */
async function readEvents(response: Response, count: number): Promise<StreamEvent[]> {
  expect([response.status, response.headers.get('content-type')]).toEqual([200, 'text/event-stream'])
  const reader = response.body!.getReader()
  const decoder = new TextDecoder()
  const events: StreamEvent[] = []
  let text = ''
  while (events.length < count) {
    const { done, value } = await reader.read()
    if (done) break
    text += decoder.decode(value, { stream: true })
    for (let end = text.indexOf('\n\n'); end >= 0; end = text.indexOf('\n\n')) {
      const data = /^data: (.*)$/m.exec(text.slice(0, end))
      if (data !== null) events.push(expectDocumentedEvent(JSON.parse(data[1])))
      text = text.slice(end + 2)
    }
  }
  await reader.cancel()
  return events
}

const valuesOf = (events: readonly StreamEvent[]): unknown[] =>
  events.flatMap(({ records }) => records ?? []).map(({ value }) => value)

async function stream(
  target: ConformanceTarget,
  path: string,
  headers: Record<string, string> = {},
): Promise<Response> {
  return target.fetch(path, { headers })
}

forEachTarget((target) => {
  async function topicWith(values: readonly unknown[]): Promise<string> {
    const topic = uniqueTopicName()
    const body = JSON.stringify(values.map((value) => ({ value })))
    const produced = await sendPost(target(), `/v1/topics/${topic}/records`, body, {
      'content-type': 'application/json',
    })
    expect(produced.status).toBe(200)
    return topic
  }

  test('every records endpoint returns an event stream if the client accepts text/event-stream', async () => {
    const topic = await topicWith([1, 2])
    const accept = { accept: 'text/event-stream' }
    for (const path of [`/v1/topics/${topic}/records/stream`, `/v1/records/stream?topics=${topic}`]) {
      expect(valuesOf(await readEvents(await stream(target(), path), 2))).toEqual([1, 2])
    }
    for (const path of [
      `/v1/topics/${topic}/records`,
      `/v1/topics/${topic}/partitions/0/records`,
      `/v1/records?topics=${topic}`,
    ]) {
      const events = await readEvents(await stream(target(), path, accept), 2)
      expect(events.map(({ type }) => type)).toEqual(['position', 'records'])
    }
  })

  test('an event stream starts at the Last-Event-ID header if present, otherwise at the "cursor" parameter, otherwise at the "from" parameter', async () => {
    const topic = await topicWith([0, 1, 2, 3])
    const path = `/v1/topics/${topic}/records/stream`
    const begin = async (query: string, headers: Record<string, string> = {}): Promise<unknown> =>
      valuesOf(await readEvents(await stream(target(), path + query, headers), 2))
    expect(await begin('?from=-1')).toEqual([3])
    expect(await begin('?from=-1&cursor=0.2')).toEqual([2, 3])
    expect(await begin('?from=-1&cursor=0.2', { 'last-event-id': '0.1' })).toEqual([1, 2, 3])
    expect(await begin('?from=-1&cursor=0.2', { 'last-event-id': '' })).toEqual([2, 3])
  })

  test('a stream with an out-of-range cursor sends a reset event instead of failing', async () => {
    const topic = await topicWith([0, 1, 2])
    const [, reset] = await readEvents(await stream(target(), `/v1/topics/${topic}/records/stream?cursor=0.7`), 2)
    expect(reset).toMatchObject({ type: 'reset', topic, partition: 0, from: 7, to: 3, reason: 'beyond-end' })
  })

  test('rejects an invalid stream request with a 4xx status, which stops an EventSource from reconnecting', async () => {
    const topic = await topicWith([0])
    const path = `/v1/topics/${topic}/records/stream`
    const wrong: [query: string, status: number, code: string][] = [
      [`${path}?cursor=nonsense`, 400, 'malformed'],
      [`${path}?from=now`, 400, 'malformed'],
      [`${path}?form=latest`, 400, 'unknown-parameter'],
      [`${path}?limit=1`, 400, 'unknown-parameter'],
      [`${path}?from=3`, 422, 'invalid'],
      [`${path}?ticket=abc`, 401, 'token-invalid'],
      [`${path}?tags=`, 400, 'malformed'],
      ['/v1/topics/nowhere/records/stream', 404, 'unknown-topic'],
      ['/v1/records/stream?topics=nowhere', 404, 'unknown-topic'],
      ['/v1/records/stream', 400, 'malformed'],
      [`/v1/records/stream?topics=${topic},${topic}`, 400, 'malformed'],
    ]
    for (const [query, status, code] of wrong) {
      const answer = await sendGet(target(), query)
      expect([query, answer.status, answer.json['code']]).toEqual([query, status, code])
    }
    const bad = await sendGet(target(), path, { 'last-event-id': '0.x' })
    expect([bad.status, bad.json['parameter']]).toEqual([400, 'Last-Event-ID'])
    const posted = await sendPost(target(), path, 'x')
    expect([posted.status, posted.headers.get('allow')]).toEqual([405, 'GET, OPTIONS'])
  })

  test('an event stream delivers only records with one of the requested tags', async () => {
    const topic = uniqueTopicName()
    const records = [{ value: 1, tags: ['a'] }, { value: 2 }, { value: 3, tags: ['b', 'c'] }]
    const body = JSON.stringify({ records })
    await sendPost(target(), `/v1/topics/${topic}/records`, body, { 'content-type': 'application/json' })
    const response = await stream(target(), `/v1/topics/${topic}/records/stream?tags=b,a`)
    expect(valuesOf(await readEvents(response, 2))).toEqual([1, 3])
  })

  test('the WebSocket endpoint rejects invalid tickets, unknown parameters and non-upgrade requests', async () => {
    expect((await sendGet(target(), '/v1/ws?ticket=abc')).json['code']).toBe('token-invalid')
    expect((await sendGet(target(), '/v1/ws?x=1')).json['code']).toBe('unknown-parameter')
    expect((await sendPost(target(), '/v1/ws', 'x')).status).toBe(405)
    if (target().port > 0) expect((await sendGet(target(), '/v1/ws')).json['code']).toBe('malformed')
  })
})
