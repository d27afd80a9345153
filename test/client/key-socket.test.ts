// Tests that `KeyStore` returns the same over its WebSocket as over HTTP, and returns to HTTP whenever the socket fails.

import { afterAll, afterEach, beforeAll, expect, mock, spyOn, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { JobQueue, KeyStore, type KeyStoreOptions } from '../../src/client/index.ts'
import { BrokerProcess, createScratchFolder, runCli, waitUntil } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'
import { ensureClientBuilt } from './built-client.ts'
import { FaultyProxy } from './faulty-proxy.ts'

const { folder, remove } = createScratchFolder('key-socket')
const INDEXED = { config: { keyIndex: 'on' } }
const JOB = { topic: 'jobs', queue: 'jobs', id: 'none' }
const stores: KeyStore[] = []
let broker: BrokerProcess
let adminKey: string

beforeAll(async () => {
  adminKey = (await runCli(['key', 'new'])).out.trim()
  writeFileSync(join(folder, 'admin.key'), adminKey, { mode: 0o600 })
  const flags = ['--admin-key-file', join(folder, 'admin.key')]
  broker = await BrokerProcess.start({ data: join(folder, 'data'), flags })
  await callAsAdmin('PUT', '/v1/topics/kv', INDEXED)
  await openStore().put('k', 1)
})
afterEach(() => {
  for (const store of stores.splice(0)) store.close()
  mock.restore()
})
afterAll(async () => {
  await broker.kill()
  remove()
})

async function callAsAdmin(method: string, path: string, body?: object): Promise<{ id: string; key: string }> {
  const headers = { authorization: `Bearer ${adminKey}`, 'content-type': 'application/json' }
  const response = await fetch(broker.url + path, { method, headers, body: body && JSON.stringify(body) })
  if (!response.ok) throw new Error(await response.text())
  return response.json() as never
}

function createKey(name: string): Promise<{ id: string; key: string }> {
  return callAsAdmin('POST', '/v1/keys', { name, grants: [{ actions: ['read'], topics: ['kv'] }] })
}

function openStore(options: Partial<KeyStoreOptions> = {}): KeyStore {
  stores.push(new KeyStore({ brokers: broker.url, key: adminKey, topic: 'kv', onWarning() {}, ...options }))
  return stores.at(-1)!
}

const readMany = (store: KeyStore, count = 32): Promise<unknown[]> =>
  Promise.all(Array.from({ length: count }, async () => (await store.get('k'))?.value))

async function countRequests(work: () => Promise<unknown>): Promise<number> {
  using spy = spyOn(globalThis, 'fetch')
  await work()
  return spy.mock.calls.length
}

/** Reads until the socket is open. A wait then keeps it open, however busy the machine is. */
async function connect(store: KeyStore): Promise<KeyStore> {
  while ((await countRequests(() => readMany(store))) > 0);
  void store.waitForResult(JOB).catch(() => {})
  return store
}

/** Serves HTTP from the broker, and hands each message of a WebSocket to `onMessage`. */
function serveSockets(
  onMessage: (socket: Bun.ServerWebSocket<undefined>, text: string) => void,
): Bun.Server<undefined> {
  return Bun.serve({
    port: 0,
    hostname: '127.0.0.1',
    fetch(request, server) {
      const { pathname, search } = new URL(request.url)
      if (server.upgrade(request)) return undefined
      return fetch(broker.url + pathname + search, { headers: request.headers })
    },
    websocket: {
      open: (socket) => void socket.send('{"op":"welcome"}'),
      message: (socket, text) => onMessage(socket, String(text)),
    },
  })
}

test('every kind of value is read over the socket as it is over HTTP', async () => {
  const http = openStore({ key: () => adminKey })
  const values = [null, 0, '', '"\\\n😀', { a: [1.5] }, new Uint8Array([0xff, 0]), new TextEncoder().encode('1')]
  for (const [i, value] of values.entries()) await http.put(`é/${i}`, value)
  const records = [
    { key: 'typed', value: { a: 1 }, headers: { 'content-type': 'application/ld+json' } },
    { key: 'text', value: 'plain', headers: { 'content-type': 'text/plain' } },
    { key: 'invalid', value: [1], headers: { 'content-type': 'no type' } },
    { key: 'deleted', value: 1 },
    { key: 'deleted', tombstone: true },
  ]
  await callAsAdmin('POST', '/v1/topics/kv/records', { records })
  const keys = [...values.map((_, i) => `é/${i}`), ...records.map(({ key }) => key), 'missing']
  const expected = await Promise.all(keys.map((key) => http.get(key)))
  expect(expected.slice(0, values.length).map((entry) => entry!.value)).toEqual(values)
  const store = await connect(openStore())
  const compare = async () => expect(await Promise.all(keys.map((key) => store.get(key)))).toEqual(expected)
  expect(await countRequests(compare)).toBe(0)
})

test('a large value, a crowd of reads and an invalid key get the answers of HTTP', async () => {
  const store = await connect(openStore())
  expect(await readMany(store, 1_100)).toEqual(Array(1_100).fill(1))
  await expect(store.get('')).rejects.toThrow(TypeError)
  await store.put('large', 'x'.repeat(20_000))
  expect((await store.get('large'))!.value).toHaveLength(20_000)
})

test('a key function is still called for each read', async () => {
  const key = mock(() => adminKey)
  const store = openStore({ key })
  for (let round = 0; round < 10; round++) await readMany(store)
  expect(key.mock.calls.length).toBeGreaterThanOrEqual(320)
})

test('reads and waits stop when their key is revoked', async () => {
  const { id, key } = await createKey('revoked')
  const store = await connect(openStore({ key }))
  const waiting = store.waitForResult(JOB).catch((error: unknown) => error)
  await callAsAdmin('DELETE', `/v1/keys/${id}`)
  await expect(store.get('k')).rejects.toMatchObject({ code: 'token-invalid' })
  expect(await waiting).toMatchObject({ code: 'token-invalid' })
})

test('a wait ends with its signal, its time or the store', async () => {
  const store = await connect(openStore())
  const controller = new AbortController()
  const aborted = store.waitForResult(JOB, { signal: controller.signal }).catch((error: unknown) => error)
  const closed = store.waitForResult(JOB).catch((error: unknown) => error)
  expect(await store.waitForResult(JOB, { waitMs: 20.5 })).toBeNull()
  controller.abort('enough')
  expect(await aborted).toBe('enough')
  store.close()
  expect(await closed).toMatchObject({ code: 'closed' })
})

test('concurrent callers get the results of their own jobs over the socket', async () => {
  const send = spyOn(WebSocket.prototype, 'send')
  await using queue = new JobQueue<number, number>('doubling', { brokers: broker.url, key: adminKey })
  await queue.work(({ value }) => 2 * value, { concurrency: 16 })
  const values = Array.from({ length: 64 }, (_, n) => n)
  do {
    const results = await Promise.all(values.map(async (n) => queue.result((await queue.add(n)).id)))
    expect(results).toEqual(values.map((n) => 2 * n))
  } while (!send.mock.calls.some(([text]) => (text as string).includes('waitMs')))
})

test('the results of finished jobs are read over the socket', async () => {
  await using queue = new JobQueue<number, number>('finished', { brokers: broker.url, key: adminKey })
  const finished = Promise.withResolvers<unknown>()
  const worker = await queue.work(({ value }) => 2 * value, { onCompleted: finished.resolve })
  const { id } = await queue.add(21)
  await finished.promise
  await worker.close()
  const read = async () =>
    expect(await Promise.all(Array.from({ length: 32 }, () => queue.result(id)))).toEqual(Array(32).fill(42))
  while ((await countRequests(read)) > 0);
})

test('a proxy that refuses the upgrade is asked once', async () => {
  const proxy = new FaultyProxy(() => broker.url)
  let upgrades = 0
  proxy.fault = ({ url }) =>
    url.endsWith('/v1/ws') && ++upgrades > 0 ? { kind: 'refuse', response: new Response('', { status: 403 }) } : null
  const store = openStore({ brokers: proxy.url })
  while (upgrades === 0) await readMany(store)
  for (let round = 0; round < 5; round++) expect(await readMany(store)).toEqual(Array(32).fill(1))
  expect(upgrades).toBe(1)
  await proxy.end()
})

test.each<[string, (socket: Bun.ServerWebSocket<undefined>) => unknown]>([
  ['does not know the operation', (socket) => socket.send('{"op":"error","id":"0","problem":{"code":"invalid"}}')],
  ['sends something else', (socket) => socket.send('<html>')],
  ['closes the socket', (socket) => socket.close()],
  ['never responds', () => {}],
])('reads continue over HTTP if the server %s', async (_, respond) => {
  let messages = 0
  await using server = serveSockets((socket) => void (messages++, respond(socket)))
  const store = openStore({ brokers: server.url.origin })
  while (messages === 0) expect(await readMany(store)).toEqual(Array(32).fill(1))
  using send = spyOn(WebSocket.prototype, 'send')
  for (let round = 0; round < 3; round++) expect(await readMany(store)).toEqual(Array(32).fill(1))
  expect(send).not.toHaveBeenCalled()
})

const HOSTS: [string, string[], boolean][] = [
  ['Bun', [process.execPath], true],
  ['Node.js', ['node'], true],
  ['a host without WebSocket', ['node', '--no-experimental-websocket'], false],
]

/** Runs a program that reads until its socket is open, if it can have one, and then runs `ending`. */
async function expectExit(command: string[], hasSocket: boolean, ending: string): Promise<void> {
  await ensureClientBuilt()
  const script = join(folder, 'reader.mjs')
  writeFileSync(
    script,
    `import { KeyStore } from ${JSON.stringify(join(import.meta.dir, '../../dist/client/index.js'))}
    const store = new KeyStore(${JSON.stringify({ brokers: broker.url, key: adminKey, topic: 'kv' })})
    const send = fetch
    let requests = 1
    globalThis.fetch = (request) => (requests++, send(request))
    for (let round = 0; requests > 0 && (${hasSocket} || round < 5); round++) {
      requests = 0
      await Promise.all(Array.from({ length: 32 }, () => store.get('k')))
    }
    console.log(requests === 0)
    ${ending}`,
  )
  // A socket that waited for an aborted call would stay open for 25 seconds.
  await using child = Bun.spawn([...command, script], { stderr: 'ignore', timeout: 20_000 })
  expect([await child.stdout.text(), await child.exited]).toEqual([`${hasSocket}\n`, 0])
}

test.each(HOSTS)(
  'a program on %s exits without closing its store, also after an aborted wait',
  (_, command, hasSocket) => {
    const wait = `store.waitForResult(${JSON.stringify(JOB)}, { signal: AbortSignal.timeout(50) })`
    return expectExit(command, hasSocket, `await ${wait}.catch(() => {})`)
  },
)

test.each(HOSTS)('a program on %s exits although its broker hangs', async (_, command, hasSocket) => {
  try {
    await expectExit(command, hasSocket, `process.kill(${broker.pid}, 'SIGSTOP')`)
  } finally {
    process.kill(broker.pid, 'SIGCONT')
  }
})

test('a program on Node.js does not wait for the timeout of a TLS handshake that hangs', async () => {
  await ensureClientBuilt()
  let hasHello = false
  using silent = Bun.listen({ hostname: '127.0.0.1', port: 0, socket: { data: () => void (hasHello = true) } })
  const script = `import { subscribe } from 'node:diagnostics_channel'
    import { KeyStore } from ${JSON.stringify(join(import.meta.dir, '../../dist/client/index.js'))}
    const store = new KeyStore({ brokers: 'https://127.0.0.1:${silent.port}', topic: 'kv' })
    const headers = { 'content-type': 'application/json', etag: '"0-0"', 'naru-offset': '0' }
    globalThis.fetch = async () => new Response('1', { headers })
    let isConnecting = false
    subscribe('undici:client:beforeConnect', () => (isConnecting = true))
    subscribe('undici:client:connectError', ({ error }) => console.log(error.code))
    while (!isConnecting) await store.get('k')
    process.stdin.resume()`
  await using child = Bun.spawn(['node', '--input-type=module', '-e', script], { stdin: 'pipe', timeout: 60_000 })
  await waitUntil(() => hasHello)
  await child.stdin.end()
  expect([await child.stdout.text(), await child.exited]).toEqual(['', 0])
})

test('reads use the socket over TLS, with their key', async () => {
  const caFile = join(import.meta.dir, '../e2e/http/localhost-cert.pem')
  const tls = ['--tls-cert', caFile, '--tls-key', caFile.replace('cert.pem', 'key.pem')]
  const flags = [...tls, '--admin-key-file', join(folder, 'admin.key')]
  await using cleanup = new AsyncDisposableStack()
  const secure = cleanup.adopt(await BrokerProcess.start({ data: join(folder, 'tls'), flags, caFile }), (one) =>
    one.kill(),
  )
  const script = `import { Admin, KeyStore } from ${JSON.stringify(join(import.meta.dir, '../../src/client/index.ts'))}
    const options = ${JSON.stringify({ brokers: secure.url, key: adminKey })}
    await new Admin(options).createTopic('kv', ${JSON.stringify(INDEXED)})
    const store = new KeyStore({ ...options, topic: 'kv' })
    await store.put('k', 1)
    const send = fetch
    let [requests, entries] = [1, []]
    globalThis.fetch = (request) => (requests++, send(request))
    while (requests > 0) {
      requests = 0
      entries = await Promise.all(Array.from({ length: 32 }, () => store.get('k')))
    }
    console.log(options.brokers.split(':')[0], entries.map(({ value }) => value).join(''))`
  const env = { ...process.env, NODE_EXTRA_CA_CERTS: caFile }
  await using child = Bun.spawn([process.execPath, '-e', script], { env, timeout: 60_000 })
  expect([await child.stdout.text(), await child.exited]).toEqual([`https ${'1'.repeat(32)}\n`, 0])
})

test('no read returns an older value than was acknowledged, while each broker is killed in turn', async () => {
  const cluster = await ClusterProcesses.start(3)
  try {
    await cluster.broker(1).setUp('PUT', '/v1/topics/kv', { ...INDEXED, partitions: 1 })
    const urls = cluster.up.map((id) => cluster.urlOf(id))
    const writer = openStore({ brokers: urls, key: undefined })
    await writer.put('k', 0)
    for (const victim of cluster.up) {
      const readers = urls.map((_, i) =>
        openStore({ brokers: [...urls.slice(i), ...urls.slice(0, i)], key: undefined }),
      )
      for (const reader of readers) await connect(reader)
      let acknowledged = (await writer.get('k'))!.value as number
      let isRunning = true
      const stale: unknown[] = []
      const write = async (): Promise<void> => {
        while (isRunning) await writer.put('k', acknowledged + 1).then(() => acknowledged++)
      }
      const read = async (reader: KeyStore): Promise<void> => {
        for (let seen = 0; isRunning;) {
          const least = Math.max(seen, acknowledged)
          seen = (await reader.get('k'))!.value as number
          if (seen < least) stale.push({ seen, least })
        }
      }
      const running = Promise.all([write(), ...readers.map(read)])
      const advance = (to = acknowledged + 20): Promise<unknown> =>
        Promise.race([running, waitUntil(() => acknowledged >= to)])
      await advance()
      await cluster.kill(victim)
      await advance()
      isRunning = false
      await running
      expect(stale).toEqual([])
      for (const reader of readers) reader.close()
      await cluster.startBroker(victim)
      await cluster.settled(3)
      await waitUntil(async () => {
        const { partitions } = await cluster
          .broker(victim)
          .call<{ partitions: { isr: number[] }[] }>('GET', '/v1/topics/kv')
        return partitions[0].isr.length === 3
      })
    }
  } finally {
    await cluster.end()
  }
})
