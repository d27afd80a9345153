// Tests queues that push, with the executable and real endpoints on loopback.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { QueueView } from '../../../src/edge/wire/index.ts'
import { binaryPath, BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'
import { readDocExample, readDocExampleOutput } from '../../support/doc-examples.ts'
import { hasValidSignature, PushEndpoint } from '../../support/push-endpoint.ts'
import { testRequiring } from '../../support/requirements.ts'
import { runShellScript } from '../../support/shell.ts'
import { TestCertificateAuthority } from '../http/certificate-authority.ts'

const { folder, remove } = createScratchFolder('push')
const LOG_FILE = join(folder, 'log')
const AUDIT_FILE = join(folder, 'audit')
const ARCHIVE_FOLDER = join(folder, 'archive')
let broker: BrokerProcess

beforeAll(async () => {
  const flags = ['--audit-file', AUDIT_FILE, '--archive', `file://${ARCHIVE_FOLDER}`]
  broker = await BrokerProcess.start({ data: join(folder, 'data'), flags, outputFile: LOG_FILE })
})
afterAll(async () => {
  await broker.kill()
  remove()
})

const queuePath = (topic: string): string => `/v1/topics/${topic}/queues/q`
const getQueue = (topic: string): Promise<QueueView> => broker.call('GET', queuePath(topic))
const numbered = (count: number): object[] => Array.from({ length: count }, (_, value) => ({ value }))
const runShell = (script: string): Promise<string> =>
  runShellScript(`set -eo pipefail\n${script}`, folder, {
    PATH: `${dirname(binaryPath())}:${process.env['PATH']}`,
    NARU_SERVER: broker.url,
  })

/** Creates a topic with the queue `q`, and returns the signing secret. */
async function createQueue(topic: string, push: object, settings: object = {}, on = broker): Promise<string> {
  await on.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  return (await on.call<QueueView>('PUT', queuePath(topic), { push, ...settings })).push!.secret!
}

test('a push in the value format sends the exact value of each record with a valid signature', async () => {
  using endpoint = new PushEndpoint()
  const push = { url: `${endpoint.url}/in?a=b#fragment`, concurrency: 1, headers: { Authorization: 'Bearer x' } }
  const secret = await createQueue('values', push)
  const large = 'x'.repeat(900_000)
  await broker.produce('values', [
    { key: 'ä\r\nx: y', value: { n: 1 }, headers: { authorization: 'forged', traceparent: 'a\r\nx: y' } },
    { valueBase64: btoa('<a/>'), headers: { 'content-type': 'application/xml' } },
    { valueBase64: '/wD+' },
    { valueBase64: btoa(large) },
    { key: 'k', tombstone: true },
  ])
  await waitUntil(() => endpoint.requests.length === 5)
  expect(endpoint.requests.map(({ body, headers }) => [body.toString('latin1'), headers['content-type']])).toEqual([
    ['{"n":1}', 'application/json'],
    ['<a/>', 'application/xml'],
    ['\xff\x00\xfe', 'application/octet-stream'],
    [large, 'text/plain; charset=utf-8'],
    ['', 'text/plain; charset=utf-8'],
  ])
  expect(endpoint.requests.filter((request) => !hasValidSignature(request, secret))).toEqual([])
  const [{ path, headers }] = endpoint.requests
  expect([path, 'x' in headers, 'traceparent' in headers]).toEqual(['/in?a=b', false, false])
  expect(headers).toMatchObject({
    authorization: 'Bearer x',
    'naru-key': '%C3%A4%0D%0Ax%3A%20y',
    'naru-topic': 'values',
    'naru-offset': '0',
    'naru-attempt': '1',
  })
  expect(endpoint.requests[4].headers['naru-tombstone']).toBe('true')
})

test('a string value is pushed without quotes if its content type is not JSON', async () => {
  using endpoint = new PushEndpoint()
  const secret = await createQueue('strings', { url: endpoint.url, concurrency: 1 })
  const types = ['application/xml', 'application/ld+json; charset=utf-8']
  await broker.produce('strings', [
    ...types.map((type) => ({ value: '<a b="ä"/>', headers: { 'Content-Type': type } })),
    { value: { n: 1 }, headers: { 'content-type': 'text/plain' } },
    { value: 'text' },
  ])
  await waitUntil(() => endpoint.requests.length === 4)
  const bodies = endpoint.requests.map(({ body }) => body.toString())
  expect(bodies).toEqual(['<a b="ä"/>', JSON.stringify('<a b="ä"/>'), '{"n":1}', '"text"'])
  expect(endpoint.requests.filter((request) => !hasValidSignature(request, secret))).toEqual([])
})

test.each([
  [429, 'stopped by Retry-After'],
  [410, 'paused because the endpoint responded with HTTP 410'],
])(
  'the CLI and the health report show that status %d has stopped a queue, until it is resumed',
  async (status, text) => {
    using endpoint = new PushEndpoint()
    const topic = `stopped-${status}`
    endpoint.respond = () => new Response(null, { status, headers: { 'retry-after': '86400' } })
    await createQueue(topic, { url: endpoint.url, pauseOnGone: true }, { backoffMs: [0] })
    await broker.produce(topic, numbered(1))
    await waitUntil(async () => JSON.stringify(await broker.call('GET', '/v1/health')).includes(`${topic} cannot push`))
    expect(await runShell(`naru queue describe ${topic} q`)).toContain(text)
    endpoint.respond = () => new Response(null, { status: 204 })
    await runShell(`naru queue resume ${topic} q`)
    await waitUntil(async () => (await getQueue(topic)).completed === 1)
    expect(await runShell(`naru queue describe ${topic} q`)).toContain('endpoint up')
  },
)

const EVENT = { specversion: '1.0', id: 'e1', source: '/shop', type: 'order.placed' }
const EVENT_HEADERS = Object.fromEntries(Object.entries(EVENT).map(([name, text]) => [`ce_${name}`, text]))
test.each([
  ['record', 'application/json', { topic: 'record', offset: 1, key: 'k', value: { n: 1 }, tags: ['t'] }],
  ['cloudevents', 'application/cloudevents+json', { ...EVENT, data: { n: 1 } }],
])('the %s format sends one signed %s object per record', async (format, contentType, expected) => {
  using endpoint = new PushEndpoint()
  const secret = await createQueue(format, { url: endpoint.url, format })
  await broker.produce(format, [
    { value: 0 },
    { key: 'k', value: { n: 1 }, tags: ['t'], headers: EVENT_HEADERS },
    { value: 2 },
  ])
  await waitUntil(() => endpoint.requests.length === 3)
  expect(endpoint.requests.filter((request) => !hasValidSignature(request, secret))).toEqual([])
  const { body, headers } = endpoint.requests.find((request) => request.headers['naru-offset'] === '1')!
  expect([headers['content-type'], JSON.parse(body.toString())]).toMatchObject([contentType, expected])
})

test('a push does not follow a redirect, and the record is dead-lettered with the HTTP status as the reason', async () => {
  using endpoint = new PushEndpoint()
  endpoint.respond = () => Response.redirect(`${endpoint.url}/elsewhere`, 307)
  await createQueue('moved', { url: endpoint.url }, { attemptsMax: 2, backoffMs: [0] })
  await broker.produce('moved', numbered(1))
  const readDead = (): Promise<{ records: object[] }> => broker.call('GET', '/v1/topics/moved.q.dead/records')
  await waitUntil(async () => (await readDead()).records.length > 0)
  expect((await readDead()).records).toMatchObject([{ headers: { 'naru-dead-reason': 'HTTP 307' } }])
  const id = endpoint.requests[0].headers['webhook-id']
  expect(endpoint.requests.map(({ path, headers }) => `${path} ${headers['webhook-id']}`)).toEqual([
    `/ ${id}`,
    `/ ${id}`,
  ])
})

test('a push endpoint that leaves 512 requests unanswered does not delay the pushes of another queue', async () => {
  using slow = new PushEndpoint()
  using fast = new PushEndpoint()
  slow.respond = () => new Promise(() => {})
  for (const topic of ['slow-1', 'slow-2']) {
    await createQueue(topic, { url: slow.url, concurrency: 256, timeoutMs: 900_000 })
    await broker.produce(topic, numbered(300))
  }
  await waitUntil(() => slow.requests.length === 512)
  await createQueue('fast', { url: fast.url })
  await broker.produce('fast', numbered(200))
  await waitUntil(() => fast.requests.length === 200)
  expect([(await getQueue('slow-1')).push?.status.inFlight, slow.requests.length]).toEqual([256, 512])
  for (const topic of ['slow-1', 'slow-2']) await broker.call('DELETE', queuePath(topic))
})

test('the broker aborts an endless response from a push endpoint, and its memory use does not grow', async () => {
  using endpoint = new PushEndpoint()
  const piece = new Uint8Array(64 << 10)
  let openCount = 0
  endpoint.respond = () => {
    openCount++
    const pull = async (controller: ReadableStreamDefaultController): Promise<void> => {
      controller.enqueue(piece)
      await new Promise(setImmediate)
    }
    return new Response(
      new ReadableStream({
        pull,
        cancel: () => {
          openCount--
        },
      }),
    )
  }
  const rssBytes = (): number =>
    Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${broker.pid}/status`, 'utf8'))![1]) * 1024
  await createQueue('endless', { url: endpoint.url, timeoutMs: 900_000 })
  const before = rssBytes()
  await broker.produce('endless', numbered(100))
  await waitUntil(async () => endpoint.requests.length === 100 && (await getQueue('endless')).leased === 0)
  await waitUntil(() => openCount === 0)
  expect(await getQueue('endless')).toMatchObject({ backlog: 0, waiting: 0, dead: 0 })
  expect(rssBytes() - before).toBeLessThan(64 << 20)
})

test('after the push secret is rotated, request signatures are valid for both the old and the new secret until the grace period ends', async () => {
  using endpoint = new PushEndpoint()
  const secrets = [await createQueue('rotated', { url: endpoint.url })]
  for (const flags of ['', '--grace-ms 0']) {
    secrets.push((await runShell(`naru queue rotate-secret rotated q ${flags}`)).trim())
    await broker.produce('rotated', numbered(1))
    await waitUntil(() => endpoint.requests.length === secrets.length - 1)
  }
  expect(endpoint.requests.map((request) => secrets.map((secret) => hasValidSignature(request, secret)))).toEqual([
    [true, true, false],
    [false, false, true],
  ])
})

test('the broker reports an outage of a push endpoint, and no secret appears in a response or in a file outside the data folder', async () => {
  using endpoint = new PushEndpoint()
  endpoint.respond = () => new Response('busy', { status: 503 })
  const push = { url: `${endpoint.url}/path-token`, headers: { 'x-key': 'header-token' } }
  const secret = await createQueue('outage', push)
  const rotated = await broker.call<{ secret: string }>('POST', `${queuePath('outage')}/rotate-secret`)
  await broker.produce('outage', numbered(20))
  await waitUntil(async () => (await getQueue('outage')).push?.status.state === 'down')
  const read = async (path: string): Promise<string> => (await fetch(broker.url + path)).text()
  await waitUntil(async () => (await read('/v1/health')).includes(`cannot push to ${endpoint.url}: HTTP 503`))
  expect(await read('/metrics')).toContain('naru_queue_push_down{topic="outage",queue="q"} 1')
  await waitUntil(() => readFileSync(LOG_FILE, 'utf8').includes('push-endpoint-down'))
  expect(readFileSync(AUDIT_FILE, 'utf8')).toContain('rotatePushSecret')
  const views = [
    JSON.stringify(await broker.call('PUT', queuePath('outage'), { push })),
    await read(queuePath('outage')),
    await read('/v1/topics/outage/queues'),
    await runShell('naru queue describe outage q'),
  ]
  for (const view of views) expect(view).toContain('x-key')
  const internalReads = await Promise.all([
    read('/v1/topics/__queues/records?limit=10000'),
    read('/v1/records?topics=__queues&limit=10000'),
    Promise.all(Array.from({ length: 16 }, (_, i) => read(`/v1/topics/__queues/partitions/${i}/batches`))).then(String),
  ])
  for (const text of internalReads) expect(text).toContain('place/')
  const reports = [
    ...(await Promise.all(['/v1/health', '/metrics', '/v1/events', '/v1/settings'].map(read))),
    ...internalReads,
    await runShell(`naru debug bundle -o bundle.tar.gz; tar -xOzf bundle.tar.gz; cat ${LOG_FILE} ${AUDIT_FILE}`),
    await runShell(`mkdir -p ${ARCHIVE_FOLDER}; find ${ARCHIVE_FOLDER} -type f -exec cat {} +`),
  ]
  for (const text of [...views, ...reports])
    for (const hidden of [secret, rotated.secret, 'header-token']) expect(text).not.toContain(hidden)
  for (const text of reports) expect(text).not.toContain('path-token')
  await broker.call('DELETE', queuePath('outage'))
})

test('changing a push queue and enabling deleteDone write audit lines, but declaring a queue does not', async () => {
  using endpoint = new PushEndpoint()
  await createQueue('audited', { url: `${endpoint.url}/path-token` })
  for (const body of [{}, { leaseMs: 5_000 }, { push: null }, { deleteDone: true }]) {
    const response = await fetch(broker.url + queuePath('audited'), {
      method: 'PUT',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    })
    expect([response.status, response.headers.has('naru-audited-settings')]).toEqual([200, false])
  }
  const lines = Bun.JSONL.parse(readFileSync(AUDIT_FILE, 'utf8')) as { action: string; resource: { topic?: string } }[]
  const audited = lines.filter(({ action, resource }) => action === 'putQueue' && resource.topic === 'audited')
  expect(audited.map(({ resource }) => resource)).toEqual(
    [{ push: endpoint.url }, { push: endpoint.url, changed: 'leaseMs' }, { push: 'off' }, { deleteDone: 'true' }].map(
      (setting) => ({
        topic: 'audited',
        queue: 'q',
        ...setting,
      }),
    ),
  )
})

test('rejects invalid push settings, names the invalid field and creates no queue', async () => {
  using endpoint = new PushEndpoint()
  const { url } = endpoint
  await broker.call('PUT', '/v1/topics/invalid', {})
  const cases: readonly [push: object, detail: string][] = [
    [{ url: 'file:///tmp/x' }, 'http:// or https://'],
    [{ url: 'http://[' }, 'not a valid push URL'],
    [{ url: url.replace('//', '//user:password@') }, 'user name or password'],
    [{ url: `${broker.url}/v1/topics/invalid/records` }, 'own brokers'],
    [{ url, headers: { 'Content-Length': '0' } }, 'reserved'],
    [{ url, headers: { a: '1', A: '2' } }, 'duplicate'],
    [{ url, headers: { a: '1\r\nb: 2' } }, 'printable ASCII'],
    [{ url, headers: { 'a: password': '' } }, 'header name'],
    [{ url, concurrency: 0 }, 'concurrency'],
  ]
  for (const [push, detail] of cases) {
    const init = { method: 'PUT', headers: { 'content-type': 'application/json' }, body: JSON.stringify({ push }) }
    const response = await fetch(broker.url + queuePath('invalid'), init)
    const text = await response.text()
    expect([response.status, text]).toEqual([422, expect.stringContaining(detail)])
    expect(text).not.toMatch(/:\s?password/)
  }
  expect(await broker.call<object>('GET', '/v1/topics/invalid/queues')).toEqual({ queues: [] })
})

testRequiring('openssl')('pushes over TLS only if the certificate is trusted and valid for the host', async () => {
  const [trusted, untrusted] = await Promise.all(
    ['ca', 'other-ca'].map((name) => TestCertificateAuthority.make(folder, name)),
  )
  await runShell(
    'openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout wrong.key -out wrong.pem ' +
      '-CA ca.pem -CAkey ca.key -subj /CN=other.example -addext subjectAltName=DNS:other.example 2>&1',
  )
  const serve = ({ cert, key }: { cert: string; key: string }): PushEndpoint =>
    new PushEndpoint({ cert: Bun.file(cert), key: Bun.file(key) })
  using valid = serve(await trusted.sign('valid', 'localhost'))
  using unknownIssuer = serve(await untrusted.sign('unknown', 'localhost'))
  using wrongHost = serve({ cert: join(folder, 'wrong.pem'), key: join(folder, 'wrong.key') })
  const environment = { NODE_EXTRA_CA_CERTS: trusted.path }
  const secure = await BrokerProcess.start({
    data: join(folder, 'secure'),
    environment,
    flags: ['--push-allow', '127.0.0.1'],
  })
  try {
    const outcomes: (string | null)[] = []
    for (const [i, endpoint] of [valid, unknownIssuer, wrongHost].entries()) {
      for (const host of ['localhost', '127.0.0.1']) {
        const topic = `${i}-${host}`
        await createQueue(topic, { url: endpoint.url.replace('127.0.0.1', host) }, {}, secure)
        await secure.call('POST', `/v1/topics/${topic}/records`, { value: 1 })
        await waitUntil(async () => {
          const { lastSuccessAt, lastFailure } = (await secure.call<QueueView>('GET', queuePath(topic))).push!.status
          return (lastSuccessAt ?? lastFailure) !== null && outcomes.push(lastFailure) > 0
        })
      }
    }
    const [unverified, mismatch] = [expect.stringContaining('UNABLE_TO'), expect.stringContaining('ALTNAME')]
    expect(outcomes).toEqual([null, null, unverified, unverified, mismatch, mismatch])
    expect([valid, unknownIssuer, wrongHost].map(({ requests }) => requests.length)).toEqual([2, 0, 0])
  } finally {
    await secure.kill()
  }
})

testRequiring('curl')('the receiver in the guide verifies a push and prints the documented output', async () => {
  // The receiver binds a free port before the queue exists, so it reads the secret from a file.
  const source = readDocExample('push-receiver')
    .replace('const webhook = new Webhook(process.env.WEBHOOK_SECRET)', '')
    .replace('webhook.verify', "new Webhook(await Bun.file('secret').text()).verify")
    .replace("listen(3000, '127.0.0.1')", "listen(0, '127.0.0.1', function () { console.error(this.address().port) })")
  writeFileSync(join(folder, 'receiver.mjs'), source)
  symlinkSync(join(import.meta.dir, '../../../node_modules'), join(folder, 'node_modules'))
  await using receiver = Bun.spawn([process.execPath, 'receiver.mjs'], { cwd: folder, stdout: 'pipe', stderr: 'pipe' })
  const firstOutput = async (stream: ReadableStream<Uint8Array>): Promise<string> =>
    new TextDecoder().decode((await stream.getReader().read()).value)
  const port = /\d{4,5}/.exec(await firstOutput(receiver.stderr))![0]
  const script = [readDocExample('push-setup'), 'echo "$WEBHOOK_SECRET" > secret', readDocExample('push-produce')]
  await runShell(script.join('\n').replace(':3000', `:${port}`).replace('http://localhost:7070', broker.url))
  expect(await firstOutput(receiver.stdout)).toBe(readDocExampleOutput('push-produce'))
})

test('the CLI needs --from before a new queue pushes a history, and warns of a --from that comes too late', async () => {
  using endpoint = new PushEndpoint()
  await broker.produce('history', numbered(3))
  const push = async (...flags: string[]) =>
    (await broker.cli('queue', 'push', 'history', 'q', endpoint.url, ...flags)).err
  expect(await push()).toContain('would push all records')
  expect(await push('--from', 'earliest')).toContain('also delivers the records')
  const create = async (queue: string) =>
    (await broker.cli('queue', 'create', 'history', queue, '--from', 'latest')).err
  expect([await create('q'), await create('new')]).toEqual([expect.stringContaining('--from has no effect'), ''])
})
