// Runs franz-go's own tests of groups and transactions while each broker is killed in turn, and under the `cloud`
// profile without faults. Its other tests dial fixed addresses, so they must not run.

import { expect, test } from 'bun:test'
import { waitUntil } from '../../support/broker-process.ts'
import { KafkaCluster } from './kafka-cluster.ts'
import { TOOLS } from './tools.ts'

const CLASSIC = ['range', 'cooperative-sticky', 'cooperative-sticky/static']
const BOTH = [...CLASSIC, 'range/848', 'sticky/848', 'sticky/848/static']
const DOWN_MS = 1_000
const ROUNDS_MAX = 6
/**
 * A case stops before its checks at two errors that a kill causes with any broker, and is then run again. franz-go
 * reports a lost session and joins again, because it does not retry the coordinator lookup of an OffsetFetch, or has
 * spent a heartbeat's retries on dead coordinators.
 * A topic creation has an unknown outcome if the controller dies. Any other failure fails the test.
 */
const INTERRUPTION =
  /_test\.go:\d+: (poll got unexpected errs: \[\{ 0 unable to join group session: (EOF|broker closed|NOT_COORDINATOR|COORDINATOR_NOT_AVAILABLE|.*connection reset)|unable to create topic .*REQUEST_TIMED_OUT)/g

test.each([
  ['TestTxnEtl', 'local', 30_000, BOTH],
  ['TestGroupETL', 'local', 10_000, BOTH],
  ['TestGroupETL', 'cloud', 5_000, CLASSIC],
] as const)('%s passes under the %s profile', async (name, profile, records, cases) => {
  await using cleanup = new AsyncDisposableStack()
  // These tests retry a closed connection, but can fail on a refused one, after which an application would join again.
  const brokers = cleanup.use(new KafkaCluster(profile, [], { isPortMapped: true }))
  await brokers.start()
  const env = {
    KGO_SEEDS: brokers.bootstrap,
    KGO_TEST_RF: '3',
    KGO_TEST_RECORDS: String(records),
    KGO_TEST_MAX_TOPIC_PARTS: '7',
    KGO_LOG_LEVEL: process.env['KGO_LOG_LEVEL'] ?? 'none',
  }
  const pending = new Set(cases.map((one) => `${name}/${one}`))
  const runOnce = async (paths: string[]): Promise<void> => {
    const pattern = paths.map((path) => `^${path.replaceAll('/', '$/^')}$`).join('|')
    const selection = ['-test.run', pattern, ...(cases === CLASSIC ? ['-test.skip', '//848'] : [])]
    const child = Bun.spawn([`${TOOLS}/go/kgo.test`, '-test.v', '-test.timeout=5m', ...selection], { env })
    const output = await cleanup.use(child).stdout.text()
    const interruptions = output.match(INTERRUPTION) ?? []
    const failureCount = output.match(/^ +--- FAIL: /gm)?.length ?? (await child.exited)
    expect(failureCount, output).toBe(interruptions.length)
    expect(output).toMatch(/^(PASS|FAIL)$/m)
    expect(output).not.toContain('skipping validation')
    for (const interruption of interruptions) console.log(`${name} was interrupted: ${interruption}`)
    for (const path of paths) if (output.includes(`--- PASS: ${path} (`)) pending.delete(path)
  }
  const hasGroups = async () =>
    (await brokers.broker.call<{ groups: unknown[] }>('GET', '/v1/groups')).groups.length > 2
  const runWhileEachIsKilled = async (paths: string[]): Promise<void> => {
    const killed = new Set<number>()
    const faults = waitUntil(hasGroups).then(() =>
      brokers.killEach((id) => Bun.sleep(DOWN_MS).then(() => killed.add(id))),
    )
    cleanup.defer(() => faults)
    const runUntilAllAreKilled = async (): Promise<void> => {
      while (killed.size < 3) await runOnce(paths)
    }
    await Promise.all([faults, runUntilAllAreKilled()])
  }
  // These tests fail if a member must join again, which the slower failovers there cause. See failover.test.ts instead.
  if (profile === 'cloud') await runOnce([...pending])
  else for (let round = 0; round < ROUNDS_MAX && pending.size > 0; round++) await runWhileEachIsKilled([...pending])
  expect([...pending]).toEqual([])
})
