// Tests that a group consumer keeps its partitions and its progress when something other than a restart ends its
// WebSocket.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Consumer } from '../../src/client/index.ts'
import { limits } from '../../src/core/foundation/base/index.ts'
import { binaryPath, BrokerProcess, createScratchFolder, waitUntil } from '../support/broker-process.ts'
import { DisconnectingProxy } from '../support/disconnecting-proxy.ts'

const VALUES = Array.from({ length: 20 }, (_, n) => n)

const { folder, remove } = createScratchFolder('reconnection')
let broker: BrokerProcess
let proxy: DisconnectingProxy
let adminKey: string

beforeAll(async () => {
  adminKey = (await Bun.spawn([binaryPath(), 'key', 'new'], { stdout: 'pipe' }).stdout.text()).trim()
  const keyFile = join(folder, 'admin.key')
  writeFileSync(keyFile, adminKey, { mode: 0o600 })
  const flags = ['--admin-key-file', keyFile, '--trusted-proxies', '127.0.0.1']
  broker = await BrokerProcess.start({ data: join(folder, 'data'), flags })
  proxy = await DisconnectingProxy.start(broker.port)
})

afterAll(async () => {
  proxy.stop()
  await broker.kill()
  remove()
})

async function post<Answer>(path: string, body: object): Promise<Answer> {
  const headers = { authorization: `Bearer ${adminKey}`, 'content-type': 'application/json' }
  const response = await fetch(`${broker.url}/v1/${path}`, { method: 'POST', headers, body: JSON.stringify(body) })
  if (!response.ok) throw new Error(await response.text())
  return (await response.json()) as Answer
}

interface Key {
  id: string
  key: string
}

test.each([
  ['a proxy', 'proxied', async () => proxy.cutAll()],
  [
    'the end of a rotated secret',
    'rotated',
    async (key: Key) => void Object.assign(key, await post<Key>(`keys/${key.id}/rotate`, { overlapMs: 1_000 })),
  ],
])('a consumer repeats nothing if %s closes its WebSocket in the middle of a batch', async (_, name, interrupt) => {
  await post(`topics/${name}/records`, { records: VALUES.map((value) => ({ value })) })
  const key = await post<Key>('keys', {
    name,
    grants: [{ actions: ['read', 'consume'], topics: [name], groups: [name] }],
  })
  const events: string[] = []
  const consumer = new Consumer<number>({
    brokers: `http://127.0.0.1:${proxy.port}`,
    key: () => key.key,
    topics: name,
    group: name,
    transports: ['websocket'],
    onAssigned: () => void events.push('assigned'),
    onLost: () => void events.push('lost'),
    onInterrupted: () => void events.push('interrupted'),
    onWarning: () => {},
  })
  const values: number[] = []
  for await (const { value } of consumer) {
    if (values.push(value) === 5) {
      await interrupt(key)
      await waitUntil(() => events.includes('interrupted'))
    }
    if (value === VALUES.at(-1)) await post(`topics/${name}/records`, { value: VALUES.length })
    if (value === VALUES.length) break
  }
  expect([values, events]).toEqual([
    [...VALUES, VALUES.length],
    ['assigned', 'interrupted'],
  ])
})

test('a consumer that is closed before its join is confirmed does not stay in the group', async () => {
  await post('topics/early/records', { value: 1 })
  const joined = Promise.withResolvers<void>()
  const { WebSocket: RealWebSocket } = globalThis
  using stack = new DisposableStack()
  stack.defer(() => void (globalThis.WebSocket = RealWebSocket))
  // The consumer gets no message after `welcome`, as on a slow link.
  globalThis.WebSocket = class extends RealWebSocket {
    constructor(url: string, protocols: string[]) {
      super(url, protocols)
      this.addEventListener('message', (event) => {
        if (String(event.data).includes('"welcome"')) return
        event.stopImmediatePropagation()
        joined.resolve()
      })
    }
  }
  const consumer = new Consumer({ brokers: broker.url, key: adminKey, topics: 'early', group: 'early' })
  const running = consumer.run(() => {})
  await joined.promise
  await Promise.all([consumer.close(), running])
  // A member that is kept for a reconnection would leave too, but with a shortened session.
  const sessions = new Set<number>()
  await waitUntil(async () => {
    const response = await fetch(`${broker.url}/v1/groups/early`, { headers: { authorization: `Bearer ${adminKey}` } })
    const { members = [] } = (await response.json()) as { members?: { sessionMs: number }[] }
    for (const { sessionMs } of members) sessions.add(sessionMs)
    return members.length === 0
  })
  expect(sessions).not.toContain(limits.GROUP_SESSION_MS_MIN)
})
