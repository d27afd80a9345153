// Runs third-party senders against a broker with the configurations from the documentation, and reads their data back.
// `scripts/nightly senders` installs the programs, and installs the npm packages into the folder in NARU_SENDERS.

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'bun:test'
import type { FetchedRecord } from '../conformance/client.ts'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../support/broker-process.ts'
import { startChromium } from '../support/chromium.ts'
import { readDocExample } from '../support/doc-examples.ts'
import { findFreePort } from '../support/free-port.ts'
import { hasValidSignature, PushEndpoint } from '../support/push-endpoint.ts'
import { runShellScript, ShellRun } from '../support/shell.ts'

const WAIT_MS = 40_000
const { folder, remove } = createScratchFolder('senders')
const site = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: () => new Response('page') })
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({
    data: join(folder, 'data'),
    flags: ['--allow-origins', site.url.href, '--push-allow', '127.0.0.1'],
  })
})

afterAll(async () => {
  await site.stop(true)
  await broker.kill()
  remove()
})

function readExample(name: string): string {
  return readDocExample(name).replace('http://localhost:7070', broker.url)
}

async function awaitRecords(topic: string, count: number): Promise<FetchedRecord[]> {
  let records: FetchedRecord[] = []
  await pollUntilTrue(Date.now() + WAIT_MS, async () => {
    const response = await fetch(`${broker.url}/v1/topics/${topic}/records?limit=1000`)
    records = ((await response.json()) as { records?: FetchedRecord[] }).records ?? []
    return records.length >= count
  })
  return records
}

/** Runs a CommonJS script under Node.js and parses its output as JSON. */
async function runNode(script: string, environment: Record<string, string>): Promise<unknown> {
  writeFileSync(join(folder, 'sender.cjs'), script)
  const NODE_PATH = join(process.env['NARU_SENDERS']!, 'node_modules')
  return JSON.parse(await runShellScript('node sender.cjs', folder, { ...environment, NODE_PATH }))
}

test('Alertmanager stores one record per alert', async () => {
  writeFileSync(join(folder, 'alertmanager.yml'), readExample('alertmanager-config'))
  const address = `127.0.0.1:${findFreePort()}`
  const flags = `--config.file alertmanager.yml --storage.path alerts --cluster.listen-address= --web.listen-address ${address}`
  const alertmanager = new ShellRun(`exec prometheus-alertmanager ${flags}`, folder)
  try {
    const alerts = ['a', 'b'].map((instance) => ({
      labels: { alertname: 'DiskFull', instance },
      annotations: { summary: 'Only 5 % of "/var" is free <€>\nSecond line' },
    }))
    const init = { method: 'POST', body: JSON.stringify(alerts), headers: { 'content-type': 'application/json' } }
    await pollUntilTrue(
      Date.now() + WAIT_MS,
      async () => (await fetch(`http://${address}/api/v2/alerts`, init).catch(() => null))?.ok === true,
    )
    expect(await awaitRecords('alerts', 2)).toMatchObject(
      alerts.map((value) => ({ key: expect.stringMatching(/^[0-9a-f]{16}$/), tags: ['firing'], value })),
    )
  } finally {
    await alertmanager.end()
  }
})

test('syslog-ng stores one record per message', async () => {
  const messages = Array.from({ length: 250 }, (_, i) => `message ${i}: "quoted" \\ ä €`)
  writeFileSync(join(folder, 'input.log'), `${messages.join('\n')}\n`)
  const source = `source s_file { file("${folder}/input.log" flags(no-parse)); };`
  const destination = readExample('syslog-ng-destination')
  const config = `@version: 3.38\n${source}\n${destination}\nlog { source(s_file); destination(d_naru); };\n`
  writeFileSync(join(folder, 'syslog-ng.conf'), config)
  const files = `-f ${folder}/syslog-ng.conf -R ${folder}/persist -p ${folder}/pid -c ${folder}/control`
  const syslog = new ShellRun(`PATH=$PATH:/usr/sbin exec syslog-ng -F --no-caps ${files}`, folder)
  try {
    expect(await awaitRecords('logs', messages.length)).toMatchObject(
      messages.map((MESSAGE) => ({ key: expect.any(String), value: { MESSAGE } })),
    )
  } finally {
    await syslog.end()
  }
})

