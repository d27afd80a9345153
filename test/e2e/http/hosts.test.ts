// Tests that the broker rejects foreign host names while it is starting, over HTTP/2 and on the peer endpoint. Also
// tests the flags that configure the allowed host names.

import { writeFileSync } from 'node:fs'
import { connect } from 'node:http2'
import { join } from 'node:path'
import { expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { findFreePort } from '../../support/free-port.ts'

const WAIT_TIMEOUT_MS = 15_000
const FOREIGN_HOST = 'evil.example:7070'

interface StatusAndCode {
  status: number
  code: unknown
}

async function getWithHost(url: string, path: string, host: string): Promise<StatusAndCode> {
  const answer = await fetch(url + path, { headers: { host } })
  const body = (await answer.json().catch(() => ({}))) as { code?: unknown }
  return { status: answer.status, code: body.code }
}

function getStatusOverHttp2(url: string, path: string, authority: string): Promise<number> {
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
async function withBroker(
  flags: readonly string[],
  probe: '/healthz' | '/readyz',
  use: (url: string) => Promise<void>,
): Promise<void> {
  const { folder, remove } = createScratchFolder('hosts')
  const secret = join(folder, 'secret')
  writeFileSync(secret, 'a secret of this cluster only\n', { mode: 0o600 })
  const port = findFreePort()
  const url = `http://127.0.0.1:${port}`
  const given = flags.map((flag) => flag.replace('SECRET', secret))
  const broker = BrokerProcess.spawn({ data: join(folder, 'data'), flags: [...given, '--port', String(port)] })
  try {
    await pollUntilTrue(
      Date.now() + WAIT_TIMEOUT_MS,
      async () => (await getWithHost(url, probe, 'localhost')).status === 200,
    )
    await use(url)
  } finally {
    await broker.kill()
    remove()
  }
}

test('a broker that is still starting rejects a request whose Host header is not an allowed host', async () => {
  // The broker stays in startup because it cannot join its cluster: nothing listens on port 1.
  await withBroker(['--cluster-secret-file', 'SECRET', '--join', '127.0.0.1:1'], '/healthz', async (url) => {
    for (const path of ['/v1/topics', '/v1/peer', '/v1/ws']) {
      expect([path, await getWithHost(url, path, FOREIGN_HOST)]).toEqual([
        path,
        { status: 403, code: 'forbidden-host' },
      ])
    }
    expect((await getWithHost(url, '/healthz', FOREIGN_HOST)).status).toBe(200)
    expect(await getWithHost(url, '/v1/topics', 'localhost')).toEqual({ status: 503, code: 'loading' })
  })
})

test('a broker checks the :authority header of HTTP/2 requests against the allowed hosts', async () => {
  await withBroker([], '/readyz', async (url) => {
    expect(await getStatusOverHttp2(url, '/v1/topics', FOREIGN_HOST)).toBe(403)
    expect(await getStatusOverHttp2(url, '/v1/topics', `localhost:${new URL(url).port}`)).toBe(200)
  })
})

test('a broker accepts the host names given by --hosts and --advertise, and rejects others', async () => {
  await withBroker(
    ['--hosts', 'naru.lan,*.queue.lan', '--advertise', 'http://broker-1.lan:7070'],
    '/readyz',
    async (url) => {
      for (const host of ['naru.lan', 'a.queue.lan:80', 'broker-1.lan']) {
        expect([host, (await getWithHost(url, '/v1/topics', host)).status]).toEqual([host, 200])
      }
      expect((await getWithHost(url, '/v1/topics', 'broker-2.lan')).code).toBe('forbidden-host')
    },
  )
})
