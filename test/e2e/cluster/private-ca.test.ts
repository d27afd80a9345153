// Tests brokers that each have their own certificate from a private CA, and the messages for TLS failures.

import { afterAll, expect } from 'bun:test'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, pollUntilTrue, runCli } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { testRequiring } from '../../support/requirements.ts'
import { runShellScript } from '../../support/shell.ts'
import { TestCertificateAuthority } from '../http/certificate-authority.ts'

const test = testRequiring('openssl')
const { folder, remove } = createScratchFolder('private-ca')
afterAll(remove)

async function issueFlags(authority: TestCertificateAuthority, name: string): Promise<string[]> {
  const { cert, key } = await authority.sign(name, name)
  return ['--tls-cert', cert, '--tls-key', key]
}

async function runNaru(...args: string[]): Promise<[number, string]> {
  const { code, err } = await runCli(args)
  return [code, err]
}

test('brokers form a cluster once they trust the CA through --tls-ca or NODE_EXTRA_CA_CERTS', async () => {
  const root = await TestCertificateAuthority.make(folder, 'root')
  const other = await TestCertificateAuthority.make(folder, 'other')
  const cluster = new ClusterProcesses([], {}, root.path)
  const trusted = join(folder, 'trusted.pem')
  await Bun.write(trusted, Bun.file(other.path))
  try {
    const first = await cluster.startBroker(1, [...(await issueFlags(root, 'one')), '--tls-ca', trusted])
    const intermediate = await root.makeIntermediate('intermediate')
    const chained = await issueFlags(intermediate, 'two')
    await runShellScript('cat intermediate.pem >> two.pem', folder)
    const second = cluster.startBroker(2, chained, undefined, { NODE_EXTRA_CA_CERTS: root.path })
    second.catch(() => {})
    await pollUntilTrue(Date.now() + 60_000, async () => /signed by an unknown CA.*--tls-ca/.test(first.output))
    await Bun.write(trusted, Bun.file(root.path))
    process.kill(first.pid, 'SIGHUP')
    await second
    await cluster.broker(1).setUp('PUT', '/v1/topics/orders', {})
    // One of the two brokers forwards the request to the group's coordinator over HTTPS.
    for (const id of [1, 2]) await cluster.broker(id).call('PUT', '/v1/groups/g/members/m', { topics: ['orders'] })
  } finally {
    await cluster.end()
  }
})

test('a broker prints one error line and exits with code 78 if its certificate, key or CA file is unusable', async () => {
  const authority = await TestCertificateAuthority.make(folder, 'startup')
  const { cert, key } = await authority.sign('good', 'good')
  const expire = 'openssl x509 -req -CA startup.pem -CAkey startup.key -days -1 -out expired.pem 2>&1'
  await runShellScript(`openssl req -new -key good.key -subj /CN=expired | ${expire}`, folder)
  for (const [certFile, keyFile, caFile, message] of [
    [cert, key, key, `${key} does not contain a valid PEM certificate`],
    [cert, join(folder, 'startup.key'), authority.path, 'does not match the certificate'],
    [join(folder, 'expired.pem'), key, authority.path, 'expired.pem expired at 20'],
  ]) {
    const flags = ['--tls-cert', certFile, '--tls-key', keyFile, '--tls-ca', caFile]
    const [code, output] = await runNaru('serve', '--data', join(folder, 'unused'), '--port', '0', ...flags)
    expect([code, output.trimEnd().split('\n')]).toEqual([78, [expect.stringContaining(message)]])
  }
})

test('the CLI presents a client certificate, and names the cause if the TLS handshake fails', async () => {
  const authority = await TestCertificateAuthority.make(folder, 'mutual')
  const client = await authority.sign('client', 'client')
  const foreign = await (await TestCertificateAuthority.make(folder, 'foreign')).sign('outsider', 'outsider')
  const flags = [...(await issueFlags(authority, 'server')), '--tls-client-ca', authority.path]
  const broker = BrokerProcess.spawn({ data: join(folder, 'data'), flags })
  using plain = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: () => new Response() })
  const list = (port: number | undefined, ...more: string[]): Promise<[number, string]> =>
    runNaru('topic', 'list', '--server', `https://127.0.0.1:${port}`, '--ca', authority.path, ...more)
  try {
    await pollUntilTrue(Date.now() + 60_000, async () => broker.port > 0)
    expect(await list(broker.port, '--client-cert', client.cert, '--client-key', client.key)).toEqual([0, ''])
    expect(await list(broker.port)).toEqual([5, expect.stringMatching(/requires a client certificate.*--client-cert/)])
    expect(await list(broker.port, '--client-cert', foreign.cert, '--client-key', foreign.key)).toEqual([
      5,
      expect.stringContaining('rejected the client certificate'),
    ])
    expect(await list(broker.port, '--client-cert', client.cert, '--client-key', foreign.key)).toEqual([
      1,
      expect.stringContaining('does not match the certificate'),
    ])
    expect(await list(plain.port)).toEqual([5, expect.stringContaining('does not use TLS')])
  } finally {
    await broker.kill()
  }
})
