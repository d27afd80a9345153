// Runs the broker behind the documented reverse proxies: nginx, Caddy and HAProxy. Each is tested with a minimal
// configuration and with the documented one. A proxy that is not installed is skipped.

import { appendFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { connect } from 'node:http2'
import { join } from 'node:path'
import { describe, expect } from 'bun:test'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { readDocExample } from '../../support/doc-examples.ts'
import { findFreePort } from '../../support/free-port.ts'
import { findProgram } from '../../support/host.ts'
import { testRequiring } from '../../support/requirements.ts'
import { TestCertificateAuthority } from './certificate-authority.ts'

const WAIT_TIMEOUT_MS = 15_000

interface ReverseProxySpec {
  name: string
  /** The minimal configuration that points the proxy at the broker, in the same form as the documented snippet. */
  stock: string
  /** Wraps a configuration snippet in a complete configuration file. */
  configOf: (lines: string, port: number, folder: string) => string
  commandOf: (program: string, config: string, folder: string) => string[]
  /** True if the proxy streams a response during an upload only over HTTP/2, as documented. */
  duplexNeedsHttp2?: boolean
}

/** The documented TLS listener of nginx or HAProxy. Each proxy also gets a listener without TLS. */
interface SecureListener {
  url: string
  ca: string
}

const CADDY_OPTIONS = /^\{\n([^]*?)\n\}\n/
const NGINX_FOLDERS = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']

const PROXIES: readonly ReverseProxySpec[] = [
  {
    name: 'nginx',
    stock: 'location / { proxy_pass http://localhost:7070; }',
    configOf: (lines, port, folder) => `daemon off; pid ${folder}/pid; error_log stderr crit; worker_processes 1;
      events {}
      http { access_log off; ${NGINX_FOLDERS.map((name) => `${name}_temp_path ${folder}/${name};`).join(' ')}
        ${readDocExample('nginx-log')} server { listen 127.0.0.1:${port}; ${lines} } }`,
    commandOf: (program, config, folder) => [program, '-e', 'stderr', '-p', folder, '-c', config],
  },
  {
    name: 'caddy',
    stock: 'http://queue.example {\n  reverse_proxy localhost:7070\n}',
    configOf: (lines, port) => `{
      admin off
      auto_https off
      grace_period 1s
      http_port ${port}
      ${CADDY_OPTIONS.exec(lines)?.[1] ?? ''}
      servers {\n protocols h1 h2c\n }
    }
    ${lines.replace(CADDY_OPTIONS, '').replace(/^(http:\/\/)?queue\.example/m, `http://queue.example, http://127.0.0.1`)}`,
    commandOf: (program, config) => [program, 'run', '--config', config, '--adapter', 'caddyfile'],
    duplexNeedsHttp2: true,
  },
  {
    name: 'haproxy',
    stock: `defaults
  mode http
  timeout connect 5s
  timeout client 60s
  timeout server 60s
frontend queue
  bind :80
  default_backend naru
backend naru
  server naru localhost:7070`,
    configOf: (lines, port) =>
      `global\n  log stderr format raw local0\n${lines}`.replace(
        /^frontend queue\n(?: {2}bind :80\n)?/m,
        `frontend queue\n  bind 127.0.0.1:${port}\n`,
      ),
    commandOf: (program, config) => [program, '-db', '-f', config],
  },
]

const SAME_ORIGIN_HEADERS = { host: 'queue.example', origin: 'http://queue.example' }
const ACCEPT_NDJSON = { accept: 'application/x-ndjson' }

/** Returns what the proxy has logged. */
async function withReverseProxy(
  proxy: ReverseProxySpec,
  program: string,
  lines: string,
  use: (url: string, secure: SecureListener, broker: BrokerProcess) => Promise<void>,
): Promise<string> {
  const { folder, remove } = createScratchFolder(proxy.name)
  const data = join(folder, 'data')
  mkdirSync(data)
  const broker = await BrokerProcess.start({ data, flags: ['--hosts', 'queue.example'] })
  const port = findFreePort()
  const config = join(folder, 'config')
  const authority = await TestCertificateAuthority.make(folder, 'ca')
  const { cert, key } = await authority.sign('proxy', 'localhost')
  appendFileSync(cert, readFileSync(key))
  const securePort = findFreePort()
  const told = lines
    .replaceAll('localhost:7070', `127.0.0.1:${broker.port}`)
    .replaceAll('/etc/naru/proxy.pem', cert)
    .replaceAll('/var/log/nginx', folder)
    .replace(/:?443 ssl/, `127.0.0.1:${securePort} ssl`)
  writeFileSync(config, `${proxy.configOf(told, port, folder)}\n`)
  const child = Bun.spawn(proxy.commandOf(program, config, folder), {
    stdout: 'ignore',
    stderr: 'pipe',
    env: { ...process.env, HOME: folder, XDG_DATA_HOME: folder, XDG_CONFIG_HOME: folder },
  })
  const said = child.stderr.text()
  try {
    const url = `http://127.0.0.1:${port}`
    const answers = async () => child.exitCode !== null || (await fetch(`${url}/readyz`)).ok
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, answers)
    if (child.exitCode !== null) throw new Error(`${program} ended: ${await said}`)
    await use(url, { url: `https://127.0.0.1:${securePort}`, ca: readFileSync(authority.path, 'utf8') }, broker)
    child.kill('SIGTERM')
    await child.exited
    return (
      (await said) +
      [...new Bun.Glob('*.log').scanSync(folder)].map((name) => readFileSync(join(folder, name), 'utf8')).join('')
    )
  } finally {
    child.kill('SIGTERM')
    await child.exited
    await broker.kill()
    remove()
  }
}

