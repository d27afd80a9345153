// Tests request tracing against a small OTLP collector: sampling, parent-child spans across brokers, and a slow or
// unreachable collector, which must lose only spans.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

interface Span {
  readonly traceId: string
  readonly spanId: string
  readonly parentSpanId?: string
  readonly traceState?: string
  readonly name: string
  readonly kind: number
  readonly startTimeUnixNano: string
  readonly endTimeUnixNano: string
  readonly attributes: readonly { key: string; value: { stringValue?: string; intValue?: string } }[]
}

const WAIT_TIMEOUT_MS = 90_000
const TRACE_ID = '0af7651916cd43dd8448eb211c80319c'
const PARENT_SPAN_ID = 'b7ad6b7169203331'

/** An OTLP collector that stores the spans it receives. A test can replace `answer` to make it fail or hang. */
class Collector {
  readonly spans: Span[] = []
  readonly instances = new Set<string>()
  answer: () => Response | Promise<Response> = () => Response.json({})
  readonly #server = Bun.serve({
    port: 0,
    hostname: '127.0.0.1',
    fetch: async (request) => {
      expect(new URL(request.url).pathname).toBe('/v1/traces')
      const { resourceSpans } = (await request.json()) as {
        resourceSpans: { resource: Pick<Span, 'attributes'>; scopeSpans: { spans: Span[] }[] }[]
      }
      const answer = await this.answer()
      if (!answer.ok) return answer
      for (const { resource, scopeSpans } of resourceSpans) {
        this.instances.add(attributesOf(resource)['service.instance.id'])
        for (const { spans } of scopeSpans) this.spans.push(...spans)
      }
      return answer
    },
  })

  get url(): string {
    return `http://127.0.0.1:${this.#server.port}`
  }

  async span(name: string): Promise<Span> {
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => this.spans.some((span) => span.name === name))
    return this.spans.find((span) => span.name === name)!
  }

  stop(): Promise<void> {
    return this.#server.stop(true)
  }
}

function attributesOf({ attributes }: Pick<Span, 'attributes'>): Record<string, string> {
  return Object.fromEntries(attributes.map(({ key, value }) => [key, value.stringValue ?? value.intValue ?? '']))
}

function traceHeaders(flags: string, more: Record<string, string> = {}): Record<string, string> {
  return { 'content-type': 'application/json', traceparent: `00-${TRACE_ID}-${PARENT_SPAN_ID}-${flags}`, ...more }
}

async function fetchLostSpanCount(broker: BrokerProcess): Promise<number> {
  const page = await (await fetch(`${broker.url}/metrics`)).text()
  return Number(/^naru_traces_lost_total (\d+)$/m.exec(page)?.[1])
}

const collector = new Collector()
const { folder, remove } = createScratchFolder('traces')
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: folder, environment: { OTEL_EXPORTER_OTLP_ENDPOINT: collector.url } })
})

afterAll(async () => {
  await broker.kill()
  await collector.stop()
  remove()
})

function post(topic: string, headers: Record<string, string>): Promise<Response> {
  return fetch(`${broker.url}/v1/topics/${topic}/records`, { method: 'POST', headers, body: '{"value":1}' })
}

test("a broker traces a request only if its traceparent is sampled, and links the span to the caller's span", async () => {
  const beganMs = Date.now()
  expect((await post('unsampled', traceHeaders('00'))).status).toBe(200)
  expect((await post('untraced', { 'content-type': 'application/json' })).status).toBe(200)
  expect(
    (await post('malformed', { ...traceHeaders('01'), traceparent: `00-${'0'.repeat(32)}-${PARENT_SPAN_ID}-01` }))
      .status,
  ).toBe(200)
  expect((await post('orders', traceHeaders('01', { tracestate: 'shop=1' }))).status).toBe(200)
  const missing = await fetch(`${broker.url}/v1/topics/none/partitions/3/records`, { headers: traceHeaders('01') })
  expect(missing.status).toBe(404)
  const sent = await collector.span('send orders')
  expect(sent).toMatchObject({ traceId: TRACE_ID, parentSpanId: PARENT_SPAN_ID, traceState: 'shop=1', kind: 4 })
  expect(sent.spanId).toMatch(/^[0-9a-f]{16}$/)
  expect(attributesOf(sent)).toEqual({
    'http.request.method': 'POST',
    'http.response.status_code': '200',
    'http.route': '/v1/topics/{topic}/records',
    'messaging.system': 'naru',
    'messaging.operation.type': 'send',
    'messaging.destination.name': 'orders',
  })
  const fromMs = Number(sent.startTimeUnixNano) / 1e6
  expect(fromMs).toBeGreaterThan(beganMs - 1_000)
  expect(Number(sent.endTimeUnixNano) / 1e6).toBeGreaterThanOrEqual(fromMs)
  const received = await collector.span('receive none')
  expect(received.kind).toBe(5)
  expect(attributesOf(received)).toMatchObject({
    'error.type': 'unknown-topic',
    'messaging.destination.partition.id': '3',
  })
  expect(collector.spans).toHaveLength(2)
  expect(await fetchLostSpanCount(broker)).toBe(0)
})

test('a broker drops and counts trace spans without failing requests if the collector rejects them, hangs or is unreachable', async () => {
  collector.answer = () => new Response('bad', { status: 400 })
  expect((await post('orders', traceHeaders('01'))).status).toBe(200)
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await fetchLostSpanCount(broker)) === 1)
  expect(broker.output).toContain('traces-lost')
  const hung = Promise.withResolvers<Response>()
  collector.answer = () => hung.promise
  const count = 3_000
  // While one export is in flight, the broker buffers only a limited number of spans.
  for (let i = 0; i < count; i += 100) {
    const answers = await Promise.all(Array.from({ length: 100 }, () => post('orders', traceHeaders('01'))))
    expect(answers.every(({ status }) => status === 200)).toBe(true)
  }
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await fetchLostSpanCount(broker)) > 1)
  hung.resolve(Response.json({}))
  await collector.stop()
  expect((await post('orders', traceHeaders('01'))).status).toBe(200)
  const stored = await broker.call<{ records: unknown[] }>('GET', '/v1/topics/orders/records?limit=10000')
  expect(stored.records).toHaveLength(count + 3)
  expect(await broker.stop()).toBe(0)
})

test('a forwarded request produces one trace with a span on each broker', async () => {
  const seen = new Collector()
  const flags = ['--otlp-endpoint', seen.url, '--trace-ratio', '1']
  try {
    await ClusterProcesses.run(
      2,
      async (cluster) => {
        await cluster.broker(1).setUp('PUT', '/v1/topics/jobs', { partitions: 1 })
        const path = '/v1/groups/workers/offsets'
        await cluster.broker(1).call('PUT', path, { offsets: [{ topic: 'jobs', partition: 0, nextOffset: 0 }] })
        for (const id of [1, 2]) await (await fetch(`${cluster.broker(id).url}${path}`)).text()
        const name = 'GET /v1/groups/{group}/offsets'
        const passedOn = (): Span | undefined =>
          seen.spans.find((span) => span.name === name && attributesOf(span)['server.address'] !== undefined)
        const inner = (): Span | undefined => seen.spans.find(({ parentSpanId }) => parentSpanId === passedOn()?.spanId)
        await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => passedOn() !== undefined && inner() !== undefined)
        expect(inner()).toMatchObject({ name, traceId: passedOn()!.traceId })
        expect(seen.instances.size).toBe(2)
      },
      flags,
    )
  } finally {
    await seen.stop()
  }
})
