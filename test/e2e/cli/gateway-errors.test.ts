// Runs commands through a proxy that answers for an absent broker. Those that wait or follow must outlast the outage.

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder, runCli, waitUntil } from '../../support/broker-process.ts'

const { folder, remove } = createScratchFolder('gateway')
let broker: BrokerProcess

beforeAll(async () => void (broker = await BrokerProcess.start({ data: folder })))
afterAll(async () => {
  await broker.kill()
  remove()
})

/** Starts a proxy that forwards the requests whose path does not match `failing`, and all requests after `heal`. */
function startProxy(failing: RegExp, respond: () => Response, hidden = /^$/) {
  const proxy = { failures: 0, isHealed: false }
  const server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    async fetch(request) {
      const { method, headers } = request
      const { pathname, search } = new URL(request.url)
      if (!proxy.isHealed && failing.test(pathname)) {
        proxy.failures++
        return respond()
      }
      headers.delete('accept-encoding')
      const body = method === 'GET' ? null : await request.bytes()
      const response = await fetch(broker.url + pathname + search, { method, headers, body, decompress: false })
      const passed = [...response.headers].filter(([name]) => !hidden.test(name))
      return new Response(response.body, { status: response.status, headers: passed })
    },
  })
  return Object.assign(proxy, { url: server.url.origin, [Symbol.dispose]: () => void server.stop(true) })
}

const PAGE = () => new Response('<h1>Bad Gateway</h1>', { status: 502 })
const JSON_ERROR = () => Response.json({ code: 503, message: 'no healthy upstream' }, { status: 503 })

describe.each([
  ['page', PAGE],
  ['json', JSON_ERROR],
])('after a gateway error (%s)', (topic, respond) => {
  test.concurrent.each([
    ['ready --wait 2m', /readyz/],
    ['cluster health --wait 2m', /health/],
    [`consume ${topic} --follow --group ${topic} --limit 1`, /poll/],
    [`consume ${topic} --follow --limit 1`, /ws|records/],
  ])('naru %s continues', async (command, failing) => {
    await broker.produce(topic, [{ value: 1 }])
    using proxy = startProxy(failing, respond)
    const running = runCli([...command.split(' '), '--server', proxy.url])
    await waitUntil(async () => proxy.failures > 1 || Bun.peek.status(running) !== 'pending')
    proxy.isHealed = true
    expect(await running).toMatchObject({ code: 0 })
  })
})

test.each([
  ['ready', 1],
  ['cluster health', 1],
  ['topic create once', 1],
  ['queue receive t q', 1],
  ['value get t k', 1],
  ['ready --wait 1ms', 5],
  ['value get t k --wait 1ms', 5],
  ['queue receive t q --wait 1ms', 5],
  ['queue result t q id --wait 1ms', 5],
  ['cluster drain 1 --replicas --wait 1ms', 5],
  ['consume t --follow', 5],
])('naru %s exits with code %d after status 502', async (command, code) => {
  using proxy = startProxy(/./, PAGE)
  expect(await runCli([...command.split(' '), '--server', proxy.url])).toMatchObject({ code })
  if (code === 1) expect(proxy.failures).toBe(1)
})

test('naru value get --wait outlasts a long poll that ends early, and the outage after it', async () => {
  await broker.call('PUT', '/v1/topics/table', { config: { keyIndex: 'on', cleanup: 'compact' } })
  const early = [Response.json({ code: 'key-not-found' }, { status: 404 })]
  using proxy = startProxy(/keys/, () => early.pop() ?? PAGE())
  const running = runCli(['value', 'get', 'table', 'k', '--wait', '2m', '--server', proxy.url])
  await waitUntil(async () => proxy.failures > 1 || Bun.peek.status(running) !== 'pending')
  proxy.isHealed = true
  await broker.call('PUT', '/v1/topics/table/keys/k', 7)
  expect(await running).toMatchObject({ code: 0, out: '7' })
})

describe.each([
  ['a page', () => new Response('<h1>Sign in</h1>', { headers: { 'content-type': 'text/html' } })],
  ['an empty response', () => new Response()],
  ['other JSON', () => Response.json({ status: 'ok' })],
])('if a proxy returns %s with status 200', (kind, respond) => {
  const RECORD_COMMANDS = [
    'produce t --delay 1m',
    'produce t --transaction',
    'produce t --acks 0',
    'value put t k v',
    'value delete t k',
    'value get t k',
  ]
  const OTHER_COMMANDS = ['topic create t', 'consume t', 'consume t --search contains=x', 'queue receive t q']
  const commands = [...RECORD_COMMANDS, ...(kind === 'other JSON' ? [] : OTHER_COMMANDS)]

  test.concurrent.each([...commands, ...(kind === 'a page' ? ['ready'] : [])])('naru %s fails', async (command) => {
    using proxy = startProxy(/./, respond)
    const result = await runCli([...command.split(' '), '--server', proxy.url], { input: 'line\n' })
    expect(result).toMatchObject({ code: 1, out: '', err: expect.stringContaining('is not a Naru broker') })
  })
})

test.each([
  [301, 1, 'turns a POST into a GET'],
  [307, 0, ''],
])('a write that is redirected with status %d exits with code %d', async (status, code, message) => {
  await broker.produce('moved', [{ value: 1 }])
  const location = `${broker.url}/v1/topics/moved/records?delay=1m`
  using proxy = startProxy(/records/, () => Response.redirect(location, status))
  const result = await runCli(['produce', 'moved', '--delay', '1m', '--server', proxy.url], { input: 'line\n' })
  expect(result).toMatchObject({ code, err: expect.stringContaining(message) })
})

describe('behind a proxy that passes only standard response headers', () => {
  beforeAll(async () => {
    await broker.setUp('PUT', '/v1/topics/plain', { partitions: 1, config: { keyIndex: 'on' } })
    await broker.setUp('PUT', '/v1/topics/plain/keys/plain:q:job', { status: 'completed', value: 7 })
    await broker.setUp('PUT', '/v1/topics/plain/queues/q', {})
  })

  test.each([
    ['value get plain plain:q:job', { code: 0, out: expect.stringContaining('7') }],
    ['value get plain plain:q:job --wait 1m', { code: 0, out: expect.stringContaining('7') }],
    ['value put plain k v', { code: 0 }],
    ['value delete plain k', { code: 0 }],
    ['queue receive plain q', { code: 0, out: expect.stringContaining('7') }],
    ['consume plain', { code: 0, out: expect.stringContaining('7'), err: expect.stringContaining('Naru-Cursor') }],
    ['consume plain --group g', { code: 1, out: '', err: expect.stringContaining('Naru-Cursor') }],
  ])('naru %s ends as expected', async (command, expected) => {
    using proxy = startProxy(/^$/, PAGE, /^naru-/)
    expect(await runCli([...command.split(' '), '--server', proxy.url])).toMatchObject(expected)
  })
})

test.each([
  ['records/stream', 'text/event-stream'],
  ['records?follow=true', 'application/x-ndjson'],
])('the stream at %s forbids a proxy to compress it', async (path, accept) => {
  await broker.produce('streamed', [{ value: 1 }])
  const response = await fetch(`${broker.url}/v1/topics/streamed/${path}`, { headers: { accept } })
  await response.body!.cancel()
  expect(response.headers.get('cache-control')).toBe('no-store, no-transform')
})
