// Tests that the broker rejects foreign host names while it is starting, over HTTP/2 and on the peer endpoint. Also
// tests the flags that configure the allowed host names.

import { writeFileSync } from 'node:fs'
import { connect } from 'node:http2'
import { join } from 'node:path'
import { expect, test } from 'bun:test'
import { BrokerProcess, scratchFolder, until } from '../../support/broker-process.ts'
import { freePort } from '../../support/free-port.ts'

const WITHIN_MS = 15_000
const EVIL = 'evil.example:7070'

interface Answered {
  status: number
  code: unknown
}

async function ask(url: string, path: string, host: string): Promise<Answered> {
  const answer = await fetch(url + path, { headers: { host } })
  const body = (await answer.json().catch(() => ({}))) as { code?: unknown }
  return { status: answer.status, code: body.code }
}

function overHttp2(url: string, path: string, authority: string): Promise<number> {
  return new Promise((resolve, reject) => {
    const session = connect(url)
    session.on('error', reject)
    const request = session.request({ ':path': path, ':authority': authority })
    request.on('response', (headers) => {
      resolve(Number(headers[':status']))
      session.close()
    })
    request.end()
  })
}

/** Starts a broker with `flags`, waits until `probe` returns 200, and calls `use` with the broker's URL. */
async function run(
  flags: readonly string[],
  probe: '/healthz' | '/readyz',
  use: (url: string) => Promise<void>,
): Promise<void> {
  const { folder, remove } = scratchFolder('hosts')
  const secret = join(folder, 'secret')
  writeFileSync(secret, 'a secret of this cluster only\n', { mode: 0o600 })
  const port = freePort()
  const url = `http://127.0.0.1:${port}`
  const given = flags.map((flag) => flag.replace('SECRET', secret))
  const broker = BrokerProcess.spawn({ data: join(folder, 'data'), flags: [...given, '--port', String(port)] })
  try {
    await until(Date.now() + WITHIN_MS, async () => (await ask(url, probe, 'localhost')).status === 200)
    await use(url)
  } finally {
    await broker.kill()
    remove()
  }
}

test('rejects a foreign Host header while the broker is still starting', async () => {
  // The broker stays in startup because it cannot join its cluster: nothing listens on port 1.
  await run(['--cluster-secret-file', 'SECRET', '--join', '127.0.0.1:1'], '/healthz', async (url) => {
    for (const path of ['/v1/topics', '/v1/peer', '/v1/ws']) {
      expect([path, await ask(url, path, EVIL)]).toEqual([path, { status: 403, code: 'forbidden-host' }])
    }
    expect((await ask(url, '/healthz', EVIL)).status).toBe(200)
    expect(await ask(url, '/v1/topics', 'localhost')).toEqual({ status: 503, code: 'loading' })
  })
})

test('checks the :authority header of HTTP/2 requests against the allowed hosts', async () => {
  await run([], '/readyz', async (url) => {
    expect(await overHttp2(url, '/v1/topics', EVIL)).toBe(403)
    expect(await overHttp2(url, '/v1/topics', `localhost:${new URL(url).port}`)).toBe(200)
  })
})

test('accepts the host names given by --hosts and --advertise, and rejects others', async () => {
  await run(['--hosts', 'naru.lan,*.queue.lan', '--advertise', 'http://broker-1.lan:7070'], '/readyz', async (url) => {
    for (const host of ['naru.lan', 'a.queue.lan:80', 'broker-1.lan']) {
      expect([host, (await ask(url, '/v1/topics', host)).status]).toEqual([host, 200])
    }
    expect((await ask(url, '/v1/topics', 'broker-2.lan')).code).toBe('forbidden-host')
  })
})
