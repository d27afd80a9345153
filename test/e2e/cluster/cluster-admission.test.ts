// Tests admission to a cluster: non-broker servers at seed addresses, unprotected peer links and copied data
// directories.

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { cpSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { FailoverCluster } from '../../support/cluster.ts'

const WAIT_TIMEOUT_MS = 15_000

let scratch: ReturnType<typeof createScratchFolder>
let flags: string[]

beforeEach(() => {
  scratch = createScratchFolder('entry')
  writeFileSync(join(scratch.folder, 'secret'), 'a secret of this cluster only', { mode: 0o600 })
  flags = ['--cluster-secret-file', join(scratch.folder, 'secret')]
})

afterEach(() => scratch.remove())

const spawn = (more: readonly string[]): BrokerProcess =>
  BrokerProcess.spawn({ data: join(scratch.folder, 'data'), flags: [...flags, ...more] })

test.each([
  [['--host', '0.0.0.0', '--advertise', 'http://127.0.0.1:7070']],
  [['--advertise', 'http://broker-1.example.org:7070']],
  [['--join', 'broker-2.example.org:7070', '--node-id', '2']],
])('a broker on a non-loopback address without TLS rejects the weak cluster secret %p at startup', async (more) => {
  const broker = spawn(more)
  expect(await broker.exited).toBe(78)
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => broker.output.includes('openssl rand'))
})

test('a broker of an existing cluster still starts if an unauthenticated seed server sends fatal WebSocket close codes', async () => {
  const first = await BrokerProcess.start({ data: join(scratch.folder, 'data'), flags })
  expect(await first.stop()).toBe(0)
  for (const code of [4401, 4409, 4426]) {
    const stranger = Bun.serve({
      hostname: '127.0.0.1',
      port: 0,
      fetch: (request, server) => (server.upgrade(request) ? undefined : new Response(null, { status: 400 })),
      websocket: { open: (socket) => socket.close(code, 'go away'), message: () => {} },
    })
    const broker = spawn(['--join', `127.0.0.1:${stranger.port}`])
    try {
      await broker.ready()
      await broker.call('PUT', `/v1/topics/t${code}`, {})
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => broker.output.includes('go away'))
    } finally {
      await broker.kill()
      await stranger.stop(true)
    }
  }
})

test('a broker closes and counts peer sockets that never send a handshake', async () => {
  const broker = await BrokerProcess.start({ data: join(scratch.folder, 'data'), flags })
  const url = `${broker.url.replace('http', 'ws')}/v1/peer`
  const silent = Array.from({ length: 64 }, () => new WebSocket(url, ['naru.peer']))
  try {
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () =>
      silent.every((it) => it.readyState === WebSocket.CLOSED),
    )
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const page = await (await fetch(`${broker.url}/metrics`)).text()
      const counts = [...page.matchAll(/^naru_peer_refused_total\{reason="(?:busy|late)"\} (\d+)/gm)]
      return counts.reduce((sum, [, count]) => sum + Number(count), 0) === 64
    })
    expect(broker.output).toContain('peer-handshake-refused')
  } finally {
    await broker.kill()
  }
})

test("a broker is rejected if it starts from a copy of a running broker's directory, and it reports a missing cluster secret", () =>
  FailoverCluster.run(3, async (cluster) => {
    const copy = join(cluster.folder, 'copy')
    cpSync(join(cluster.folder, '3'), copy, { recursive: true })
    for (const name of ['lock', 'lock-wal', 'lock-shm']) rmSync(join(copy, name), { force: true })
    const downs = cluster.broker(1).output.split('peer-down').length
    const beside = cluster.spawn(3, ['--data', copy, '--port', '0'])
    expect(await beside.exited).toBe(1)
    expect(beside.output).toContain('stop the copy')
    expect(cluster.broker(1).output).toContain('peer-twice')
    expect(cluster.broker(1).output.split('peer-down').length).toBe(downs)
    const lonely = BrokerProcess.spawn({ data: copy })
    try {
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => lonely.output.includes('cluster-secret-missing'))
      expect(lonely.output).toContain('--cluster-secret-file')
    } finally {
      await lonely.kill()
    }
  }))

test('a broker that restarts while its old connections are still open is not rejected as a duplicate', () =>
  FailoverCluster.run(3, async (cluster) => {
    // A paused process leaves its connections open, as a host does when it loses power.
    const before = cluster.broker(3)
    process.kill(before.pid, 'SIGSTOP')
    const copy = join(cluster.folder, 'copy')
    cpSync(join(cluster.folder, '3'), copy, { recursive: true })
    for (const name of ['lock', 'lock-wal', 'lock-shm']) rmSync(join(copy, name), { force: true })
    const again = cluster.spawn(3, ['--data', copy, '--port', '0'])
    try {
      await again.ready(WAIT_TIMEOUT_MS)
      await again.call('PUT', '/v1/topics/back', { partitions: 1 })
      for (const id of [1, 2]) expect(cluster.broker(id).output).not.toContain('peer-twice')
    } finally {
      await before.kill()
    }
  }))
