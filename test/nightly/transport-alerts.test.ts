// Tests on three brokers that a forwarded change is recorded once, and that the shipped produce alert sees the refused
// writes of every transport.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { ALERT_RULES_PATH } from '../../scripts/generators/rules.ts'
import { generateApiKey } from '../../src/edge/auth/index.ts'
import { createScratchFolder, waitUntil } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'
import { FRONT_ENDS, request, scrape, sqsOf } from '../support/front-ends.ts'

const { folder, remove } = createScratchFolder('transport-alerts')
const [keyFile, auditFile] = [join(folder, 'admin.key'), join(folder, 'audit.log')]
const key = generateApiKey(randomFillSync)
let cluster: ClusterProcesses
const on = (id: number) => ({ broker: cluster.broker(id), key, topic: 't' })

beforeAll(async () => {
  writeFileSync(keyFile, key, { mode: 0o600 })
  cluster = await ClusterProcesses.start(3, [
    '--access',
    'open',
    '--kafka-port',
    '0',
    '--admin-key-file',
    keyFile,
    '--audit-file',
    auditFile,
  ])
  await sqsOf(on(1)).createQueue({ QueueName: 't' })
})

afterAll(async () => {
  await cluster.end()
  remove()
})

test('a change to a queue has one audit entry, whichever broker receives it', async () => {
  for (const id of [1, 1, 2, 2, 3, 3]) {
    const response = await request(on(id), 'PUT', '/v1/topics/other/queues/q', { attemptsMax: id })
    expect([response.ok, response.headers.has('naru-audited-details')]).toEqual([true, false])
  }
  const entries = (Bun.JSONL.parse(readFileSync(auditFile, 'utf8')) as { action: string }[]).filter(
    ({ action }) => action === 'putQueue',
  )
  expect(entries).toMatchObject([1, 2, 3].map((to) => ({ changes: { attemptsMax: { to } } })))
})

test('the produce alert fires for a load on any one transport', async () => {
  const describe = async (id: number) =>
    (
      (await (await request(on(id), 'GET', '/v1/topics/t')).json()) as {
        partitions: { leader: number; isr: number[] }[]
      }
    ).partitions[0]
  await request(on(1), 'PATCH', '/v1/topics/t', { config: { minInSyncReplicas: 3 } })
  const { leader } = await describe(1)
  await cluster.stop((leader % 3) + 1)
  await waitUntil(async () => (await describe(leader)).isr.length === 2)
  for (const frontEnd of FRONT_ENDS) {
    const before = await scrape(on(leader))
    expect(await frontEnd.write!(on(leader), 'x')).toBe(false)
    // Prometheus evaluates half an hour in which each minute is like the measured interval.
    const series = [...(await scrape(on(leader)))]
      .filter(([name]) => /_requests_total|cluster_id/.test(name))
      .map(([name, value]) => ({
        series: name.replace('{', '{job="naru",instance="a",'),
        values: `${value}+${value - (before.get(name) ?? 0)}x30`,
      }))
    const firing = {
      expr: 'count(ALERTS{alertname="NaruProduceErrors",alertstate="firing"})',
      eval_time: '30m',
      exp_samples: [{ labels: '{}', value: 1 }],
    }
    const file = join(folder, 'test.json')
    writeFileSync(
      file,
      JSON.stringify({
        rule_files: [ALERT_RULES_PATH],
        tests: [{ interval: '1m', input_series: series, promql_expr_test: [firing] }],
      }),
    )
    expect([frontEnd.transport, await Bun.$`promtool test rules ${file} 2>&1`.nothrow().text()]).toEqual([
      frontEnd.transport,
      expect.stringContaining('SUCCESS'),
    ])
  }
})