async function readUntilText(response: Response, text: string): Promise<string> {
  const reader = response.body!.getReader()
  let all = ''
  while (!all.includes(text)) {
    const { done, value } = await reader.read()
    if (done) break
    all += new TextDecoder().decode(value)
  }
  await reader.cancel()
  return all
}

async function expectStreamsDelivered(url: string): Promise<void> {
  const records = `${url}/v1/topics/t/records`
  expect((await fetch(records, { method: 'POST', body: 'first' })).status).toBe(200)
  // The response headers must arrive before any record exists, and each record must arrive as soon as it is produced.
  const followed = await fetch(`${records}?from=latest&follow=true`, { headers: ACCEPT_NDJSON })
  const events = await fetch(`${records}/stream?from=latest`)
  expect([followed.status, events.status]).toEqual([200, 200])
  const told = Promise.all([readUntilText(followed, 'second'), readUntilText(events, 'second')])
  await fetch(records, { method: 'POST', body: 'second' })
  for (const text of await told) expect(text).toContain('second')
}

/** Asserts that the proxy preserves the Host header, so that a page served under the proxy's host name can write. */
async function expectSameOriginWriteAllowed(url: string): Promise<void> {
  const sent = await fetch(`${url}/v1/topics/t/records`, { method: 'POST', body: 'x', headers: SAME_ORIGIN_HEADERS })
  expect(sent.status).toBe(200)
}

async function expectWebSocketOpens(url: string, ca?: string): Promise<void> {
  const socket = new WebSocket(`${url.replace('http', 'ws')}/v1/ws`, { protocols: ['naru.v1.json'], tls: { ca } })
  const welcome = await new Promise((resolve, reject) => {
    socket.onmessage = ({ data }) => resolve(data)
    socket.onerror = reject
  })
  expect(welcome).toContain('"welcome"')
  socket.close()
}

/** Asserts that records are acknowledged while the upload is still open. */
async function expectStreamingAcks(url: string): Promise<void> {
  let end!: () => void
  const body = new ReadableStream({
    start(controller) {
      controller.enqueue(Buffer.from('1\n'))
      end = () => controller.close()
    },
  })
  const headers = { ...ACCEPT_NDJSON, 'content-type': 'application/x-ndjson' }
  const upload = await fetch(`${url}/v1/topics/up/records`, { method: 'POST', body, headers })
  expect(await readUntilText(upload, '"baseOffset":0')).toContain('"baseOffset":0')
  end()
}

/**
 * Asserts that records are acknowledged during an HTTP/2 upload. Caddy uses HTTP/2 if it has a certificate; this test
 * uses cleartext HTTP/2.
 */
