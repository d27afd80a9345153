// Tests browser protections: CORS, fetch metadata checks, and the security headers on every response.

import { expect, test } from 'bun:test'
import { sendRequest, expectProblem, uniqueTopicName, sendGet, sendPost, fetchRecords } from '../client.ts'
import { ALLOWED_ORIGIN, forEachTarget } from '../target.ts'

const FOREIGN_ORIGIN = 'https://evil.example'

forEachTarget((target) => {
  const records = (topic: string): string => `/v1/topics/${topic}/records`

  test('the broker rejects write requests from a disallowed Origin and omits CORS headers from read responses to that Origin', async () => {
    const topic = uniqueTopicName()
    await sendPost(target(), records(topic), 'mine')
    const changes: [method: string, path: string][] = [
      ['POST', records(topic)],
      ['DELETE', `/v1/topics/${topic}`],
      ['PUT', `/v1/topics/${uniqueTopicName()}`],
      ['POST', '/v1/producers'],
      ['OPTIONS', records(topic)],
    ]
    for (const [method, path] of changes) {
      for (const origin of [FOREIGN_ORIGIN, 'null', `${ALLOWED_ORIGIN}.evil.example`]) {
        const answer = await sendRequest(target(), method, path, { headers: { origin } })
        expectProblem(answer, 403, 'forbidden-origin')
      }
    }
    expect(await fetchRecords(target(), records(topic))).toHaveLength(1)
    const read = await sendGet(target(), records(topic), { origin: FOREIGN_ORIGIN })
    expect([read.status, read.headers.get('access-control-allow-origin')]).toEqual([200, null])
  })

  test('sends CORS headers to an allowed origin on both successful and error responses', async () => {
    const topic = uniqueTopicName()
    const headers = { origin: ALLOWED_ORIGIN }
    const answers = [
      await sendPost(target(), records(topic), 'x', headers),
      await sendGet(target(), records(topic), headers),
      await sendGet(target(), `${records(topic)}?form=latest`, headers),
      await sendGet(target(), '/nowhere', headers),
      await sendGet(target(), '/healthz', headers),
    ]
    expect(answers.map(({ status }) => status)).toEqual([200, 200, 400, 404, 200])
    for (const answer of answers) {
      expect(answer.headers.get('access-control-allow-origin')).toBe(ALLOWED_ORIGIN)
      expect(answer.headers.get('access-control-expose-headers')).toContain('Naru-Cursor')
      expect(answer.headers.get('vary')).toContain('Origin')
    }
  })

  test('exposes every API header of a response to an allowed origin', async () => {
    const topic = uniqueTopicName()
    await sendPost(target(), records(topic), 'x', { 'naru-header-color': 'red' })
    const value = await sendGet(target(), `/v1/topics/${topic}/partitions/0/records/0`, { origin: ALLOWED_ORIGIN })
    const denied = await sendGet(target(), '/v1/topics', { origin: ALLOWED_ORIGIN, authorization: 'Bearer naru_wrong' })
    expect(denied.headers.has('www-authenticate')).toBe(true)
    for (const { headers } of [value, denied]) {
      const exposed = headers.get('access-control-expose-headers')!.toLowerCase().split(', ')
      const ofApi = [...headers.keys()].filter((name) => name.startsWith('naru-') || name === 'www-authenticate')
      expect(exposed).toEqual(expect.arrayContaining(ofApi))
    }
  })

  test('exposes every response header of the OpenAPI document to an allowed origin', async () => {
    const { json, headers } = await sendGet(target(), '/openapi.json', { origin: ALLOWED_ORIGIN })
    const paths = json['paths'] as Record<string, Record<string, { responses?: Record<string, { headers?: object }> }>>
    const documented = Object.values(paths)
      .flatMap((path) => Object.values(path))
      .flatMap(({ responses = {} }) => Object.values(responses))
      .flatMap((response) => Object.keys(response.headers ?? {}))
    const exposed = headers.get('access-control-expose-headers')!.split(', ')
    expect(documented).toContain('Naru-Resets')
    expect(documented.filter((name) => !exposed.includes(name))).toEqual([])
  })

  test('a CORS preflight response lists the supported methods and headers', async () => {
    const preflight = await sendRequest(target(), 'OPTIONS', records(uniqueTopicName()), {
      headers: {
        origin: ALLOWED_ORIGIN,
        'access-control-request-method': 'POST',
        'access-control-request-headers':
          'idempotency-key, naru-header-trace, traceparent, tracestate, if-none-match, ce-id',
      },
    })
    expect(preflight.status).toBe(204)
    expect(preflight.headers.get('access-control-allow-methods')).toContain('PATCH')
    const allowed = preflight.headers.get('access-control-allow-headers')!.toLowerCase()
    for (const name of [
      'authorization',
      'last-event-id',
      'idempotency-key',
      'producer-id',
      'naru-header-trace',
      'traceparent',
      'tracestate',
      'if-none-match',
      'ce-id',
    ]) {
      expect(allowed).toContain(name)
    }
  })

  test('sends headers that forbid MIME sniffing, caching and embedding on every response', async () => {
    const topic = uniqueTopicName()
    const answers = [
      await sendPost(target(), records(topic), '<script>'),
      await sendGet(target(), records(topic)),
      await sendGet(target(), `/v1/topics/${topic}/partitions/0/records/0`),
      await sendGet(target(), '/nowhere'),
      await sendGet(target(), '/metrics'),
    ]
    for (const { headers } of answers) {
      expect(headers.get('x-content-type-options')).toBe('nosniff')
      expect(headers.get('cache-control')).toBe('no-store')
      expect(headers.get('cross-origin-resource-policy')).toBe('same-origin')
      expect(headers.get('content-security-policy')).toBe("frame-ancestors 'none'")
    }
  })

  test('the broker rejects cross-site embeds and writes from a browser even without an Origin header, whether or not the resource exists', async () => {
    const topic = uniqueTopicName()
    await sendPost(target(), records(topic), 'mine')
    const embedded = { 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'no-cors', 'sec-fetch-dest': 'image' }
    const framed = { 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'navigate', 'sec-fetch-dest': 'object' }
    for (const headers of [embedded, framed]) {
      for (const path of [`/v1/topics/${topic}`, `/v1/topics/${uniqueTopicName()}`, '/', '/nowhere']) {
        expectProblem(await sendGet(target(), path, headers), 403, 'forbidden-origin')
      }
    }
    for (const site of ['cross-site', 'same-site']) {
      expectProblem(await sendPost(target(), records(topic), 'x', { 'sec-fetch-site': site }), 403, 'forbidden-origin')
    }
    expect(await fetchRecords(target(), records(topic))).toHaveLength(1)
    // Top-level navigation and same-origin subresource requests are allowed.
    const link = { 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'navigate', 'sec-fetch-dest': 'document' }
    const own = { 'sec-fetch-site': 'same-origin', 'sec-fetch-mode': 'no-cors', 'sec-fetch-dest': 'script' }
    for (const headers of [link, own]) expect((await sendGet(target(), '/', headers)).status).toBe(200)
    expect((await sendPost(target(), records(topic), 'x', { 'sec-fetch-site': 'none' })).status).toBe(200)
  })

  test('a broker with authentication disabled rejects a malformed API key and does not repeat the key in the response', async () => {
    const topic = uniqueTopicName()
    const headers = { authorization: 'Bearer naru_verysecret' }
    const path = records(topic)
    for (const answer of [
      await sendPost(target(), path, 'x', headers),
      await sendGet(target(), '/v1/topics', headers),
    ]) {
      expectProblem(answer, 401, 'token-invalid')
      expect(answer.text).not.toContain('verysecret')
    }
    expect((await sendGet(target(), `/v1/topics/${topic}`)).status).toBe(404)
  })
})
