// Tests the executable's metrics page: it passes `promtool check metrics`, contains every family in the catalogue, and
// has counters that match the client's own counts.

import { expect } from 'bun:test'
import { METRIC_CATALOGUE } from '../../../src/edge/metrics/catalogue.ts'
import { binaryPath, BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { testRequiring } from '../../support/requirements.ts'

const test = testRequiring('promtool')

/** Metric families that only a broker with peers exports. */
const CLUSTER_ONLY_FAMILIES = new Set<string>(['naru_peer_refused_total'])
/** Metric families that a broker exports only if TLS, an audit file or tracing is configured, or after a backup. */
const OPTIONAL_FAMILIES = new Set<string>([
  'naru_tls_not_after_seconds',
  'naru_audit_lost_total',
  'naru_backup_age_seconds',
  'naru_traces_lost_total',
])

async function fetchMetrics(broker: BrokerProcess, headers: Record<string, string> = {}): Promise<string> {
  return (await fetch(`${broker.url}/metrics`, { headers, proxy: '' })).text()
}

/** Returns the sum of all series whose line starts with `series`. */
function sumSeries(text: string, series: string): number {
  let sum = 0
  for (const line of text.split('\n')) if (line.startsWith(series)) sum += Number(line.slice(line.lastIndexOf(' ') + 1))
  return sum
}

async function runPromtoolCheck(text: string): Promise<string> {
  const child = Bun.spawn(['promtool', 'check', 'metrics'], {
    stdin: Buffer.from(text),
    stdout: 'pipe',
    stderr: 'pipe',
  })
  const [out, err, code] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited])
  return code === 0 ? out + err : `exit ${code}\n${out}${err}`
}

test('/metrics exports every declared metric, passes promtool and counts requests and records correctly', async () => {
  const { folder, remove } = createScratchFolder('metrics')
  const broker = await BrokerProcess.start({ data: folder, flags: ['--kafka-port', '0'] })
  try {
    const posts = Array.from({ length: 20 }, (_, i) =>
      broker.call('POST', '/v1/topics/t/records', { records: [{ value: i }, { value: i }] }),
    )
    await Promise.all(posts)
    for (let i = 0; i < 5; i++) await broker.call('GET', '/v1/topics/t/records')
    for (let i = 0; i < 3; i++) await fetch(`${broker.url}/v1/topics/none/records`, { proxy: '' })
    await broker.call('GET', '/v1/topics/t/partitions/0/records')
    const text = await fetchMetrics(broker)
    expect(sumSeries(text, 'naru_http_requests_total{route="produce",status="2xx"}')).toBe(20)
    expect(sumSeries(text, 'naru_http_request_seconds_count{route="produce",status="2xx"}')).toBe(20)
    expect(sumSeries(text, 'naru_http_requests_total{route="fetch",status="2xx"}')).toBe(5)
    expect(sumSeries(text, 'naru_http_requests_total{route="fetch",status="4xx"}')).toBe(3)
    expect(sumSeries(text, 'naru_http_requests_total{route="fetchPartition",status="2xx"}')).toBe(1)
    expect(sumSeries(text, 'naru_http_refusals_total{code="unknown-topic"}')).toBe(3)
    expect(sumSeries(text, 'naru_produce_records_total')).toBe(40)
    expect(sumSeries(text, 'naru_produce_batches_total')).toBe(20)
    // Five topic fetches and one partition fetch each returned all 40 records.
    expect(sumSeries(text, 'naru_fetch_records_total')).toBe(6 * 40)
    expect(sumSeries(text, 'naru_fetch_bytes_total{via="poll"}')).toBeGreaterThan(6 * 40 * 30)
    const [, commit = 'unknown'] = /\((.+)\)/.exec(await Bun.$`${binaryPath()} --version`.text()) ?? []
    expect(text).toContain(`commit="${commit}"`)
    expect(sumSeries(text, 'naru_topics')).toBe(1)
    expect(sumSeries(text, 'naru_partitions_led')).toBe(1)
    expect(sumSeries(text, 'naru_raft_is_controller')).toBe(1)
    expect(sumSeries(text, 'naru_disk_state')).toBe(1)
    expect(sumSeries(text, 'naru_journal_size_bytes')).toBeGreaterThan(0)
    expect(sumSeries(text, 'process_open_fds')).toBeGreaterThan(5)
    expect(sumSeries(text, 'naru_jit_enabled')).toBe(1)
    expect(sumSeries(text, 'naru_log_events_total{level="info"}')).toBeGreaterThan(0)
    const isElsewhere = (name: string): boolean =>
      CLUSTER_ONLY_FAMILIES.has(name) || OPTIONAL_FAMILIES.has(name) || name.startsWith('naru_archive_')
    const missing = Object.keys(METRIC_CATALOGUE).filter(
      (name) => !text.includes(`# TYPE ${name} `) && !isElsewhere(name),
    )
    expect(missing).toEqual([])
    expect(await runPromtoolCheck(text)).toBe('')
    const open = await fetchMetrics(broker, { accept: 'application/openmetrics-text; version=1.0.0' })
    expect(open).toContain('# TYPE naru_produce_records counter\nnaru_produce_records_total 40\n')
    expect(open).toEndWith('# EOF\n')
  } finally {
    await broker.kill()
    remove()
  }
})
