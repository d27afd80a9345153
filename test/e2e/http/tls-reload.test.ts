// Tests certificate reloading on a running broker, and a broker that requires client certificates.

import { expect } from 'bun:test'
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs'
import { Agent, request } from 'node:https'
import { join } from 'node:path'
import { connect } from 'node:tls'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { testRequiring } from '../../support/requirements.ts'
import { TestCertificateAuthority } from './certificate-authority.ts'

const test = testRequiring('openssl')

const WAIT_TIMEOUT_MS = 15_000

interface ClientTlsOptions {
  readonly ca: string
  readonly cert?: string
  readonly key?: string
}

async function fetchOverTls(
  broker: BrokerProcess,
  path: string,
  tls: ClientTlsOptions,
  init: RequestInit = {},
): Promise<Response> {
  return fetch(`https://127.0.0.1:${broker.port}${path}`, { ...init, tls } as RequestInit)
}

/** Returns the common name of the certificate that the broker presents to a new connection. */
function fetchServedCommonName({ port }: BrokerProcess, ca: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host: '127.0.0.1', port, ca }, () => {
      resolve(String(socket.getPeerCertificate().subject.CN))
      socket.destroy()
    })
    socket.on('error', reject)
  })
}

function countListeners({ port }: BrokerProcess): number {
  if (process.platform !== 'linux') {
    const { stdout } = Bun.spawnSync(['lsof', '-nP', `-iTCP:${port}`, '-sTCP:LISTEN'])
    return stdout.toString().split('(LISTEN)').length - 1
  }
  const isListener = new RegExp(`:${port.toString(16).toUpperCase().padStart(4, '0')} \\S+ 0A `)
  const sockets = readFileSync('/proc/net/tcp', 'utf8').split('\n')
  return sockets.filter((line) => isListener.test(line)).length
}

/** Produces a record over the agent's keep-alive connection, and returns the response status. */
function post(broker: BrokerProcess, agent: Agent, value: string): Promise<number> {
  return new Promise((resolve, reject) => {
    const asked = request(
      { host: '127.0.0.1', port: broker.port, method: 'POST', path: '/v1/topics/t/records', agent },
      (answer) => {
        answer.resume()
        answer.on('end', () => resolve(answer.statusCode!))
      },
    )
    asked.on('error', reject)
    asked.end(value)
  })
}

test('a broker serves a new certificate after SIGHUP without failing requests or closing WebSockets', async () => {
  const { folder, remove } = createScratchFolder('tls-renewed')
  const authority = await TestCertificateAuthority.make(folder, 'ca')
  const ca = readFileSync(authority.path, 'utf8')
  const served = await authority.sign('served', 'first')
  const next = await authority.sign('next', 'second', 20)
  const broker = BrokerProcess.spawn({
    data: join(folder, 'data'),
    flags: ['--tls-cert', served.cert, '--tls-key', served.key],
  })
  try {
    await pollUntilTrue(
      Date.now() + WAIT_TIMEOUT_MS,
      async () => broker.port > 0 && (await fetchOverTls(broker, '/readyz', { ca })).ok,
    )
    expect(await fetchServedCommonName(broker, ca)).toBe('first')
    const socket = new WebSocket(`wss://127.0.0.1:${broker.port}/v1/ws`, { tls: { ca } } as unknown as string[])
    await new Promise((resolve) => (socket.onmessage = resolve))
    const agent = new Agent({ ca, keepAlive: true, maxSockets: 1 })
    const sent: number[] = []
    const failures: string[] = []
    let isOver = false
    const posting = (async () => {
      while (!isOver) {
        const value = sent.length
        sent.push(value)
        const status = await post(broker, agent, String(value)).catch(String)
        if (status !== 200) failures.push(`${value}: ${status}`)
      }
    })()
    const posted = async (count: number): Promise<void> => {
      const from = sent.length
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => sent.length >= from + count)
    }
    await posted(20)
    copyFileSync(next.cert, served.cert)
    copyFileSync(next.key, served.key)
    process.kill(broker.pid, 'SIGHUP')
    await pollUntilTrue(
      Date.now() + WAIT_TIMEOUT_MS,
      async () => (await fetchServedCommonName(broker, ca)) === 'second',
    )
    // The listener with the old certificate closes after five seconds, so count the listeners before any slow step.
    expect(countListeners(broker)).toBe(2)
    await posted(20)
    // A key that does not match the certificate must not be loaded.
    writeFileSync(served.key, readFileSync((await authority.sign('other', 'third')).key))
    process.kill(broker.pid, 'SIGHUP')
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => broker.output.includes('tls-not-reloaded'))
    expect(await fetchServedCommonName(broker, ca)).toBe('second')
    // The failed reload opens no further listener.
    expect(countListeners(broker)).toBeLessThanOrEqual(2)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => countListeners(broker) === 1)
    await posted(20)
    isOver = true
    await posting
    expect(failures).toEqual([])
    const answer = await fetchOverTls(broker, '/v1/topics/t/records?limit=10000', { ca })
    const { records } = (await answer.json()) as { records: { value: unknown }[] }
    expect(records.map(({ value }) => Number(value))).toEqual(sent)
    const pong = new Promise<unknown>((resolve) => (socket.onmessage = ({ data }) => resolve(data)))
    socket.send(JSON.stringify({ op: 'ping', id: 'still' }))
    expect(String(await pong)).toContain('"still"')
    const metrics = await (await fetchOverTls(broker, '/metrics', { ca })).text()
    const [, endsS] = /^naru_tls_not_after_seconds (\S+)$/m.exec(metrics)!
    expect((Number(endsS) * 1_000 - Date.now()) / 86_400_000).toBeWithin(19, 21)
    socket.close()
    agent.destroy()
    expect(await broker.stop()).toBe(0)
  } finally {
    await broker.kill()
    remove()
  }
})

