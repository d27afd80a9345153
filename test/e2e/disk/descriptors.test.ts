// Runs the broker with a low file descriptor limit, as a shell or container may set. The broker must serve or reject
// many partitions, many connections and uploads to many partitions, and keep running. Client activity must never make
// opening a file fail.

import { afterEach, beforeEach, describe, expect, test } from 'bun:test'
import { chmodSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  binaryPath,
  BrokerProcess,
  createScratchFolder,
  pollUntilTrue,
  waitUntil,
} from '../../support/broker-process.ts'
import { repetitions, SKIPS_REPETITIONS } from '../../support/repetitions.ts'

let scratch: ReturnType<typeof createScratchFolder>
let broker: BrokerProcess | null = null

beforeEach(() => {
  scratch = createScratchFolder('descriptors')
})

afterEach(async () => {
  await broker?.kill()
  broker = null
  scratch.remove()
})

/** Starts a broker with the given file descriptor limit. */
async function startWithDescriptorLimit(descriptors: number): Promise<BrokerProcess> {
  const limited = join(scratch.folder, 'limited')
  writeFileSync(limited, `#!/bin/sh\nulimit -n ${descriptors}\nexec '${binaryPath()}' "$@"\n`)
  chmodSync(limited, 0o755)
  return (broker = await BrokerProcess.start({ data: join(scratch.folder, 'data'), binary: limited }))
}

async function expectAlive(): Promise<void> {
  const response = await fetch(`${broker!.url}/healthz`, { headers: { connection: 'close' } })
  expect(response.status).toBe(200)
}

async function metric(name: string): Promise<number> {
  const page = await (await fetch(`${broker!.url}/metrics`)).text()
  return Number(new RegExp(`^${name} (\\S+)$`, 'm').exec(page)?.[1])
}

interface Limits {
  connectionsMax: number
}

/** Fetches the broker's limits over an existing connection, because a new connection may be rejected. */
async function fetchLimitsOverSocket(socket: Bun.Socket, said: Map<Bun.Socket, string>, host: string): Promise<Limits> {
  said.delete(socket)
  socket.write(`GET /v1/limits HTTP/1.1\r\n${host}\r\n`)
  await waitUntil(async () => said.get(socket)?.trimEnd().endsWith('}') === true)
  return JSON.parse(said.get(socket)!.split('\r\n\r\n')[1]) as Limits
}

/**
 * Number of client connections: more than the descriptor limit, but few enough for the excess to fit in the accept
 * backlog.
 */
const CONNECTION_COUNT = 700
const isPosix = process.platform !== 'win32'

// The test of concurrent uploads also has more partitions than descriptors.
test.skipIf(SKIPS_REPETITIONS || !isPosix)(
  'a broker writes, reads and recovers its partitions even if their number exceeds the file descriptor limit',
  async () => {
    const { url } = await startWithDescriptorLimit(200)
    for (let topic = 0; topic < 20; topic++) {
      await broker!.call('PUT', `/v1/topics/t${topic}`, { partitions: 16 })
      for (let partition = 0; partition < 16; partition++) {
        const value = `value ${topic} ${partition}`
        const path = `${url}/v1/topics/t${topic}/partitions/${partition}/records`
        const response = await fetch(path, { method: 'POST', body: value })
        expect(response.status).toBe(200)
        await response.text()
      }
    }
    const check = async (): Promise<void> => {
      for (let topic = 0; topic < 20; topic++) {
        for (let partition = 0; partition < 16; partition++) {
          const path = `/v1/topics/t${topic}/partitions/${partition}/records?from=0`
          const { records } = await broker!.call<{ records: { value: string }[] }>('GET', path)
          expect(records.map(({ value }) => value)).toEqual([`value ${topic} ${partition}`])
        }
      }
    }
    await check()
    await broker!.kill()
    await startWithDescriptorLimit(200)
    await check()
    expect(await broker!.stop()).toBe(0)
  },
)