async function expectStreamingAcksOverHttp2(url: string, ca?: string): Promise<void> {
  const session = connect(url, { ca })
  const headers = { ...ACCEPT_NDJSON, 'content-type': 'application/x-ndjson' }
  const upload = session.request({ ':method': 'POST', ':path': '/v1/topics/up2/records', ...headers })
  try {
    let all = ''
    const acknowledged = new Promise<void>((resolve, reject) => {
      upload.on('data', (chunk: Buffer) => {
        all += chunk.toString()
        if (all.includes('"baseOffset":0')) resolve()
      })
      upload.on('error', reject)
      upload.on('end', () => reject(new Error(`ended with ${all}`)))
    })
    upload.write('1\n')
    await acknowledged
    const ended = new Promise((resolve) => upload.once('end', resolve))
    upload.end('2\n')
    await ended
    expect(all).toContain('"done":true')
    expect(all).toContain('"count":2')
  } finally {
    session.destroy()
  }
}

/** Asserts that one HTTP/2 connection carries more event streams than a browser's limit for HTTP/1.1, and a write. */
async function expectStreamsShareConnection({ url, ca }: SecureListener): Promise<void> {
  const session = connect(url, { ca })
  try {
    const streams = Array.from({ length: 8 }, () => {
      const stream = { text: '' }
      const request = session.request({ ':path': '/v1/topics/t/records/stream?from=latest' })
      request.on('data', (chunk) => (stream.text += chunk)).on('error', () => {})
      return stream
    })
    const waitFor = (part: string) =>
      pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => streams.every(({ text }) => text.includes(part)))
    await waitFor('position')
    session.request({ ':method': 'POST', ':path': '/v1/topics/t/records' }).resume().end('multiplexed')
    await waitFor('"records"')
    expect(session.alpnProtocol).toBe('h2')
  } finally {
    session.destroy()
  }
}

for (const proxy of PROXIES) {
  const program = findProgram(proxy.name)
  const test = testRequiring(proxy.name)
  describe(proxy.name, () => {
    test('streaming responses reach the client through a reverse proxy with a minimal configuration', async () => {
      await withReverseProxy(proxy, program!, proxy.stock, expectStreamsDelivered)
    })

    test('streams, WebSockets, uploads and same-origin writes work through a reverse proxy configured as documented', async () => {
      await withReverseProxy(proxy, program!, readDocExample(proxy.name), async (url, secure) => {
        await expectStreamsDelivered(url)
        await expectSameOriginWriteAllowed(url)
        await expectWebSocketOpens(url)
        await (proxy.duplexNeedsHttp2 === true ? expectStreamingAcksOverHttp2(url) : expectStreamingAcks(url))
        // Caddy would obtain its certificate from a public CA.
        if (proxy.name === 'caddy') return
        await expectStreamsShareConnection(secure)
        await expectStreamingAcksOverHttp2(secure.url, secure.ca)
        await expectWebSocketOpens(secure.url, secure.ca)
      })
    })

    test('a reverse proxy configured as documented logs no credential, even if the broker is down', async () => {
      const log = await withReverseProxy(proxy, program!, readDocExample(proxy.name), async (url, _, broker) => {
        const headers = { 'sec-websocket-protocol': 'bearer.SECRET' }
        const send = (path: string) => fetch(url + path, { headers }).then((response) => response.text())
        const sendAll = () => Promise.all(['/v1/records/stream?ticket=SECRET', '/hooks/SECRET'].map(send))
        await sendAll()
        await broker.kill()
        await sendAll()
      })
      expect(log).toContain('/v1/records/stream')
      expect(log).not.toContain('SECRET')
    })
  })
}

testRequiring('nginx', 'openssl')(
  'nginx keeps a key and the query intact under the documented path prefix',
  async () => {
    const prefixed = readDocExample('nginx-prefix').replace('127.0.0.1:7070', 'localhost:7070')
    const lines = `${PROXIES[0].stock} ${prefixed} proxy_set_header Host $http_host; }`
    await withReverseProxy(PROXIES[0], findProgram('nginx')!, lines, async (url) => {
      const key = `keys/${encodeURIComponent('a/b?c d%')}`
      const headers = { 'content-type': 'application/json' }
      await fetch(`${url}/v1/topics/t`, { method: 'PUT', headers, body: '{"config":{"keyIndex":"on"}}' })
      await fetch(`${url}/v1/topics/t/${key}`, { method: 'PUT', body: 'found' })
      expect(await (await fetch(`${url}/naru/v1/topics/t/${key}?wait=1s`)).text()).toBe('found')
      expect(await (await fetch(`${url}/naru/v1/topics/t/${key}?wrong=1`)).json()).toMatchObject({ parameter: 'wrong' })
    })
  },
)
