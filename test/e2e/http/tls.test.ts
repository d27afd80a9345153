// Tests two brokers that use TLS with a test-only certificate (localhost-cert.pem) that no system trusts. They serve
// HTTP/1.1 and HTTP/2, and forward requests to the partition leader.

import { readFileSync, writeFileSync } from 'node:fs'
import { connect } from 'node:http2'
import { join } from 'node:path'
import { expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'

const certificate = join(import.meta.dir, 'localhost-cert.pem')
const ca = readFileSync(certificate, 'utf8')
const WAIT_TIMEOUT_MS = 15_000

async function fetchOverTls(broker: BrokerProcess, path: string, init: RequestInit = {}): Promise<Response> {
  return fetch(`https://127.0.0.1:${broker.port}${path}`, { ...init, tls: { ca } } as RequestInit)
}

function waitUntilReady(broker: BrokerProcess): Promise<void> {
  return pollUntilTrue(
    Date.now() + WAIT_TIMEOUT_MS,
    async () => broker.port > 0 && (await fetchOverTls(broker, '/readyz')).ok,
  )
}

function getStatusOverHttp2(broker: BrokerProcess, path: string): Promise<number> {
  return new Promise((resolve, reject) => {
    const session = connect(`https://127.0.0.1:${broker.port}`, { ca })
    session.on('error', reject)
    const request = session.request({ ':path': path })
    request.on('response', (headers) => {
      resolve(Number(headers[':status']))
      session.close()
    })
    request.end()
  })
}

test('brokers with TLS serve HTTP/1.1 and HTTP/2 clients and forward requests to each other', async () => {
  const { folder, remove } = createScratchFolder('tls')
  const secret = join(folder, 'secret')
  writeFileSync(secret, 'a secret of this cluster only\n', { mode: 0o600 })
  const brokers: BrokerProcess[] = []
  const start = async (id: number, ...flags: readonly string[]): Promise<BrokerProcess> => {
    const tls = ['--tls-cert', certificate, '--tls-key', join(import.meta.dir, 'localhost-key.pem')]
    const named = ['--node-id', String(id), '--cluster-secret-file', secret]
    const broker = BrokerProcess.spawn({ data: join(folder, String(id)), flags: [...tls, ...named, ...flags] })
    brokers.push(broker)
    await waitUntilReady(broker)
    return broker
  }
  try {
    const one = await start(1)
    const two = await start(2, '--join', `localhost:${one.port}`)
    const leaders = new Set<number>()
    for (const topic of ['a', 'b']) {
      expect((await fetchOverTls(two, `/v1/topics/${topic}`, { method: 'PUT' })).status).toBe(201)
      for (const broker of brokers) {
        const sent = await fetchOverTls(broker, `/v1/topics/${topic}/records`, { method: 'POST', body: 'x' })
        expect([sent.status, await sent.text()]).toEqual([200, expect.any(String)])
      }
      const view = (await (await fetchOverTls(one, `/v1/topics/${topic}`)).json()) as {
        partitions: { leader: number }[]
      }
      leaders.add(view.partitions[0].leader)
      const { records } = (await (await fetchOverTls(one, `/v1/topics/${topic}/records`)).json()) as {
        records: unknown[]
      }
      expect(records).toHaveLength(2)
    }
    expect(leaders).toEqual(new Set([1, 2]))
    expect(await getStatusOverHttp2(one, '/healthz')).toBe(200)
    expect(
      await fetch(`http://127.0.0.1:${one.port}/healthz`).then(
        ({ status }) => status,
        () => 0,
      ),
    ).not.toBe(200)
  } finally {
    for (const broker of brokers) await broker.kill()
    remove()
  }
})