test.skipIf(!isPosix)(
  'a broker rejects excess connections with 503 and can still create a topic when descriptors are low',
  async () => {
    const { port } = await startWithDescriptorLimit(200)
    await broker!.call('PUT', '/v1/topics/t', { partitions: 1 })
    const said = new Map<Bun.Socket, string>()
    const open = async (request: string): Promise<Bun.Socket> => {
      const socket = await Bun.connect({
        hostname: '127.0.0.1',
        port,
        socket: { data: (s, bytes) => void said.set(s, (said.get(s) ?? '') + bytes.toString()), error: () => {} },
      })
      socket.write(request)
      return socket
    }
    const host = `host: 127.0.0.1:${port}\r\n`
    const first = await open(`GET /healthz HTTP/1.1\r\n${host}\r\n`)
    await waitUntil(async () => said.get(first)?.includes('200 OK') === true)
    const poll = `GET /v1/topics/t/partitions/0/records?from=latest&wait=60s HTTP/1.1\r\n${host}\r\n`
    const crowd: Bun.Socket[] = []
    for (let i = 0; i < CONNECTION_COUNT; i++) crowd.push(await open(poll))
    // Create a topic over the existing connection. Its files need descriptors, although the clients have used up all
    // that they can get.
    const body = '{"partitions":4}'
    const type = 'content-type: application/json\r\n'
    said.delete(first)
    first.write(`PUT /v1/topics/after HTTP/1.1\r\n${host}${type}content-length: ${body.length}\r\n\r\n${body}`)
    await waitUntil(async () => said.get(first)?.includes('HTTP/1.1 201') === true)
    const isRefused = (socket: Bun.Socket): boolean => said.get(socket)?.startsWith('HTTP/1.1 503') === true
    const limits = await fetchLimitsOverSocket(first, said, host)
    await pollUntilTrue(
      Date.now() + 10_000,
      async () => crowd.filter(isRefused).length >= CONNECTION_COUNT - limits.connectionsMax,
    )
    const refusal = said.get(crowd.find(isRefused)!)!
    expect(refusal.toLowerCase()).toContain('connection: close')
    expect(refusal).toContain('"code":"busy"')
    expect(refusal).toContain('"outcome":"none"')
    expect(refusal).toContain(`"connectionsMax":${limits.connectionsMax}`)
    // The remaining connections were accepted and are waiting in their long polls.
    expect(crowd.filter((socket) => !isRefused(socket)).length).toBeGreaterThan(limits.connectionsMax / 2)
    // A health request on a new connection still gets a response.
    const found: unknown[] = []
    await waitUntil(async () => {
      const response = await fetch(`${broker!.url}/v1/health`, { headers: { connection: 'close' } })
      const { findings } = (await response.json()) as { findings: { code: string; what: string }[] }
      found.push(...findings.map(({ code }) => code))
      return response.ok
    })
    expect(found).toContain('descriptors-low')
    for (const socket of [first, ...crowd]) socket.end()
    await waitUntil(async () => {
      const response = await fetch(`${broker!.url}/healthz`, { signal: AbortSignal.timeout(1_000) })
      return response.ok
    })
    for (let partition = 0; partition < 4; partition++) {
      const path = `${broker!.url}/v1/topics/after/partitions/${partition}/records`
      expect((await fetch(path, { method: 'POST', body: 'one' })).status).toBe(200)
    }
    expect(await broker!.stop()).toBe(0)
  },
)

test.skipIf(!isPosix).each([
  ['event streams', '/v1/topics/t/records/stream', ''],
  ['following fetches', '/v1/topics/t/records?follow=true', 'accept: application/x-ndjson\r\n'],
  [
    'WebSockets',
    '/v1/ws',
    `connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\nsec-websocket-key: ${'A'.repeat(22)}==\r\n`,
  ],
])('a producer can connect after %s have taken every connection that they can get', async (_, path, headers) => {
  const { port, url } = await startWithDescriptorLimit(400)
  await broker!.call('PUT', '/v1/topics/t', { partitions: 1 })
  const crowd: Bun.Socket[] = []
  for (let response = ''; !response.startsWith('HTTP/1.1 503');) {
    const { promise, resolve } = Promise.withResolvers<string>()
    const data = (_socket: unknown, bytes: Buffer): void => resolve(bytes.toString())
    crowd.push(await Bun.connect({ hostname: '127.0.0.1', port, socket: { data, error: () => {} } }))
    crowd.at(-1)!.write(`GET ${path} HTTP/1.1\r\nhost: 127.0.0.1:${port}\r\n${headers}\r\n`)
    response = await promise
  }
  expect(crowd.length).toBeGreaterThan(100)
  const produced = await fetch(`${url}/v1/topics/t/records`, { method: 'POST', body: 'one', keepalive: false })
  expect(produced.status).toBe(200)
  for (const socket of crowd) socket.end()
})