test('the OpenTelemetry exporter stores its spans with gzip', async () => {
  const variables = readExample('otlp-environment')
    .trim()
    .split('\n')
    .map((line) => line.split(/=(.*)/, 2))
  const script = `
    const { OTLPTraceExporter } = require('@opentelemetry/exporter-trace-otlp-http')
    const { TracerProvider, BatchSpanProcessor } = require('@opentelemetry/sdk-trace')
    let coding
    require('node:diagnostics_channel').subscribe('http.client.request.start', ({ request }) => {
      coding = request.getHeader('content-encoding')
    })
    const provider = new TracerProvider({ spanProcessors: [new BatchSpanProcessor({ exporter: new OTLPTraceExporter() })] })
    const span = provider.getTracer('shop').startSpan('checkout', { attributes: { customer: 'José' } })
    span.end()
    provider.shutdown().then(() => console.log(JSON.stringify({ coding, ...span.spanContext() })))`
  const { coding, traceId, spanId } = (await runNode(script, Object.fromEntries(variables))) as Record<string, string>
  const attributes = [{ key: 'customer', value: { stringValue: 'José' } }]
  expect(coding).toBe('gzip')
  expect(await awaitRecords('spans', 1)).toMatchObject([
    { value: { scopeSpans: [{ spans: [{ name: 'checkout', traceId, spanId, attributes }] }] } },
  ])
})

async function createWebhook(topic: string, settings: object): Promise<string> {
  await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  return broker.url + (await broker.call<{ url: string }>('PUT', `/v1/topics/${topic}/webhooks/sender`, settings)).url
}

test.each(['records', 'webhook'])(
  'the CloudEvents SDK reads back the events that it sent to a %s URL in each mode',
  async (kind) => {
    const script = `
    const { CloudEvent, HTTP, Mode, emitterFor, httpTransport } = require('cloudevents')
    const url = process.env.URL
    const batchType = 'application/cloudevents-batch+json'
    const createEvents = () => [
      { datacontenttype: 'application/json', data: { value: 1, name: 'José' }, subject: 'order 1', tenant: 'acme' },
      { datacontenttype: 'text/plain', data: 'two\\nlines' },
      { datacontenttype: 'image/png', data: Buffer.from([0x89, 0xff, 0]) },
    ].map((fields) => new CloudEvent({ source: 'https://shop.example/a%20b', type: 'order.paid', ...fields }))
    async function main() {
      const [binary, structured, batch] = [createEvents(), createEvents(), createEvents()]
      for (const event of binary) await emitterFor(httpTransport(url), { mode: Mode.BINARY })(event)
      for (const event of structured) await emitterFor(httpTransport(url), { mode: Mode.STRUCTURED })(event)
      // The SDK serializes and parses batches, but has no emitter for them.
      await fetch(url, { method: 'POST', body: JSON.stringify(batch), headers: { 'content-type': batchType } })
      const response = await fetch(process.env.RECORDS, { headers: { accept: batchType } })
      const received = HTTP.toEvent({ headers: Object.fromEntries(response.headers), body: await response.text() })
      console.log(JSON.stringify({ sent: [...binary, ...structured, ...batch], received }))
    }
    main()`
    const RECORDS = `${broker.url}/v1/topics/events-${kind}/records`
    const URL =
      kind === 'records' ? RECORDS : await createWebhook('events-webhook', { cloudEvents: { origins: ['*'] } })
    const result = await runNode(script, { URL, RECORDS })
    const { sent, received } = result as Record<string, unknown[]>
    expect(received).toHaveLength(9)
    expect(received).toEqual(sent)
  },
)

