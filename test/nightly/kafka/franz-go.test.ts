// Runs franz-go's own tests of groups and transactions while each broker is killed in turn, and under the `cloud`
// profile without faults. Its other tests dial fixed addresses, so they must not run.

import { expect, test } from 'bun:test'
import { waitUntil } from '../../support/broker-process.ts'
import { KafkaCluster } from './kafka-cluster.ts'
import { TOOLS } from './tools.ts'

const CLASSIC = ['range', 'cooperative-sticky', 'cooperative-sticky/static']
const BOTH = [...CLASSIC, 'range/848', 'sticky/848', 'sticky/848/static']
const DOWN_MS = 1_000

test.each([
  ['TestTxnEtl', 'local', 30_000, BOTH],
  ['TestGroupETL', 'local', 10_000, BOTH],
  ['TestGroupETL', 'cloud', 5_000, CLASSIC],
] as const)('%s passes under the %s profile', async (name, profile, records, cases) => {
  await using cleanup = new AsyncDisposableStack()
  // These tests retry a closed connection, but can fail on a refused one, after which an application would join again.
  const brokers = cleanup.use(new KafkaCluster(profile, [], { isPortMapped: true }))
  await brokers.start()
  const selection = ['-test.run', `^${name}$`, ...(cases === CLASSIC ? ['-test.skip', '//848'] : [])]
  const env = {
    KGO_SEEDS: brokers.bootstrap,
    KGO_TEST_RF: '3',
    KGO_TEST_RECORDS: String(records),
    KGO_TEST_MAX_TOPIC_PARTS: '7',
    KGO_LOG_LEVEL: process.env['KGO_LOG_LEVEL'] ?? 'none',
  }
  const runOnce = async (): Promise<void> => {
    const child = Bun.spawn([`${TOOLS}/go/kgo.test`, '-test.v', '-test.timeout=5m', ...selection], { env })
    const output = await cleanup.use(child).stdout.text()
    for (const path of [name, ...cases.map((one) => `${name}/${one}`)]) expect(output).toContain(`--- PASS: ${path} (`)
    expect(output).not.toContain('skipping validation')
  }
  // These tests fail if a member must join again, which the slower failovers there cause. See failover.test.ts instead.
  if (profile === 'cloud') return await runOnce()
  const killed = new Set<number>()
  const runUntilAllAreKilled = async (): Promise<void> => {
    while (killed.size < 3) await runOnce()
  }
  const hasGroups = async () =>
    (await brokers.broker.call<{ groups: unknown[] }>('GET', '/v1/groups')).groups.length > 2
  const faults = waitUntil(hasGroups).then(() =>
    brokers.killEach((id) => Bun.sleep(DOWN_MS).then(() => killed.add(id))),
  )
  cleanup.defer(() => faults)
  await Promise.all([faults, runUntilAllAreKilled()])
})