/** Data that a connection can send without ever completing a request. */
const INCOMPLETE_REQUESTS: Readonly<Record<string, string>> = {
  nothing: '',
  'half a request head': 'GET /healthz HTTP/1.1\r\nhost: 127.',
  'the preface of HTTP/2': 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0',
}

describe.skipIf(process.platform !== 'linux').each(repetitions(Object.keys(INCOMPLETE_REQUESTS)))(
  'more idle connections than file descriptors, each sending %s',
  (sent) => {
    test('the broker closes idle connections and keeps serving requests even if the idle clients keep reconnecting', async () => {
      const { port, url } = await startWithDescriptorLimit(200)
      await broker!.call('PUT', '/v1/topics/t', { partitions: 1 })
      const crowd = new Set<Bun.Socket>()
      let isOver = false
      let closedCount = 0
      const join = async (): Promise<void> => {
        const closed = (socket: Bun.Socket): void => {
          if (!crowd.delete(socket)) return
          closedCount++
          if (!isOver) void join().catch(() => {})
        }
        const socket = { data: () => {}, error: closed, close: closed }
        const one = await Bun.connect({ hostname: '127.0.0.1', port, socket })
        crowd.add(one)
        one.write(INCOMPLETE_REQUESTS[sent])
      }
      // An earlier connection with a pending long poll must not be treated as idle.
      const poll = fetch(`${url}/v1/topics/t/partitions/0/records?from=0&wait=60s`)
      await waitUntil(async () => (await metric('naru_fetch_waiting')) === 1)
      await Promise.all(Array.from({ length: CONNECTION_COUNT }, join))
      // Bun alone would close no connection for twelve seconds. While the broker accepts and closes the idle
      // connections, it may also close a legitimate one, so these requests are retried.
      const isTaken = async (method: string, path: string, body?: string): Promise<boolean> => {
        const headers = { connection: 'close', 'idempotency-key': `one ${body}` }
        const signal = AbortSignal.timeout(2_000)
        return (await fetch(`${url}${path}`, { method, headers, signal, ...(body && { body }) })).ok
      }
      await pollUntilTrue(Date.now() + 10_000, () => isTaken('GET', '/healthz'))
      await pollUntilTrue(Date.now() + 10_000, async () => closedCount > 0)
      isOver = true
      const over = [...crowd]
      crowd.clear()
      for (const socket of over) socket.end()
      await waitUntil(() => isTaken('POST', '/v1/topics/t/records', 'stored'))
      const { records } = (await (await poll).json()) as { records: { value: string }[] }
      expect(records.map(({ value }) => value)).toEqual(['stored'])
      expect(await broker!.stop()).toBe(0)
    })
  },
)

test.skipIf(process.platform !== 'linux')(
  'a broker reports process statistics while idle connections exhaust the file descriptors',
  async () => {
    const { port } = await startWithDescriptorLimit(200)
    const said = new Map<Bun.Socket, string>()
    const open = (closed: () => void): Promise<Bun.Socket> => {
      const data = (socket: Bun.Socket, bytes: Buffer): void => {
        said.set(socket, (said.get(socket) ?? '') + bytes.toString())
      }
      return Bun.connect({ hostname: '127.0.0.1', port, socket: { data, close: closed, error: () => {} } })
    }
    const first = await open(() => {})
    const ask = async (): Promise<string> => {
      said.delete(first)
      first.write(`GET /v1/brokers/1 HTTP/1.1\r\nhost: 127.0.0.1:${port}\r\n\r\n`)
      await waitUntil(async () => said.get(first)?.trimEnd().endsWith('}') === true)
      return said.get(first)!
    }
    expect(await ask()).toContain('"memoryBytes":')
    let isOver = false
    const join = async (): Promise<void> => {
      await open(() => void (isOver || join().catch(() => {})))
    }
    await Promise.all(Array.from({ length: CONNECTION_COUNT }, join))
    for (let i = 0; i < 200; i++) expect(await ask()).toStartWith('HTTP/1.1 200')
    isOver = true
    expect(await broker!.stop()).toBe(0)
  },
)

