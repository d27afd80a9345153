// Tests that the CLI reports an untrusted TLS certificate as a certificate error, not as a connection failure.

import { expect } from 'bun:test'
import { BrokerProcess, createScratchFolder, pollUntilTrue, runCli } from '../../support/broker-process.ts'
import { TestCertificateAuthority } from '../http/certificate-authority.ts'
import { runShellScript } from '../../support/shell.ts'
import { testRequiring } from '../../support/requirements.ts'

const test = testRequiring('openssl', '127.0.0.2')

async function runHealthCommand(server: string, environment: Record<string, string> = {}): Promise<[number, string]> {
  const { code, out, err } = await runCli(['cluster', 'health', '--server', server], { environment })
  return [code, out + err]
}

test('the CLI explains an expired, untrusted or mismatched certificate, and connects if verification is disabled', async () => {
  const { folder, remove } = createScratchFolder('certificates')
  try {
    const authority = await TestCertificateAuthority.make(folder, 'ca')
    const good = await authority.sign('good', 'broker')
    const request = 'openssl req -new -key good.key -subj /CN=broker'
    const signed = 'openssl x509 -req -CA ca.pem -CAkey ca.key -CAcreateserial -days -1 -out old.pem'
    await runShellScript(`${request} | ${signed} 2>&1`, folder)
    const trusting = { NODE_EXTRA_CA_CERTS: authority.path }
    const serve = (cert: string) =>
      Bun.serve({
        hostname: '0.0.0.0',
        port: 0,
        tls: { cert: Bun.file(cert), key: Bun.file(good.key) },
        fetch: () => Response.json({ status: 'ok', clusterStatus: 'ok', findings: [], causes: [] }),
      })
    using server = serve(good.cert)
    using old = serve(`${folder}/old.pem`)
    const at = `https://127.0.0.1:${server.port}`
    expect(await runHealthCommand(at, trusting)).toEqual([0, 'ok: nothing is wrong\n'])
    expect(await runHealthCommand(at)).toEqual([
      1,
      `naru: the TLS certificate of ${at} is signed by an unknown CA: pass the CA certificate, or the ` +
        'server certificate, with --ca file.pem. To skip verification (insecure: an impostor could receive your ' +
        'API key), run NODE_TLS_REJECT_UNAUTHORIZED=0 naru …\n',
    ])
    const [, ended] = await runHealthCommand(`https://127.0.0.1:${old.port}`, trusting)
    expect(ended).toMatch(/ expired on \d+ [A-Z][a-z]+ 20\d\d: replace the file in the broker's --tls-cert, /)
    const [, other] = await runHealthCommand(`https://127.0.0.2:${server.port}`, trusting)
    expect(other).toContain(
      'is valid only for other host names (DNS:localhost, IP Address:127.0.0.1): use one of them in --server',
    )
    const [code] = await runHealthCommand(`https://127.0.0.1:${old.port}`, { NODE_TLS_REJECT_UNAUTHORIZED: '0' })
    expect(code).toBe(0)
  } finally {
    remove()
  }
})

test('--ca sets the only trusted CA for requests, producers, WebSockets and HTTP/2, and a profile saves it for its broker', async () => {
  const { folder, remove } = createScratchFolder('authority')
  const [authority, other] = [
    await TestCertificateAuthority.make(folder, 'ca'),
    await TestCertificateAuthority.make(folder, 'other'),
  ]
  const { cert, key } = await authority.sign('good', 'broker')
  const broker = BrokerProcess.spawn({ data: `${folder}/data`, flags: ['--tls-cert', cert, '--tls-key', key] })
  const naru = async (line: string, ca = authority.path, more = {}): Promise<[number, string]> => {
    const environment = { NARU_SERVER: `https://127.0.0.1:${broker.port}`, ...more }
    const { code, out, err } = await runCli([...line.split(' '), '--ca', ca], { environment, input: 'one\n' })
    return [code, out + err]
  }
  try {
    await pollUntilTrue(Date.now() + 60_000, async () => broker.port > 0)
    expect(await naru('ready --wait 1m')).toEqual([0, ''])
    expect(await naru('produce log')).toEqual([0, '1 record stored in log\n'])
    // The consumer falls back to HTTP if the WebSocket fails, so check the metrics for an open socket.
    const following = naru('consume log --follow --limit 2')
    const trusting = { tls: { ca: Bun.file(authority.path) }, proxy: '' }
    await pollUntilTrue(
      Date.now() + 60_000,
      async () => {
        const metrics = await fetch(`https://127.0.0.1:${broker.port}/metrics`, trusting)
        return (await metrics.text()).includes('naru_push_sockets 1')
      },
      200,
    )
    await naru('produce log')
    expect(await following).toEqual([0, '"one"\n"one"\n'])
    const measured = await naru('bench produce --http2 --records 5 --duration 1m')
    expect(measured).toEqual([0, expect.stringMatching(/^5 records in /)])
    const tls = { cert: Bun.file(cert), key: Bun.file(key) }
    using older = Bun.serve({ hostname: '127.0.0.1', port: 0, tls, http2: false, fetch: () => Response.json({}) })
    const unspoken = await naru(`bench produce --http2 --records 5 --server ${older.url.href}`)
    expect(unspoken).toEqual([1, expect.stringContaining('does not support HTTP/2')])
    const refused = await naru('ready', other.path, { NODE_EXTRA_CA_CERTS: authority.path })
    expect(refused).toEqual([1, expect.stringContaining('is signed by an unknown CA')])
    expect(await naru('ready', key)).toEqual([1, `naru: --ca: ${key} is not a readable PEM certificate file\n`])

    const environment = { NARU_SERVER: undefined, XDG_CONFIG_HOME: folder }
    const codeOf = async (line: string) => (await runCli(line.split(' '), { environment })).code
    const add = `profile add shop --server https://127.0.0.1:${broker.port} --ca`
    expect([await codeOf(`${add} ${key}`), await codeOf(`${add} ${authority.path}`)]).toEqual([1, 0])
    await codeOf('profile use shop')
    const overridden = ['ready', `ready --ca ${other.path}`, `ready --server https://localhost:${broker.port}`]
    expect(await Promise.all(overridden.map(codeOf))).toEqual([0, 1, 1])
  } finally {
    await broker.kill()
    remove()
  }
})
