import { expect, spyOn, test } from 'bun:test'
import { METRIC_CATALOGUE } from '../../../src/edge/metrics/catalogue.ts'
import { HttpRequestMetrics, EventLoopMonitor, MetricsRegistry } from '../../../src/edge/metrics/index.ts'

async function scrape(registry: MetricsRegistry, accept?: string): Promise<string> {
  return (await registry.scrape(accept)).text
}

test('the metrics registry exports counters, gauges and histograms in the Prometheus and OpenMetrics formats', async () => {
  const registry = new MetricsRegistry()
  registry.counter('naru_log_synced_files_total').add(42)
  registry.counter('naru_log_synced_files_total').add(1)
  registry.counter('naru_produce_records_total').add(7)
  let open = 3
  registry.gauge('naru_push_sockets', () => open)
  registry.gauges('naru_peer_up', () => [
    [{ peer: '2' }, 1],
    [{ peer: '3' }, 0],
  ])
  const syncs = registry.histogram('naru_log_sync_seconds')
  for (const seconds of [0.0001, 0.00015, 0.3, 7]) syncs.observe(seconds)
  open = 4
  const text = await scrape(registry)
  expect(text).toContain('# TYPE naru_log_synced_files_total counter\nnaru_log_synced_files_total 43\n')
  expect(text).toContain('naru_push_sockets 4\n')
  expect(text).toContain('naru_peer_up{peer="2"} 1\nnaru_peer_up{peer="3"} 0\n')
  expect(text).toContain('naru_log_sync_seconds_bucket{le="0.0001"} 1\nnaru_log_sync_seconds_bucket{le="0.0002"} 2\n')
  expect(text).toContain('naru_log_sync_seconds_bucket{le="0.5"} 3\n')
  expect(text).toContain('naru_log_sync_seconds_bucket{le="+Inf"} 4\nnaru_log_sync_seconds_sum 7.30025\n')
  expect(text).toContain('naru_log_sync_seconds_count 4\n')
  const lines = text.split('\n').filter((line) => line !== '' && !line.startsWith('#'))
  expect(text).toContain(`naru_metrics_series ${lines.length}\n`)
  const open_ = await scrape(registry, 'application/openmetrics-text; version=1.0.0')
  expect(open_).toContain('# TYPE naru_produce_records counter\nnaru_produce_records_total 7\n')
  expect(open_).toContain('# TYPE naru_log_synced_files counter\nnaru_log_synced_files_total 43\n')
  expect(open_).toEndWith('# EOF\n')
})

test('scrapes within one second share a cached metrics page', async () => {
  const registry = new MetricsRegistry()
  const syncs = registry.counter('naru_log_synced_files_total')
  const pages = await Promise.all([registry.scrape(undefined), registry.scrape(undefined)])
  syncs.add(1)
  expect(await registry.scrape(undefined)).toBe(pages[0])
  expect(pages[1]).toBe(pages[0])
})

test('the metrics registry runs each pre-scrape hook in a separate event-loop tick', async () => {
  const registry = new MetricsRegistry()
  let inThisTurn = 0
  let longest = 0
  for (let i = 0; i < 3; i++) {
    registry.beforeScrape(async () => {
      longest = Math.max(longest, ++inThisTurn)
      setImmediate(() => (inThisTurn = 0))
    })
  }
  await registry.scrape(undefined)
  expect(longest).toBe(1)
})

test('the metrics registry throws if a metric is not in the catalogue or has the wrong type or labels', () => {
  const registry = new MetricsRegistry()
  expect(() => registry.counter('naru_made_up_total')).toThrow('not in the catalogue')
  expect(() => registry.counter('naru_push_sockets')).toThrow('is a gauge')
  expect(() => registry.counter('naru_http_requests_total', { route: 'fetch' })).toThrow('Wrong labels')
  expect(() => registry.counter('naru_log_synced_files_total', { topic: 't' })).toThrow('expected: none')
})

test('counts HTTP requests by route and status class, and omits long polls from the latency histogram', async () => {
  const registry = new MetricsRegistry()
  const counts = new HttpRequestMetrics(registry, new EventLoopMonitor(registry))
  for (let i = 0; i < 3; i++) counts.recordStart('produce', performance.now())
  counts.recordCompletion('produce', 200, 0.002, 100)
  counts.recordCompletion('fetch', 503, Number.NaN, 0)
  counts.recordError('busy')
  const text = await scrape(registry)
  expect(text).toContain('naru_http_requests_total{route="produce",status="2xx"} 1\n')
  expect(text).toContain('naru_http_requests_total{route="fetch",status="5xx"} 1\n')
  expect(text).toContain('naru_http_request_seconds_count{route="produce",status="2xx"} 1\n')
  expect(text).toContain('naru_http_request_seconds_count{route="fetch",status="5xx"} 0\n')
  expect(text).toContain('naru_http_refusals_total{code="busy"} 1\n')
  expect(text).toContain('naru_http_request_bytes_total 100\n')
  expect(text).toContain('naru_http_in_flight 1\n')
})

test('a scrape of cheap metrics does not wait for a turn of the event loop after each one', async () => {
  const registry = new MetricsRegistry()
  for (const [name, { type }] of Object.entries(METRIC_CATALOGUE)) if (type === 'gauge') registry.gauges(name, () => [])
  using _clock = spyOn(performance, 'now').mockReturnValue(0)
  using turns = spyOn(globalThis, 'setImmediate')
  expect((await scrape(registry)).match(/^# TYPE/gm)!.length).toBeGreaterThan(50)
  expect(turns).not.toHaveBeenCalled()
})

test('scrapes report the previous values of a hook that is stuck, and start it again only when it has ended', async () => {
  const registry = new MetricsRegistry()
  const stuck = Promise.withResolvers<void>()
  let [nowMs, starts, measured] = [0, 0, 0]
  using _clock = spyOn(performance, 'now').mockImplementation(() => (nowMs += 10_000))
  registry.beforeScrape(async () => {
    starts++
    await stuck.promise
    measured++
  })
  registry.gauge('naru_queues', () => measured)
  for (let i = 0; i < 2; i++) expect(await scrape(registry)).toContain('naru_queues 0')
  expect(starts).toBe(1)
  stuck.resolve()
  await Bun.sleep(0)
  expect(await scrape(registry)).toContain('naru_queues 2')
})