test('--tls-client-ca rejects clients without a trusted certificate, and brokers authenticate to each other', async () => {
  const { folder, remove } = createScratchFolder('tls-clients')
  const [authority, stranger] = [
    await TestCertificateAuthority.make(folder, 'ca'),
    await TestCertificateAuthority.make(folder, 'stranger'),
  ]
  const ca = readFileSync(authority.path, 'utf8')
  const shown = async (by: TestCertificateAuthority, name: string): Promise<ClientTlsOptions> => {
    const { cert, key } = await by.sign(name, name)
    return { ca, cert: readFileSync(cert, 'utf8'), key: readFileSync(key, 'utf8') }
  }
  const [ours, theirs] = [await shown(authority, 'ours'), await shown(stranger, 'theirs')]
  const served = await authority.sign('served', 'broker')
  // Brokers serve their full certificate chain, which they use to verify each other.
  writeFileSync(served.cert, readFileSync(served.cert, 'utf8') + ca)
  const secret = join(folder, 'secret')
  writeFileSync(secret, 'a secret of this cluster only\n', { mode: 0o600 })
  const brokers: BrokerProcess[] = []
  const start = async (id: number, ...flags: readonly string[]): Promise<BrokerProcess> => {
    const tls = ['--tls-cert', served.cert, '--tls-key', served.key, '--tls-client-ca', authority.path]
    const named = ['--node-id', String(id), '--cluster-secret-file', secret]
    const broker = BrokerProcess.spawn({ data: join(folder, String(id)), flags: [...tls, ...named, ...flags] })
    brokers.push(broker)
    await pollUntilTrue(
      Date.now() + WAIT_TIMEOUT_MS,
      async () => broker.port > 0 && (await fetchOverTls(broker, '/readyz', ours)).ok,
    )
    return broker
  }
  try {
    const one = await start(1)
    const two = await start(2, '--join', `localhost:${one.port}`)
    for (const topic of ['a', 'b']) {
      expect((await fetchOverTls(two, `/v1/topics/${topic}`, ours, { method: 'PUT' })).status).toBe(201)
      for (const broker of brokers) {
        expect(
          (await fetchOverTls(broker, `/v1/topics/${topic}/records`, ours, { method: 'POST', body: 'x' })).status,
        ).toBe(200)
        expect((await fetchOverTls(broker, `/v1/groups/${topic}`, ours)).status).toBe(404)
      }
    }
    for (const shows of [{ ca }, theirs]) {
      for (let turn = 0; turn < 5; turn++) {
        const status = await fetchOverTls(one, '/healthz', shows).then(
          (answer) => answer.status,
          () => 'closed',
        )
        expect(status).toBe('closed')
      }
    }
  } finally {
    for (const broker of brokers) await broker.kill()
    remove()
  }
})