/** Scripts that set `headers` to the signature of `body`. Bolt cannot sign, so it checks the headers instead. */
const SIGNERS = [
  [
    'svix',
    'standard-webhooks',
    `const signature = new (require('svix').Webhook)(SECRET).sign('evt.' + seconds, new Date(seconds * 1000), body)
    const headers = { 'svix-id': 'evt.' + seconds, 'svix-timestamp': seconds, 'svix-signature': signature }`,
  ],
  [
    'stripe',
    'stripe',
    `const signature = require('stripe').webhooks.generateTestHeaderString({ payload: body, secret: SECRET })
    const headers = { 'stripe-signature': signature }`,
  ],
  [
    'bolt',
    'slack',
    `const hmac = require('node:crypto').createHmac('sha256', SECRET).update('v0:' + seconds + ':' + body)
    const headers = { 'x-slack-request-timestamp': seconds, 'x-slack-signature': 'v0=' + hmac.digest('hex') }
    require('@slack/bolt/dist/receivers/verify-request').verifySlackRequest({ signingSecret: SECRET, body, headers })`,
  ],
]

test.each(SIGNERS)(
  'a webhook stores an event once if it has the signature of the %s library',
  async (name, scheme, sign) => {
    const SECRET = `whsec_${btoa('0123456789abcdef01234567')}`
    const value = { id: 'evt_1', event_id: 'Ev1', text: 'café 🎉' }
    const script = `
    const { URL, SECRET, BODY: body } = process.env
    const seconds = Math.floor(Date.now() / 1000)
    ${sign}
    const post = async (body) =>
      (await fetch(URL, { method: 'POST', body, headers: { ...headers, 'content-type': 'application/json' } })).json()
    async function main() {
      console.log(JSON.stringify([await post(body), await post(body), await post(body + ' ')]))
    }
    main()`
    const URL = await createWebhook(name, { verify: { scheme, secret: SECRET } })
    const responses = await runNode(script, { URL, SECRET, BODY: JSON.stringify(value) })
    expect(responses).toMatchObject([{ duplicate: false }, { duplicate: true }, { code: 'signature-invalid' }])
    expect(await awaitRecords(name, 1)).toMatchObject([{ value }])
  },
)

test('the svix, standardwebhooks and CloudEvents libraries accept a pushed event', async () => {
  using endpoint = new PushEndpoint()
  await broker.call('PUT', '/v1/topics/pushed', { partitions: 1 })
  const push = { url: endpoint.url, format: 'cloudevents' }
  const { secret } = (await broker.call<{ push: { secret: string } }>('PUT', '/v1/topics/pushed/queues/q', { push }))
    .push
  const event = {
    specversion: '1.0',
    id: '1',
    source: 'https://shop.example/a%20b',
    type: 'paid',
    data: { name: 'José' },
  }
  const init = {
    method: 'POST',
    body: JSON.stringify(event),
    headers: { 'content-type': 'application/cloudevents+json' },
  }
  await fetch(`${broker.url}/v1/topics/pushed/records`, init)
  await pollUntilTrue(Date.now() + WAIT_MS, async () => endpoint.requests.length > 0)
  const [request] = endpoint.requests
  const script = `
    const message = JSON.parse(process.env.MESSAGE)
    new (require('svix').Webhook)(process.env.SECRET).verify(message.body, message.headers)
    console.log(JSON.stringify(require('cloudevents').HTTP.toEvent(message)))`
  const MESSAGE = JSON.stringify({ headers: request.headers, body: request.body.toString() })
  expect(await runNode(script, { MESSAGE, SECRET: secret })).toMatchObject(event)
  expect(hasValidSignature(request, secret)).toBe(true)
})

test('Chromium stores a JSON Blob and a string with sendBeacon from an allowed origin', async () => {
  const browser = await startChromium()
  try {
    const page = await browser.newPage()
    await page.goto(site.url.href)
    const url = JSON.stringify(`${broker.url}/v1/topics/beacons/records?format=value`)
    await page.evaluate(`navigator.sendBeacon(${url}, new Blob(['{"page":"/é"}'], { type: 'application/json' }))`)
    await awaitRecords('beacons', 1)
    await page.evaluate(`navigator.sendBeacon(${url}, '{"page":"/b"}')`)
    expect(await awaitRecords('beacons', 2)).toMatchObject([{ value: { page: '/é' } }, { value: { page: '/b' } }])
  } finally {
    await browser.close()
  }
})