test.skipIf(!isPosix)(
  'a broker rejects new partitions above the maximum that it derives from its file descriptor limit',
  async () => {
    const { url } = await startWithDescriptorLimit(128)
    const limits = await broker!.call<Limits>('GET', '/v1/limits')
    expect(limits).toEqual(expect.objectContaining({ openFilesMax: 64, partitionsMax: 2_048 }))
    const ask = async (method: string, path: string, body: object): Promise<[number, unknown]> => {
      const headers = { 'content-type': 'application/json' }
      const response = await fetch(`${url}${path}`, { method, headers, body: JSON.stringify(body) })
      return [response.status, await response.json()]
    }
    expect((await ask('PUT', '/v1/topics/a', { partitions: 1_024 }))[0]).toBe(201)
    // The broker is syncing many folders now, and must not count their descriptors as connections.
    for (let i = 0; i < 50; i++) await expectAlive()
    expect((await ask('PUT', '/v1/topics/b', { partitions: 1_000 }))[0]).toBe(201)
    const refusal = { code: 'limit-reached', outcome: 'none', partitions: 2_024, partitionsMax: 2_048 }
    const refused = (asked: number): unknown => [422, expect.objectContaining({ ...refusal, asked })]
    expect(await ask('PUT', '/v1/topics/c', { partitions: 25 })).toEqual(refused(25) as [number, unknown])
    expect((await ask('PUT', '/v1/topics/c', { partitions: 10 }))[0]).toBe(201)
    const grown = await ask('POST', '/v1/topics/b/partitions', { count: 1_015 })
    expect(grown).toEqual([422, expect.objectContaining({ ...refusal, partitions: 2_034, asked: 15 })])
    expect((await ask('POST', '/v1/topics/b/partitions', { count: 1_014 }))[0]).toBe(200)
    // A PUT of an existing topic creates no partitions, so it succeeds at the limit.
    expect((await ask('PUT', '/v1/topics/a', { partitions: 1_024 }))[0]).toBe(200)
    // The broker records the added partitions in an internal topic, which it creates in the background. That topic is
    // exempt from the limit, but its partitions are counted as they open.
    const full = { ...refusal, partitions: 2_048 + 16, asked: 1 }
    const produce = (): Promise<[number, unknown]> => ask('POST', '/v1/topics/d/records', { records: [{ value: 'x' }] })
    await waitUntil(async () => ((await produce())[1] as typeof full).partitions === full.partitions)
    expect(await produce()).toEqual([422, expect.objectContaining(full)])
    expect(await broker!.stop(60_000)).toBe(0)
  },
)

test.skipIf(!isPosix)(
  'a broker accepts concurrent uploads even if the number of their partitions exceeds the file descriptor limit',
  async () => {
    const { url } = await startWithDescriptorLimit(200)
    const topics = ['a', 'b', 'c']
    for (const topic of topics) await broker!.call('PUT', `/v1/topics/${topic}`, { partitions: 250 })
    const records = Array.from({ length: 5_000 }, (_, i) => ({ key: `k${i}`, value: i }))
    const upload = async (topic: string): Promise<number> => {
      const init = {
        method: 'POST',
        body: JSON.stringify({ records }),
        headers: { 'content-type': 'application/json' },
      }
      const response = await fetch(`${url}/v1/topics/${topic}/records`, init)
      await response.text()
      return response.status
    }
    expect(await Promise.all(topics.map(upload))).toEqual([200, 200, 200])
    await expectAlive()
    expect(await broker!.stop(60_000)).toBe(0)
  },
)
