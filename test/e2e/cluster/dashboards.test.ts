// Tests that every dashboard panel has data while Prometheus scrapes three brokers under a mixed workload.

import { expect } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  DASHBOARDS,
  renderDashboardFiles,
  findMetricsInQuery,
  type DashboardPanel,
} from '../../../scripts/generators/dashboards.ts'
import { METRIC_CATALOGUE } from '../../../src/edge/metrics/catalogue.ts'
import { type BrokerProcess, pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { suiteRequiring } from '../../support/requirements.ts'
import { PrometheusProcess } from './prometheus.ts'

const { afterAll, beforeAll, test } = suiteRequiring('prometheus')

const WAIT_TIMEOUT_MS = 90_000
const panels: readonly DashboardPanel[] = Object.values(DASHBOARDS).flatMap((rows) => Object.values(rows).flat())
const CERTIFICATE = join(import.meta.dir, '../http/localhost-cert.pem')
const TLS = ['--tls-cert', CERTIFICATE, '--tls-key', join(import.meta.dir, '../http/localhost-key.pem')]

/** Receives the records of a push queue. It also serves as the trace collector, and rejects traces. */
const endpoint = Bun.serve({
  hostname: '127.0.0.1',
  port: 0,
  fetch: ({ url }) => new Response(null, { status: url.endsWith('/jobs') ? 200 : 404 }),
})
let cluster: ClusterProcesses
let prometheus: PrometheusProcess
/** A broker with the wrong cluster secret, which repeatedly tries to join. */
let wrongSecretBroker: BrokerProcess

beforeAll(async () => {
  cluster = new ClusterProcesses(TLS, {}, CERTIFICATE)
  const flags = (id: number): string[] => [
    '--kafka-port',
    '0',
    '--archive',
    `file://${join(cluster.folder, 'archive')}`,
    '--audit-file',
    join(cluster.folder, `audit-${id}`),
    '--otlp-endpoint',
    endpoint.url.origin,
  ]
  await cluster.startBroker(1, flags(1))
  await Promise.all([2, 3].map((id) => cluster.startBroker(id, flags(id))))
  await cluster.settled(3)
  prometheus = await PrometheusProcess.start(
    cluster.folder,
    cluster.up.map((id) => cluster.urlOf(id)),
    CERTIFICATE,
  )
  const secret = join(cluster.folder, 'another-secret')
  writeFileSync(secret, 'the secret of another cluster', { mode: 0o600 })
  wrongSecretBroker = cluster.spawn(4, ['--cluster-secret-file', secret])
})

afterAll(async () => {
  await wrongSecretBroker?.kill()
  await prometheus?.end()
  await cluster.end()
  await endpoint.stop(true)
})

/** Runs a small workload that exercises every feature with metrics. */
async function runWorkload(round: number): Promise<void> {
  const broker = cluster.broker(1)
  const call = <Answer>(method: string, path: string, body?: unknown): Promise<Answer> =>
    broker.call<Answer>(method, path, body)
  const config = { archive: 'copy', segmentBytes: 64 * 1024 }
  await call('PUT', '/v1/topics/orders', { partitions: 3, config })
  const records = Array.from({ length: 100 }, (_, i) => ({ key: `${i}`, value: 'x'.repeat(1_000) }))
  await call('POST', '/v1/topics/orders/records', { records })
  await call('GET', '/v1/topics/orders/records')
  await call('GET', '/v1/topics/none/records').catch(() => {})
  await call('PUT', `/v1/groups/billing/members/m`, { topics: ['orders'] })
  const { cursor } = await call<{ cursor: string }>('POST', '/v1/groups/billing/members/m/poll')
  await call('POST', `/v1/groups/billing/members/m/poll?commit=${encodeURIComponent(cursor)}`)
  await call('PUT', '/v1/topics/orders/queues/mail', { results: 'sent' })
  await call('POST', '/v1/topics/orders/queues/mail/receive')
  await call('PUT', '/v1/topics/orders/queues/pushed', {
    from: 'earliest',
    push: { url: `${endpoint.url.origin}/jobs` },
  })
  await call('POST', '/v1/topics/orders/records?delay=100ms', { value: round })
  if ((await queryPanel('naru_backup_age_seconds')).length === 0)
    await broker.cli('backup', 'create', join(cluster.folder, 'backup'), '--ca', CERTIFICATE)
}

function queryPanel(expr: string): Promise<string[]> {
  return prometheus.valuesOf(expr.replaceAll('$__rate_interval', '1m').replaceAll('$instance', '.*'))
}

test('every metric appears on a dashboard, and the dashboards in the repository match the generated ones', async () => {
  const shown = new Set<string>(panels.flatMap(({ expr }) => findMetricsInQuery(expr)))
  // A deprecated alias has the values of its metric, so the panel of that metric covers it.
  expect(Object.keys(METRIC_CATALOGUE).filter((name) => !shown.has(name))).toEqual([])
  for (const [path, text] of renderDashboardFiles())
    expect(JSON.parse(await Bun.file(path).text())).toEqual(JSON.parse(text))
})

test(
  'every dashboard panel query returns data under a mixed workload',
  async () => {
    let empty: string[] = []
    const untilMs = Date.now() + WAIT_TIMEOUT_MS
    await pollUntilTrue(untilMs, async () => (await queryPanel('up')).length === 3)
    for (let round = 0; Date.now() < untilMs; round++) {
      // A request can fail while a coordinator is still loading. The next round retries it.
      const refused = await runWorkload(round).then(
        () => [],
        (error: unknown) => [String(error)],
      )
      empty = refused
      for (const { title, expr } of panels) {
        if ((await queryPanel(expr)).length === 0) empty.push(`${title}: ${expr}`)
      }
      if (empty.length === 0) break
      await Bun.sleep(1_000)
    }
    expect(empty).toEqual([])
  },
  2 * WAIT_TIMEOUT_MS,
)
