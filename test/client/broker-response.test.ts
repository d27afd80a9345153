// Tests the rule that tells a broker's response from a proxy's. contract/calls/responses.test.ts checks that every call
// applies it.

import { expect, test } from 'bun:test'
import { judgeResponse } from '../../src/client/broker-response.ts'

const BASE = 'https://example.com/naru'
const PROBLEM = { code: 'no-leader', outcome: 'none', retryable: true }
const WRITE = 'POST topics/t/records'
const KEY = 'GET topics/t/keys/k'
const STREAM = 'GET topics/t/records/stream'
const BYTES = new TextEncoder().encode('<p>Back soon</p>').buffer

function judge(call, status, body, { sent = {}, received = {} } = {}) {
  const [method, path] = call.split(' ')
  const request = new Request(path === '' ? `${BASE}/healthz` : `${BASE}/v1/${path}?a=b/c`, { method, headers: sent })
  const response = new Response(null, { status, headers: received })
  return judgeResponse({ request, response, ...(response.ok ? { data: body } : { error: body }) }, BASE)
}

const without = (field) => Object.fromEntries(Object.entries(PROBLEM).filter(([name]) => name !== field))

test.each([
  ['success', WRITE, 200, ' {"count":0}'],
  ['foreign', WRITE, 200, '{"status":"ok"}'],
  ['foreign', WRITE, 200, '{"count":1'],
  ['foreign', WRITE, 200, '[{"count":1}]'],
  ['foreign', WRITE, 200, ''],
  ['foreign', WRITE, 200, JSON.stringify(PROBLEM)],
  ['foreign', WRITE, 502, { count: 1 }],
  ['problem', WRITE, 503, PROBLEM],
  ...Object.keys(PROBLEM).map((field) => ['foreign', WRITE, 503, without(field)]),
  ['foreign', WRITE, 503, null],
  ['foreign', WRITE, 503, 'code outcome retryable'],
  ['too-large', WRITE, 413, 'page', { sent: { 'content-type': 'application/json' } }],
  ['foreign', WRITE, 502, 'page', { sent: { 'content-type': 'application/json' } }],
  ['foreign', KEY, 413, 'page'],
  ['success', KEY, 304, '', { sent: { 'if-none-match': '"1"' } }],
  ['foreign', KEY, 502, '', { sent: { 'if-none-match': '"1"' } }],
  ['foreign', KEY, 304, ''],
  ...['PUT topics/t/keys/k', WRITE].map((call) => ['foreign', call, 304, '', { sent: { 'if-none-match': '*' } }]),
  ['success', KEY, 200, BYTES, { received: { 'naru-offset': '1' } }],
  ['foreign', KEY, 404, 'page', { received: { 'naru-offset': '1' } }],
  ['foreign', KEY, 200, BYTES, { received: { 'content-type': 'text/event-stream' } }],
  ['success', STREAM, 200, undefined, { received: { 'content-type': 'text/event-stream; charset=utf-8' } }],
  ['foreign', STREAM, 200, undefined, { received: { 'content-type': 'text/html' } }],
  ['foreign', STREAM, 200, undefined],
  ['success', 'GET ', 200, 'healthy'],
  ['success', 'GET topics', 200, '{"topics":[]}'],
  ['foreign', 'GET topics', 200, '{"status":"ok"}'],
  ['success', 'GET cluster', 200, '{"brokers":[]}'],
  ['foreign', 'GET cluster', 200, '{}'],
  ['foreign', 'GET cluster', 200, '["a"]'],
])('%s: %s with status %d (%#)', (kind, ...exchange) => {
  expect(judge(...exchange).kind).toBe(kind)
})

test('an exchange that did not end is foreign, and keeps its error', () => {
  const [request, response, error] = [new Request(`${BASE}/healthz`), new Response(), new Error('cut off')]
  for (const exchange of [
    { request, response, error },
    { request, error: 'reset' },
    { response, error: 'aborted' },
  ])
    expect(judgeResponse(exchange, BASE)).toEqual({ kind: 'foreign', cause: exchange.error, isSuspect: false })
  expect(judgeResponse({ request, response, error: PROBLEM }, BASE).kind).toBe('foreign')
})

test('shows the start of a foreign body as one line of text', () => {
  const shown = (...call) => judge(...call).cause.message.replace(/.*Naru broker/, '')
  expect(shown(KEY, 200, BYTES)).toBe(': Back soon')
  expect(shown(WRITE, 502, `<h1>Bad\r\n\x1bgateway</h1>${'!'.repeat(500)}`)).toMatch(/^: Bad gateway !{108}$/)
  expect(shown(WRITE, 502, { message: 'down' })).toBe(': {"message":"down"}')
  expect(shown(WRITE, 502, {})).toBe('')
})
