// Tests the trace exporter against the rules of the OTLP specification, with a collector on loopback.

import { expect, test } from 'bun:test'
import { createEventLogger } from '../../../src/core/foundation/ports/index.ts'
import { MetricsRegistry } from '../../../src/edge/metrics/index.ts'
import { resolveOtlpSettings, SpanExporter } from '../../../src/edge/server/index.ts'
import { pollUntilTrue } from '../../support/broker-process.ts'

const BATCH_SPANS = 512

/** Exports one batch to a collector that sends `responses` in order. Returns the requests and the lost span count. */
async function exportBatch(responses: readonly Response[], environment: Record<string, string> = {}) {
  const requests: { headers: Headers; body: Uint8Array<ArrayBuffer>; atMs: number }[] = []
  await using collector = Bun.serve({
    port: 0,
    hostname: '127.0.0.1',
    async fetch(request) {
      requests.push({
        headers: request.headers,
        body: new Uint8Array(await request.arrayBuffer()),
        atMs: performance.now(),
      })
      return responses[requests.length - 1]
    },
  })
  const meter = new MetricsRegistry()
  const settings = resolveOtlpSettings(collector.url.href, { OTEL_EXPORTER_OTLP_TIMEOUT: '60000', ...environment })!
  const events = createEventLogger(() => {})
  const exporter = new SpanExporter({
    settings,
    collector: 'c',
    clusterId: 'k',
    nodeId: 1,
    version: '1',
    events,
    meter,
  })
  for (let i = 0; i < BATCH_SPANS; i++) exporter.add({ name: `span ${i}` })
  await pollUntilTrue(Date.now() + 30_000, async () => requests.length >= responses.length)
  await exporter.close()
  return { requests, lost: meter.valuesOf('naru_traces_lost_total')[0][1] }
}

test('the span exporter retries a batch after a 503 or 429 and waits for the time given in Retry-After', async () => {
  const throttled = new Response('', { status: 429, headers: { 'retry-after': '1' } })
  const { requests, lost } = await exportBatch([new Response('', { status: 503 }), throttled, Response.json({})])
  expect(lost).toBe(0)
  expect(requests[2].body).toEqual(requests[0].body)
  expect(requests[2].atMs - requests[1].atMs).toBeGreaterThan(900)
})

test('the span exporter counts spans that the collector rejects permanently or in a partial success, and does not resend them', async () => {
  const partial = await exportBatch([
    Response.json({ partialSuccess: { rejectedSpans: '7', errorMessage: 'too old' } }),
  ])
  expect([partial.lost, partial.requests.length]).toEqual([7, 1])
  const failed = await exportBatch([new Response('', { status: 500 })])
  expect([failed.lost, failed.requests.length]).toEqual([BATCH_SPANS, 1])
})

test('the span exporter applies the environment variables for headers, compression and resource attributes', async () => {
  const { requests } = await exportBatch([new Response(null)], {
    OTEL_EXPORTER_OTLP_HEADERS: 'authorization=Basic%20YQ==, x-team=a',
    OTEL_EXPORTER_OTLP_TRACES_COMPRESSION: 'gzip',
    OTEL_SERVICE_NAME: 'events',
  })
  const [{ headers, body }] = requests
  expect(headers.toJSON()).toMatchObject({ authorization: 'Basic YQ==', 'x-team': 'a', 'content-encoding': 'gzip' })
  expect(Buffer.from(Bun.gunzipSync(body)).toString()).toContain(
    '{"key":"service.name","value":{"stringValue":"events"}}',
  )
})

test.each<[string, Record<string, string>, string | undefined]>([
  ['http://c/', {}, 'http://c/v1/traces'],
  ['http://c/v1/traces', {}, 'http://c/v1/traces'],
  ['http://c/in?key=1', { OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: 'http://other' }, 'http://c/in/v1/traces?key=1'],
  ['', { OTEL_EXPORTER_OTLP_ENDPOINT: 'http://c/in' }, 'http://c/in/v1/traces'],
  [
    '',
    { OTEL_EXPORTER_OTLP_ENDPOINT: 'http://other', OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: 'http://c/in' },
    'http://c/in',
  ],
  ['', { OTEL_EXPORTER_OTLP_ENDPOINT: 'http://c', OTEL_SDK_DISABLED: 'TRUE' }, undefined],
  ['', {}, undefined],
])('the endpoint flag "%s" with the variables %j resolves to %s', (flag, environment, url) => {
  expect(resolveOtlpSettings(flag, environment)?.url).toBe(url)
})

test('invalid OTLP environment variables are rejected, and the error does not include their values', () => {
  const resolve = (environment: Record<string, string>) => (): unknown =>
    resolveOtlpSettings('', { OTEL_EXPORTER_OTLP_ENDPOINT: 'http://c', ...environment })
  expect(resolve({ OTEL_EXPORTER_OTLP_PROTOCOL: 'grpc' })).toThrow('gRPC is not supported')
  expect(resolve({ OTEL_EXPORTER_OTLP_HEADERS: 'a b=secret' })).toThrow(/^(?!.*secret).*invalid header/)
})
